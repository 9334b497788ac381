"""Let scale writes go before status updates and events when many HPAs rescale at once. Upstream has no counterpart."""

import asyncio
import math
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import Final

from controller.util.fairness import RELEASE_WORKER, FairSemaphore

BURST_RESCALES_PER_S: Final = 20
"""A burst begins above this rate, which the built-in controller cannot reach with its default flags."""

_BURST_LINGER_S: Final = 1.0
_POSTPONED_WRITERS: Final = 8
_POLL_S: Final = 0.02


class WritePriority:
    """Postpones other writes while a burst of rescales lasts and HPAs are waiting for a worker."""

    def __init__(self, has_backlog: Callable[[], bool]) -> None:
        self._has_backlog = has_backlog
        self._writers = FairSemaphore(_POSTPONED_WRITERS)
        self._drained_s = -math.inf  # The loop time at which a leaky bucket of rescales is empty.

    def record_rescale(self) -> None:
        """Count a completed scale write. Writes in flight do not count, because they may hang."""
        now_s = asyncio.get_running_loop().time()
        self._drained_s = min(max(self._drained_s, now_s) + 1 / BURST_RESCALES_PER_S, now_s + 2 * _BURST_LINGER_S)

    @asynccontextmanager
    async def yield_to_rescales(self, deadline_s: float) -> AsyncIterator[None]:
        """Delay a sync's status and event writes while a burst of rescales has a backlog.

        The sync releases its worker while it waits. It waits at most until the event loop time `deadline_s`.
        """
        async with AsyncExitStack() as stack:
            if self._is_contended():
                RELEASE_WORKER.get()()
                with suppress(TimeoutError):
                    async with asyncio.timeout_at(deadline_s):
                        await stack.enter_async_context(self._writers)
                        while self._is_contended():  # noqa: ASYNC110 - only the holders of a permit poll
                            await asyncio.sleep(_POLL_S)
            yield

    def _is_contended(self) -> bool:
        return self._drained_s - asyncio.get_running_loop().time() > _BURST_LINGER_S and self._has_backlog()
