"""The `Load` kind: demand curves, and the three models that turn demand into pod usage.

`service` and `queue` simulate the work of each pod. With `equivalent`, every metric of the HPA reports the value at
which the HPA recommends the given number of pods. That works for any metric type, so it is the default for scenarios
that define no loads.
"""

import math
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from controller.api.selectors import LabelSelector
from controller.api.spec import ContainerResourceMetric, MetricSpec, PodsMetric, ResourceMetric, get_effective_target
from controller.util.duration import parse_duration
from controller.util.timestamps import NANOSECONDS
from lab.apiserver.resources import Object
from lab.controllers.kubelet import get_container_resource
from lab.curve import Line, Wave
from lab.rng import jitter
from lab.units import parse_duration_s, parse_quantity

IDLE_CPU = 0.005
IDLE_MEMORY_BYTES = 32 * 2**20

_DEFAULT_REQUESTS = {"cpu": 0.1, "memory": 128 * 2**20}
"""The requests that an `equivalent` load assumes for a container that has none, in cores and bytes."""


class WaveSpec(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A sine wave that starts at `low`. `period` is a duration such as `10m`."""

    low: float
    high: float
    period: str


class PointSpec(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A value at an offset from the start, such as `30s`."""

    at: str
    value: float


class CurveSpec(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A wave, or linearly interpolated points. The last point's value continues unless `repeat` is set.

    `noise` is the maximum relative deviation from the curve, drawn once per second.
    """

    wave: WaveSpec | None = None
    points: tuple[PointSpec, ...] = ()
    repeat: bool = False
    noise: float = 0.0

    def __post_init__(self) -> None:
        if (self.wave is None) == (not self.points):
            raise ValueError("set exactly one of wave and points")
        if self.wave is not None and parse_duration_s(self.wave.period) <= 0:
            raise ValueError("wave.period must be greater than 0s")
        times = [parse_duration_s(point.at) for point in self.points]
        if times != sorted(times):
            raise ValueError("points must be sorted by time")
        if self.repeat and (not times or times[-1] <= 0):
            raise ValueError("repeat requires a last point after 0s")
        if not 0 <= self.noise < 1:
            raise ValueError("noise must be at least 0 and less than 1")

    def value(self, at_s: float, *keys: object) -> float:
        """Return the non-negative value `at_s` seconds after the start. `keys` seed the noise."""
        at_ns = round(at_s * NANOSECONDS)
        if self.wave is not None:
            base = Wave(self.wave.low, self.wave.high, parse_duration(self.wave.period)).at(at_ns)
        else:
            points = tuple((parse_duration(point.at), point.value) for point in self.points)
            base = Line(points).at(at_ns % points[-1][0] if self.repeat else at_ns)
        return max(0.0, jitter(base, self.noise, *keys, int(at_s)))


class LocalReference(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="camel"):
    """A reference to an object in the same namespace. Without `api_version`, any API group matches."""

    kind: str
    name: str
    api_version: str = ""


class ObjectSeries(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A custom metric of one object."""

    metric: str
    object: LocalReference


class ExternalSeries(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An external metric with its labels."""

    name: str
    labels: dict[str, str] = {}


class Service(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="camel"):
    """Requests distributed evenly over the target's ready pods.

    Each request costs `cpu_per_request` core-seconds on top of `idle_cpu`. Requests beyond a pod's CPU limit are not
    served. Running pods that are not ready use `start_up_cpu` on top of `idle_cpu`.
    """

    requests_per_second: CurveSpec
    cpu_per_request: str = "10m"
    idle_cpu: str = "10m"
    start_up_cpu: str = "0"
    memory: str = "128Mi"
    memory_per_request: str = "0"
    pods_metric: str = ""
    object_metric: ObjectSeries | None = None

    def __post_init__(self) -> None:
        for text in (self.cpu_per_request, self.idle_cpu, self.start_up_cpu, self.memory, self.memory_per_request):
            _parse_cost(text)


class Queue(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="camel"):
    """A queue from which each ready pod consumes up to `per_pod` items per second.

    The backlog is published as `external_metric`. Each item costs `cpu_per_item` core-seconds.
    """

    arrivals_per_second: CurveSpec
    per_pod: float
    external_metric: ExternalSeries
    cpu_per_item: str = "50m"

    def __post_init__(self) -> None:
        _parse_cost(self.cpu_per_item)
        if not 0 <= self.per_pod < math.inf:
            raise ValueError("perPod must not be negative")


class Equivalent(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Demand expressed as the number of pods that would run exactly at the HPA's target."""

    pods: CurveSpec


class LoadSpec(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The spec of a `Load`: a target and exactly one load model."""

    target: LocalReference
    service: Service | None = None
    queue: Queue | None = None
    equivalent: Equivalent | None = None

    def __post_init__(self) -> None:
        if sum(model is not None for model in (self.service, self.queue, self.equivalent)) != 1:
            raise ValueError("set exactly one of service, queue and equivalent")

    @property
    def curve(self) -> CurveSpec:
        """The load over time: requests or items per second, or pods."""
        if self.service is not None:
            return self.service.requests_per_second
        if self.queue is not None:
            return self.queue.arrivals_per_second
        assert self.equivalent is not None  # noqa: S101  # checked in __post_init__
        return self.equivalent.pods


class Load(msgspec.Struct, frozen=True):
    """A `Load` object. `location` is its `file:line`, or empty for a generated load."""

    namespace: str
    name: str
    spec: LoadSpec
    location: str = ""

    @property
    def target_key(self) -> tuple[str, str, str]:
        """The namespace, kind and name of the target."""
        return self.namespace, self.spec.target.kind, self.spec.target.name


class PodCounters(msgspec.Struct):
    """A pod's cumulative CPU time and request count, and its current memory usage."""

    cpu_s: float = 0.0
    requests: float = 0.0
    memory_bytes: float = IDLE_MEMORY_BYTES


class LoadStats(msgspec.Struct):
    """A load's current rate and backlog, and its cumulative offered and unserved requests."""

    rate: float = 0.0
    offered: float = 0.0
    unserved: float = 0.0
    backlog: float = 0.0


def serve(
    service: Service, rate: float, step_s: float, running: Sequence[tuple[Object, bool, PodCounters]], stats: LoadStats
) -> None:
    """Simulate a service for `step_s` seconds. `running` holds (pod, is ready, counters) for each running pod."""
    ready = [(pod, counters) for pod, is_ready, counters in running if is_ready]
    share = rate / len(ready) if ready else 0.0
    cost = parse_quantity(service.cpu_per_request)
    idle = parse_quantity(service.idle_cpu)
    served = 0.0
    for pod, counters in ready:
        limit = get_container_resource(pod["spec"]["containers"][0], "limits", "cpu")
        capacity = share if limit is None or not cost else max(0.0, limit - idle) / cost
        done = min(share, capacity)
        served += done
        counters.cpu_s += (idle + done * cost) * step_s
        counters.requests += done * step_s
        growth = parse_quantity(service.memory_per_request) * done
        counters.memory_bytes = parse_quantity(service.memory) + growth
    starting = idle + parse_quantity(service.start_up_cpu)
    for _, is_ready, counters in running:
        if not is_ready:
            counters.cpu_s += starting * step_s
    stats.rate = rate
    stats.offered += rate * step_s
    stats.unserved += (rate - served) * step_s


def drain(
    queue: Queue, rate: float, step_s: float, running: Sequence[tuple[Object, bool, PodCounters]], stats: LoadStats
) -> None:
    """Simulate a queue for `step_s` seconds. The arguments are the same as for `serve`."""
    stats.rate = rate
    stats.offered += rate * step_s
    stats.backlog += rate * step_s
    workers = [counters for _, is_ready, counters in running if is_ready]
    done = min(stats.backlog, queue.per_pod * len(workers) * step_s)
    stats.backlog -= done
    for _, _, counters in running:
        counters.cpu_s += IDLE_CPU * step_s
    for counters in workers:
        counters.cpu_s += parse_quantity(queue.cpu_per_item) * done / len(workers)
        counters.requests += done / len(workers)


def _parse_cost(text: str) -> None:
    if parse_quantity(text) < 0:
        raise ValueError(f"quantity {text!r} must not be negative")


def build_default_load(spec: Mapping[str, Any]) -> Equivalent:
    """Build a ten-minute wave from below the HPA's `minReplicas` to near its `maxReplicas`."""
    minimum = max(1, spec.get("minReplicas", 1))
    maximum = max(minimum + 1, spec["maxReplicas"])
    return Equivalent(
        CurveSpec(wave=WaveSpec(low=0.6 * minimum, high=minimum + 0.8 * (maximum - minimum), period="10m"))
    )


def compute_usage(metrics: Sequence[MetricSpec], pod: Object, load: float, ready: int) -> dict[str, dict[str, float]]:
    """Return a pod's usage by container and resource, in cores or bytes, when `ready` pods share `load`."""
    containers = pod["spec"]["containers"]
    used = {container["name"]: {"cpu": IDLE_CPU, "memory": IDLE_MEMORY_BYTES} for container in containers}
    for metric in metrics:
        if not isinstance(metric, ResourceMetric | ContainerResourceMetric) or metric.name not in _DEFAULT_REQUESTS:
            continue
        target = get_effective_target(metric)
        counted = [
            item for item in containers if isinstance(metric, ResourceMetric) or metric.container == item["name"]
        ]
        for container in counted:
            requested = get_container_resource(container, "requests", metric.name) or _DEFAULT_REQUESTS[metric.name]
            is_percentage = target.field == "averageUtilization"
            at_target = requested * target.amount / 100 if is_percentage else target.amount / 1000 / len(counted)
            used[container["name"]][metric.name] = at_target * load / max(1, ready)
    return used


def compute_metric_value(metric: MetricSpec, load: float, ready: int) -> float:
    """Return the value of a Pods metric for each ready pod, or the whole value of an Object or External metric."""
    target = get_effective_target(metric)
    total = load * target.amount / 1000
    return total / max(1, ready) if isinstance(metric, PodsMetric) or target.field == "value" else total


def build_matching_labels(selector: LabelSelector | None) -> dict[str, str]:
    """Return labels that satisfy a metric selector."""
    if selector is None:
        return {}
    required = [item for item in selector.match_expressions if item.operator in ("In", "Exists")]
    return {item.key: item.values[0] if item.values else "any" for item in required} | dict(selector.match_labels)
