"""Limit concurrent requests to a metrics source, and keep hanging queries from blocking healthy queries."""

import asyncio
from collections.abc import AsyncIterator, Hashable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from typing import Final
from weakref import WeakValueDictionary

from cachetools import LRUCache

from controller.kube.errors import TransportError

TIMEOUT_S: Final = 30.0
SLOW_FAILURE_S: Final = 5.0
"""A failure that takes this long usually is a timeout in another layer, such as an adapter or a proxy."""

QUARANTINE_PERMITS: Final = 4
QUARANTINED_MAX: Final = 20_000
RETRY_PRIORITY_S: Final = 300.0
"""How long a newly quarantined query is retried before older ones, which are less likely to recover."""

_Rank = tuple[float, ...]


class BulkheadError(TransportError):
    """A request timed out, or was not sent because other requests are timing out."""


@dataclass
class Outcome:
    """The outcome of a request. Set `has_failed` for a failure that is not raised as an exception."""

    has_failed: bool = False


@dataclass(frozen=True)
class _Failures:
    """The times of a quarantined query's first and last consecutive failure."""

    first_s: float
    last_s: float

    def rank(self, now_s: float) -> _Rank:
        """Order retries: recently quarantined queries, then those that failed only once, then in rotation."""
        return now_s - self.first_s > RETRY_PRIORITY_S, self.last_s > self.first_s, self.last_s


class Bulkhead:
    """The concurrency limit and request timeout of one metrics source.

    Requests wait for a permit in FIFO order. If a request times out and no response arrived meanwhile, the source
    is probably down, so the waiting requests fail immediately.

    A query that times out or fails slowly is quarantined: it uses a few separate permits until it succeeds or fails
    quickly. A hanging query therefore occupies a regular permit only once.
    """

    def __init__(self, permits: int, timeout_s: float = TIMEOUT_S, *, enforce_timeout: bool = True) -> None:
        """Create a bulkhead. Disable `enforce_timeout` for `RestClient`, whose own timeout excludes rate limiting."""
        self._enforce_timeout = enforce_timeout
        self._timeout_s = timeout_s
        self._regular = _Pool(permits)
        self._group_permits = max(1, permits * 3 // 4)
        self._groups: WeakValueDictionary[Hashable, _Pool] = WeakValueDictionary()
        self._quarantine = _Pool(min(permits, QUARANTINE_PERMITS))
        self._quarantined: LRUCache[Hashable, _Failures] = LRUCache(QUARANTINED_MAX)

    @asynccontextmanager
    async def permit(self, key: Hashable, group: Hashable = None) -> AsyncIterator[Outcome]:
        """Hold a permit for one request. The timeout starts when the permit is granted.

        Args:
            key: Identifies the query across syncs.
            group: If set, requests of the same group share at most three quarters of the regular permits.

        Raises:
            BulkheadError: The request timed out or was not sent.
        """
        async with AsyncExitStack() as stack:
            pools = await self._acquire(stack, key, group)
            start_s, outcome = asyncio.get_running_loop().time(), Outcome()
            try:
                async with asyncio.timeout(self._timeout_s if self._enforce_timeout else None):
                    yield outcome
            except Exception as error:
                self._record(key, pools, start_s, has_failed=True)
                if isinstance(error, TimeoutError):
                    raise BulkheadError(f"no response within {self._timeout_s:g} s") from None
                raise
            self._record(key, pools, start_s, has_failed=outcome.has_failed)

    async def _acquire(self, stack: AsyncExitStack, key: Hashable, group: Hashable) -> list["_Pool"]:
        """Acquire the request's permits on `stack`, and return the regular pools they came from."""
        if (failures := self._quarantined.get(key)) is not None:
            try:
                # Bound the wait, so that the HPA can still scale up on its other metrics.
                async with asyncio.timeout(self._timeout_s):
                    await self._quarantine.acquire(failures.rank(asyncio.get_running_loop().time()))
            except TimeoutError:
                raise BulkheadError("request not sent: this query timed out earlier and is awaiting a retry") from None
            stack.callback(self._quarantine.release)
            return []
        pools = [self._regular]
        if group is not None:
            pools.insert(0, self._groups.setdefault(group, _Pool(self._group_permits)))
        for pool in pools:
            if not await pool.acquire():
                raise BulkheadError("request not sent: other requests to this metrics source are timing out")
            stack.callback(pool.release)
        return pools

    def _record(self, key: Hashable, pools: list["_Pool"], start_s: float, *, has_failed: bool) -> None:
        now_s = asyncio.get_running_loop().time()
        is_timeout = has_failed and now_s - start_s >= self._timeout_s / 2
        if is_timeout or (has_failed and now_s - start_s >= SLOW_FAILURE_S):
            earlier = self._quarantined.get(key)
            self._quarantined[key] = _Failures(earlier.first_s if earlier else now_s, now_s)
        else:
            self._quarantined.pop(key, None)
        for pool in pools:
            if not is_timeout:
                pool.last_response_s = now_s
            elif pool.last_response_s <= start_s:
                pool.reject_waiters()


class _Pool:
    """A semaphore that serves waiters by rank, then in FIFO order, and can reject them."""

    def __init__(self, permits: int) -> None:
        self.last_response_s = float("-inf")
        self._free = permits
        self._waiters: dict[asyncio.Future[bool], _Rank] = {}

    async def acquire(self, rank: _Rank = ()) -> bool:
        """Wait for a permit. Return False if rejected."""
        if self._free:
            self._free -= 1
            return True
        granted: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        self._waiters[granted] = rank
        try:
            return await granted
        except asyncio.CancelledError:
            self._waiters.pop(granted, None)
            if not granted.cancelled() and granted.result():
                self.release()
            raise

    def release(self) -> None:
        while self._waiters:
            granted, rank = next(iter(self._waiters.items()))
            if rank:  # Only the quarantine uses ranks.
                granted = min(self._waiters, key=self._waiters.__getitem__)
            del self._waiters[granted]
            if not granted.done():
                granted.set_result(True)
                return
        self._free += 1

    def reject_waiters(self) -> None:
        for granted in self._waiters:
            if not granted.done():
                granted.set_result(False)
        self._waiters.clear()
