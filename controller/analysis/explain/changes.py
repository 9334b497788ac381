"""Hypothetical changes to the inputs of a sync, used for what-if decisions."""

from collections.abc import Mapping, Sequence
from typing import Literal, assert_never

import msgspec
from msgspec.structs import replace

from controller.algorithm.decision import decide, path_before_metrics, store_scale_event
from controller.algorithm.details import PerPodDetails
from controller.algorithm.history import History
from controller.algorithm.result import Decision, Proposal
from controller.analysis.explain.readings import pods_of, values_milli, with_reading_total
from controller.api.observed import Observation, Scale
from controller.api.spec import Autoscaler, Behavior
from controller.util.timestamps import Now


class Moment(msgspec.Struct, frozen=True):
    """All inputs of the algorithm for one sync."""

    autoscaler: Autoscaler
    observation: Observation
    history: History
    now: Now

    def decided(self) -> Decision:
        """Run the algorithm on these inputs."""
        return decide(self.autoscaler, self.observation, self.history, self.now)

    def measures(self) -> bool:
        """Return whether the sync gets as far as evaluating metrics."""
        seen = self.observation
        return isinstance(seen.scale, Scale) and path_before_metrics(self.autoscaler, seen.scale, seen.status) is None


class MetricReads(msgspec.Struct, frozen=True, tag="metricReads", rename="camel"):
    """Set the total of the metric at index `metric`, in milli-units. Pod samples keep their proportions."""

    metric: int
    total_milli: int


class TimePasses(msgspec.Struct, frozen=True, tag="timePasses", rename="camel"):
    """Store the sync's recommendation and advance the clock, keeping the same observation."""

    by_ns: int


class TargetHas(msgspec.Struct, frozen=True, tag="targetHas", rename="camel"):
    """Scale the target to `replicas` and record the scale event."""

    replicas: int


class MaxReplicasIs(msgspec.Struct, frozen=True, tag="maxReplicasIs", rename="camel"):
    """Set `spec.maxReplicas`."""

    replicas: int


class MinReplicasIs(msgspec.Struct, frozen=True, tag="minReplicasIs", rename="camel"):
    """Set `spec.minReplicas`."""

    replicas: int


class ToleranceIs(msgspec.Struct, frozen=True, tag="toleranceIs", rename="camel", omit_defaults=True):
    """Set the tolerance for one direction of `spec.behavior`, or the global tolerance if `direction` is empty."""

    tolerance: float
    direction: Literal["", "scaleUp", "scaleDown"] = ""


class MetricsAre(msgspec.Struct, frozen=True, tag="metricsAre", rename="camel"):
    """Keep only the metrics at these indices."""

    metrics: tuple[int, ...]


class PolicySelected(msgspec.Struct, frozen=True, tag="policySelected", rename="camel"):
    """Set `selectPolicy: Max` for a disabled direction."""

    direction: Literal["scaleUp", "scaleDown"]


Change = (
    MetricReads | TimePasses | TargetHas | MaxReplicasIs | MinReplicasIs | ToleranceIs | MetricsAre | PolicySelected
)


def changed(moment: Moment, changes: Sequence[Change]) -> Moment:
    """Apply changes in order, skipping any that do not apply to this HPA."""
    for change in changes:
        moment = _changed(moment, change)
    return moment


def _changed(moment: Moment, change: Change) -> Moment:
    match change:
        case MetricReads(metric=index, total_milli=total_milli):
            return with_total(moment, index, total_milli, counted(moment, moment.decided(), index))
        case TimePasses(by_ns=by_ns):
            return later(remembered(moment), by_ns)
        case TargetHas(replicas=replicas):
            return _with_replicas(moment, replicas)
        case MaxReplicasIs(replicas=replicas):
            return _with_spec(moment, replicas_max=replicas)
        case MinReplicasIs(replicas=replicas):
            return _with_spec(moment, replicas_min=replicas)
        case ToleranceIs(tolerance=tolerance, direction=direction):
            return _with_tolerance(moment, tolerance, direction)
        case MetricsAre(metrics=indices):
            kept = tuple(moment.observation.readings[index] for index in indices)
            moment = _with_spec(moment, metrics=tuple(moment.autoscaler.metrics[index] for index in indices))
            return replace(moment, observation=replace(moment.observation, readings=kept))
        case PolicySelected(direction=direction):
            return _with_policy(moment, direction)
        case _:
            assert_never(change)


# --- time ----------------------------------------------------------------------------------------


def remembered(moment: Moment) -> Moment:
    """Return the inputs with this sync's recommendation added to the history."""
    return replace(moment, history=moment.decided().history)


def later(moment: Moment, by_ns: int) -> Moment:
    """Advance both clocks without changing the history."""
    return replace(moment, now=Now(moment.now.wall_ns + by_ns, moment.now.monotonic_ns + by_ns))


# --- metrics -------------------------------------------------------------------------------------


def counted(moment: Moment, decision: Decision, index: int) -> dict[str, int]:
    """Return the samples that contributed to a per-pod metric, in milli-units by pod. Empty for other metrics."""
    if decision.evaluation is None or index >= len(moment.observation.readings):
        return {}
    result, reading = decision.evaluation.results[index], moment.observation.readings[index]
    if not isinstance(result, Proposal) or not isinstance(result.details, PerPodDetails):
        return {}
    grouping = result.details.grouping
    unusable = {*grouping.unready, *grouping.ignored}
    if result.details.usage.requested_milli is not None:
        # Utilization uses only known pods, while a raw average includes every sample.
        unusable |= pods_of(reading) - grouping.reasons.keys()
    metric = moment.autoscaler.metrics[index]
    return {pod: milli for pod, milli in values_milli(reading, metric).items() if pod not in unusable}


def with_total(moment: Moment, index: int, total_milli: int, shares: Mapping[str, int]) -> Moment:
    """Set a metric's total, distributing it over pods in proportion to `shares`."""
    readings = moment.observation.readings
    if index >= len(readings):
        return moment
    reading = with_reading_total(readings[index], moment.autoscaler.metrics[index], total_milli, shares)
    seen = replace(moment.observation, readings=(*readings[:index], reading, *readings[index + 1 :]))
    return replace(moment, observation=seen)


# --- spec and target -----------------------------------------------------------------------------


def _with_replicas(moment: Moment, replicas: int) -> Moment:
    scale = moment.observation.scale
    if not isinstance(scale, Scale) or scale.replicas == replicas:
        return moment
    left = moment.decided().history
    history = store_scale_event(moment.autoscaler, left, replicas - scale.replicas, moment.now.monotonic_ns)
    # Assume status.replicas catches up by the next sync: AverageValue targets divide by it.
    seen = replace(moment.observation, scale=replace(scale, replicas=replicas, status_replicas=replicas))
    return replace(moment, observation=seen, history=history)


def _with_spec(moment: Moment, **fields: object) -> Moment:
    autoscaler = moment.autoscaler
    return replace(moment, autoscaler=replace(autoscaler, spec=replace(autoscaler.spec, **fields)))


def _with_tolerance(moment: Moment, tolerance: float, direction: Literal["", "scaleUp", "scaleDown"]) -> Moment:
    autoscaler, behavior = moment.autoscaler, moment.autoscaler.spec.behavior
    if not direction:
        return replace(
            moment, autoscaler=replace(autoscaler, settings=replace(autoscaler.settings, tolerance=tolerance))
        )
    if behavior is None:
        return moment
    up, down = behavior.scale_up, behavior.scale_down
    if direction == "scaleUp":
        up = replace(up, tolerance=tolerance)
    else:
        down = replace(down, tolerance=tolerance)
    return _with_spec(moment, behavior=Behavior(up, down))


def _with_policy(moment: Moment, direction: Literal["scaleUp", "scaleDown"]) -> Moment:
    behavior = moment.autoscaler.spec.behavior
    if behavior is None:
        return moment
    up, down = behavior.scale_up, behavior.scale_down
    if direction == "scaleUp":
        up = replace(up, select="Max")
    else:
        down = replace(down, select="Max")
    return _with_spec(moment, behavior=Behavior(up, down))
