"""The bounded change log that watches read from."""

from __future__ import annotations

import bisect
from typing import TYPE_CHECKING, Literal

import msgspec

from controller.lab.apiserver.objects import errors

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable

    from controller.lab.apiserver.storage.stored import StoredObject

ChangeType = Literal["ADDED", "MODIFIED", "DELETED"]


class Change(msgspec.Struct, frozen=True, eq=False):
    """One write. `current` is the new state (the final state for DELETED); `previous` is None for ADDED."""

    type: ChangeType
    revision: int
    current: StoredObject
    previous: StoredObject | None


class History:
    """The most recent changes to one resource, in revision order.

    Args:
        limit: The number of changes to keep. Reads from before them fail with 410.
        floor: The oldest revision that can be read from.
    """

    def __init__(self, limit: int, floor: int) -> None:
        self._limit = limit
        self._floor = floor
        self._changes: list[Change] = []
        self._dropped = 0
        self._waiting: set[asyncio.Event] = set()
        self._listeners: list[Callable[[Change], None]] = []

    def append(self, change: Change) -> None:
        """Record a change and notify watches and subscribers."""
        self._changes.append(change)
        # Trim in batches, because deleting from the front of a list is O(n).
        if len(self._changes) > self._limit + self._limit // 4 + 16:
            self._drop(len(self._changes) - self._limit)
        for event in self._waiting:
            event.set()
        for listener in tuple(self._listeners):
            listener(change)

    def forget(self, revision: int) -> None:
        """Drop all changes up to `revision`, which must be the current revision."""
        self._drop(len(self._changes))
        self._floor = revision

    def find_position_after(self, revision: int) -> int:
        """Return the position of the first change after `revision`. Raise a 410 `ApiError` if it was dropped."""
        floor = self._find_floor_within_limit()
        if revision < floor:
            raise errors.expired(f"too old resource version: {revision} ({floor})")
        index = bisect.bisect_right(self._changes, revision, key=lambda change: change.revision)
        return self._dropped + index

    def read(self, position: int) -> list[Change]:
        """Return the changes from `position` onward. Raise a 410 `ApiError` if any were dropped."""
        if position < self._dropped:
            raise errors.expired("the watch fell behind: changes it had not read were dropped")
        return self._changes[position - self._dropped :]

    def list_after(self, revision: int) -> list[Change]:
        """Return the changes after `revision`, oldest first. Raise a 410 `ApiError` if any were dropped."""
        return self.read(self.find_position_after(revision))

    def subscribe(self, listener: Callable[[Change], None]) -> Callable[[], None]:
        """Call `listener` synchronously on every change. Return a function that unsubscribes."""
        self._listeners.append(listener)
        return lambda: self._listeners.remove(listener)

    def wake_on_change(self, event: asyncio.Event) -> Callable[[], None]:
        """Set `event` on every change. Return a function that unsubscribes."""
        self._waiting.add(event)
        return lambda: self._waiting.discard(event)

    def _find_floor_within_limit(self) -> int:
        excess = len(self._changes) - self._limit
        return self._changes[excess - 1].revision if excess > 0 else self._floor

    def _drop(self, count: int) -> None:
        if count:
            self._floor = self._changes[count - 1].revision
            self._dropped += count
            del self._changes[:count]
