"""Keeps the predictive floor of each annotated HPA up to date in the background. A sync never waits for it."""

import asyncio
import math
import statistics
from array import array
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

import msgspec
import structlog
from cachetools import TTLCache

from controller.algorithm.extensions.predictive import is_reported
from controller.algorithm.replica_calculator.pods import MetricError, calculate_requests
from controller.api.annotations import Queries, get_queries
from controller.api.limits import PREDICTIVE_QUERIES_MAX, PREDICTIVE_READ_MAX_S
from controller.api.observed import Forecast, Observation, Pod, Scale
from controller.api.spec import (
    Autoscaler,
    ContainerResourceMetric,
    MetricSpec,
    get_effective_target,
    get_load_metrics,
    get_target_per_pod,
    load_key,
)
from controller.forecast.daily import DAY_MINUTES, HISTORY_DAYS, NO_METRIC, DailyPlan, build_plan
from controller.forecast.warm_up import WARM_AGE_MAX_S, get_warm_age_s, list_start_ups_ns
from controller.metrics.prometheus.history import STEP_S, LoadHistory
from controller.metrics.prometheus.responses import PrometheusError
from controller.metrics.prometheus.scope import ScopedQuery
from controller.util.clock import Clock
from controller.util.fairness import REQUESTER, FairSemaphore, Requester
from controller.util.timestamps import NANOSECONDS

RETRY_MINUTES: Final = 5
HOLD_MINUTES: Final = 10
PLAN_AGE_MAX_MINUTES: Final = 3 * DAY_MINUTES
"""A plan repeats daily, so it stays in use up to this age while its refresh fails."""

_REST_S: Final = 2.0
"""The pause between HPAs. It limits the load on Prometheus and the time for which back-tests compete for the GIL."""

_UNUSED_S: Final = 3_600
_START_UP_DEFAULT_NS: Final = 60 * NANOSECONDS
_START_UP_MAX_NS: Final = 900 * NANOSECONDS

_log = structlog.get_logger(__name__)


class _Entry(msgspec.Struct):
    """A plan and its inputs. Minutes are those of Unix time.

    Attributes:
        targets: The load per pod of each metric.
        warm_up_ns: The `warm-up` annotation.
        start_up_ns: The usual time until a pod is ready, by which the floor leads a peak.
        slowest_start_up_ns: The longest such time of any pod since the last plan, or None. Pods start more slowly when
            the floor adds many at once, and those pods are gone by the next refresh.
    """

    autoscaler: Autoscaler
    queries: Queries
    targets: list[tuple[MetricSpec, float]]
    warm_up_ns: int
    start_up_ns: int = _START_UP_DEFAULT_NS
    slowest_start_up_ns: int | None = None
    plan: DailyPlan | None = None
    start_minute: int = 0
    refresh_minute: float = 0


class Forecaster:
    """Computes one plan per HPA and day from Prometheus. It keeps the plans in memory, but no history."""

    def __init__(self, history: LoadHistory, clock: Clock, *, query_annotations: bool) -> None:
        self._history = history
        self._clock = clock
        self._query_annotations = query_annotations
        self._entries = TTLCache[str, _Entry](math.inf, _UNUSED_S, asyncio.get_running_loop().time)
        self._requests: asyncio.Queue[Requester] = asyncio.Queue()
        self._waiting: set[Requester] = set()
        self._turn = FairSemaphore(1)

    def get(self, autoscaler: Autoscaler, metadata: bytes, observation: Observation) -> Forecast:
        """Return the current forecast, and request a new plan if the old plan is due or its inputs have changed."""
        pods = observation.pods
        try:
            targets = [(item, _get_target_per_pod(autoscaler, item, pods)) for item in get_load_metrics(autoscaler)]
        except MetricError as error:
            return Forecast(None, str(error))
        if not targets:
            return Forecast(None, NO_METRIC)

        entry = self._update_entry(autoscaler, metadata, targets)
        # With the median, a minority of slow pods would be enough for the floor to learn from their start-up.
        if start_ups_ns := list_start_ups_ns(pods):
            entry.slowest_start_up_ns = max(*start_ups_ns, entry.slowest_start_up_ns or 0)

        minute = self._now_minute()
        if minute >= entry.refresh_minute:
            entry.refresh_minute = math.inf
            usual_ns = list_start_ups_ns(pods, _START_UP_MAX_NS)
            entry.start_up_ns = statistics.median_high(usual_ns or [_START_UP_DEFAULT_NS])
            if (requester := Requester(autoscaler.namespace, autoscaler.name)) not in self._waiting:
                self._waiting.add(requester)
                self._requests.put_nowait(requester)

        age_minutes = minute - entry.start_minute
        return _hold_replicas(observation, age_minutes) if entry.plan is None else entry.plan.at(age_minutes)

    def _update_entry(self, autoscaler: Autoscaler, metadata: bytes, targets: list[tuple[MetricSpec, float]]) -> _Entry:
        """Return the HPA's entry. It is due for a refresh if the HPA is new or has changed."""
        plain = autoscaler.without_extensions()
        queries = get_queries(metadata) if self._query_annotations else Queries()
        warm_up_ns = autoscaler.spec.extensions.warm_up_ns

        entry = self._entries.get(autoscaler.key)
        load_inputs = (plain.spec.target, queries, targets)
        if entry is None or (entry.autoscaler.spec.target, entry.queries, entry.targets) != load_inputs:
            entry = _Entry(plain, queries, targets, warm_up_ns, start_minute=self._now_minute())
        elif entry.autoscaler != plain or entry.warm_up_ns != warm_up_ns:
            # The load per pod is unchanged, so the old plan applies until the new back-test is done.
            entry = msgspec.structs.replace(entry, autoscaler=plain, warm_up_ns=warm_up_ns, refresh_minute=0)
        self._entries[autoscaler.key] = entry
        return entry

    async def run(self) -> None:
        """Compute the requested plans one at a time, until cancelled. Namespaces take turns."""
        async with asyncio.TaskGroup() as group:
            while True:
                group.create_task(self._refresh_in_turn(await self._requests.get()))

    async def _refresh_in_turn(self, requester: Requester) -> None:
        REQUESTER.set(requester)
        async with self._turn:
            self._waiting.remove(requester)
            if entry := self._entries.get(f"{requester.namespace}/{requester.name}"):
                await self._refresh(entry)
                await asyncio.sleep(_REST_S)

    async def _refresh(self, entry: _Entry) -> None:
        minute = self._now_minute()
        try:
            plan = await self._compute_plan(entry, minute * STEP_S)
        except (PrometheusError, TimeoutError) as error:
            problem = str(error) or f"reading the history took longer than the limit of {PREDICTIVE_READ_MAX_S:g} s"
            _log.warning("failed to read the load history", hpa=entry.autoscaler.key, error=problem)
        except Exception as error:  # noqa: BLE001  # One HPA must not stop the controller.
            _log.exception("failed to compute the predictive floor", hpa=entry.autoscaler.key)
            problem = f"unexpected error: {error!r}"
        else:
            entry.plan = plan
            entry.slowest_start_up_ns = None
            entry.start_minute = minute
            entry.refresh_minute = minute + DAY_MINUTES
            return
        entry.refresh_minute = self._now_minute() + RETRY_MINUTES
        if entry.plan is None or entry.plan.problem or minute - entry.start_minute >= PLAN_AGE_MAX_MINUTES:
            entry.plan = DailyPlan(problem=problem)

    async def _compute_plan(self, entry: _Entry, end_s: int) -> DailyPlan:
        warm_age_s = get_warm_age_s(entry.slowest_start_up_ns, entry.warm_up_ns)
        if warm_age_s > WARM_AGE_MAX_S:
            return DailyPlan(problem=f"pods need {warm_age_s} s to warm up, and the limit is {WARM_AGE_MAX_S} s")

        times_s = range(end_s - HISTORY_DAYS * DAY_MINUTES * STEP_S, end_s, STEP_S)
        loads: list[Sequence[float]] = []
        targets: dict[ScopedQuery, tuple[MetricSpec, float]] = {}
        # A metric may come from another source. The other metrics still give a valid lower bound.
        skipped: dict[str, PrometheusError] = {}
        async with asyncio.timeout(PREDICTIVE_READ_MAX_S):
            # Of several metrics with the same query, only the lowest target can determine the floor.
            for metric, target in entry.targets:
                with _skip_if_unavailable(metric, skipped):
                    query = await self._history.build_query(entry.autoscaler, metric, entry.queries, warm_age_s)
                    if query not in targets or target < targets[query][1]:
                        targets[query] = metric, target
            if len(targets) > PREDICTIVE_QUERIES_MAX:
                return DailyPlan(
                    problem=f"the metrics need {len(targets)} queries, and the limit is {PREDICTIVE_QUERIES_MAX}"
                )
            for query, (metric, target) in targets.items():
                with _skip_if_unavailable(metric, skipped):
                    totals = await self._history.read(query, times_s.start, end_s)
                    loads.append(array("d", (totals.get(time_s, math.nan) / target for time_s in times_s)))
        if not loads:
            raise next(iter(skipped.values()))
        # Pods that are still warming up at the peak would hide their share of it from the history.
        lead_ns = entry.start_up_ns + entry.warm_up_ns
        plan = await asyncio.to_thread(build_plan, entry.autoscaler, loads, lead_ns)
        note = f", no history for {' and '.join(skipped)}" if skipped else ""
        return DailyPlan(plan.floors, plan.back_test + note, plan.problem and plan.problem + note)

    def _now_minute(self) -> int:
        return self._clock.now().wall_ns // NANOSECONDS // STEP_S


@contextmanager
def _skip_if_unavailable(metric: MetricSpec, skipped: dict[str, PrometheusError]) -> Iterator[None]:
    """Add the metric to `skipped` if Prometheus has no query or no samples for it. Other errors propagate."""
    try:
        yield
    except PrometheusError as error:
        if error.cause not in ("undefined", "empty"):
            raise
        skipped[load_key(metric)] = error


def _hold_replicas(observation: Observation, waited_minutes: int) -> Forecast:
    """Keep the replicas until the history is read, so that a restart does not remove pods just before a peak."""
    if is_reported(observation.status) and isinstance(observation.scale, Scale) and waited_minutes < HOLD_MINUTES:
        return Forecast(observation.scale.replicas, "pending")
    return Forecast(None, "the history has not been read yet")


def _get_target_per_pod(autoscaler: Autoscaler, metric: MetricSpec, pods: Sequence[Pod]) -> float:
    """Return the target in the metric's unit, or raise `MetricError`. The largest request gives the lowest floor."""
    request_milli = 0
    if get_effective_target(metric).field == "averageUtilization":
        container = metric.container if isinstance(metric, ContainerResourceMetric) else ""
        requests = calculate_requests(pods, "cpu", container, autoscaler.settings.gates)
        if not (request_milli := max(requests.values(), default=0)):
            raise MetricError("no pod with a CPU request was found")
    return get_target_per_pod(metric, request_milli / 1000)
