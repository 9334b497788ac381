"""`/record/{namespace}/{name}`: a live stream of an HPA's syncs in the recording format."""

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Final

import msgspec
import structlog
from aiohttp import web
from aiohttp.typedefs import Handler

from controller.algorithm.record import SyncRecord
from controller.api.spec import Settings
from controller.server.listener import write_deadline
from controller.server.responses import error_response
from controller.tools.recording.format_v2 import RecordingEncoder
from controller.util.errors import ErrorResponse
from controller.util.timestamps import Now

PATH: Final = "/record/{namespace}/{name}"
STREAMS_MAX: Final = 100
PENDING_MAX: Final = 100
"""Limit on syncs queued for one client. A slower client gets an error instead of a recording with gaps."""

HEARTBEAT_S: Final = 10.0
"""Idle time after which a blank line is sent, to detect disconnected clients."""

_log = structlog.get_logger(__name__)


class SyncBroadcaster:
    """Sync observer that forwards each sync to the clients recording that HPA."""

    def __init__(
        self,
        encoder: RecordingEncoder,
        now: Callable[[], Now],
        get_settings: Callable[[], Settings],
        *,
        heartbeat_s: float = HEARTBEAT_S,
    ) -> None:
        self._encoder = encoder
        self._now = now
        self._get_settings = get_settings
        self._heartbeat_s = heartbeat_s
        self._subscriptions: dict[asyncio.Queue[SyncRecord | None], str] = {}

    def __call__(self, sync: SyncRecord) -> None:
        """Queue a sync for its subscribers. A None in the queue marks an overflow."""
        for queue, key in self._subscriptions.items():
            if key == sync.autoscaler.key and queue.qsize() <= PENDING_MAX:
                queue.put_nowait(sync if queue.qsize() < PENDING_MAX else None)

    def route(self, check_hpa: Callable[[str], str]) -> Handler:
        """Build the handler. `check_hpa` returns why a key will not be synced, or an empty string."""

        async def handle(request: web.Request) -> web.StreamResponse:
            key = f"{request.match_info['namespace']}/{request.match_info['name']}"
            if problem := check_hpa(key):
                return error_response(404, problem)
            if len(self._subscriptions) >= STREAMS_MAX:
                return error_response(429, f"too many concurrent recordings (limit {STREAMS_MAX}); stop one and retry")
            queue: asyncio.Queue[SyncRecord | None] = asyncio.Queue()
            self._subscriptions[queue] = key
            try:
                response = web.StreamResponse(headers={"Content-Type": "application/x-ndjson"})
                await response.prepare(request)
                async for line in self._stream(key, queue, check_hpa):
                    async with write_deadline(request):
                        await response.write(line)
            finally:
                del self._subscriptions[queue]
            return response

        return handle

    async def _stream(
        self, key: str, queue: asyncio.Queue[SyncRecord | None], check_hpa: Callable[[str], str]
    ) -> AsyncIterator[bytes]:
        """Yield the header, then syncs and heartbeats. If the stream cannot continue, end with an `ErrorResponse`."""
        encoder = msgspec.structs.replace(self._encoder, start=self._now())
        settings = self._get_settings()
        yield encoder.encode_header(settings, hpa=key)
        problem = ""
        while not problem:
            try:
                sync = await asyncio.wait_for(queue.get(), self._heartbeat_s)
                if sync is None:
                    problem = f"the client fell {PENDING_MAX} syncs behind"
                elif sync.settings.gates != settings.gates:
                    problem = "the emulated Kubernetes version changed; start a new recording"
                else:
                    yield encoder.encode_sync(sync)
            except TimeoutError:
                if not (problem := check_hpa(key)):
                    yield b"\n"
            except ValueError as error:
                _log.warning("failed to encode sync for a recording client", hpa=key, error=str(error))
        yield msgspec.json.encode(ErrorResponse(problem)) + b"\n"
