"""Builders for the algorithm's inputs, with defaults for everything a test does not specify.

    decide(hpa(cpu(50)), observation(scale(3), usage(600, 600, 600)), history(), now())

Amounts are in milli-units. Times are seconds relative to `now()`, so -60 is a minute ago. The wall and monotonic
clocks differ, to catch code that confuses them. Pods are named web-0, web-1 and so on, and positional metric values
follow that order.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, TypedDict, Unpack

from msgspec.structs import replace

from controller.algorithm.history import History, Recommendation, ScaleEvent
from controller.api import observed, spec
from controller.api.extensions import PREFIX, parse_extensions
from controller.api.observed import Container, Observation, Pod, PodRequests, Reading, Scale, ScaleFailure
from controller.api.selectors import LabelSelector, LabelSelectorRequirement
from controller.api.spec import Autoscaler, Behavior, MetricSpec, Policy, Rules, Settings
from controller.api.status import Condition, MetricStatus, Status
from controller.util.timestamps import NANOSECONDS, Now, parse_rfc3339

KEY: Final = "default/web"
LABELS: Final[Mapping[str, str]] = {"app": "web"}
SELECTOR: Final = "app=web"

_NANO_PER_MILLI: Final = 10**6
_WALL_NS: Final = parse_rfc3339("2026-01-31T12:00:00Z")
_MONOTONIC_NS: Final = 5_000_000 * NANOSECONDS


def now(after_s: float = 0) -> Now:
    """Return the time of a sync on both clocks."""
    return Now(wall_ns(after_s), monotonic_ns(after_s))


def wall_ns(at_s: float = 0) -> int:
    """Return a wall-clock time, as used by pods, samples and conditions."""
    return _WALL_NS + round(at_s * NANOSECONDS)


def monotonic_ns(at_s: float = 0) -> int:
    """Return a monotonic time, as used by recommendations and scale events."""
    return _MONOTONIC_NS + round(at_s * NANOSECONDS)


def settings(
    *,
    tolerance: float = 0.1,
    downscale_stabilization_s: float = 300,
    cpu_initialization_period_s: float = 300,
    initial_readiness_delay_s: float = 30,
    scale_to_zero: bool = False,
    configurable_tolerance: bool = True,
    pod_level_resources: bool = True,
) -> Settings:
    """Build controller settings with the defaults of Kubernetes 1.36."""
    return Settings(
        tolerance,
        round(downscale_stabilization_s * NANOSECONDS),
        round(cpu_initialization_period_s * NANOSECONDS),
        round(initial_readiness_delay_s * NANOSECONDS),
        spec.Gates(scale_to_zero, configurable_tolerance, pod_level_resources),
    )


DEFAULTS: Final = settings()


def hpa(
    *metrics: MetricSpec,
    replicas_min: int | None = 1,
    replicas_max: int = 10,
    behavior: Behavior | None = None,
    settings: Settings = DEFAULTS,
    namespace: str = "default",
    name: str = "web",
) -> Autoscaler:
    """Build an HPA that targets the Deployment of the same name. The default metric is 80% CPU."""
    target = spec.Reference("Deployment", name, "apps/v1")
    hpa_spec = spec.Spec(target, replicas_max, replicas_min, metrics or spec.DEFAULT_METRICS, behavior)
    return Autoscaler(namespace, name, hpa_spec, settings)


def annotate(autoscaler: Autoscaler, **annotations: str) -> Autoscaler:
    """Set `hpa-controller.io/` annotations. Underscores in the names become hyphens."""
    extensions = parse_extensions({PREFIX + name.replace("_", "-"): text for name, text in annotations.items()})
    return replace(autoscaler, spec=replace(autoscaler.spec, extensions=extensions))


def resource_metric(
    name: str, utilization: int | None = None, *, average_milli: int | None = None
) -> spec.ResourceMetric:
    """Build a Resource metric."""
    return spec.ResourceMetric(name, _per_pod_target(utilization, average_milli))


def cpu(utilization: int | None = None, *, average_milli: int | None = None) -> spec.ResourceMetric:
    """Build a Resource metric for CPU."""
    return resource_metric("cpu", utilization, average_milli=average_milli)


def container_metric(
    container: str, utilization: int | None = None, *, average_milli: int | None = None, name: str = "cpu"
) -> spec.ContainerResourceMetric:
    """Build a ContainerResource metric."""
    return spec.ContainerResourceMetric(name, container, _per_pod_target(utilization, average_milli))


def pods_metric(
    average_milli: int | None, *, name: str = "requests", selector: LabelSelector | None = None
) -> spec.PodsMetric:
    """Build a Pods metric."""
    return spec.PodsMetric(
        spec.MetricIdentifier(name, selector), spec.Target("AverageValue", average_value_milli=average_milli)
    )


def object_metric(
    *,
    value_milli: int | None = None,
    average_milli: int | None = None,
    target_type: str | None = None,
    name: str = "hits",
    selector: LabelSelector | None = None,
    described: tuple[str, str] = ("Service", "front"),
) -> spec.ObjectMetric:
    """Build an Object metric. The target type defaults to match the given value."""
    target = _total_target(value_milli, average_milli, target_type)
    return spec.ObjectMetric(spec.MetricIdentifier(name, selector), spec.Reference(*described), target)


def external_metric(
    *,
    value_milli: int | None = None,
    average_milli: int | None = None,
    target_type: str | None = None,
    name: str = "backlog",
    selector: LabelSelector | None = None,
) -> spec.ExternalMetric:
    """Build an External metric. The target type defaults to match the given value."""
    return spec.ExternalMetric(
        spec.MetricIdentifier(name, selector), _total_target(value_milli, average_milli, target_type)
    )


def unknown_metric(metric_type: str = "Sunspots") -> spec.UnknownMetric:
    """Build a metric with an invalid type."""
    return spec.UnknownMetric(metric_type)


def label_selector(
    match_labels: Mapping[str, str] | None = None, *expressions: tuple[str, str, Sequence[str]]
) -> LabelSelector:
    """Build a LabelSelector from matchLabels and (key, operator, values) expressions."""
    return LabelSelector(
        tuple(sorted((match_labels or {}).items())),
        tuple(LabelSelectorRequirement(key, operator, tuple(values)) for key, operator, values in expressions),
    )


def behavior(*, up: Rules = spec.DEFAULT_RULES_UP, down: Rules = spec.DEFAULT_RULES_DOWN) -> Behavior:
    """Build `spec.behavior` with the API server's defaults."""
    return Behavior(up, down)


def rules(*policies: Policy, window_s: int | None = 0, select: str = "Max", tolerance: float | None = None) -> Rules:
    """Build the scaling rules of one direction, without stabilization by default."""
    return Rules(window_s, policies, select, tolerance)


def by_pods(value: int, period_s: int = 60) -> Policy:
    """Build a Pods policy."""
    return Policy("Pods", value, period_s)


def by_percent(value: int, period_s: int = 60) -> Policy:
    """Build a Percent policy."""
    return Policy("Percent", value, period_s)


def scale(replicas: int, *, status: int | None = None, selector: str = SELECTOR) -> Scale:
    """Build a scale. `status.replicas` defaults to `spec.replicas`."""
    return Scale(replicas, replicas if status is None else status, selector, uid="uid-of-web", version="1000")


def container(
    name: str = "app", requests_milli: Mapping[str, int] | None = None, *, restartable: bool = False
) -> Container:
    """Build a container that requests one CPU and one byte of memory. Pass {} for no requests."""
    requests_milli = {"cpu": 1000, "memory": 1000} if requests_milli is None else requests_milli
    return Container(name, _nano(requests_milli), restartable)


def requests(
    *containers: Container,
    init: tuple[Container, ...] = (),
    pod_level_milli: Mapping[str, int] | None = None,
    overhead_milli: Mapping[str, int] | None = None,
) -> PodRequests:
    """Build a pod's requests, with one default container."""
    return PodRequests(containers or (container(),), init, _nano(pod_level_milli or {}), _nano(overhead_milli or {}))


class PodFields(TypedDict, total=False):
    """The optional arguments of `pod`."""

    phase: str
    ready: str | None
    ready_since_s: float
    started_s: float | None
    deleted: bool
    requests: PodRequests
    labels: Mapping[str, str]


def pod(name: str = "web-0", **fields: Unpack[PodFields]) -> Pod:
    """Build a pod that started an hour ago and is ready.

    `ready` is the Ready condition's status, or None for no condition. By default, an unready pod was never ready.
    """
    started_s = fields.get("started_s", -3600.0)
    ready = fields.get("ready", "True")
    since_s = fields.get("ready_since_s", (started_s or 0) + (10 if ready == "True" else 0))
    return Pod(
        name=name,
        labels=fields.get("labels", LABELS),
        phase=fields.get("phase", "Running"),
        requests=fields.get("requests", requests()),
        deleted=fields.get("deleted", False),
        started_ns=None if started_s is None else wall_ns(started_s),
        ready=None if ready is None else observed.Readiness(ready, wall_ns(since_s)),
    )


def pods(count: int, *, first: int = 0, **fields: Unpack[PodFields]) -> tuple[Pod, ...]:
    """Build identical pods, numbered from `first`."""
    return tuple(pod(name, **fields) for name in _names(count, first))


def usage(
    *each_milli: int | None,
    resource: str = "cpu",
    containers: Iterable[str] = ("app",),
    others: Mapping[str, int] | None = None,
    at_s: float = 0,
    window_s: float = 60,
) -> observed.ResourceReading:
    """Build a resource reading with one value per pod, applied to each container.

    None omits a pod. `others` adds pods by name.
    """
    used = _by_pod(each_milli, others)
    return observed.ResourceReading(
        tuple(
            usage_item(name, {container: {resource: milli} for container in containers}, at_s=at_s, window_s=window_s)
            for name, milli in used.items()
        )
    )


def usage_item(
    name: str, used_milli: Mapping[str, Mapping[str, int]], *, at_s: float = 0, window_s: float = 60
) -> observed.PodUsage:
    """Build a PodMetrics item from milli-units by container and resource."""
    return observed.PodUsage(
        name,
        wall_ns(at_s),
        round(window_s * NANOSECONDS),
        tuple(observed.ContainerUsage(container, usage_milli) for container, usage_milli in used_milli.items()),
    )


def samples(
    *each_milli: int | None, others: Mapping[str, int] | None = None, at_s: float = 0, window_s: float = 60
) -> observed.PodsReading:
    """Build a Pods metric reading with one value per pod. None omits a pod; `others` adds pods by name."""
    window_ns = round(window_s * NANOSECONDS)
    used = _by_pod(each_milli, others)
    return observed.PodsReading(
        {name: observed.Sample(milli, wall_ns(at_s), window_ns) for name, milli in used.items()}
    )


def value(value_milli: int) -> observed.ObjectReading:
    """Build an Object metric reading."""
    return observed.ObjectReading(value_milli, wall_ns())


def series(*values_milli: int) -> observed.ExternalReading:
    """Build an External metric reading with one value per series."""
    return observed.ExternalReading(values_milli, wall_ns())


def observation(
    target_scale: Scale | ScaleFailure,
    *readings: Reading,
    pods: tuple[Pod, ...] | None = None,
    status: Status | None = None,
    overlapping: tuple[str, ...] = (KEY,),
    read_s: float | None = None,
) -> Observation:
    """Build an observation, by default with one ready pod per replica. `read_s` is the time of the scale read."""
    if pods is None:
        pods = _ready_pods(target_scale.replicas) if isinstance(target_scale, Scale) else ()
    read_ns = None if read_s is None else monotonic_ns(read_s)
    return Observation(target_scale, Status() if status is None else status, pods, readings, overlapping, read_ns)


def history(
    *recommendations: tuple[int, float], ups: Iterable[ScaleEvent] = (), downs: Iterable[ScaleEvent] = ()
) -> History:
    """Build a history from (replicas, seconds) recommendations. Without any, the HPA has never been synced."""
    past = tuple(Recommendation(replicas, monotonic_ns(at_s)) for replicas, at_s in recommendations)
    return History(past or None, tuple(ups), tuple(downs))


def event(change: int, at_s: float, *, outdated: bool = False) -> ScaleEvent:
    """Build a scale event."""
    return ScaleEvent(change, monotonic_ns(at_s), outdated)


def condition(
    condition_type: str, status: str = "True", *, reason: str = "Recorded", message: str = "", since_s: float = -3600
) -> Condition:
    """Build a status condition."""
    return Condition(condition_type, status, reason, message, wall_ns(since_s))


def status(
    *conditions: Condition,
    current: int = 0,
    desired: int = 0,
    last_scale_s: float | None = None,
    metrics: tuple[MetricStatus, ...] = (),
    observed_generation: int | None = None,
) -> Status:
    """Build an HPA status."""
    last_scale_ns = None if last_scale_s is None else wall_ns(last_scale_s)
    return Status(current, desired, last_scale_ns, metrics, conditions, observed_generation)


def _per_pod_target(utilization: int | None, average_milli: int | None) -> spec.Target:
    target_type = "Utilization" if average_milli is None else "AverageValue"
    return spec.Target(target_type, average_value_milli=average_milli, average_utilization=utilization)


def _total_target(value_milli: int | None, average_milli: int | None, target_type: str | None) -> spec.Target:
    if target_type is None:
        target_type = "Value" if average_milli is None else "AverageValue"
    return spec.Target(target_type, value_milli=value_milli, average_value_milli=average_milli)


def _nano(milli: Mapping[str, int]) -> dict[str, int]:
    return {resource: amount * _NANO_PER_MILLI for resource, amount in milli.items()}


def _names(count: int, first: int = 0) -> list[str]:
    return [f"web-{index}" for index in range(first, first + count)]


def _ready_pods(replicas: int) -> tuple[Pod, ...]:
    # Overflow tests use billions of replicas.
    return pods(min(replicas, 1000))


def _by_pod(each_milli: tuple[int | None, ...], others: Mapping[str, int] | None) -> dict[str, int]:
    named = zip(_names(len(each_milli)), each_milli, strict=True)
    return {name: milli for name, milli in named if milli is not None} | dict(others or {})
