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
    proposals = []
    if current <= 0:
        return decision, evaluation
    states = dict(decision.history.extensions.rollout)
    warm_up_ns = autoscaler.spec.extensions.warm_up_ns
    unproven = 0  # The highest proposal of a metric for which no warm pod shows the load.
    for index, (metric, result) in enumerate(zip(autoscaler.metrics, evaluation.results, strict=True)):
        corrected: int | None
        details = result.details if isinstance(result, Proposal) else None
        if isinstance(details, SingleValueDetails):
            corrected = _correct_single_value(details, context)
        else:
            # Spikes are tracked for a failed metric too. CPU fails while all pods are starting.
            pods = startup.sample_pods(metric, readings[index : index + 1], context.pods, context.settings, warm_up_ns)
            resource = metric.name if isinstance(metric, ResourceMetric | ContainerResourceMetric) else ""
            counted = details.usage.counted if details else 0
            corrected, states[index] = _correct_per_pod(
                pods, resource, counted, states.get(index, RolloutState()), context
            )
            has_warm_pod = any(not entry.pod.deleted and entry.pod.name in states[index].warm for entry in pods)
            if isinstance(result, Proposal) and not has_warm_pod:
                unproven = max(unproven, result.replicas)
        if isinstance(result, Proposal):
            # The median is the correction, limited to the range from the current count to upstream's proposal.
            replicas = result.replicas if corrected is None else sorted((current, corrected, result.replicas))[1]
            proposals.append((replicas, result.name))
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


def _correct_single_value(details: SingleValueDetails, context: MetricContext) -> int:
    """Calculate an Object or External metric from `spec.replicas` instead of the number of pods."""
    current = context.scale.replicas
    if details.replicas is None:
        return _scale_by(details.ratio, context)
    settled = replace(context, scale=replace(context.scale, status_replicas=current))
    return get_per_pod_metric_replicas(details.usage_milli, details.target_milli, settled)[0]


def _correct_per_pod(
    pods: list[SampledPod], resource: str, counted: int, state: RolloutState, context: MetricContext
) -> tuple[int | None, RolloutState]:
    """Return the replicas that a per-pod metric needs, or None if upstream's proposal stands, and the new state.

    `resource` is empty for a Pods metric. `counted` is the number of samples that upstream used.
    """
    current = context.scale.replicas
    threshold = 1 + context.tolerance.up
    live = _get_live_pods(context.pods)
    terminating = [entry.ratio for entry in pods if entry.pod.deleted and entry.pod.name in state.warm]
    pods = [entry for entry in pods if not entry.pod.deleted]
    if not pods:
        return None, state
    # A warm pod stays warm, also while it has no sample. If it becomes ready a second time, it is probably overloaded.
    known = {pod.name: pod.started_ns for pod in context.pods if (pod.name, pod.started_ns) in state.warm.items()}
    pods = [replace(entry, is_starting=False) if entry.pod.name in known else entry for entry in pods]
    warm = [entry for entry in pods if not entry.is_starting]
    state = replace(state, warm=known | {entry.pod.name: entry.pod.started_ns for entry in warm})
    if len(warm) == len(live) == current:
        ratio = fmean(entry.ratio for entry in warm)
        # For an AverageValue target, upstream also counts the last samples of pods that no longer exist.
        return _scale_by(ratio, context) if counted > current else None, RolloutState(current, ratio, warm=state.warm)

    normal = fmean([entry.ratio for entry in warm] or terminating or [0]) * threshold
    spikes = startup.track_spikes(pods, state.spikes, normal)
    # Unlike CPU, memory is in use without traffic, so only memory above the target is a spike.
    state = replace(state, spikes={name: spike for name, spike in spikes.items() if resource != "memory" or spike > 1})
    serving = {pod.name for pod in live if is_ready(pod)} | {entry.pod.name for entry in warm}
    starting = [entry for entry in pods if entry.is_starting and entry.pod.name in serving]
    if not warm:
        # Workers can report a custom metric, such as their backlog, without ever being ready.
        if not resource and not serving and not state.replicas and fmean(entry.ratio for entry in pods) > threshold:
            return None, state
        loads = [startup.get_proven_load(entry, state.spikes) for entry in starting]
        return max(current, _scale_by(sum(sorted(loads)[-current:]) / current, context)), state

    ratio = fmean(entry.ratio for entry in warm)
    loads = [entry.ratio for entry in warm]
    for entry in starting:
        # A starting pod carries at most the load of a warm pod, and only since it became ready.
        share = startup.get_ready_fraction(entry.pod, warm[0].sample, resource)
        loads.append(min(entry.ratio, ratio * share))

    # When the surge pods go, their requests move to the other pods but their memory does not. The ratio after the
    # rollout therefore lies between two bounds. The lower one takes the busiest pods, because a canary may be idle.
    lowest = sum(sorted(loads)[-current:]) / current
    highest = ratio * max(len(serving), current) / current
    if lowest > threshold:
        return _scale_by(lowest, context), state
    grown = _scale_by(ratio if resource == "memory" else highest, context)
    if state.replicas == current and lowest > state.ratio * _GROWTH_FACTOR and grown > current:
        return grown, state
    return min(current, _scale_by(highest, context)), state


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
