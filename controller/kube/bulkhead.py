"""Limit concurrent requests of one kind, and keep hanging requests from blocking healthy requests."""

import asyncio
from collections.abc import AsyncIterator, Hashable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from typing import Final
from weakref import WeakValueDictionary

from cachetools import LRUCache

from controller.kube.errors import TransportError
from controller.util.fairness import CONTROLLER, RELEASE_WORKER, REQUESTER, FairSemaphore

TIMEOUT_S: Final = 30.0
SLOW_FAILURE_S: Final = 5.0
"""A failure that takes this long usually is a timeout in another layer, such as an adapter or a proxy."""

QUARANTINED_MAX: Final = 20_000
ROTATION_S: Final = 30.0
"""The time in which every quarantined query should get one retry."""

RETRY_TIMEOUT_MIN_S: Final = 0.25
RETRY_WAIT_MAX_S: Final = 60.0
"""The longest wait for a retry. Afterwards, the HPA can still scale up on its other metrics."""


class BulkheadError(TransportError):
    """A request timed out, or was not sent because other requests are timing out."""


@dataclass
class RequestOutcome:
    """The outcome of a request. Set `has_failed` for a failure that is not raised as an exception."""

    has_failed: bool = False


class _Pool(FairSemaphore):
    """Permits, and the loop time of the last response to a request that held one."""

    last_response_s = float("-inf")


class Bulkhead:
    """The concurrency limit and request timeout of one metrics source, or of one kind of API request.

    Namespaces and HPAs share the permits as `FairSemaphore` describes. If a request times out and no response arrived
    meanwhile, the source is probably down, so the waiting requests fail immediately.

    A query that times out or fails slowly is quarantined until it succeeds or fails quickly. Quarantined queries share
    half of the permits. The more of them wait, the shorter their timeout is, so that each is retried about once per
    `ROTATION_S`, however many others hang.
    """

    def __init__(
        self,
        permits: int,
        timeout_s: float = TIMEOUT_S,
        *,
        enforce_timeout: bool = True,
        source: str = "this metrics source",
    ) -> None:
        """Create a bulkhead. Disable `enforce_timeout` for `RestClient`, whose own timeout excludes rate limiting."""
        self._enforce_timeout = enforce_timeout
        self._source = source
        self._timeout_s = timeout_s
        self._regular = _Pool(permits)
        self._group_permits = max(1, permits * 3 // 4)
        self._groups: WeakValueDictionary[Hashable, _Pool] = WeakValueDictionary()
        self._retries = FairSemaphore(max(1, permits // 2))
        self._full_retry = asyncio.Lock()
        self._last_full_retry = (CONTROLLER, 0.0)  # The HPA that had it, and the loop time of its next turn.
        self._earned_full_retries = 0
        self._quarantined: LRUCache[int, bool] = LRUCache(QUARANTINED_MAX)

    @asynccontextmanager
    async def permit(self, key: Hashable, group: Hashable = None) -> AsyncIterator[RequestOutcome]:
        """Hold a permit for one request of the current `REQUESTER`. The timeout starts when the permit is granted.

        Args:
            key: Identifies the query across syncs. Only its hash is kept, because a query can be large.
            group: If set, requests of the same group share at most three quarters of the permits.

        Raises:
            BulkheadError: The request timed out or was not sent.
        """
        async with AsyncExitStack() as stack:
            digest = hash(key)
            pools = [self._regular]
            short_timeout_s = None
            if digest in self._quarantined:
                short_timeout_s = await self._wait_for_retry(stack)
            elif group is not None:
                pools.insert(0, self._groups.setdefault(group, _Pool(self._group_permits)))
            for pool in pools:
                if not await pool.acquire():
                    raise BulkheadError(f"request not sent: other requests to {self._source} are timing out")
                stack.callback(pool.release)
            start_s = asyncio.get_running_loop().time()
            outcome = RequestOutcome()
            try:
                async with asyncio.timeout(short_timeout_s or (self._timeout_s if self._enforce_timeout else None)):
                    yield outcome
            except Exception as error:
                if isinstance(error, TimeoutError) and short_timeout_s:
                    raise BulkheadError("no response to a retry of this query, which timed out earlier") from None
                self._record(digest, pools, start_s, has_failed=True)
                if isinstance(error, TimeoutError):
                    raise BulkheadError(f"no response within {self._timeout_s:g} s") from None
                raise
            self._record(digest, pools, start_s, has_failed=outcome.has_failed)

    async def _wait_for_retry(self, stack: AsyncExitStack) -> float | None:
        """Acquire a retry permit on `stack`. Return the shortened timeout, or None for the regular timeout."""
        RELEASE_WORKER.get()()
        share = self._retries.estimate_share()
        try:
            async with asyncio.timeout(RETRY_WAIT_MAX_S):
                await stack.enter_async_context(self._retries)
        except TimeoutError:
            raise BulkheadError("request not sent: this query timed out earlier and is awaiting a retry") from None
        timeout_s = max(RETRY_TIMEOUT_MIN_S, ROTATION_S * min(share, self._retries.estimate_share()))
        if timeout_s >= self._timeout_s:
            return None
        # Many slow queries must also recover from an outage. One retry at a time therefore gets the regular timeout,
        # and each slow retry that succeeds earns two more, like TCP's slow start.
        if self._earned_full_retries:
            self._earned_full_retries -= 1
            return None
        # An HPA may have only one permit. If it kept getting the regular timeout, its other queries would starve.
        requester = REQUESTER.get()
        now_s = asyncio.get_running_loop().time()
        has_had_turn = requester.name and requester == self._last_full_retry[0] and now_s < self._last_full_retry[1]
        if not self._full_retry.locked() and not has_had_turn:
            self._last_full_retry = (requester, now_s + self._timeout_s + ROTATION_S)
            await stack.enter_async_context(self._full_retry)
            return None
        return timeout_s

    def _record(self, digest: int, pools: list[_Pool], start_s: float, *, has_failed: bool) -> None:
        now_s = asyncio.get_running_loop().time()
        is_timeout = has_failed and now_s - start_s >= self._timeout_s / 2
        was_quarantined = self._quarantined.pop(digest, False)
        if is_timeout or (has_failed and now_s - start_s >= SLOW_FAILURE_S):
            self._quarantined[digest] = True
        elif was_quarantined and now_s - start_s > RETRY_TIMEOUT_MIN_S:
            self._earned_full_retries = min(self._earned_full_retries + 2, self._group_permits)
        for pool in pools:
            if not is_timeout:
                pool.last_response_s = now_s
            elif pool.last_response_s <= start_s and not was_quarantined:
                pool.reject_waiters()


def build_api_bulkhead(permits: int) -> Bulkhead:
    """Build the bulkhead for one kind of request to the API server, which can hang in a webhook, for example."""
    return Bulkhead(permits, enforce_timeout=False, source="the API server")
