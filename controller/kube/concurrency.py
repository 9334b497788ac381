"""Limit concurrent requests of one kind, and keep hanging requests from blocking healthy requests."""

import asyncio
from collections.abc import AsyncIterator, Hashable
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from dataclasses import dataclass
from typing import Final, NoReturn
from weakref import WeakValueDictionary

from cachetools import LRUCache

from controller.kube.errors import TransportError
from controller.util.budget import TimeBudget
from controller.util.fairness import CONTROLLER, RELEASE_WORKER, REQUESTER, FairSemaphore

TIMEOUT_S: Final = 30.0
SLOW_FAILURE_S: Final = 5.0
"""A failure that takes this long usually is a timeout in another layer, such as an adapter or a proxy."""

BACKOFF_ENTRIES_MAX: Final = 20_000
ROTATION_S: Final = 30.0
"""The time in which every query in backoff should get one retry."""

RETRY_TIMEOUT_MIN_S: Final = 0.25
RETRY_WAIT_MAX_S: Final = 60.0
"""The longest wait for a retry. Afterwards, the HPA can still scale up on its other metrics."""

NAMESPACE_PERMITS: Final = 2
"""The queries that a namespace's tenant wrote and that may run at a time."""

PROVEN_MIN: Final = 5
"""New queries may use all those permits after this many were fast in a row."""

SLOW_TRUSTED_PERMITS: Final = 10
"""A namespace's permits for the administrator's slow queries. Together they are charged like one tenant's query."""

FAST_S: Final = 1.0
"""A query that takes at most this long is not charged to its namespace."""

SLOW_S_PER_S: Final = 0.5
"""The seconds of slow queries that a namespace earns per second."""

ABANDONED_S: Final = 15.0
"""The time for which a query without a response keeps its namespace's permit. The source may still be running it."""

STALL_S: Final = 8.0
"""Fast queries stop waiting if those before them have all turned slow for this long, and no other query was fast."""

STALL_MAX_S: Final = 30.0
"""The same time while the source is fast for other queries."""


class LimiterError(TransportError):
    """A request timed out, or was not sent because other requests are slow or timing out."""


@dataclass
class RequestOutcome:
    """The outcome of a request, which the caller fills in.

    Attributes:
        has_failed: Whether the request failed without an exception.
        responded_s: The loop time at which the source had finished its work, or None. Only the budget needs it.
    """

    has_failed: bool = False
    responded_s: float | None = None


class _NamespacePools:
    """The permits of one namespace. New and slow queries also need the one `slow` permit, so fast ones can pass.

    Attributes:
        proven_count: The queries that have proved to be fast since the last slow query.
        stalled_since_s: The loop time since which every query that used to be fast has been slow, or None.
    """

    def __init__(self) -> None:
        self.all = FairSemaphore(NAMESPACE_PERMITS, keeps_reserve=False)
        self.slow = FairSemaphore(1, keeps_reserve=False)
        self.slow_trusted = FairSemaphore(SLOW_TRUSTED_PERMITS, keeps_reserve=False)
        self.has_abandoned = False
        self.proven_count = 0
        self.stalled_since_s: float | None = None


class _Pool(FairSemaphore):
    """Permits, and the loop time of the last response to a request that held one."""

    last_response_s = float("-inf")


class ConcurrencyLimiter:
    """The concurrency limit and request timeout of one metrics source, or of one kind of API request.

    Namespaces and HPAs share the permits as `FairSemaphore` describes. If a request times out and no response arrived
    meanwhile, the source is probably down, so the waiting requests fail immediately.

    A query that times out or fails slowly is in backoff until it succeeds or fails quickly. Queries in backoff share
    half of the permits. The more of them wait, the shorter their timeout is, so that each is retried about once per
    `ROTATION_S`, however many others hang.

    A Prometheus query must also fit into the budget of its namespace. See `tenant_permit` and `trusted_permit`.
    """

    def __init__(
        self,
        permits: int,
        timeout_s: float = TIMEOUT_S,
        *,
        enforce_timeout: bool = True,
        source: str = "this metrics source",
    ) -> None:
        """Create a limiter. Disable `enforce_timeout` for `RestClient`, whose own timeout excludes rate limiting."""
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
        self._in_backoff: LRUCache[int, bool] = LRUCache(BACKOFF_ENTRIES_MAX)
        self._namespaces: WeakValueDictionary[str, _NamespacePools] = WeakValueDictionary()
        self._budget = TimeBudget(SLOW_S_PER_S, _get_time_s)
        self._last_fast_s = float("-inf")

    @asynccontextmanager
    async def permit(self, key: Hashable, group: Hashable = None) -> AsyncIterator[RequestOutcome]:
        """Hold a permit for one request of the current `REQUESTER`. The timeout starts when the permit is granted.

        Args:
            key: Identifies the query across syncs. Only its hash is kept, because a query can be large.
            group: If set, requests of the same group share at most three quarters of the permits.

        Raises:
            LimiterError: The request timed out or was not sent.
        """
        async with AsyncExitStack() as stack:
            digest = hash(key)
            pools = [self._regular]
            short_timeout_s = None
            if digest in self._in_backoff:
                short_timeout_s = await self._wait_for_retry(stack)
            elif group is not None:
                pools.insert(0, self._groups.setdefault(group, _Pool(self._group_permits)))
            for pool in pools:
                if not await pool.acquire():
                    raise LimiterError(f"request not sent: other requests to {self._source} are timing out")
                stack.callback(pool.release)
            start_s = _get_time_s()
            outcome = RequestOutcome()
            try:
                async with asyncio.timeout(short_timeout_s or (self._timeout_s if self._enforce_timeout else None)):
                    yield outcome
            except Exception as error:
                if isinstance(error, TimeoutError) and short_timeout_s:
                    raise LimiterError("no response to a retry of this query, which timed out earlier") from None
                self._record(digest, pools, start_s, has_failed=True)
                if isinstance(error, TimeoutError):
                    raise LimiterError(f"no response within {self._timeout_s:g} s") from None
                raise
            self._record(digest, pools, start_s, has_failed=outcome.has_failed)

    @asynccontextmanager
    async def tenant_permit(self, key: Hashable, namespace: str) -> AsyncIterator[RequestOutcome]:
        """Hold a `permit` and one of the namespace's `NAMESPACE_PERMITS`, and charge a slow query to the namespace.

        Raises:
            LimiterError: The request timed out or was not sent, for example because the budget is spent.
        """
        pools = self._namespaces.setdefault(namespace, _NamespacePools())
        with ExitStack() as permits:
            if not await self._enter_namespace(key, namespace, pools, permits):
                self._reject(key, namespace)
            async with self.permit((key, namespace)) as outcome:
                start_s = _get_time_s()
                is_cancelled = False
                try:
                    yield outcome
                except asyncio.CancelledError:  # This is also how the timeout arrives.
                    is_cancelled = True
                    raise
                finally:
                    has_response = outcome.responded_s is not None
                    duration_s = (outcome.responded_s or _get_time_s()) - start_s
                    is_abandoned = not has_response and (is_cancelled or duration_s > FAST_S)
                    if is_abandoned:
                        self._keep_for_abandoned(pools, permits)
                    if is_abandoned or duration_s > FAST_S:
                        self._record_slow(key, namespace, pools, duration_s)
                    elif has_response and not outcome.has_failed:
                        self._record_fast(key, namespace, pools)

    @asynccontextmanager
    async def trusted_permit(self, key: Hashable, namespace: str, group: Hashable) -> AsyncIterator[RequestOutcome]:
        """Hold a `permit` for an administrator's query, which a tenant's selectors and series can make slow.

        Only a query whose last response was slow needs the budget, because a rule's query is new whenever pods change.

        Raises:
            LimiterError: The request timed out or was not sent, for example because the budget is spent.
        """
        pools = self._namespaces.setdefault(namespace, _NamespacePools())
        was_slow = self._budget.was_slow(namespace, key)
        with ExitStack() as permits:
            if was_slow:
                if not self._budget.admit(namespace, key) or not await pools.slow_trusted.acquire():
                    self._reject(key, namespace)
                permits.callback(pools.slow_trusted.release)
            async with self.permit((key, namespace), group) as outcome:
                start_s = _get_time_s()
                try:
                    yield outcome
                finally:
                    duration_s = (outcome.responded_s or _get_time_s()) - start_s
                    # Backoff limits a query that only hangs, and lets it recover sooner after an outage.
                    has_response = outcome.responded_s is not None
                    if duration_s > FAST_S and (has_response or was_slow):
                        self._charge(key, namespace, pools, duration_s / SLOW_TRUSTED_PERMITS)
                    elif has_response and was_slow:
                        self._budget.record_fast(namespace, key)

    async def _enter_namespace(self, key: Hashable, namespace: str, pools: _NamespacePools, permits: ExitStack) -> bool:
        """Acquire the namespace's permits on `permits`. Return False if the budget rejects the query."""
        slow_permit = permits.enter_context(ExitStack())
        if not self._budget.was_fast(namespace, key):
            is_admitted = not pools.has_abandoned and self._budget.admit(namespace, key)
            if not is_admitted or not await pools.slow.acquire():
                return False
            slow_permit.callback(pools.slow.release)

        if not await pools.all.acquire():
            raise LimiterError("request not sent: the queries before it have all become slow or are timing out")
        permits.callback(pools.all.release)

        # After a restart all queries are new, and need both permits to keep their period.
        if pools.proven_count >= PROVEN_MIN and not self._budget.was_slow(namespace, key):
            slow_permit.close()
        return True

    def _reject(self, key: Hashable, namespace: str) -> NoReturn:
        self._budget.keep_turn(namespace, key)
        raise LimiterError(
            f"request not sent: namespace {namespace} has spent its query budget on queries that timed out or "
            f"took over {FAST_S:g} s; make them cheaper, or check whether the server is overloaded"
        )

    def _record_fast(self, key: Hashable, namespace: str, pools: _NamespacePools) -> None:
        if not self._budget.was_fast(namespace, key):
            pools.proven_count += 1
        pools.stalled_since_s = None
        self._budget.record_fast(namespace, key)

    def _record_slow(self, key: Hashable, namespace: str, pools: _NamespacePools, duration_s: float) -> None:
        has_become_slow = self._budget.was_fast(namespace, key)
        pools.proven_count = 0
        self._charge(key, namespace, pools, duration_s)
        if has_become_slow:
            if pools.stalled_since_s is None:
                pools.stalled_since_s = _get_time_s() - duration_s
            self._reject_if_stalled(pools)

    def _keep_for_abandoned(self, pools: _NamespacePools, permits: ExitStack) -> None:
        """Take over `permits` for `ABANDONED_S`, and reject the queries that would wait for them."""
        if pools.has_abandoned:
            return  # The last permit stays available for fast queries.
        kept = permits.pop_all()

        def release() -> None:
            pools.has_abandoned = False
            self._reject_if_stalled(pools)
            kept.close()

        pools.has_abandoned = True
        asyncio.get_running_loop().call_later(ABANDONED_S, release)
        pools.slow.reject_waiters()

    def _reject_if_stalled(self, pools: _NamespacePools) -> None:
        if pools.stalled_since_s is None:
            return
        is_source_fast = self._last_fast_s > pools.stalled_since_s + FAST_S
        if _get_time_s() - pools.stalled_since_s >= (STALL_MAX_S if is_source_fast else STALL_S):
            # The waiting queries are probably slow too. Their HPAs must still be able to scale up on other metrics.
            pools.all.reject_waiters()

    def _charge(self, key: Hashable, namespace: str, pools: _NamespacePools, duration_s: float) -> None:
        if self._budget.charge(namespace, key, duration_s) <= 0:
            pools.slow.reject_waiters()
            pools.slow_trusted.reject_waiters()

    async def _wait_for_retry(self, stack: AsyncExitStack) -> float | None:
        """Acquire a retry permit on `stack`. Return the shortened timeout, or None for the regular timeout."""
        RELEASE_WORKER.get()()
        share = self._retries.estimate_share()
        try:
            async with asyncio.timeout(RETRY_WAIT_MAX_S):
                await stack.enter_async_context(self._retries)
        except TimeoutError:
            raise LimiterError("request not sent: this query timed out earlier and is awaiting a retry") from None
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
        now_s = _get_time_s()
        has_had_turn = requester.name and requester == self._last_full_retry[0] and now_s < self._last_full_retry[1]
        if not self._full_retry.locked() and not has_had_turn:
            self._last_full_retry = (requester, now_s + self._timeout_s + ROTATION_S)
            await stack.enter_async_context(self._full_retry)
            return None
        return timeout_s

    def _record(self, digest: int, pools: list[_Pool], start_s: float, *, has_failed: bool) -> None:
        now_s = _get_time_s()
        if not has_failed and now_s - start_s <= FAST_S:
            self._last_fast_s = now_s
        is_timeout = has_failed and now_s - start_s >= self._timeout_s / 2
        was_in_backoff = self._in_backoff.pop(digest, False)
        if is_timeout or (has_failed and now_s - start_s >= SLOW_FAILURE_S):
            self._in_backoff[digest] = True
        elif was_in_backoff and now_s - start_s > RETRY_TIMEOUT_MIN_S:
            self._earned_full_retries = min(self._earned_full_retries + 2, self._group_permits)
        for pool in pools:
            if not is_timeout:
                pool.last_response_s = now_s
            elif pool.last_response_s <= start_s and not was_in_backoff:
                pool.reject_waiters()


def _get_time_s() -> float:
    return asyncio.get_running_loop().time()


def build_api_limiter(permits: int) -> ConcurrencyLimiter:
    """Build the limiter for one kind of request to the API server, which can hang in a webhook, for example."""
    return ConcurrencyLimiter(permits, enforce_timeout=False, source="the API server")
