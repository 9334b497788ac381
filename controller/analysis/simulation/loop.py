"""The simulated control loop: each sync sees the effect of the previous one."""

import math
from collections.abc import Callable, Iterator
from typing import Final

import msgspec
from msgspec.structs import replace

from controller.algorithm.decision import conclude, decide
from controller.algorithm.history import History
from controller.algorithm.result import Decision, SyncResult, Written
from controller.analysis.simulation.meter import Meter, WorkloadModel
from controller.analysis.simulation.workload import SELECTOR, Workload
from controller.api.observed import Observation, PodsReading, Reading, ResourceReading, Scale
from controller.api.spec import DEFAULT_TOLERANCE, Autoscaler
from controller.api.status import Status
from controller.util.timestamps import NANOSECONDS, Now

START_NS: Final = 946_684_800 * NANOSECONDS
"""The wall time at 0 s, 2000-01-01T00:00:00Z."""

TICK_NS: Final = NANOSECONDS
"""The interval at which load and capacity are sampled between syncs."""

OVERLOAD_RATIO: Final = 1.0 + DEFAULT_TOLERANCE
"""The load per ready pod, relative to the target, that counts as overload. Fixed so that variants are comparable."""


class IntervalStats(msgspec.Struct, gc=False):
    """Load and capacity between two syncs.

    Attributes:
        replica_s: Pod-seconds used.
        overloaded_s: Time with a load per ready pod above `OVERLOAD_RATIO`.
        load_s: Total demand, in pod-seconds.
        lost_s: Demand that the pods could not serve, in pod-seconds.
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
        load: The demand in pods, taking the maximum over all metrics.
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

    def __init__(
        self, autoscaler: Autoscaler, model: WorkloadModel, replicas: int, uniform: Callable[[str], float]
    ) -> None:
        """Start with `replicas` pods that have been ready for an hour. `uniform` is passed to `Meter`."""
        self._autoscaler = autoscaler
        self._model = model
        self._meter = Meter(autoscaler.metrics, model, START_NS, uniform)
        self._workload = Workload(self._meter.requests(), replicas, model.start_up_ns)
        self._measured = 0
        self._readings: tuple[Reading, ...] = ()
        self._status = Status(replicas_current=replicas, replicas_desired=replicas)
        self._history = History()

    def steps(self, duration_ns: int, sync_period_ns: int) -> Iterator[Step]:
        """Run the simulation and yield each sync. Call this only once."""
        for t_ns in range(0, duration_ns, sync_period_ns):
            self._measure_until(t_ns)
            load, ready = self._model.demand(t_ns), self._workload.ready(t_ns)
            decision, conclusion = self._sync(t_ns)
            interval = self._measure_interval(t_ns, min(t_ns + sync_period_ns, duration_ns))
            yield Step(t_ns, load, ready, decision, conclusion, interval)

    def _measure_until(self, t_ns: int) -> None:
        """Take the latest measurement due by `t_ns`. Metrics have their own period, independent of syncs."""
        measured = t_ns // self._model.resolution_ns + 1
        if measured == self._measured:
            return
        for _ in range(measured - self._measured - 1):
            self._meter.skip()
        self._readings = self._meter.measure(self._workload, (measured - 1) * self._model.resolution_ns)
        self._measured = measured

    def _sync(self, t_ns: int) -> tuple[Decision, SyncResult]:
        now = Now(START_NS + t_ns, t_ns)
        observation = self._observe(t_ns)
        decision = decide(self._autoscaler, observation, self._history, now)
        write = Written() if decision.rescales else None
        conclusion = conclude(self._autoscaler, self._status, decision, write, now)
        self._history, self._status = conclusion.history, conclusion.status
        if conclusion.scaled_to is not None:
            self._workload.scale(conclusion.scaled_to, t_ns)
            alive = self._workload.names()
            self._readings = tuple(_drop_deleted_pods(reading, alive) for reading in self._readings)
        return decision, conclusion

    def _observe(self, t_ns: int) -> Observation:
        replicas = self._workload.replicas
        scale = Scale(replicas, replicas, SELECTOR)
        pods = self._workload.pods(t_ns, START_NS)
        return Observation(scale, self._status, pods, self._readings, (self._autoscaler.key,) if pods else ())

    def _measure_interval(self, begin_ns: int, end_ns: int) -> IntervalStats:
        length_s = (end_ns - begin_ns) / NANOSECONDS
        interval = IntervalStats(length_s, self._workload.replicas * length_s)
        for at_ns in range(begin_ns, end_ns, TICK_NS):
            self._add_tick(at_ns, min(TICK_NS, end_ns - at_ns) / NANOSECONDS, interval)
        return interval

    def _add_tick(self, at_ns: int, length_s: float, interval: IntervalStats) -> None:
        """Add one tick to the statistics, treating load and capacity as constant."""
        load, ready, capacity = self._model.demand(at_ns), self._workload.ready(at_ns), self._model.capacity
        if ready:
            share, served = load / ready, load if capacity is None else min(load, ready * capacity)
        else:
            share, served = math.inf if load else 0.0, 0.0
        if share > OVERLOAD_RATIO:
            interval.overloaded_s += length_s
        interval.load_s += load * length_s
        interval.lost_s += (load - served) * length_s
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
