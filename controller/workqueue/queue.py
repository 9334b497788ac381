"""A rate-limited delay queue with the methods of client-go's `TypedRateLimitingInterface`."""

import asyncio
import heapq
import math
from typing import Final

from prometheus_client import CollectorRegistry

from controller.workqueue.metrics import QueueMetrics
from controller.workqueue.rate_limiter import SyncPeriodRateLimiter

TIMER_TICK_S: Final = 0.01
"""The timer is rounded up to a multiple of this, so that keys with close deadlines share one wake-up."""


class RateLimitingQueue:
    """A queue of `namespace/name` keys. All times are event loop times, in seconds.

    As in client-go:

    - A key that is added several times before `get` returns it is processed once.
    - A key is never processed by two workers at once. If it is added meanwhile, it becomes ready after `done`.
    - A key also has at most one delayed entry, which adds it when the deadline passes.

    Ready keys are ordered by priority, as in controller-runtime's priority queue. A priority is a time, and the
    earliest goes first. It defaults to the time at which the key became ready, which gives FIFO order.
    """

    def __init__(self, rate_limiter: SyncPeriodRateLimiter, name: str, registry: CollectorRegistry) -> None:
        """Create the queue on the running loop and register its metrics with the label `name`."""
        self.rate_limiter = rate_limiter
        self._loop = asyncio.get_running_loop()
        self._metrics = QueueMetrics(name, registry, self._loop.time)
        self._dirty: dict[str, float] = {}  # Keys that need processing, with their priorities.
        self._processing: dict[str, float] = {}  # Keys between get() and done(), with their priorities.
        self._ready: asyncio.PriorityQueue[tuple[float, str]] = asyncio.PriorityQueue()
        self._deadlines: dict[str, float] = {}
        self._delayed: list[tuple[float, str]] = []  # A heap. Entries that differ from _deadlines are obsolete.
        self._timer: asyncio.TimerHandle | None = None
        self._is_shutting_down = False

    def add(self, key: str, *, priority: float | None = None) -> None:
        """Mark `key` as needing processing, unless it is already marked. A delayed entry for the key is kept."""
        if self._is_shutting_down or key in self._dirty:
            return
        self._metrics.add(key)
        self._dirty[key] = self._loop.time() if priority is None else priority
        if key not in self._processing:
            self._ready.put_nowait((self._dirty[key], key))

    def add_after(self, key: str, delay_s: float) -> None:
        """Add `key` after a delay, or now if it is not positive. Of two deadlines for a key, the earlier one wins."""
        self._add_at(key, self._loop.time() + delay_s)

    def add_rate_limited(self, key: str) -> None:
        """Add `key` at the time that the rate limiter chooses."""
        self._add_at(key, self.rate_limiter.when(key, self._loop.time()))

    def forget(self, key: str) -> None:
        """Drop the rate limiter's state for `key` and, unlike client-go, the key's delayed entry."""
        self.rate_limiter.forget(key)
        self._deadlines.pop(key, None)

    async def get(self) -> str | None:
        """Wait for the next key, which the caller must pass to `done`. Return None once shut down and drained."""
        entry = await self._ready.get()
        if entry is _SHUTDOWN:
            self._ready.put_nowait(_SHUTDOWN)  # Wake the next worker.
            return None
        _, key = entry
        self._processing[key] = self._dirty.pop(key)
        self._metrics.get(key)
        return key

    def priority(self, key: str) -> float:
        """Return the priority of a key that is being processed."""
        return self._processing[key]

    def done(self, key: str) -> None:
        """Finish processing `key`. If it was added again meanwhile, it becomes ready."""
        del self._processing[key]
        self._metrics.done(key)
        if key in self._dirty:
            self._ready.put_nowait((self._dirty[key], key))

    def shut_down(self) -> None:
        """Ignore delayed entries and further adds. Workers still receive the keys that are ready."""
        self._is_shutting_down = True
        self._ready.put_nowait(_SHUTDOWN)
        if self._timer is not None:
            self._timer.cancel()

    def _add_at(self, key: str, deadline_s: float) -> None:
        if self._is_shutting_down:
            return
        self._metrics.retry()
        if deadline_s <= self._loop.time():
            self.add(key)
        elif deadline_s < self._deadlines.get(key, math.inf):
            self._deadlines[key] = deadline_s
            heapq.heappush(self._delayed, (deadline_s, key))
            if self._delayed[0] == (deadline_s, key):
                self._reset_timer()

    def _reset_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if self._delayed:
            deadline_s, _ = self._delayed[0]
            tick_s = max(deadline_s, math.ceil(deadline_s / TIMER_TICK_S) * TIMER_TICK_S)
            self._timer = self._loop.call_at(tick_s, self._add_expired, tick_s)

    def _add_expired(self, tick_s: float) -> None:
        now_s = max(tick_s, self._loop.time())  # uvloop may fire a timer up to a millisecond early.
        while self._delayed and self._delayed[0][0] <= now_s:
            deadline_s, key = heapq.heappop(self._delayed)
            if self._deadlines.get(key) == deadline_s:
                del self._deadlines[key]
                self.add(key, priority=deadline_s)
        self._reset_timer()


_SHUTDOWN: Final = (math.inf, "")
"""The entry that tells workers to exit. It sorts after every key."""
