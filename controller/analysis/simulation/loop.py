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
from controller.analysis.simulation.curve import Samples
from controller.analysis.simulation.meter import Meter
from controller.analysis.simulation.model import WorkloadModel
from controller.analysis.simulation.plan import SimulatedForecaster
from controller.analysis.simulation.workload import SELECTOR, Workload
from controller.api.observed import ExtensionInputs, Observation, PodsReading, Reading, ResourceReading, Scale
from controller.api.spec import DEFAULT_TOLERANCE, Autoscaler
from controller.api.status import Status
from controller.util.timestamps import NANOSECONDS, Now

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
    """Runs one HPA against a simulated workload."""

    def __init__(self, autoscaler: Autoscaler, model: WorkloadModel, replicas: int, seed: int = 1) -> None:
        """Start with `replicas` pods that have been ready for an hour. `seed` determines the noise."""
        self._autoscaler = autoscaler
        self._model = model
        self._meter = Meter(autoscaler.metrics, model, seed)
        self._workload = Workload(self._meter.requests(), replicas, model.start_up_ns, model.start_ns)
        self._forecaster = SimulatedForecaster(autoscaler, model) if autoscaler.spec.extensions.predictive else None
        self._measured: int | None = None
        self._readings: tuple[Reading, ...] = ()
        self._status = Status(replicas_current=replicas, replicas_desired=replicas)
        self._history = History()

    def steps(self, end_ns: int, begin_ns: int = 0) -> Iterator[Step]:
        """Run the simulation and yield each sync. Call this only once."""
        sync_period_ns = self._model.sync_period_ns
        for t_ns in range(begin_ns, end_ns, sync_period_ns):
            self._measure_until(t_ns)
            load, ready = self._model.pods_at_target(t_ns), self._workload.ready(t_ns)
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
        now = Now(self._model.start_ns + t_ns, t_ns)
        observation = self._observe(t_ns)
        decision = decide(self._autoscaler, observation, self._history, now)
        write = Written() if decision.rescales else None
        conclusion = conclude(self._autoscaler, self._status, decision, write, now)
        self._history, self._status = conclusion.history, conclusion.status
        if conclusion.scaled_to is not None:
            self._workload.scale(conclusion.scaled_to, t_ns)
            alive = frozenset(self._workload.names)
            self._readings = tuple(_drop_deleted_pods(reading, alive) for reading in self._readings)
        return decision, conclusion

    def _observe(self, t_ns: int) -> Observation:
        replicas = self._workload.replicas
        scale = Scale(replicas, replicas, SELECTOR)
        pods = self._workload.pods(t_ns)
        forecast = None if self._forecaster is None else self._forecaster.observe(t_ns, self._meter.totals)
        overlapping, extensions = (self._autoscaler.key,) if pods else (), ExtensionInputs(forecast=forecast)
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
        load, ready = self._model.pods_at_capacity(at_ns), self._workload.ready(at_ns)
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
