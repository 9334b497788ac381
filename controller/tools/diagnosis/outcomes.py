"""Predict where a changed HPA settles, so that advice can state its condition and its result.

More replicas lower a metric only if the pods share the load, which one sync cannot show. The algorithm therefore runs
in two closed loops: one spreads the present load over the pods, and in the other each pod keeps its present value.
"""

from collections.abc import Sequence
from fractions import Fraction
from typing import Final, NamedTuple

from msgspec.structs import replace

from controller.algorithm.history import History
from controller.algorithm.record import SyncInputs
from controller.algorithm.replica_calculator.pods import get_ready_pods_count
from controller.api.holds import find_holds
from controller.api.observed import (
    ContainerUsage,
    ExternalReading,
    ObjectReading,
    Observation,
    Pod,
    PodsReading,
    PodUsage,
    Reading,
    ResourceReading,
    Sample,
    Scale,
)
from controller.api.spec import (
    ExternalMetric,
    MetricSpec,
    ObjectMetric,
    PodsMetric,
    Target,
    get_effective_target,
    has_value_target,
)
from controller.tools.formatting import format_replicas, resource_name
from controller.tools.summary import get_values_milli

HOW_TO_TELL: Final = "to see which applies, compare the value per pod before and after a rescale, or without traffic"

_SYNCS_MAX: Final = 100
_SAMPLES_MAX: Final = 5000
"""Bounds the work of one loop, because tenants choose maxReplicas."""


class Outcome(NamedTuple):
    """The count at which an HPA settles, and whether it asks for more than maxReplicas there."""

    replicas: int
    is_capped: bool

    def __str__(self) -> str:
        if self.is_capped:
            return f"stays above its target at the maximum of {self.replicas}"
        return f"settles at {format_replicas(self.replicas)}"


class Outcomes(NamedTuple):
    """The outcomes if the pods share the load, and if the value per pod is constant."""

    shared: Outcome
    constant: Outcome

    def __str__(self) -> str:
        if self.shared == self.constant:
            return f"the HPA {self.shared}"
        return f"the HPA {self.shared} if the pods share the load, but {self.constant} if each pod keeps its value"


def predict(inputs: SyncInputs) -> Outcomes | None:
    """Return where the HPA of a sync settles, or None if that is unknown or takes too long to compute."""
    ready = [pod for pod in inputs.observation.pods if get_ready_pods_count([pod]) and not pod.deleted]
    if not ready or inputs.autoscaler.is_legacy:
        return None

    holds = find_holds(inputs.autoscaler.metrics)  # They measure no load, and last only while data is incomplete.
    pairs = zip(inputs.autoscaler.metrics, inputs.observation.readings, strict=False)
    inputs = with_metrics(inputs, [pair for index, pair in enumerate(pairs) if index not in holds])
    shared = _settle(inputs, ready, is_shared=True)
    constant = _settle(inputs, ready, is_shared=False)
    return Outcomes(shared, constant) if shared and constant else None


def describe_other_target_type(inputs: SyncInputs, metric: MetricSpec) -> str:
    """Return the result of switching a metric between Value and AverageValue, as the end of a remedy, or ""."""
    if not isinstance(metric, ObjectMetric | ExternalMetric) or metric not in inputs.autoscaler.metrics:
        return ""

    amount_milli = get_effective_target(metric).amount
    target = Target(type="Value", value_milli=amount_milli)
    if has_value_target(metric):
        target = Target(type="AverageValue", average_value_milli=amount_milli)
    metrics = [replace(metric, target=target) if item == metric else item for item in inputs.autoscaler.metrics]
    outcomes = predict(with_metrics(inputs, list(zip(metrics, inputs.observation.readings, strict=False))))
    if outcomes is None:
        return ""
    text = f"; with the same amount and the present value, {outcomes}"
    return text if outcomes.shared == outcomes.constant else f"{text}; {HOW_TO_TELL}"


def _settle(inputs: SyncInputs, ready: Sequence[Pod], *, is_shared: bool) -> Outcome | None:
    """Repeat the sync, each time with ready pods and after all windows have expired, until the count stays."""
    hpa = inputs.autoscaler.without_extensions()
    scale = inputs.observation.scale
    if not isinstance(scale, Scale) or not inputs.observation.readings:
        return None

    names = {"", *(pod.name for pod in ready)}
    values_milli = [
        [value for name, value in get_values_milli(reading, metric).items() if name in names]
        for metric, reading in zip(hpa.metrics, inputs.observation.readings, strict=True)
    ]
    if not all(values_milli):
        return None

    replicas = scale.replicas
    samples = 0
    for _ in range(_SYNCS_MAX):
        samples += replicas * len(hpa.metrics)
        if not replicas or samples > _SAMPLES_MAX:
            break
        pods = tuple(replace(ready[0], name=str(index)) for index in range(replicas))
        share = Fraction(len(ready), replicas) if is_shared else Fraction(1)
        readings = tuple(
            _build_reading(metric, Fraction(sum(values), len(values)), share, pods, inputs.now.wall_ns)
            for metric, values in zip(hpa.metrics, values_milli, strict=True)
        )
        observation = Observation(
            replace(scale, replicas=replicas, status_replicas=replicas), pods=pods, readings=readings
        )
        decision = SyncInputs(hpa, observation, History(recommendations=()), inputs.now).decide()
        if decision.desired == replicas:
            needed = decision.evaluation.replicas if decision.evaluation else None
            return Outcome(replicas, (needed or 0) > replicas >= hpa.spec.replicas_max)
        replicas = decision.desired or 0
    return None


def _build_reading(
    metric: MetricSpec, average_milli: Fraction, share: Fraction, pods: Sequence[Pod], now_ns: int
) -> Reading:
    """Build a reading in which each pod has a `share` of the present value. An AverageValue's total does not change."""
    is_total = isinstance(metric, ObjectMetric | ExternalMetric) and not has_value_target(metric)
    milli = round(average_milli if is_total else average_milli * share)
    match metric:
        case ObjectMetric():
            return ObjectReading(milli)
        case ExternalMetric():
            return ExternalReading((milli,))
        case PodsMetric():
            return PodsReading({pod.name: Sample(milli, now_ns, 0) for pod in pods})
        case _:
            usage = (ContainerUsage(getattr(metric, "container", ""), {resource_name(metric): milli}),)
            return ResourceReading(tuple(PodUsage(pod.name, now_ns, 0, usage) for pod in pods))


def with_metrics(inputs: SyncInputs, pairs: Sequence[tuple[MetricSpec, Reading]]) -> SyncInputs:
    """Return the inputs of a sync with other metrics and their readings."""
    spec = replace(inputs.autoscaler.spec, metrics=tuple(metric for metric, _ in pairs))
    observation = replace(inputs.observation, readings=tuple(reading for _, reading in pairs))
    return replace(inputs, autoscaler=replace(inputs.autoscaler, spec=spec), observation=observation)
