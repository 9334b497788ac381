"""A proxy that injects network and server faults between a controller and kube-apiserver."""

from __future__ import annotations

import asyncio
import dataclasses
import json
import random
from contextlib import aclosing, asynccontextmanager, contextmanager
from typing import TYPE_CHECKING, Self

import aiohttp
from aiohttp import web

from tests.support.cluster.forwarding import Forwarder, server_context, serving

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Iterator

    from tests.support.cluster.control_plane import ControlPlane


@dataclasses.dataclass
class ProxyFaults:
    """The faults to inject. Rates are probabilities per request, from 0 to 1."""

    delay_s: float = 0.0
    """The maximum random delay. Keep it below the Lease duration minus the renew deadline."""
    reset_rate: float = 0.0
    """The rate of connection resets. Half of them happen after the server has processed the request."""
    duplicate_rate: float = 0.0
    """The rate of requests that are sent twice. The client receives the second response."""
    throttle_rate: float = 0.0
    """The rate of 429 responses with Retry-After."""
    error_rate: float = 0.0
    """The rate of 500 and 503 responses."""
    no_watches: bool = False
    """Whether to close open watches and reject new ones."""
    expired: bool = False
    """Whether resumed watches get 410 Gone."""
    partitioned: bool = False
    """Whether to reset every connection."""


class Trap:
    """A one-shot callback that fires `before` or `after` the first matching request is forwarded."""

    def __init__(self, method: str, path_end: str, moment: str, callback: Callable[[], None]) -> None:
        self.method = method
        self.path_end = path_end
        self.moment = moment
        self.fired = asyncio.Event()
        self._callback = callback

    def fire_if_matches(self, request: web.BaseRequest, moment: str) -> bool:
        """Run the callback if the request matches, and return whether it ran."""
        fits = request.method == self.method and request.path.endswith(self.path_end) and moment == self.moment
        if not fits or self.fired.is_set():
            return False
        self._callback()
        self.fired.set()
        return True


class FaultyProxy:
    """A fault-injecting HTTPS proxy to kube-apiserver, listening at `url`."""

    def __init__(self, plane: ControlPlane, seed: int) -> None:
        self.url = ""
        self.faults = ProxyFaults()
        self.trap: Trap | None = None
        self._rng = random.Random(seed)  # noqa: S311  # not cryptographic
        self._watches: dict[asyncio.Task[web.StreamResponse], asyncio.Event] = {}
        self._idle_connections: set[asyncio.Transport] = set()
        self._forwarder = Forwarder.to_api_server(plane)

    @classmethod
    @asynccontextmanager
    async def start(cls, plane: ControlPlane, name: str, seed: int) -> AsyncIterator[Self]:
        """Start a proxy with no faults. `name` is a unique file name for its certificate."""
        proxy = cls(plane, seed)
        context = server_context(plane.files.authority, name)
        async with aclosing(proxy._forwarder), serving(proxy._handle, context) as proxy.url:
            yield proxy

    @contextmanager
    def injecting(self, faults: ProxyFaults) -> Iterator[None]:
        """Inject faults for the duration of the context, including into open watches."""
        self.faults = faults
        if faults.no_watches or faults.partitioned or faults.expired:
            self.cut_watches()
        try:
            yield
        finally:
            self.faults = ProxyFaults()

    def silence_watches(self) -> None:
        """Drop all further data on the currently open watches without closing them."""
        for silenced in self._watches.values():
            silenced.set()

    def cut_watches(self) -> None:
        """Close all open watches."""
        for task in self._watches:
            task.cancel()

    def count_idle_connections(self) -> int:
        """Return the number of open connections whose last request has been answered."""
        return sum(not transport.is_closing() for transport in self._idle_connections)

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        self._idle_connections = {
            transport
            for transport in self._idle_connections
            if transport is not request.transport and not transport.is_closing()
        }
        try:
            return await self._apply_faults(request, await request.read())
        except (ResetError, aiohttp.ClientError, ConnectionError):
            # The client sees a reset and never receives the 502.
            if request.transport is not None:
                request.transport.abort()
            return web.Response(status=502)
        finally:
            if request.transport is not None:
                self._idle_connections.add(request.transport)

    async def _apply_faults(self, request: web.BaseRequest, body: bytes) -> web.StreamResponse:
        faults = self.faults
        if faults.partitioned:
            raise ResetError
        if request.query.get("watch") == "true":
            return await self._watch(request, body)
        if faults.delay_s:
            await asyncio.sleep(self._rng.uniform(0.0, faults.delay_s))
        if self._should_inject(faults.throttle_rate):
            return _error_response(429, "TooManyRequests", {"Retry-After": "1"})
        if self._should_inject(faults.error_rate):
            return _error_response(self._rng.choice((500, 503)), "InternalError")
        if self._should_inject(faults.reset_rate):
            if self._rng.random() < 0.5:
                await self._forward_and_discard(request, body)
            raise ResetError
        if self._should_inject(faults.duplicate_rate):
            await self._forward_and_discard(request, body)
        return await self._forward_with_trap(request, body)

    async def _forward_with_trap(self, request: web.BaseRequest, body: bytes) -> web.StreamResponse:
        trap = self.trap
        if trap is None:
            return await self._forwarder.forward(request, body)
        if trap.fire_if_matches(request, "before"):
            raise ResetError
        if trap.moment == "after" and trap.method == request.method and request.path.endswith(trap.path_end):
            await self._forward_and_discard(request, body)
            trap.fire_if_matches(request, "after")
            raise ResetError
        return await self._forwarder.forward(request, body)

    async def _watch(self, request: web.BaseRequest, body: bytes) -> web.StreamResponse:
        faults = self.faults
        if faults.no_watches:
            return _error_response(503, "ServiceUnavailable")
        if faults.expired and "sendInitialEvents" not in request.query:
            return _error_response(410, "Expired")
        silenced = asyncio.Event()
        task = asyncio.create_task(self._forwarder.forward(request, body, muted=silenced.is_set))
        self._watches[task] = silenced
        task.add_done_callback(self._watches.pop)
        try:
            return await task
        except asyncio.CancelledError:
            current = asyncio.current_task()
            if current is not None and current.cancelling():
                raise
            raise ResetError from None
        finally:
            task.cancel()

    async def _forward_and_discard(self, request: web.BaseRequest, body: bytes) -> None:
        """Forward the request and discard the response."""
        await self._forwarder.forward_and_discard(request, body)

    def _should_inject(self, share: float) -> bool:
        return share > 0 and self._rng.random() < share


class ResetError(Exception):
    """Raised to reset the client's connection."""


def _error_response(code: int, reason: str, headers: dict[str, str] | None = None) -> web.Response:
    status = {"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": reason, "code": code}
    status["message"] = "injected fault"
    return web.Response(status=code, text=json.dumps(status), content_type="application/json", headers=headers)
