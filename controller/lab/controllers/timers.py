"""Per-key timers for the synchronous controllers."""

from __future__ import annotations

import heapq
import itertools
from typing import Generic, TypeVar

Key = TypeVar("Key")


class Timers(Generic[Key]):
    """Holds at most one deadline per key."""

    def __init__(self) -> None:
        self._deadlines: dict[Key, tuple[float, int]] = {}
        self._heap: list[tuple[float, int, Key]] = []
        self._count = itertools.count()

    def set(self, key: Key, at_s: float) -> None:
        """Set the deadline of a key, replacing any previous deadline."""
        entry = (at_s, next(self._count))
        self._deadlines[key] = entry
        heapq.heappush(self._heap, (*entry, key))

    def cancel(self, key: Key) -> None:
        """Cancel the timer of a key, if it has one."""
        self._deadlines.pop(key, None)

    def pop_expired(self, now_s: float) -> list[Key]:
        """Remove and return the expired keys, earliest first."""
        expired = []
        while self._heap and self._heap[0][0] <= now_s:
            at_s, number, key = heapq.heappop(self._heap)
            # Replaced and cancelled timers leave stale entries in the heap.
            if self._deadlines.get(key) == (at_s, number):
                del self._deadlines[key]
                expired.append(key)
        return expired
