"""Loading of a checkpoint within a deadline."""

import asyncio
from collections.abc import Callable
from typing import Final

import structlog
import tenacity

from controller.kube.errors import ApiError, ServerFailure, Throttled, TransportError
from controller.kube.retry import Random
from controller.reconciler.checkpoint.chunks import Chunk, CorruptChunkError, decode_chunk
from controller.reconciler.checkpoint.records import CLOCK_SKEW_MAX_NS
from controller.reconciler.checkpoint.state import ChunkState, ChunkStates
from controller.reconciler.checkpoint.store import CheckpointStore, StoredChunk
from controller.util.clock import Clock
from controller.util.timestamps import NANOSECONDS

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
        states, chunks = ChunkStates(), list[Chunk | None]()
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
        state.version, state.exists, state.unread = stored.version, bool(stored.version), False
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
