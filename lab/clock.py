"""Lab time: an event loop that can run faster than real time, and a wall clock that follows it."""

import asyncio
import selectors
import time
from collections.abc import Callable
from datetime import UTC, datetime, timedelta

DEFAULT_START = datetime(2026, 1, 1, tzinfo=UTC)
"""The default start time. It is fixed so that runs are reproducible."""


class ScaledLoop(asyncio.SelectorEventLoop):
    """An event loop whose time runs `speed` times faster than real time.

    Computation and I/O do not speed up: at speed 50, a 2 ms request takes 100 ms of loop time.
    """

    def __init__(self, speed: float) -> None:
        self._speed = speed
        self._origin_s = time.monotonic()
        super().__init__(_ScaledSelector(speed))

    def time(self) -> float:
        """Return the scaled monotonic time in seconds."""
        return self._origin_s + (time.monotonic() - self._origin_s) * self._speed


class _ScaledSelector(selectors.DefaultSelector):
    def __init__(self, speed: float) -> None:
        super().__init__()
        self._speed = speed

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        return super().select(None if timeout is None else timeout / self._speed)


class LabClock:
    """A wall clock that starts at `start` and advances with `monotonic_s`, usually `loop.time`."""

    def __init__(self, monotonic_s: Callable[[], float], start: datetime = DEFAULT_START) -> None:
        self._monotonic_s = monotonic_s
        self._origin_s = monotonic_s()
        self._start = start.astimezone(UTC)

    def monotonic_s(self) -> float:
        """Return the monotonic time in seconds."""
        return self._monotonic_s()

    def now(self) -> datetime:
        """Return the current time in UTC."""
        return self._start + timedelta(seconds=self._monotonic_s() - self._origin_s)

    def timestamp(self) -> str:
        """Return the current time in RFC 3339, truncated to seconds."""
        return format_timestamp(self.now())


def format_timestamp(moment: datetime) -> str:
    """Format a time like metav1.Time: RFC 3339 in UTC, truncated to seconds."""
    return moment.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def parse_timestamp(text: str) -> datetime:
    """Parse an RFC 3339 timestamp into UTC. Raise `ValueError` if it is invalid."""
    moment = datetime.fromisoformat(text)
    if moment.tzinfo is None:
        raise ValueError(f"timestamp {text!r} has no time zone")
    return moment.astimezone(UTC)
