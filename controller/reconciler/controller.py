"""The main loop: N workers take keys from the queue and reconcile one HPA each.

The loop follows upstream's, except that a sync can be *parked*: its worker moves on, and its key is queued again.
A sync parks if its reads take over 50 ms, so slow metrics cannot tie up the workers. It also parks before its status
write during a burst of rescales (`WritePriority`). A write occupies its worker, so `WorkerShares` keeps some workers
for other namespaces.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

import structlog

from controller.algorithm.decision import conclude, decide
from controller.algorithm.record import SyncRecord
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.spec import Autoscaler, Settings
from controller.informer.store import Store
from controller.kube.errors import NotLeading
from controller.reconciler.fetch import Fetcher, is_caller_cancelled
from controller.reconciler.history import HistoryCache
from controller.reconciler.preconditions import AutoscalerDeleted, Preconditions, SpecChanged, StaleCache
from controller.reconciler.reporter import Reporter
from controller.reconciler.sync import Sync
from controller.reconciler.worker_shares import WorkerShares
from controller.reconciler.write_priority import WritePriority
from controller.reconciler.writer import TargetChanged, Writer
from controller.util.clock import Clock
from controller.util.fairness import REQUESTER, Requester
from controller.workqueue.queue import RateLimitingQueue

STALE_CACHE_RETRY_PERIODS: Final = 0.25
"""The delay before a sync is retried after a watch failure."""

STALE_CACHE_RETRY_MAX_S: Final = 4.0
"""The limit for that delay. Most watches reconnect within a second, however long the sync period is."""

_log = structlog.get_logger(__name__)


class Synced:
    """The sync succeeded, failed or was skipped. The next one follows after the usual period."""


@dataclass(frozen=True)
class RequeueAfter:
    """The sync was abandoned and should be retried early."""

    delay_s: float


class Parked:
    """The sync is waiting for its reads, or for other HPAs to rescale. Its key is queued again to resume it."""


class Deleted:
    """The HPA no longer exists."""


Result = Synced | RequeueAfter | Parked | Deleted


@dataclass(frozen=True)
class SyncSteps:
    """The components that a sync uses, in the order in which it first needs them."""

    preconditions: Preconditions
    fetcher: Fetcher
    writer: Writer
    histories: HistoryCache
    reporter: Reporter


class HorizontalController:
    """Keeps the scale and the status of every HPA up to date, like upstream's `HorizontalController`."""

    def __init__(
        self,
        autoscalers: Store[HorizontalPodAutoscaler],
        queue: RateLimitingQueue,
        steps: SyncSteps,
        get_settings: Callable[[], Settings],
        clock: Clock,
    ) -> None:
        """Create the controller. Each sync calls `get_settings`, because a cluster upgrade changes the gates."""
        self.queue = queue
        self._autoscalers = autoscalers
        self._steps = steps
        self._get_settings = get_settings
        self._clock = clock
        self._write_priority = WritePriority(queue)
        self._syncs: dict[str, Sync] = {}  # Syncs that are being processed or are parked.
        self._retried: set[str] = set()  # Keys that were retried early and have not completed a sync since.

    async def run(self, workers: int) -> None:
        """Run the workers until the queue is shut down and drained, then cancel the parked syncs."""
        shares = WorkerShares(self.queue, workers)
        try:
            async with asyncio.TaskGroup() as group:
                for number in range(workers):
                    group.create_task(self.worker(shares), name=f"worker-{number}")
        finally:
            await self._steps.fetcher.cancel_all()

    async def worker(self, shares: WorkerShares) -> None:
        """Process keys until the queue shuts down, like upstream's `worker` and `processNextWorkItem`."""
        while (key := await shares.get()) is not None:
            try:
                match await self.reconcile_key(key):
                    case Synced():
                        self.queue.add_rate_limited(key)
                    case RequeueAfter(delay_s):
                        self.queue.add_after(key, delay_s)
                    case Deleted():
                        self.queue.forget(key)
                    case Parked():
                        pass
            finally:
                shares.done(key)
            await asyncio.sleep(0)  # A full queue must not starve Lease renewal.

    async def reconcile_key(self, key: str) -> Result:
        """Start or resume the sync of one HPA, like upstream's `reconcileKey`. Errors are logged, not raised."""
        sync = self._syncs.get(key) or self._start(key)
        if sync is None:
            self._steps.reporter.report_deleted(key)
            self._steps.histories.forget(key)
            self._retried.discard(key)
            return Deleted()

        REQUESTER.set(Requester(sync.hpa.namespace, sync.hpa.name))
        sync.is_parked = False
        try:
            result: Result = Synced()
            if sync.postponed is not None:
                await self._publish(sync, sync.postponed)
            elif await self._should_reconcile(sync):
                result = await self.reconcile_autoscaler(sync)
        except BaseException as error:  # A panic in a Rust extension is not an Exception.
            if isinstance(error, GeneratorExit | KeyboardInterrupt | SystemExit) or is_caller_cancelled():
                raise
            result = self._handle_error(sync, error)

        if isinstance(result, Parked):
            self._park(sync)
        else:
            self._finish(sync)
        return result

    async def reconcile_autoscaler(self, sync: Sync) -> Result:
        """Sync one HPA, like upstream's `reconcileAutoscaler`. See `_handle_error` for the errors it raises."""
        steps = self._steps

        # Get the scale and fetch the metrics.
        inputs = await steps.fetcher.fetch(sync)
        steps.preconditions.check(sync)
        if inputs is None:
            return Parked()

        # Compute the desired replica count.
        decided_at = self._clock.now()
        decision = decide(sync.autoscaler, inputs.observation, inputs.history.value, decided_at)

        # Rescale the target.
        write = await steps.writer.rescale(sync, inputs.scale, decision, decided_at)
        concluded_at = self._clock.now()
        result = conclude(sync.autoscaler, sync.hpa.status, decision, write, concluded_at)
        steps.histories.save(sync, inputs.history, result.history)
        record = SyncRecord(
            autoscaler=sync.hpa,
            observation=inputs.observation,
            history=inputs.history.value,
            now=decided_at,
            decision=decision,
            write=write,
            result=result,
            concluded=concluded_at,
            blocked=steps.preconditions.block_reason(sync),
            settings=sync.autoscaler.settings,
        )
        steps.reporter.report_decision(sync, inputs, record)

        # Emit the events and update the status.
        self._write_priority.record(record)
        if self._write_priority.should_postpone(record):
            sync.postponed = record
            return Parked()
        await self._publish(sync, record)
        return Synced()

    def enqueue(self, key: str) -> None:
        """Sync an HPA now. If a sync is in progress, another one follows it."""
        if sync := self._syncs.get(key):
            sync.is_dirty = True  # The add below only resumes a parked sync.
        self.queue.add(key)

    def cancel_sync(self, key: str) -> None:
        """Cancel the reads of a deleted HPA. The key stays queued, so that `reconcile_key` cleans up after it."""
        sync = self._syncs.get(key)
        if sync is None or sync.has_sent_scale:
            return  # A rescale keeps its log line and its event.
        self._finish(sync)
        self.queue.add_rate_limited(key)

    def discard_history(self, key: str) -> None:
        """Forget the past of a restored HPA. Stabilization would scale up to a recommendation that was undone."""
        self._steps.histories.forget(key)
        if sync := self._syncs.get(key):
            sync.is_undone = True

    def _start(self, key: str) -> Sync | None:
        """Start a sync, or return None if the HPA no longer exists."""
        hpa = self._autoscalers.get(key)
        if hpa is None:
            return None

        rate_limiter = self.queue.rate_limiter
        now_s = asyncio.get_running_loop().time()
        lag_s = max(now_s - self.queue.priority(key), rate_limiter.overdue_s(key, now_s))
        rate_limiter.record_start(key, now_s)
        self._steps.reporter.report_start(lag_s)

        self._syncs[key] = Sync(
            hpa=hpa,
            autoscaler=Autoscaler(hpa.namespace, hpa.name, hpa.spec, self._get_settings(), hpa.generation),
            term=self._steps.preconditions.term,
            ready_s=now_s - lag_s,
            started_s=now_s,
            period_s=rate_limiter.get_period_s(key),
            is_retry=key in self._retried,
        )
        return self._syncs[key]

    async def _should_reconcile(self, sync: Sync) -> bool:
        steps = self._steps
        steps.preconditions.check(sync)
        if sync.hpa.problem is not None:
            steps.reporter.report_invalid(sync)
            if sync.hpa.exceeds_limit:
                await steps.writer.report_exceeded_limit(sync, self._clock.now().wall_ns)
            return False
        if sync.autoscaler.settings.gates.stale_consistency and steps.preconditions.has_unobserved_write(sync.key):
            steps.reporter.report_stale(sync)
            return False
        return True

    async def _publish(self, sync: Sync, record: SyncRecord) -> None:
        status_error = await self._steps.writer.update_status_if_needed(sync, record)
        self._steps.reporter.report_result(sync, record, status_error)
        self._retried.discard(sync.key)

    def _handle_error(self, sync: Sync, error: BaseException) -> Result:
        reporter = self._steps.reporter
        match error:
            case TargetChanged():
                # Decide again from the new scale. `Writer` limits the number of attempts.
                self._steps.fetcher.start(sync, error.scale)
                return Parked()
            case SpecChanged():
                reporter.report_postponed("spec-changed")
                return self._retry_once(sync, 0.0)
            case StaleCache():
                reporter.report_postponed("cache-not-alive")
                return self._retry_once(sync, min(STALE_CACHE_RETRY_PERIODS * sync.period_s, STALE_CACHE_RETRY_MAX_S))
            case NotLeading():
                reporter.report_postponed("not-leading")
            case AutoscalerDeleted():
                pass
            case _:
                _log.error("sync failed unexpectedly", hpa=sync.key, exc_info=error)
        return Synced()

    def _retry_once(self, sync: Sync, delay_s: float) -> Result:
        """Retry early, but not twice in a row: a lasting outage would make all HPAs ready at the same time."""
        self._retried.add(sync.key)
        return Synced() if sync.is_retry else RequeueAfter(delay_s)

    def _park(self, sync: Sync) -> None:
        if sync.postponed is not None:
            # The status waits for every sync that is due before this HPA's next one.
            self.queue.add(sync.key, priority=sync.ready_s + sync.period_s)
            return
        sync.is_parked = True
        assert sync.fetch_task is not None  # noqa: S101 - only a sync that has started to fetch is parked
        sync.fetch_task.add_done_callback(lambda _: self._resume(sync))

    def _resume(self, sync: Sync) -> None:
        if sync.is_parked:
            self.queue.add(sync.key, priority=sync.ready_s)

    def _finish(self, sync: Sync) -> None:
        self._syncs.pop(sync.key, None)
        sync.is_parked = False
        if sync.fetch_task is not None:
            sync.fetch_task.cancel()
        if sync.is_dirty:
            self.queue.add(sync.key)
