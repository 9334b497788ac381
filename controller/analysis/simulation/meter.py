"""Convert a simulated load into metric readings."""

import math
from collections.abc import Callable, Iterable, Mapping
from typing import Final

import msgspec

from controller.analysis.simulation.curve import Curve
from controller.analysis.simulation.workload import Workload, build_requests
from controller.api.observed import (
    ContainerUsage,
    ExternalReading,
    ObjectReading,
    PodRequests,
    PodsReading,
    PodUsage,
    ReadFailure,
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
    Target,
    metric_type,
)
from controller.util.timestamps import NANOSECONDS

CPU: Final = "cpu"
CPU_REQUEST_MILLI: Final = 1_000
OTHER_REQUEST_MILLI: Final = 2**30 * 1_000
"""Each container's request for any resource other than CPU: 1Gi."""

_CONTAINER: Final = "app"
_UNKNOWN: Final = ReadFailure("cannot simulate a metric of unknown type")


class WorkloadModel(msgspec.Struct, frozen=True, kw_only=True):
    """The parameters of a simulated workload and its metrics.

    Attributes:
        loads: Demand in pods, by metric name. The key "" is the default for all other metrics.
        start_up_ns: The time until a new pod is ready.
        start_up_usage: The resource usage of an unready pod, as a multiple of the target.
        capacity: The most that one pod can serve, as a multiple of the target. None is unlimited.
        resolution_ns: The measurement interval. CPU is averaged over it; other metrics are instantaneous.
        noise: The maximum relative measurement error, in [0, 1).
    """

    loads: Mapping[str, Curve]
    start_up_ns: int = 30 * NANOSECONDS
    start_up_usage: float = 0.0
    capacity: float | None = None
    resolution_ns: int = 15 * NANOSECONDS
    noise: float = 0.0

    def load(self, metric: MetricSpec, t_ns: int) -> float:
        """Return the load that a measurement of `metric` at `t_ns` reports, without noise."""
        name = load_key(metric)
        curve = self.loads[name if name in self.loads else ""]
        if name == CPU and isinstance(metric, ResourceMetric | ContainerResourceMetric):
            return curve.mean(t_ns - self.resolution_ns, t_ns)
        return curve.at(t_ns)

    def demand(self, t_ns: int) -> float:
        """Return the number of pods needed at `t_ns`: the maximum over all curves."""
        return max(curve.at(t_ns) for curve in self.loads.values())

    @property
    def end_ns(self) -> int:
        """The default simulation length, which covers every curve."""
        return max(curve.end_ns for curve in self.loads.values())


class Meter:
    """Produces the metric readings of a simulated workload."""

    def __init__(
        self, metrics: tuple[MetricSpec, ...], model: WorkloadModel, start_ns: int, uniform: Callable[[str], float]
    ) -> None:
        """Create a meter. `uniform(key)` returns a random number in [0, 1) from a separate stream for each metric."""
        self._metrics = metrics
        self._model = model
        self._start_ns = start_ns
        self._uniform = uniform
        named = [metric.container for metric in metrics if isinstance(metric, ContainerResourceMetric)]
        self._containers = tuple(dict.fromkeys(named)) or (_CONTAINER,)

    def requests(self) -> PodRequests:
        """Return pod requests that cover every resource metric."""
        resources = [
            metric.name for metric in self._metrics if isinstance(metric, ResourceMetric | ContainerResourceMetric)
        ]
        return build_requests(self._containers, {resource: _request_milli(resource) for resource in resources})

    def skip(self) -> None:
        """Skip a measurement but consume its random numbers, so that later noise does not depend on the sync period."""
        for metric in self._metrics:
            self._noise(metric)

    def measure(self, workload: Workload, t_ns: int) -> tuple[Reading, ...]:
        """Return one reading per metric, in spec order."""
        return tuple(self._measure_metric(metric, workload, t_ns) for metric in self._metrics)

    def _noise(self, metric: MetricSpec) -> float:
        """Return a random factor close to 1."""
        return 1.0 + self._model.noise * (2 * self._uniform(f"{metric_type(metric)}/{load_key(metric)}") - 1)

    def _measure_metric(self, metric: MetricSpec, workload: Workload, t_ns: int) -> Reading:
        model = self._model
        load = model.load(metric, t_ns) * self._noise(metric)
        at_ns, window_ns = self._start_ns + t_ns, model.resolution_ns
        share = load / max(workload.ready(t_ns), 1)
        capacity = math.inf if model.capacity is None else model.capacity
        served, starting = min(share, capacity), min(model.start_up_usage, capacity)
        match metric:
            case ResourceMetric() | ContainerResourceMetric():
                containers = self._containers if isinstance(metric, ResourceMetric) else (metric.container,)
                target_milli = _resource_milli(metric.name, metric.target, len(containers))
                shares = _shares(workload, t_ns, served, starting)
                return ResourceReading(
                    tuple(
                        PodUsage(pod, at_ns, window_ns, _split_usage(containers, metric.name, target_milli * used))
                        for pod, used in shares
                    )
                )
            case PodsMetric():
                target = _average_milli(metric.target)
                shares = _shares(workload, t_ns, served, 0.0)
                return PodsReading({pod: Sample(_round_down(target * used), at_ns, window_ns) for pod, used in shares})
            case ObjectMetric():
                return ObjectReading(_total_milli(metric.target, load, share), at_ns)
            case ExternalMetric():
                return ExternalReading((_total_milli(metric.target, load, share),), at_ns)
            case _:
                return _UNKNOWN


def load_key(metric: MetricSpec) -> str:
    """Return the metric's key in `WorkloadModel.loads`, or "" for an unknown type."""
    match metric:
        case ResourceMetric(name=name) | ContainerResourceMetric(name=name):
            return name
        case PodsMetric(metric=identifier) | ObjectMetric(metric=identifier) | ExternalMetric(metric=identifier):
            return identifier.name
        case _:
            return ""


def _shares(workload: Workload, t_ns: int, served: float, starting: float) -> Iterable[tuple[str, float]]:
    """Yield each pod's name and its usage as a multiple of the target."""
    for pod, is_ready in workload.readiness(t_ns):
        yield pod, served if is_ready else starting


def _split_usage(containers: tuple[str, ...], resource: str, milli: float) -> tuple[ContainerUsage, ...]:
    each = _round_down(milli / len(containers))
    return tuple(ContainerUsage(name, {resource: each}) for name in containers)


def _resource_milli(resource: str, target: Target, containers: int) -> float:
    """Return the total usage of `containers` containers that are exactly at the target."""
    if target.average_utilization is not None:
        return _request_milli(resource) * containers * target.average_utilization / 100
    return _average_milli(target)


def _average_milli(target: Target) -> float:
    return float(target.average_value_milli or 0)


def _total_milli(target: Target, load: float, share: float) -> int:
    """Return an Object or External value: proportional to total load for AverageValue, or to load per pod for Value."""
    if target.average_value_milli is not None:
        return _round_down(target.average_value_milli * load)
    return _round_down((target.value_milli or 0) * share)


def _round_down(milli: float) -> int:
    """Round down. The algorithm rounds counts up, so rounding up here could add a replica."""
    return math.floor(milli)


def _request_milli(resource: str) -> int:
    return CPU_REQUEST_MILLI if resource == CPU else OTHER_REQUEST_MILLI
