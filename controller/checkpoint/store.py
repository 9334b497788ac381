"""Checkpoint storage in the ConfigMaps `LEASE-history-N` of the Lease's namespace, and loading within a deadline."""

import asyncio
from collections.abc import Callable
from typing import Final, Protocol

import msgspec
import structlog
import tenacity

from controller.checkpoint.chunks import Chunk, CorruptChunkError, decode_chunk
from controller.checkpoint.records import CLOCK_SKEW_MAX_NS
from controller.checkpoint.state import ChunkState, ChunkStates
from controller.kube.errors import ApiError, NotFound, ServerFailure, Throttled, TransportError
from controller.kube.flowcontrol import RequestClass
from controller.kube.rest.client import RestClient
from controller.kube.rest.error_mapping import decode_response
from controller.kube.rest.request import Operation
from controller.kube.retry import Random
from controller.util.clock import Clock
from controller.util.timestamps import NANOSECONDS

KEY: Final = "history"
TIMEOUT_S: Final = 10.0
_DESCRIPTION: Final = "the checkpoint ConfigMap"
_ABOUT: Final = (
    "Scaling history saved by hpa-controller (--keep-history). "
    "The next leader uses it to continue stabilization windows and scaling policies."
)


class StoredChunk(msgspec.Struct, frozen=True):
    """A stored chunk and its resourceVersion. `body` is None without data; `version` is empty without a ConfigMap."""

    body: bytes | None
    version: str


class CheckpointStore(Protocol):
    """Storage for numbered chunks, with optimistic concurrency."""

    async def load(self, number: int) -> StoredChunk:
        """Read a chunk. Raises ApiError."""
        ...

    async def save(self, number: int, body: bytes, version: str) -> str:
        """Replace the chunk at `version`, or create it if `version` is empty. Return the new version.

        Raises:
            Conflict: The stored version differs.
            ApiError: The request failed for another reason.
            NotLeading: This instance is not the leader, so no request was sent.
        """
        ...


class _Metadata(msgspec.Struct, rename="camel"):
    resource_version: str


class _ConfigMap(msgspec.Struct, rename="camel"):
    metadata: _Metadata
    # Decoded separately, so that a chunk with invalid base64 can still be replaced.
    binary_data: dict[str, str] | None = None


class ConfigMapStore:
    """A `CheckpointStore` backed by ConfigMaps. Saves preserve labels and keys added by others."""

    def __init__(self, client: RestClient, namespace: str, lease_name: str) -> None:
        self._client = client
        self._namespace = namespace
        self._lease_name = lease_name

    async def load(self, number: int) -> StoredChunk:
        """Read a chunk. A missing ConfigMap is not an error."""
        try:
            config_map = await self._call(
                lambda api: api.core_v1.read_namespaced_config_map(self._format_name(number), self._namespace)
            )
        except NotFound:
            return StoredChunk(None, "")
        encoded = (config_map.binary_data or {}).get(KEY)
        return StoredChunk(None if encoded is None else _decode_base64(encoded), config_map.metadata.resource_version)

    async def save(self, number: int, body: bytes, version: str) -> str:
        """Create the ConfigMap or patch it at `version`, and return its new resourceVersion."""
        name = self._format_name(number)
        namespace = self._namespace
        content = {"data": {"about": _ABOUT}, "binaryData": {KEY: body}}
        if version:
            # The resourceVersion makes the patch conditional.
            patch = msgspec.json.encode({"metadata": {"resourceVersion": version}, **content})
            saved = await self._call(
                lambda api: api.core_v1.patch_namespaced_config_map(
                    name, namespace, patch, _content_type="application/merge-patch+json"
                )
            )
        else:
            metadata = {
                "name": name,
                "namespace": namespace,
                "labels": {"app.kubernetes.io/managed-by": "hpa-controller"},
            }
            manifest = msgspec.json.encode({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, **content})
            saved = await self._call(lambda api: api.core_v1.create_namespaced_config_map(namespace, manifest))
        return saved.metadata.resource_version

    async def _call(self, operation: Operation) -> _ConfigMap:
        response = await self._client.call(operation, RequestClass.HISTORY, timeout_s=TIMEOUT_S)
        return decode_response(response, _ConfigMap, _DESCRIPTION)

    def _format_name(self, number: int) -> str:
        return f"{self._lease_name}-history-{number}"


def _decode_base64(text: str) -> bytes:
    """Decode base64. Invalid input gives empty bytes, which the loader treats as a corrupt chunk."""
    try:
        return msgspec.convert(text, bytes)
    except (msgspec.MsgspecError, ValueError):
        return b""


LOAD_TIMEOUT_S: Final = 5.0
"""Maximum time that the first syncs wait for the checkpoint before they proceed without it."""

RETRY_INTERVAL_S: Final = 0.5
_JITTER: Final = 0.2

_log = structlog.get_logger(__name__)


class CheckpointLoader:
    """Reader for the chunks of a checkpoint. An unreadable or corrupt chunk does not affect the others."""

    def __init__(self, store: CheckpointStore, clock: Clock, random: Random) -> None:
        self._store = store
        self._clock = clock
        self._random = random

    async def read(self, count_hpas: Callable[[], int]) -> tuple[ChunkStates, list[Chunk]]:
        """Return empty chunk states with the stored versions, and the chunks that could be decoded.

        If chunk 0 is unavailable, the current number of HPAs (`count_hpas`) determines how many chunks to look for.
        """
        states = ChunkStates()
        chunks = list[Chunk | None]()
        errors: dict[int, str] = {}
        deadline_s = asyncio.get_running_loop().time() + LOAD_TIMEOUT_S
        while len(chunks) < len(states):
            numbers = range(len(chunks), len(states))
            chunks.extend(
                await asyncio.gather(
                    *(self._load_with_retries(states[number], number, deadline_s, errors) for number in numbers)
                )
            )
            # Any chunk can reveal further chunks, for example if chunk 0 is lost and HPAs were deleted.
            states.extend(max((chunk.chunk_count for chunk in chunks if chunk is not None), default=1))
            if chunks[0] is None:
                states.grow(count_hpas())
        if errors:
            _log.warning(
                "failed to load checkpoint; HPAs that sync before a retry succeeds lose their history",
                chunks=sorted(errors),
                error=errors[min(errors)],
            )
        return states, [chunk for chunk in chunks if chunk is not None]

    async def _load_with_retries(
        self, state: ChunkState, number: int, deadline_s: float, errors: dict[int, str]
    ) -> Chunk | None:
        """Load a chunk, retrying transient errors. On failure, add the error to `errors` and return None."""
        retrying = tenacity.AsyncRetrying(
            wait=lambda _: RETRY_INTERVAL_S * (1.0 + _JITTER * self._random()),
            retry=tenacity.retry_if_exception_type((TransportError, ServerFailure, Throttled)),
        )
        try:
            async with asyncio.timeout_at(deadline_s):
                return await retrying(self.load, state, number)
        except (ApiError, TimeoutError) as error:
            errors[number] = str(error) or f"timed out after {LOAD_TIMEOUT_S:g}s"
            return None

    async def load(self, state: ChunkState, number: int) -> Chunk | None:
        """Load one chunk and store its version in `state`. Return None if it is missing or unusable.

        Raises:
            ApiError: The request failed.
        """
        stored: StoredChunk = await self._store.load(number)
        chunk = None if stored.body is None else await self._decode_or_discard(stored.body, number)
        # Update the state last. A chunk whose decoding was cancelled must stay protected from overwrites.
        state.version = stored.version
        state.exists = bool(stored.version)
        state.unread = False
        return chunk

    async def _decode_or_discard(self, body: bytes, number: int) -> Chunk | None:
        try:
            chunk = await decode_chunk(body)
        except CorruptChunkError as error:
            _log.warning("discarding unusable checkpoint chunk", chunk=number, error=str(error))
            return None
        offset_ns = chunk.saved_ns - self._clock.now().wall_ns
        if offset_ns > CLOCK_SKEW_MAX_NS:
            problem = f"its timestamp is {offset_ns / NANOSECONDS:.0f}s in the future; check the nodes for clock skew"
            _log.warning("discarding unusable checkpoint chunk", chunk=number, error=problem)
            return None
        return chunk
