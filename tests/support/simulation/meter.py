"""The pods of a simulated scale target, and their metric readings under a load."""

import bisect
import math
import random
from typing import Final

from msgspec.structs import replace

from controller.api.observed import (
    Container,
    ContainerUsage,
    ExternalReading,
    ObjectReading,
    Pod,
    PodRequests,
    PodsReading,
    PodUsage,
    ReadFailure,
    Readiness,
    Reading,
    ResourceReading,
    Sample,
)
from controller.api.spec import (
    ContainerResourceMetric,
    ExternalMetric,
    MetricSpec,
    ObjectMetric,
    PodsMetric,
    ResourceMetric,
    UnknownMetric,
    has_value_target,
    load_key,
)
from controller.util.timestamps import NANOSECONDS
from tests.support.simulation.model import WorkloadModel

SELECTOR: Final = "app=simulated"
_LABELS: Final = {"app": "simulated"}
_INITIAL_AGE_NS: Final = 3_600 * NANOSECONDS
"""The time for which the initial pods have already been ready."""


class SimulatedPods:
    """A Deployment without rollouts or failures.

    Pods start immediately and become ready after a fixed delay. As in a ReplicaSet, scaling down removes unready
    pods first, then the newest.
    """

    def __init__(self, requests: PodRequests, replicas: int, start_up_ns: int, start_ns: int) -> None:
        """Start with ready pods. All other times are relative to the wall time `start_ns`."""
        self._requests = requests
        self._start_up_ns = start_up_ns
        self._start_ns = start_ns
        self._created = 0
        # These lists have one entry per pod, oldest first.
        self.names: list[str] = []
        self._ready_ns: list[int] = []
        self._as_starting: list[Pod] = []
        self._as_ready: list[Pod] = []
        self.scale(replicas, -_INITIAL_AGE_NS - start_up_ns)

    @property
    def replicas(self) -> int:
        """The number of pods."""
        return len(self.names)

    def scale(self, replicas: int, t_ns: int) -> None:
        """Add or remove pods at time `t_ns`."""
        del self.names[replicas:], self._ready_ns[replicas:], self._as_starting[replicas:], self._as_ready[replicas:]
        wall_ns = self._start_ns + t_ns
        for _ in range(replicas - self.replicas):
            self._created += 1
            pod = Pod(f"pod-{self._created:07}", _LABELS, "Running", self._requests, started_ns=wall_ns)
            self.names.append(pod.name)
            self._ready_ns.append(t_ns + self._start_up_ns)
            self._as_starting.append(replace(pod, ready=Readiness("False", wall_ns)))
            self._as_ready.append(replace(pod, ready=Readiness("True", wall_ns + self._start_up_ns)))

    def ready(self, t_ns: int) -> int:
        """Return the number of pods that are ready at `t_ns`."""
        return bisect.bisect_right(self._ready_ns, t_ns)

    def changes(self, begin_ns: int, end_ns: int) -> list[int]:
        """Return the times within an interval at which pods become ready."""
        return self._ready_ns[self.ready(begin_ns) : self.ready(end_ns)]

    def pods(self, t_ns: int) -> tuple[Pod, ...]:
        """Return the pods as the algorithm observes them."""
        ready = self.ready(t_ns)
        return (*self._as_ready[:ready], *self._as_starting[ready:])


ROUNDING_SLACK: Final = 1e-6
"""Added before rounding down, so that a floating-point error does not turn 600m into 599m."""

_OTHER_CONTAINERS: Final = "(other)"


class Meter:
    """Produces the metric readings of a simulated workload.

    Attributes:
        usage: The latest measurement of each pod, oldest pod first, by `load_key`. It includes start-up usage, and
            excludes load above the limits. An Object or External metric has one value.
    """

    def __init__(self, metrics: tuple[MetricSpec, ...], model: WorkloadModel, seed: int) -> None:
        self._metrics = metrics
        self._model = model
        self._seed = seed
        self.usage: dict[str, list[float]] = {}

    def requests(self) -> PodRequests:
        """Return pod requests that match the request of every resource metric."""
        named: dict[str, dict[str, int]] = {}
        rest: dict[str, int] = {}
        for metric in self._metrics:
            if isinstance(metric, ResourceMetric | ContainerResourceMetric):
                requests = rest if isinstance(metric, ResourceMetric) else named.setdefault(metric.container, {})
                requests[metric.name] = round(self._model.loads[load_key(metric)].request * 1000) * 10**6
        for resource in rest:
            rest[resource] -= sum(requests.setdefault(resource, 0) for requests in named.values())
        return PodRequests(tuple(Container(*item) for item in {**named, _OTHER_CONTAINERS: rest}.items()))

    def measure(self, workload: SimulatedPods, t_ns: int) -> tuple[Reading, ...]:
        """Return one reading per metric, in spec order."""
        return tuple(self._measure_metric(metric, workload, t_ns) for metric in self._metrics)

    def _measure_metric(self, metric: MetricSpec, workload: SimulatedPods, t_ns: int) -> Reading:
        if isinstance(metric, UnknownMetric):
            return ReadFailure("cannot simulate a metric of unknown type")
        model = self._model
        key = load_key(metric)
        ready = workload.ready(t_ns)
        at_ns = model.start_ns + t_ns
        window_ns = model.resolution_ns
        demand = model.loads[key]
        load = model.load(metric, t_ns)
        if model.noise:
            # Seeding by metric and time gives every variant the same noise.
            load *= 1 + random.Random(f"{self._seed}/{key}/{t_ns}").uniform(-model.noise, model.noise)  # noqa: S311
        share = load / max(ready, 1)
        if isinstance(metric, ObjectMetric | ExternalMetric):
            self.usage[key] = [load]
            value = _to_milli(share if has_value_target(metric) else load)
            return ObjectReading(value, at_ns) if isinstance(metric, ObjectMetric) else ExternalReading((value,), at_ns)
        used = min(share, demand.limit)
        pods = enumerate(workload.names)
        start_up = 0.0 if isinstance(metric, PodsMetric) else min(model.start_up_usage * demand.target, demand.limit)
        self.usage[key] = [used] * ready + [start_up] * (workload.replicas - ready)
        if isinstance(metric, PodsMetric):
            busy = Sample(_to_milli(used), at_ns, window_ns)
            idle = Sample(0, at_ns, window_ns)
            return PodsReading({pod: busy if index < ready else idle for index, pod in pods})
        container = _OTHER_CONTAINERS if isinstance(metric, ResourceMetric) else metric.container
        serving, starting = (
            (ContainerUsage(container, {metric.name: _to_milli(amount)}),) for amount in (used, start_up)
        )
        return ResourceReading(
            tuple(PodUsage(pod, at_ns, window_ns, serving if index < ready else starting) for index, pod in pods)
        )


def _to_milli(amount: float) -> int:
    """Round down. The algorithm rounds counts up, so rounding up here could add a replica."""
    return math.floor(amount * 1000 + ROUNDING_SLACK)
