"""The defaulted autoscaling/v2 HPA spec, and the controller settings that affect decisions."""

import sys
from typing import Final, Literal

import msgspec
from msgspec.structs import replace

from controller.api.extensions import NO_EXTENSIONS, Extensions
from controller.api.selectors import LabelSelector, Selector, from_object
from controller.util.timestamps import NANOSECONDS

_ALL_SERIES: Final = Selector((), "")

DEFAULT_TOLERANCE: Final = 0.1
DEFAULT_SCALE_UP_WINDOW_S: Final = 0


class Gates(msgspec.Struct, frozen=True, gc=False):
    """The emulated Kubernetes version, its feature gates and its rules. Build one with `gates.resolve_gates`.

    The field defaults are those of 1.36. `gates.GATES` names
    the feature gates, and `gates.RULES_SINCE` describes the rules.

    Attributes:
        infers_scale_to_zero: Whether HPAScaleToZero was left unset, so that each HPA shows if the cluster has it on.
    """

    scale_to_zero: bool = False
    configurable_tolerance: bool = True
    pod_level_resources: bool = True
    generation: bool = False
    stale_consistency: bool = False
    optimized_selector_store: bool = False
    version: str = "1.36"
    claimed_resources: bool = False
    infers_scale_to_zero: bool = False
    tolerance_by_bounds: bool = True
    skips_sample_without_container: bool = True
    reports_described_object: bool = True
    negative_sum_overflows: bool = True
    reports_binary_memory: bool = True
    validates_api_version: bool = True
    requires_named_container: bool = True
    zero_needs_condition: bool = True
    ignores_succeeded_pods: bool = False
    plain_pod_level_request: bool = False
    names_object_average_by_kind: bool = False
    saturates_object_average: bool = False

    @property
    def can_scale_from_zero(self) -> bool:
        """Whether a target that an HPA with `minReplicas: 0` scaled to zero is scaled up again."""
        return self.scale_to_zero or self.infers_scale_to_zero or not self.zero_needs_condition


class Settings(msgspec.Struct, frozen=True, gc=False):
    """The controller flags that affect decisions. `tolerance` is a fraction, and durations may be 0."""

    tolerance: float = DEFAULT_TOLERANCE
    downscale_stabilization_ns: int = 300 * NANOSECONDS
    cpu_initialization_period_ns: int = 300 * NANOSECONDS
    initial_readiness_delay_ns: int = 30 * NANOSECONDS
    gates: Gates = Gates()
    safeguards: tuple[str, ...] = ()
    algorithm: str = "standard"


class Reference(msgspec.Struct, frozen=True, gc=False):
    """A CrossVersionObjectReference to an object in the HPA's namespace."""

    kind: str
    name: str
    api_version: str = ""


class MetricIdentifier(msgspec.Struct, frozen=True, gc=False):
    """A metric name and label selector. No selector means all series."""

    name: str
    selector: LabelSelector | None = None

    def parse_selector(self) -> Selector:
        """Return the selector, which is empty if there is none. Raises `SelectorError` if it is invalid."""
        return _ALL_SERIES if self.selector is None else from_object(self.selector)


class Target(msgspec.Struct, frozen=True, gc=False):
    """A MetricTarget, with values in milli-units and utilization in percent of the request.

    Several fields may be set. `get_effective_target` returns the field that applies.
    """

    type: str = ""
    value_milli: int | None = None
    average_value_milli: int | None = None
    average_utilization: int | None = None


class ResourceMetric(msgspec.Struct, frozen=True, tag="Resource", tag_field="kind", gc=False):
    """A Resource metric, such as CPU or memory, summed over each pod's containers."""

    name: str
    target: Target


class ContainerResourceMetric(msgspec.Struct, frozen=True, tag="ContainerResource", tag_field="kind", gc=False):
    """A ContainerResource metric: the resource usage of one named container in each pod."""

    name: str
    container: str
    target: Target


class PodsMetric(msgspec.Struct, frozen=True, tag="Pods", tag_field="kind", gc=False):
    """A custom metric with one value per pod."""

    metric: MetricIdentifier
    target: Target


class ObjectMetric(msgspec.Struct, frozen=True, tag="Object", tag_field="kind", gc=False):
    """A custom metric that describes a single Kubernetes object."""

    metric: MetricIdentifier
    described: Reference
    target: Target


class ExternalMetric(msgspec.Struct, frozen=True, tag="External", tag_field="kind", gc=False):
    """A metric from outside the cluster. The values of all matching series are summed."""

    metric: MetricIdentifier
    target: Target


class UnknownMetric(msgspec.Struct, frozen=True, tag="Unknown", tag_field="kind", gc=False):
    """A metric with an unknown type or no source. It fails with InvalidMetricSourceType."""

    type: str


MetricSpec = ResourceMetric | ContainerResourceMetric | PodsMetric | ObjectMetric | ExternalMetric | UnknownMetric

METRIC_TYPES: Final[dict[type[MetricSpec], str]] = {
    ResourceMetric: "Resource",
    ContainerResourceMetric: "ContainerResource",
    PodsMetric: "Pods",
    ObjectMetric: "Object",
    ExternalMetric: "External",
}


def metric_type(metric: MetricSpec) -> str:
    """Return the metric's `type` field, such as `Resource`."""
    return metric.type if isinstance(metric, UnknownMetric) else METRIC_TYPES[type(metric)]


TargetField = Literal["value", "averageValue", "averageUtilization"]


class EffectiveTarget(msgspec.Struct, frozen=True, gc=False):
    """The field of a MetricTarget that the controller uses.

    Attributes:
        field: The field's name in the manifest, or None if the metric has no usable target.
        amount: The field's value: a percentage for `averageUtilization`, otherwise milli-units.
    """

    field: TargetField | None = None
    amount: int = 0


def get_effective_target(metric: MetricSpec) -> EffectiveTarget:
    """Return the target field that applies to a metric, as upstream's `computeReplicasForMetric` selects it.

    `target.type` matters only for Object metrics. Other metrics use `averageValue` if it is set.
    """
    if isinstance(metric, UnknownMetric):
        return EffectiveTarget()
    target = metric.target
    is_object = isinstance(metric, ObjectMetric)
    if target.average_value_milli is not None and (not is_object or target.type == "AverageValue"):
        return EffectiveTarget("averageValue", target.average_value_milli)
    if target.average_utilization is not None and isinstance(metric, ResourceMetric | ContainerResourceMetric):
        return EffectiveTarget("averageUtilization", target.average_utilization)
    if target.value_milli is not None and (target.type == "Value" if is_object else isinstance(metric, ExternalMetric)):
        return EffectiveTarget("value", target.value_milli)
    return EffectiveTarget()


def has_value_target(metric: MetricSpec) -> bool:
    """Return whether the target applies to the metric as a whole instead of to an average per pod."""
    return get_effective_target(metric).field == "value"


class Policy(msgspec.Struct, frozen=True, gc=False):
    """An HPAScalingPolicy: at most `value` pods or percent per `period_s`. Unknown types are ignored."""

    type: str
    value: int
    period_s: int


class Rules(msgspec.Struct, frozen=True, gc=False):
    """The defaulted HPAScalingRules of one direction.

    `select` is Max, Min or Disabled. If `tolerance` or the scale-down `window_s` is None, the controller flag
    applies.
    """

    window_s: int | None
    policies: tuple[Policy, ...]
    select: str = "Max"
    tolerance: float | None = None


class Behavior(msgspec.Struct, frozen=True, gc=False):
    """A defaulted `spec.behavior`. An HPA without `spec.behavior` follows different rules than these defaults."""

    scale_up: Rules
    scale_down: Rules


DEFAULT_RULES_UP: Final = Rules(DEFAULT_SCALE_UP_WINDOW_S, (Policy("Pods", 4, 15), Policy("Percent", 100, 15)))
DEFAULT_RULES_DOWN: Final = Rules(None, (Policy("Percent", 100, 15),))
DEFAULT_METRICS: Final[tuple[MetricSpec, ...]] = (ResourceMetric("cpu", Target("Utilization", average_utilization=80)),)


class Spec(msgspec.Struct, frozen=True, gc=False):
    """A HorizontalPodAutoscalerSpec, plus the `extensions` that the HPA's annotations configure."""

    target: Reference
    replicas_max: int
    replicas_min: int | None = None
    metrics: tuple[MetricSpec, ...] = DEFAULT_METRICS
    behavior: Behavior | None = None
    extensions: Extensions = NO_EXTENSIONS

    @property
    def all_metrics(self) -> tuple[MetricSpec, ...]:
        """The spec's metrics, followed by the annotated metrics that only the legacy algorithm evaluates."""
        metrics = self.metrics or DEFAULT_METRICS
        targets = self.extensions.custom_targets
        if targets is None:
            return metrics
        return metrics + tuple(
            PodsMetric(MetricIdentifier(name), Target("AverageValue", average_value_milli=milli))
            for name, milli in targets.averages_milli
        )


class Autoscaler(msgspec.Struct, frozen=True, gc=False):
    """The configuration that the algorithm needs for one HPA. `generation` is its `metadata.generation`."""

    namespace: str
    name: str
    spec: Spec
    settings: Settings = Settings()
    generation: int = 0

    @property
    def key(self) -> str:
        """The HPA's `namespace/name`."""
        return f"{self.namespace}/{self.name}"

    @property
    def replicas_min(self) -> int:
        """The value of minReplicas, which defaults to 1."""
        return 1 if self.spec.replicas_min is None else self.spec.replicas_min

    @property
    def metrics(self) -> tuple[MetricSpec, ...]:
        """The metrics to evaluate, which default to 80% CPU utilization."""
        return self.spec.all_metrics if self.is_legacy else self.spec.metrics or DEFAULT_METRICS

    @property
    def is_legacy(self) -> bool:
        """Whether the algorithm of Kubernetes 1.5 applies. The annotation overrides the controller flag."""
        return (self.spec.extensions.algorithm or self.settings.algorithm) == "legacy"

    @property
    def safeguards(self) -> tuple[str, ...]:
        """The enabled safeguards. The annotation overrides the controller flag."""
        annotated = self.spec.extensions.safeguards
        names = self.settings.safeguards if annotated is None else annotated
        # The rollout safeguard corrects the standard formulas.
        return tuple(name for name in names if name != "rollout") if names and self.is_legacy else names

    def without_extensions(self) -> "Autoscaler":
        """Return the configuration as the built-in controller sees it."""
        spec = replace(self.spec, extensions=NO_EXTENSIONS)
        return replace(self, spec=spec, settings=replace(self.settings, safeguards=(), algorithm="standard"))

    def has_object_or_external_metric(self) -> bool:
        """Return whether any metric works without pods, which scale to zero requires."""
        return any(isinstance(metric, ObjectMetric | ExternalMetric) for metric in self.metrics)


class Tolerance(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    """The deviation of a usage ratio from 1 that causes no scaling, in each direction.

    Without `by_bounds`, the ratio's distance from 1 is compared. That rounds differently: 1.1 is not within 0.1.
    """

    down: float
    up: float
    by_bounds: bool = True

    def is_within(self, ratio: float) -> bool:
        """Return whether the ratio is within tolerance, including both bounds. NaN is outside."""
        if self.by_bounds:
            return 1.0 - self.down <= ratio <= 1.0 + self.up
        return abs(1.0 - ratio) <= self.up


def clamp_tolerance(tolerance: float) -> float:
    """Return the nearest finite tolerance. The API server accepts `1e400`, but JSON cannot represent infinity."""
    return min(max(tolerance, -sys.float_info.max), sys.float_info.max)


def tolerances_for_hpa(autoscaler: Autoscaler) -> Tolerance:
    """Return the tolerances from `spec.behavior`, falling back to the controller flag."""
    settings = autoscaler.settings
    behavior = autoscaler.spec.behavior
    down = up = settings.tolerance
    if behavior is not None and settings.gates.configurable_tolerance:
        if behavior.scale_down.tolerance is not None:
            down = behavior.scale_down.tolerance
        if behavior.scale_up.tolerance is not None:
            up = behavior.scale_up.tolerance
    return Tolerance(down, up, settings.gates.tolerance_by_bounds)


def get_source_name(metric: MetricSpec) -> str:
    """Return the name under which a metric is requested from its source, such as `cpu` or `queue_length`."""
    if isinstance(metric, ResourceMetric | ContainerResourceMetric):
        return metric.name
    return "" if isinstance(metric, UnknownMetric) else metric.metric.name


def is_cpu(metric: MetricSpec) -> bool:
    """Return whether the metric is the CPU usage of pods or containers."""
    return isinstance(metric, ResourceMetric | ContainerResourceMetric) and metric.name == "cpu"
