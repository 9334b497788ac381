"""The rollout safeguard: surge pods, terminating pods and start-up usage do not change the replica count.

Each metric is calculated again without these effects, and the part of upstream's change that the second result
confirms is kept. Scaling is never suspended and no rollout status is read, so stuck rollouts and custom workloads
need no special handling.
"""

from statistics import fmean
from typing import Final

from msgspec.structs import replace

from controller.algorithm.details import SingleValueDetails
from controller.algorithm.extensions import delay, startup
from controller.algorithm.extensions.owned_pods import FINISHED_PHASES
from controller.algorithm.extensions.startup import SampledPod, is_ready
from controller.algorithm.history import RolloutState
from controller.algorithm.replica_calculator.arithmetic import MetricContext, ceil_to_int32, get_per_pod_metric_replicas
from controller.algorithm.result import Decision, Effect, Evaluation, Proposal
from controller.api import conditions
from controller.api.observed import Pod, Reading
from controller.api.spec import Autoscaler, ContainerResourceMetric, ResourceMetric

_GROWTH_FACTOR: Final = 1.25
"""Growth in usage per pod that proves more load. Three times the load on twice the pods gives 1.5."""


def correct_evaluation(
    decision: Decision,
    evaluation: Evaluation,
    autoscaler: Autoscaler,
    readings: tuple[Reading, ...],
    context: MetricContext,
) -> tuple[Decision, Evaluation]:
    """Correct the combined proposal, and add the effect and the new state to the decision.

    The results of the individual metrics, and therefore `status.currentMetrics`, stay as upstream calculates them.
    """
    current = context.scale.replicas
    if current <= 0:
        return decision, evaluation

    warm_up_ns = autoscaler.spec.extensions.warm_up_ns
    states = dict(decision.history.extensions.rollout)
    proposals = []
    unproven = 0  # The highest proposal of a metric for which no warm pod shows the load.
    for index, (metric, result) in enumerate(zip(autoscaler.metrics, evaluation.results, strict=True)):
        details = result.details if isinstance(result, Proposal) else None
        corrected: int | None
        if isinstance(details, SingleValueDetails):
            corrected = _correct_single_value(details, context)
            is_proven = True
        else:
            # Spikes are tracked for a failed metric too. CPU fails while all pods are starting.
            reading = readings[index] if index < len(readings) else None
            pods = startup.sample_pods(metric, reading, context.pods, context.settings, warm_up_ns)
            resource = metric.name if isinstance(metric, ResourceMetric | ContainerResourceMetric) else ""
            counted = details.usage.counted if details else 0
            corrected, state = _correct_per_pod(pods, resource, counted, states.get(index, RolloutState()), context)
            states[index] = state
            is_proven = any(not entry.pod.deleted and entry.pod.name in state.warm for entry in pods)

        if isinstance(result, Proposal):
            proposals.append((_confirm(result.replicas, corrected, current), result.name))
            if not is_proven:
                unproven = max(unproven, result.replicas)
    decision = replace(decision, history=decision.history.with_extensions(rollout=states))

    replicas, name = max(proposals, key=lambda proposal: proposal[0], default=(0, ""))
    if evaluation.replicas is None or evaluation.replicas == replicas:
        return decision, evaluation

    message = f"recommending {replicas} instead of {evaluation.replicas} replicas, to discount {_name_causes(context)}"
    effect = Effect("rollout", message, delays="up" if replicas < evaluation.replicas else "down")
    if unproven > replicas:
        decision = replace(decision, history=delay.limit_to_warm_up(decision.history, warm_up_ns, context.now))
    if expired := delay.check_expiry(effect, decision.history, context.now):
        return replace(decision, effects=(expired,)), evaluation
    return (
        replace(decision, effects=(effect,)),
        replace(evaluation, replicas=replicas, name=name, change=conditions.valid_metric_found(name)),
    )


def _confirm(proposed: int, corrected: int | None, current: int) -> int:
    """Limit the corrected count to the range from the current count to upstream's proposal."""
    if corrected is None:
        return proposed
    low, high = sorted((current, proposed))
    return min(max(corrected, low), high)


def _correct_single_value(details: SingleValueDetails, context: MetricContext) -> int:
    """Calculate an Object or External metric from `spec.replicas` instead of the number of pods."""
    current = context.scale.replicas
    if details.replicas is None:
        return _scale_by(details.ratio, context)
    settled = replace(context, scale=replace(context.scale, status_replicas=current))
    replicas, _ = get_per_pod_metric_replicas(details.usage_milli, details.target_milli, settled)
    return replicas


def _correct_per_pod(
    pods: list[SampledPod], resource: str, counted: int, state: RolloutState, context: MetricContext
) -> tuple[int | None, RolloutState]:
    """Return the replicas that a per-pod metric needs, or None if upstream's proposal stands, and the new state.

    `resource` is empty for a Pods metric. `counted` is the number of samples that upstream used.
    """
    terminating = [entry for entry in pods if entry.pod.deleted and entry.pod.name in state.warm]
    pods = [entry for entry in pods if not entry.pod.deleted]
    if not pods:
        return None, state
    pods, state = _track_warm_pods(pods, state, context)

    current = context.scale.replicas
    live = _get_live_pods(context.pods)
    warm = [entry for entry in pods if not entry.is_starting]
    is_settled = len(warm) == len(live) == current
    if is_settled:
        ratio = _get_mean_ratio(warm)
        # For an AverageValue target, upstream also counts the last samples of pods that no longer exist.
        corrected = _scale_by(ratio, context) if counted > current else None
        return corrected, RolloutState(current, ratio, warm=state.warm)

    threshold = 1 + context.tolerance.up
    spikes = startup.track_spikes(pods, state.spikes, _get_mean_ratio(warm or terminating) * threshold)
    if resource == "memory":
        # Unlike CPU, memory is in use without traffic, so only memory above the target is a spike.
        spikes = {name: spike for name, spike in spikes.items() if spike > 1}
    state = replace(state, spikes=spikes)

    serving = {pod.name for pod in live if is_ready(pod)} | {entry.pod.name for entry in warm}
    starting = [entry for entry in pods if entry.is_starting and entry.pod.name in serving]
    if warm:
        return _estimate_from_warm_pods(warm, starting, len(serving), resource, state, context), state

    # Workers can report a custom metric, such as their backlog, without ever being ready.
    is_never_ready_worker = not resource and not serving and not state.replicas
    if is_never_ready_worker and _get_mean_ratio(pods) > threshold:
        return None, state
    loads = [startup.get_proven_load(entry, spikes) for entry in starting]
    return max(current, _scale_by(_get_mean_of_busiest(loads, current), context)), state


def _track_warm_pods(
    pods: list[SampledPod], state: RolloutState, context: MetricContext
) -> tuple[list[SampledPod], RolloutState]:
    """Mark the pods that have been warm before as warm, and remember all warm pods.

    A warm pod stays warm, also while it has no sample. If it becomes ready a second time, it is probably overloaded.
    """
    known = {pod.name: pod.started_ns for pod in context.pods if (pod.name, pod.started_ns) in state.warm.items()}
    pods = [replace(entry, is_starting=False) if entry.pod.name in known else entry for entry in pods]
    sampled = {entry.pod.name: entry.pod.started_ns for entry in pods if not entry.is_starting}
    return pods, replace(state, warm=known | sampled)


def _estimate_from_warm_pods(
    warm: list[SampledPod],
    starting: list[SampledPod],
    serving_count: int,
    resource: str,
    state: RolloutState,
    context: MetricContext,
) -> int:
    """Return the replicas that the load will need after the rollout. `warm` must not be empty."""
    current = context.scale.replicas
    ratio = _get_mean_ratio(warm)
    loads = [entry.ratio for entry in warm]
    for entry in starting:
        # A starting pod carries at most the load of a warm pod, and only since it became ready.
        share = startup.get_ready_fraction(entry.pod, warm[0].sample, resource)
        loads.append(min(entry.ratio, ratio * share))

    # When the surge pods go, their requests move to the other pods but their memory does not. The ratio after the
    # rollout therefore lies between two bounds. The lower one takes the busiest pods, because a canary may be idle.
    lowest = _get_mean_of_busiest(loads, current)
    highest = ratio * max(serving_count, current) / current
    if lowest > 1 + context.tolerance.up:
        return _scale_by(lowest, context)

    has_load_grown = state.replicas == current and lowest > state.ratio * _GROWTH_FACTOR
    grown = _scale_by(ratio if resource == "memory" else highest, context)
    if has_load_grown and grown > current:
        return grown
    return min(current, _scale_by(highest, context))


def _get_mean_ratio(pods: list[SampledPod]) -> float:
    return fmean(entry.ratio for entry in pods) if pods else 0.0


def _get_mean_of_busiest(loads: list[float], count: int) -> float:
    """Return the mean of the `count` highest loads. Absent loads count as 0."""
    return sum(sorted(loads)[-count:]) / count


def _scale_by(ratio: float, context: MetricContext) -> int:
    current = context.scale.replicas
    return current if context.tolerance.is_within(ratio) else ceil_to_int32(ratio * current)


def _get_live_pods(pods: tuple[Pod, ...]) -> list[Pod]:
    return [pod for pod in pods if not pod.deleted and pod.phase not in FINISHED_PHASES]


def _name_causes(context: MetricContext) -> str:
    scale = context.scale
    has_surge = max(scale.status_replicas, len(_get_live_pods(context.pods))) > scale.replicas
    if any(pod.deleted for pod in context.pods):
        return "surge, terminating and starting pods" if has_surge else "terminating and starting pods"
    return "surge and starting pods" if has_surge else "starting pods"
