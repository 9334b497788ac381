"""Share permits and rates fairly between namespaces, and between the HPAs of a namespace."""

import asyncio
from collections import Counter, deque
from collections.abc import Callable, Iterable
from contextvars import ContextVar
from typing import Final, NamedTuple, TypeVar

from aiolimiter import AsyncLimiter

NAMESPACE_FACTOR: Final = 3.0
"""A namespace gets another permit while it holds less than this many times the number of free permits."""

HPA_FACTOR: Final = 0.25
"""The same factor for one HPA."""

T = TypeVar("T")


class Requester(NamedTuple):
    """The HPA on whose behalf a request is sent. An empty field is exempt from the limit of its level."""

    namespace: str = ""
    name: str = ""


CONTROLLER: Final = Requester()
"""The requester of work that serves all HPAs, such as API discovery."""

REQUESTER: Final[ContextVar[Requester]] = ContextVar("requester", default=CONTROLLER)
"""The requester of the current task. Tasks inherit it, so set it once where the work for an HPA begins."""

RELEASE_WORKER: Final[ContextVar[Callable[[], None]]] = ContextVar("release_worker", default=lambda: None)
"""Call this before a long wait. If the current task is a worker, a new worker takes its place."""

_BACKLOGGED: Final[set[object]] = set()
_WAITING: Final[dict[object, Requester]] = {}


def is_backlogged(task: asyncio.Task[T]) -> bool:
    """Return whether a task waits for a permit behind other requests of its own HPA. Other HPAs should not await it."""
    return task in _BACKLOGGED


def is_in_other_queue(task: asyncio.Task[T]) -> bool:
    """Return whether a task waits for a permit in another namespace's queue than that of the current requester."""
    return task in _WAITING and _WAITING[task].namespace != REQUESTER.get().namespace


class FairSemaphore:
    """A replacement for `asyncio.Semaphore` in pools that several HPAs share. Use it with `async with`.

    Two rules keep slow or numerous requests from delaying the requests of others:

    - A free permit goes to the waiting namespace that holds the fewest permits, and within it to the HPA that holds
      the fewest. Ties take turns, and the requests of one HPA are served in order.
    - The more permits a requester holds, the more it must leave free, like the dynamic thresholds of Choudhury and
      Hahne (1998). Alone, a namespace gets three quarters of the permits and an HPA gets a fifth, rounded up.

    Each permit is charged to `REQUESTER`, which must not change while the task holds the permit.
    """

    def __init__(self, permits: int, *, keeps_reserve: bool = True) -> None:
        """Create a semaphore. Without `keeps_reserve`, only the first rule applies."""
        self._keeps_reserve = keeps_reserve
        self._permits = self._free = permits
        self._held_by_namespace: Counter[str] = Counter()
        self._held: Counter[Requester] = Counter()
        self._waiters: dict[str, dict[Requester, deque[asyncio.Future[bool]]]] = {}
        self._waiting_by_namespace: Counter[str] = Counter()

    async def __aenter__(self) -> None:
        """Wait for a permit. Do not combine this form with `reject_waiters`."""
        await self.acquire()

    async def __aexit__(self, *_: object) -> None:
        """Release the permit."""
        self.release()

    async def acquire(self) -> bool:
        """Wait for a permit. Return False, without a permit, if `reject_waiters` ended the wait."""
        requester = REQUESTER.get()
        # All waiters are at their limits, so a requester below its limits overtakes no request that could run.
        if self._admits_namespace(requester.namespace) and self._admits_hpa(requester):
            self._charge(requester, 1)
            return True
        granted: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        queue = self._waiters.setdefault(requester.namespace, {}).setdefault(requester, deque())
        _WAITING[asyncio.current_task()] = requester
        is_behind_own_requests = requester.name and (queue or self._held[requester])
        if is_behind_own_requests and self._keeps_reserve:
            _BACKLOGGED.add(asyncio.current_task())
        queue.append(granted)
        _add(self._waiting_by_namespace, requester.namespace, 1)
        try:
            return await granted
        except asyncio.CancelledError:
            # A cancelled future stays in its queue and is skipped in its turn.
            if not granted.cancelled() and granted.result():
                self.release()
            raise
        finally:
            _WAITING.pop(asyncio.current_task(), None)
            _BACKLOGGED.discard(asyncio.current_task())
            _add(self._waiting_by_namespace, requester.namespace, -1)

    def release(self) -> None:
        """Return the current requester's permit, and grant permits to the waiters whose turn it is."""
        self._charge(REQUESTER.get(), -1)
        while (requester := self._find_next()) is not None:
            granted = self._pop_waiter(requester)
            if not granted.done():
                self._charge(requester, 1)
                granted.set_result(True)

    def reject_waiters(self) -> None:
        """Make every waiting `acquire` return False."""
        for queues in self._waiters.values():
            for queue in queues.values():
                for granted in queue:
                    if not granted.done():
                        granted.set_result(False)
        self._waiters.clear()

    def estimate_share(self) -> float:
        """Estimate the current requester's fair number of permits, divided by its number of waiting requests.

        If every request holds its permit for at most this fraction of some period, all waiters are served within
        about that period.
        """
        namespace, name = requester = REQUESTER.get()
        share = self._permits / max(len(self._waiters), 1 + 1 / NAMESPACE_FACTOR if namespace else 1)
        share /= self._waiting_by_namespace[namespace] + 1
        if not name:
            return share
        waiting = len(self._waiters.get(namespace, {}).get(requester, ()))
        return min(share, self._permits / (1 + 1 / HPA_FACTOR) / (waiting + 1))

    def _admits_namespace(self, namespace: str) -> bool:
        is_limited = self._keeps_reserve and namespace
        return (self._held_by_namespace[namespace] if is_limited else 0) < NAMESPACE_FACTOR * self._free

    def _admits_hpa(self, requester: Requester) -> bool:
        is_limited = self._keeps_reserve and requester.name
        return not is_limited or self._held[requester] < HPA_FACTOR * self._free

    def _charge(self, requester: Requester, permits: int) -> None:
        self._free -= permits
        _add(self._held_by_namespace, requester.namespace, permits)
        _add(self._held, requester, permits)

    def _find_next(self) -> Requester | None:
        """Return the waiting requester whose turn it is, or None if all are at their limits."""
        if not self._free:
            return None
        candidates = (
            requester
            for namespace, queues in self._waiters.items()
            if self._admits_namespace(namespace)
            and (requester := _find_fewest(filter(self._admits_hpa, queues), self._held.__getitem__)) is not None
        )
        return _find_fewest(candidates, lambda requester: self._held_by_namespace[requester.namespace])

    def _pop_waiter(self, requester: Requester) -> asyncio.Future[bool]:
        """Remove the requester's oldest waiter, and move the HPA and its namespace to the end of the line."""
        queues = self._waiters.pop(requester.namespace)
        queue = queues.pop(requester)
        granted = queue.popleft()
        if queue:
            queues[requester] = queue
        if queues:
            self._waiters[requester.namespace] = queues
        return granted


class FairRateLimiter:
    """A token bucket for which namespaces take turns, and so do the HPAs of a namespace."""

    def __init__(self, rate_per_s: float, burst: int) -> None:
        self._bucket = AsyncLimiter(burst, burst / rate_per_s)
        self._turn = FairSemaphore(1)

    async def wait(self) -> None:
        """Wait until `REQUESTER` gets a token."""
        async with self._turn:  # AsyncLimiter alone lets new requests overtake waiting ones.
            await self._bucket.acquire()


class Pacer:
    """Limits the total rate of costly work, and divides that rate equally between the namespaces that are waiting.

    Namespaces do not take turns, because small work would then wait as long as the largest work of another namespace.
    """

    def __init__(self, rate_per_s: float, unpaced_max: float) -> None:
        """Allow a total cost of `rate_per_s` per second. Work that costs at most `unpaced_max` never waits."""
        self._rate_per_s = rate_per_s
        self._unpaced_max = unpaced_max
        self._turns: dict[str, FairSemaphore] = {}
        self._waiting: Counter[str] = Counter()

    async def wait(self, cost: float) -> None:
        """Wait until the namespace of `REQUESTER` has earned this cost."""
        if cost <= self._unpaced_max:
            return
        namespace = REQUESTER.get().namespace
        _add(self._waiting, namespace, 1)
        try:
            async with self._turns.setdefault(namespace, FairSemaphore(1)):
                await asyncio.sleep(cost * len(self._waiting) / self._rate_per_s)
        finally:
            _add(self._waiting, namespace, -1)
            if namespace not in self._waiting:
                del self._turns[namespace]


def _find_fewest(requesters: Iterable[Requester], count_held: Callable[[Requester], int]) -> Requester | None:
    """Return the first requester with the fewest permits.

    The search stops at a requester without permits, so its cost is bounded by the number of permits.
    """
    holders = []
    for requester in requesters:
        if not count_held(requester):
            return requester
        holders.append(requester)
    return min(holders, key=count_held, default=None)


def _add(counter: Counter[T], key: T, amount: int) -> None:
    counter[key] += amount
    if not counter[key]:
        del counter[key]
