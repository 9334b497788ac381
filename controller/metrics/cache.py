"""Caches that let many syncs share one request."""

import asyncio
from collections.abc import Awaitable, Callable, Hashable
from typing import Final, Generic, TypeVar

import msgspec

K = TypeVar("K", bound=Hashable)
V = TypeVar("V")

TTL_MAX_S: Final = 3.0
STALE_MAX_S: Final = 2.0


def cache_ttl_s(period_s: float) -> float:
    """Return the TTL of metric responses: short enough that no HPA sees the same response twice."""
    return min(TTL_MAX_S, 0.2 * period_s)


def stale_window_s(period_s: float) -> float:
    """Return how long an expired response may be served while it is being refreshed."""
    return min(STALE_MAX_S, 0.13 * period_s)


class _Answer(msgspec.Struct, Generic[V]):
    value: V
    asked_s: float
    fresh_s: float


class SingleFlightCache(Generic[K, V]):
    """A TTL cache with at most one read in flight per key. Failures reach all waiters and are not cached."""

    def __init__(
        self,
        read: Callable[[K], Awaitable[V]],
        time_s: Callable[[], float],
        fresh_s: float | Callable[[K], float],
        *,
        meanwhile_s: float = 0.0,
    ) -> None:
        """Create an empty cache.

        Args:
            read: Fetches the value of a key.
            time_s: A monotonic clock.
            ttl_s: The lifetime of a value, measured from the start of its read, or a function that returns it.
            stale_s: How long an expired value is still served while it is refreshed (stale-while-revalidate).
        """
        self._read = read
        self._time_s = time_s
        self._fresh_s: Callable[[K], float] = fresh_s if callable(fresh_s) else lambda _: fresh_s
        self._meanwhile_s = meanwhile_s
        self._answers: dict[K, _Answer[V]] = {}
        self._under_way: dict[K, asyncio.Task[V]] = {}
        self._swept_s = time_s()

    async def get(self, question: K) -> V:
        """Return the cached value, or wait for a read. Exceptions from `read` propagate."""
        now_s = self._time_s()
        known = self._serving(question, now_s)
        if known is not None:
            if not self._is_fresh(known, now_s):
                self._read_again(question, now_s)
            return known.value
        # Cancelling one sync must not cancel the read for the other waiters.
        return await asyncio.shield(self._read_again(question, now_s))

    def known(self, question: K) -> V | None:
        """Return the stored value even if it has expired, or None."""
        answer = self._answers.get(question)
        return None if answer is None else answer.value

    def shares(self, question: K) -> bool:
        """Return whether `get` can complete without a new read."""
        answer = self._answers.get(question)
        return question in self._under_way or (answer is not None and self._is_fresh(answer, self._time_s()))

    def _serving(self, question: K, now_s: float) -> _Answer[V] | None:
        """Return the entry if it can be served. Otherwise free it now, because values can be large."""
        known = self._answers.get(question)
        if known is None or self._is_fresh(known, now_s - self._meanwhile_s):
            return known
        self._forget(question)
        return None

    def _is_fresh(self, answer: _Answer[V], at_s: float) -> bool:
        return at_s - answer.asked_s <= answer.fresh_s

    def _read_again(self, question: K, now_s: float) -> asyncio.Task[V]:
        flight = self._under_way.get(question)
        if flight is None:
            flight = asyncio.create_task(self._fly(question, now_s))
            self._under_way[question] = flight
            flight.add_done_callback(lambda done: self._landed(question, done))
        return flight

    async def _fly(self, question: K, asked_s: float) -> V:
        value = await self._read(question)
        fresh_s = self._fresh_s(question)
        self._sweep(fresh_s)
        self._forget(question)
        self._answers[question] = _Answer(value, asked_s, fresh_s)
        return value

    def _landed(self, question: K, flight: asyncio.Task[V]) -> None:
        self._under_way.pop(question, None)
        if not flight.cancelled() and flight.exception() is not None:
            # Stop serving the stale value, or every caller would trigger another failing refresh.
            self._forget(question)

    def _sweep(self, every_s: float) -> None:
        """Evict expired entries that are not being refreshed, at most once per interval."""
        now_s = self._time_s()
        if now_s - self._swept_s > every_s:
            self._swept_s = now_s
            stale = {question for question, answer in self._answers.items() if not self._is_fresh(answer, now_s)}
            for question in stale - self._under_way.keys():
                self._forget(question)

    def _forget(self, question: K) -> None:
        self._answers.pop(question, None)


T = TypeVar("T")


class RefreshingValue(Generic[T]):
    """A value that is loaded on first use and refreshed in the background when used after it expires."""

    def __init__(
        self,
        read: Callable[[], Awaitable[tuple[T, float]]],
        *,
        time_s: Callable[[], float],
        retry_s: float,
        failed: Callable[[Exception], None],
    ) -> None:
        """Wrap `read`, which returns the value and its TTL in seconds. Failed refreshes go to `on_error`."""
        self._read = read
        self._time_s = time_s
        self._retry_s = retry_s
        self._failed = failed
        self._known: tuple[T] | None = None
        self._due_s = 0.0
        self._first: asyncio.Task[None] | None = None
        self._renewal: asyncio.Task[None] | None = None

    async def value(self) -> T:
        """Return the last value. Until a read has succeeded, wait for `read` and propagate its exceptions."""
        if self._known is None:
            if self._first is None:
                self._first = asyncio.create_task(self._begun())
            # Cancelling one caller must not cancel the read for the other waiters.
            await asyncio.shield(self._first)
            assert self._known is not None  # noqa: S101
        elif self._time_s() >= self._due_s and self._renewal is None:
            self._renewal = asyncio.create_task(self._renewed())
        return self._known[0]

    async def settled(self) -> T:
        """Return the value after any due refresh has finished."""
        value = await self.value()
        if self._renewal is None:
            return value
        await asyncio.wait((self._renewal,))
        return value if self._known is None else self._known[0]

    async def close(self) -> None:
        """Cancel the read in flight."""
        for reading in filter(None, (self._first, self._renewal)):
            reading.cancel()
            await asyncio.gather(reading, return_exceptions=True)

    async def _begun(self) -> None:
        try:
            await self._renew()
        finally:
            self._first = None

    async def _renewed(self) -> None:
        try:
            await self._renew()
        except Exception as error:  # noqa: BLE001  # Keep the old value and retry later.
            self._due_s = self._time_s() + self._retry_s
            self._failed(error)
        finally:
            self._renewal = None

    async def _renew(self) -> None:
        value, good_s = await self._read()
        # Start the TTL now, so that a slow read does not expire immediately.
        self._known, self._due_s = (value,), self._time_s() + good_s
