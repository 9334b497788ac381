"""Hypothetical changes to the inputs of a sync, used for what-if decisions."""

from collections.abc import Mapping, Sequence
from typing import Literal, assert_never

import msgspec
from msgspec.structs import replace

from controller.algorithm.decision import decide, path_before_metrics, store_scale_event
from controller.algorithm.details import PerPodDetails
from controller.algorithm.history import History
from controller.algorithm.result import Decision, Proposal
from controller.analysis.explain.readings import pod_names, values_milli, with_reading_total
from controller.api.observed import Observation, Scale
from controller.api.spec import Autoscaler, Behavior
from controller.util.timestamps import Now


class SyncInputs(msgspec.Struct, frozen=True):
    """All inputs of the algorithm for one sync."""

    autoscaler: Autoscaler
    observation: Observation
    history: History
    now: Now

    def decide(self) -> Decision:
        """Run the algorithm on these inputs."""
        return decide(self.autoscaler, self.observation, self.history, self.now)

    def needs_metrics(self) -> bool:
        """Return whether the sync gets as far as evaluating metrics."""
        observation = self.observation
        return (
            isinstance(observation.scale, Scale)
            and path_before_metrics(self.autoscaler, observation.scale, observation.status) is None
        )


class SetMetricTotal(msgspec.Struct, frozen=True, tag=True):
    """Set the total of the metric at index `metric`, in milli-units. Pod samples keep their proportions."""

    metric: int
    total_milli: int


class AdvanceTime(msgspec.Struct, frozen=True, tag=True):
    """Store the sync's recommendation and advance the clock, keeping the same observation."""

    by_ns: int


class ScaleTarget(msgspec.Struct, frozen=True, tag=True):
    """Scale the target to `replicas` and record the scale event."""

    replicas: int


class SetMaxReplicas(msgspec.Struct, frozen=True, tag=True):
    """Set `spec.maxReplicas`."""

    replicas: int


class SetMinReplicas(msgspec.Struct, frozen=True, tag=True):
    """Set `spec.minReplicas`."""

    replicas: int


class SetTolerance(msgspec.Struct, frozen=True, tag=True):
    """Set the tolerance for one direction of `spec.behavior`, or the global tolerance if `direction` is empty."""

    tolerance: float
    direction: Literal["", "scaleUp", "scaleDown"] = ""


class KeepMetrics(msgspec.Struct, frozen=True, tag=True):
    """Keep only the metrics at these indices."""

    metrics: tuple[int, ...]


class EnableDirection(msgspec.Struct, frozen=True, tag=True):
    """Set `selectPolicy: Max` for a disabled direction."""

    direction: Literal["scaleUp", "scaleDown"]


Change = (
    SetMetricTotal
    | AdvanceTime
    | ScaleTarget
    | SetMaxReplicas
    | SetMinReplicas
    | SetTolerance
    | KeepMetrics
    | EnableDirection
)


def apply_changes(inputs: SyncInputs, changes: Sequence[Change]) -> SyncInputs:
    """Apply changes in order, skipping any that do not apply to this HPA."""
    for change in changes:
        inputs = _apply_change(inputs, change)
    return inputs


def _apply_change(inputs: SyncInputs, change: Change) -> SyncInputs:
    match change:
        case SetMetricTotal(metric=index, total_milli=total_milli):
            return with_total(inputs, index, total_milli, get_used_samples(inputs, inputs.decide(), index))
        case AdvanceTime(by_ns=by_ns):
            return advance_clock(store_recommendation(inputs), by_ns)
        case ScaleTarget(replicas=replicas):
            return _with_replicas(inputs, replicas)
        case SetMaxReplicas(replicas=replicas):
            return _with_spec(inputs, replicas_max=replicas)
        case SetMinReplicas(replicas=replicas):
            return _with_spec(inputs, replicas_min=replicas)
        case SetTolerance(tolerance=tolerance, direction=direction):
            return _with_tolerance(inputs, tolerance, direction)
        case KeepMetrics(metrics=indices):
            readings = tuple(inputs.observation.readings[index] for index in indices)
            metrics = tuple(inputs.autoscaler.metrics[index] for index in indices)
            extensions = replace(inputs.autoscaler.spec.extensions, custom_targets=None)
            inputs = _with_spec(inputs, metrics=metrics, extensions=extensions)
            return replace(inputs, observation=replace(inputs.observation, readings=readings))
        case EnableDirection(direction=direction):
            return _with_policy(inputs, direction)
        case _:
            assert_never(change)


# --- time ----------------------------------------------------------------------------------------


def store_recommendation(inputs: SyncInputs) -> SyncInputs:
    """Return the inputs with this sync's recommendation added to the history."""
    return replace(inputs, history=inputs.decide().history)


def advance_clock(inputs: SyncInputs, by_ns: int) -> SyncInputs:
    """Advance both clocks without adding recommendations."""
    now, history = Now(inputs.now.wall_ns + by_ns, inputs.now.monotonic_ns + by_ns), inputs.history
    if history.extensions.synced_ns is not None:  # The outage safeguard must not mistake the skip for an outage.
        history = history.with_extensions(synced_ns=now.monotonic_ns)
    if (last_scale_ns := inputs.observation.status.last_scale_ns) is not None:
        # The forbidden windows compare with sample times, which would advance too.
        inputs = _with_last_scale(inputs, last_scale_ns - by_ns)
    return replace(inputs, now=now, history=history)


def _with_last_scale(inputs: SyncInputs, wall_ns: int) -> SyncInputs:
    if not inputs.autoscaler.is_legacy:
        return inputs
    status = replace(inputs.observation.status, last_scale_ns=wall_ns)
    return replace(inputs, observation=replace(inputs.observation, status=status))


# --- metrics -------------------------------------------------------------------------------------


def get_used_samples(inputs: SyncInputs, decision: Decision, index: int) -> dict[str, int]:
    """Return the samples that contributed to a per-pod metric, in milli-units by pod. Empty for other metrics."""
    if decision.evaluation is None or index >= len(inputs.observation.readings):
        return {}
    result, reading = decision.evaluation.results[index], inputs.observation.readings[index]
    if not isinstance(result, Proposal) or not isinstance(result.details, PerPodDetails):
        return {}
    grouping = result.details.grouping
    unusable = {*grouping.unready, *grouping.ignored}
    if result.details.usage.requested_milli is not None or "owned-pods" in inputs.autoscaler.safeguards:
        # Utilization uses only known pods, while a raw average includes every sample.
        unusable |= pod_names(reading) - grouping.reasons.keys()
    metric = inputs.autoscaler.metrics[index]
    return {pod: milli for pod, milli in values_milli(reading, metric).items() if pod not in unusable}


def with_total(inputs: SyncInputs, index: int, total_milli: int, shares: Mapping[str, int]) -> SyncInputs:
    """Set a metric's total, distributing it over pods in proportion to `shares`."""
    readings = inputs.observation.readings
    if index >= len(readings):
        return inputs
    reading = with_reading_total(readings[index], inputs.autoscaler.metrics[index], total_milli, shares)
    observation = replace(inputs.observation, readings=(*readings[:index], reading, *readings[index + 1 :]))
    return replace(inputs, observation=observation)


# --- spec and target -----------------------------------------------------------------------------


def _with_replicas(inputs: SyncInputs, replicas: int) -> SyncInputs:
    scale = inputs.observation.scale
    if not isinstance(scale, Scale) or scale.replicas == replicas:
        return inputs
    previous = inputs.decide().history
    history = store_scale_event(inputs.autoscaler, previous, replicas - scale.replicas, inputs.now.monotonic_ns)
    # Assume status.replicas catches up by the next sync: AverageValue targets divide by it.
    observation = replace(inputs.observation, scale=replace(scale, replicas=replicas, status_replicas=replicas))
    return _with_last_scale(replace(inputs, observation=observation, history=history), inputs.now.wall_ns)


def _with_spec(inputs: SyncInputs, **fields: object) -> SyncInputs:
    autoscaler = inputs.autoscaler
    return replace(inputs, autoscaler=replace(autoscaler, spec=replace(autoscaler.spec, **fields)))


def _with_tolerance(inputs: SyncInputs, tolerance: float, direction: Literal["", "scaleUp", "scaleDown"]) -> SyncInputs:
    autoscaler, behavior = inputs.autoscaler, inputs.autoscaler.spec.behavior
    if not direction:
        return replace(
            inputs, autoscaler=replace(autoscaler, settings=replace(autoscaler.settings, tolerance=tolerance))
        )
    if behavior is None:
        return inputs
    up, down = behavior.scale_up, behavior.scale_down
    if direction == "scaleUp":
        up = replace(up, tolerance=tolerance)
    else:
        down = replace(down, tolerance=tolerance)
    return _with_spec(inputs, behavior=Behavior(up, down))


def _with_policy(inputs: SyncInputs, direction: Literal["scaleUp", "scaleDown"]) -> SyncInputs:
    behavior = inputs.autoscaler.spec.behavior
    if behavior is None:
        return inputs
    up, down = behavior.scale_up, behavior.scale_down
    if direction == "scaleUp":
        up = replace(up, select="Max")
    else:
        down = replace(down, select="Max")
    return _with_spec(inputs, behavior=Behavior(up, down))
