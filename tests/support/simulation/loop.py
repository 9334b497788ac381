"""The simulated control loop: each sync sees the effect of the previous one."""

import math
from collections.abc import Iterator
from itertools import pairwise
from typing import Final

import msgspec
from msgspec.structs import replace

from controller.algorithm.decision import conclude, decide
from controller.algorithm.history import History
from controller.algorithm.result import Decision, SyncResult, Written
from controller.api.observed import ExtensionInputs, Observation, PodsReading, Reading, ResourceReading, Scale
from controller.api.spec import DEFAULT_TOLERANCE, Autoscaler
from controller.api.status import Status
from controller.util.timestamps import NANOSECONDS, Now
from tests.support.simulation.curve import Samples
from tests.support.simulation.meter import SELECTOR, Meter, SimulatedPods
from tests.support.simulation.model import WorkloadModel
from tests.support.simulation.plan import SimulatedForecaster

TICK_NS: Final = NANOSECONDS
"""The interval at which a generated load curve is sampled between syncs."""

OVERLOAD_RATIO: Final = 1.0 + DEFAULT_TOLERANCE
"""The load per ready pod, relative to the target, that counts as overload. Fixed so that variants are comparable."""


class IntervalStats(msgspec.Struct, gc=False):
    """Load and capacity between two syncs.

    Attributes:
        replica_s: Pod-seconds used.
        overloaded_s: Time with a load per ready pod above `OVERLOAD_RATIO`.
        load_s: Total demand, in seconds of a fully loaded pod.
        lost_s: Demand that the pods could not serve, in the same unit.
        peak: The highest load per ready pod relative to the target. Infinite if there was load but no ready pod.
    """

    length_s: float
    replica_s: float
    overloaded_s: float = 0.0
    load_s: float = 0.0
    lost_s: float = 0.0
    peak: float = 0.0


class Step(msgspec.Struct, frozen=True):
    """One sync and the interval that follows it.

    Attributes:
        t_ns: The time since the start of the simulation.
        load: The demand in pods at the baseline's target, taking the maximum over all metrics.
        ready: The number of ready pods.
    """

    t_ns: int
    load: float
    ready: int
    decision: Decision
    conclusion: SyncResult
    interval: IntervalStats


class Simulation:
    """Runs one HPA against a simulated workload.

    Attributes:
        forecaster: The source of the daily predictive floor, or None.
    """

    def __init__(self, autoscaler: Autoscaler, model: WorkloadModel, replicas: int, seed: int = 1) -> None:
        """Start with `replicas` pods that have been ready for an hour. `seed` determines the noise."""
        self._autoscaler = autoscaler
        self._model = model
        self._meter = Meter(autoscaler.metrics, model, seed)
        self._workload = SimulatedPods(self._meter.requests(), replicas, model.start_up_ns, model.start_ns)
        self.forecaster = SimulatedForecaster(autoscaler, model) if autoscaler.spec.extensions.predictive else None
        self._measured: int | None = None
        self._readings: tuple[Reading, ...] = ()
        self._status = Status(replicas_current=replicas, replicas_desired=replicas)
        self._history = History()

    def steps(self, end_ns: int, begin_ns: int = 0) -> Iterator[Step]:
        """Run the simulation and yield each sync. Call this only once."""
        sync_period_ns = self._model.sync_period_ns
        for t_ns in range(begin_ns, end_ns, sync_period_ns):
            self._measure_until(t_ns)
            load = self._model.pods_at_target(t_ns)
            ready = self._workload.ready(t_ns)
            decision, conclusion = self._sync(t_ns)
            interval = self._measure_interval(t_ns, min(t_ns + sync_period_ns, end_ns))
            yield Step(t_ns, load, ready, decision, conclusion, interval)

    def _measure_until(self, t_ns: int) -> None:
        """Take the latest measurement due by `t_ns`. Metrics have their own period, independent of syncs."""
        measured = t_ns // self._model.resolution_ns + 1
        if measured == self._measured:
            return
        self._readings = self._meter.measure(self._workload, (measured - 1) * self._model.resolution_ns)
        self._measured = measured

    def _sync(self, t_ns: int) -> tuple[Decision, SyncResult]:
        # Real syncs are slightly more than a period apart, so no recommendation is exactly at the edge of a window.
        now = Now(self._model.start_ns + t_ns, t_ns + t_ns // self._model.sync_period_ns)
        observation = self._observe(t_ns)
        decision = decide(self._autoscaler, observation, self._history, now)
        write = Written() if decision.rescales else None
        conclusion = conclude(self._autoscaler, self._status, decision, write, now)
        self._history = conclusion.history
        self._status = conclusion.status
        if conclusion.scaled_to is not None:
            self._workload.scale(conclusion.scaled_to, t_ns)
            alive = frozenset(self._workload.names)
            self._readings = tuple(_drop_deleted_pods(reading, alive) for reading in self._readings)
        return decision, conclusion

    def _observe(self, t_ns: int) -> Observation:
        replicas = self._workload.replicas
        scale = Scale(replicas, replicas, SELECTOR)
        pods = self._workload.pods(t_ns)
        forecast = None if self.forecaster is None else self.forecaster.observe(t_ns, self._meter.usage)
        overlapping = (self._autoscaler.key,) if pods else ()
        extensions = ExtensionInputs(forecast=forecast)
        return Observation(scale, self._status, pods, self._readings, overlapping, extensions=extensions)

    def _measure_interval(self, begin_ns: int, end_ns: int) -> IntervalStats:
        length_s = (end_ns - begin_ns) / NANOSECONDS
        interval = IntervalStats(length_s, self._workload.replicas * length_s)
        edges_ns = {begin_ns, end_ns, *self._workload.changes(begin_ns, end_ns)}
        for demand in self._model.loads.values():
            curve = demand.curve
            edges_ns.update(
                curve.changes(begin_ns, end_ns) if isinstance(curve, Samples) else range(begin_ns, end_ns, TICK_NS)
            )
        for from_ns, to_ns in pairwise(sorted(edges_ns)):
            self._add_tick(from_ns, (to_ns - from_ns) / NANOSECONDS, interval)
        return interval

    def _add_tick(self, at_ns: int, length_s: float, interval: IntervalStats) -> None:
        """Add one tick to the statistics, treating load and capacity as constant."""
        load = self._model.pods_at_capacity(at_ns)
        ready = self._workload.ready(at_ns)
        if not load:
            return
        share = self._model.pods_at_target(at_ns) / ready if ready else math.inf
        if share > OVERLOAD_RATIO:
            interval.overloaded_s += length_s
        interval.load_s += load * length_s
        interval.lost_s += max(load - ready, 0) * length_s
        interval.peak = max(interval.peak, share)


def _drop_deleted_pods(reading: Reading, alive: frozenset[str]) -> Reading:
    """Remove the samples of deleted pods, as the metrics APIs do."""
    match reading:
        case ResourceReading(items=items):
            return replace(reading, items=tuple(item for item in items if item.pod in alive))
        case PodsReading(samples=samples):
            return replace(reading, samples={pod: sample for pod, sample in samples.items() if pod in alive})
        case _:
            return reading


_HOUR_S: Final = 3_600.0


class SimulationSummary(msgspec.Struct, frozen=True):
    """The result of a simulation.

    Attributes:
        replicas_least, replicas_mean, replicas_most: Replica counts, including the initial count.
        reversals: The number of rescales in the opposite direction to the previous one.
        short_s: The time during which the load per ready pod was more than 10% above the target.
        lost: The fraction of the load that pods could not serve.
        worst: The peak load per ready pod relative to the target. None if there was load but no ready pod.
    """

    replicas_least: int
    replicas_mean: float
    replicas_most: int
    pod_hours: float
    scale_ups: int
    scale_downs: int
    reversals: int
    short_s: float
    lost: float
    worst: float | None
    duration_s: float


class SummaryBuilder:
    """Accumulates simulation steps into a `SimulationSummary`."""

    def __init__(self) -> None:
        self._least = math.inf
        self._most = 0
        self._ups = self._downs = self._reversals = 0
        self._upwards: bool | None = None
        self._duration_s = self._replica_s = self._short_s = self._load_s = self._lost_s = self._worst = 0.0

    def add(self, step: Step) -> None:
        """Add the next step."""
        before = step.decision.replicas or 0
        scaled_to = step.conclusion.scaled_to
        interval = step.interval
        after = before if scaled_to is None else scaled_to
        self._least = min(self._least, before, after)
        self._most = max(self._most, before, after)
        if after != before:
            self._count_rescale(upwards=after > before)
        self._duration_s += interval.length_s
        self._replica_s += interval.replica_s
        self._short_s += interval.overloaded_s
        self._load_s += interval.load_s
        self._lost_s += interval.lost_s
        self._worst = max(self._worst, interval.peak)

    def summary(self) -> SimulationSummary:
        """Summarize the steps so far. There must be at least one."""
        return SimulationSummary(
            replicas_least=int(self._least),
            replicas_mean=self._replica_s / self._duration_s,
            replicas_most=self._most,
            pod_hours=self._replica_s / _HOUR_S,
            scale_ups=self._ups,
            scale_downs=self._downs,
            reversals=self._reversals,
            short_s=self._short_s,
            lost=self._lost_s / self._load_s if self._load_s else 0.0,
            worst=None if self._worst == math.inf else self._worst,
            duration_s=self._duration_s,
        )

    def _count_rescale(self, *, upwards: bool) -> None:
        self._ups += upwards
        self._downs += not upwards
        self._reversals += self._upwards is not None and self._upwards != upwards
        self._upwards = upwards
