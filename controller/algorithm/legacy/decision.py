"""The pure half of `reconcileAutoscaler` in Kubernetes 1.5. Its only state is the HPA's lastScaleTime."""

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from controller.algorithm.behavior import normalize_desired_replicas
from controller.algorithm.details import ForbiddenWindow, Limit
from controller.algorithm.legacy.replica_calculator import compute_replicas_for_metric, is_cpu
from controller.algorithm.replica_calculator.arithmetic import MetricContext
from controller.algorithm.result import Decision, Evaluation, MetricFailure, Path, Proposal, Write, WriteFailed
from controller.api import conditions, events
from controller.api.events import Event
from controller.api.observed import Observation, Reading, ResourceReading, Scale, known_sample_times
from controller.api.spec import DEFAULT_METRICS, Autoscaler, MetricSpec, Tolerance
from controller.api.status import MetricStatus, Status
from controller.util.timestamps import NANOSECONDS, Now

UPSCALE_FORBIDDEN_WINDOW_NS: Final = 180 * NANOSECONDS
DOWNSCALE_FORBIDDEN_WINDOW_NS: Final = 300 * NANOSECONDS

_CPU_NOT_EVALUATED: Final = MetricStatus("Resource", "cpu", average_utilization=0)


def path_before_metrics(autoscaler: Autoscaler, scale: Scale) -> Path | None:
    """Return the path that the current replica count forces, or None if the metrics must be read.

    These are the first checks of `reconcileAutoscaler` in Kubernetes 1.5.
    """
    if scale.replicas == 0:
        return Path.PAUSED
    if scale.status_replicas > autoscaler.spec.replicas_max:
        return Path.ABOVE_MAX
    return Path.BELOW_MIN if scale.status_replicas < max(autoscaler.replicas_min, 1) else None


def decide(
    decision: Decision, autoscaler: Autoscaler, scale: Scale, observation: Observation, now: Now, *, is_first: bool
) -> Decision:
    """Complete a decision that holds only its path, history and selector problem. `is_first` marks a new HPA.

    This is the part before the scale write of `reconcileAutoscaler` in Kubernetes 1.5.
    """
    decision = replace(decision, status_replicas=scale.status_replicas)
    targets = autoscaler.spec.extensions.custom_targets
    if is_first and targets is None and autoscaler.metrics == DEFAULT_METRICS:
        event = Event("Normal", "DefaultPolicy", "the target is 80% CPU utilization, which is the default")
        decision = replace(decision, events=(event,))

    if decision.path is not Path.UNDECIDED:
        return _decide_without_metrics(decision, autoscaler)
    if decision.selector_problem is not None:
        return _fail(replace(decision, path=Path.SELECTOR_REFUSED), decision.selector_problem.event)
    if targets is not None and targets.problem:
        return _fail(decision, Event("Warning", targets.reason, targets.problem))
    return _decide_from_metrics(decision, autoscaler, scale, observation, now)


def build_status(previous: Status, decision: Decision, write: Write | None, now: Now) -> Status:
    """Build the status after the scale write. It has no observedGeneration, and only the extensions' conditions.

    This corresponds to `updateStatus` in Kubernetes 1.5.
    """
    current = decision.status_replicas
    if current is None or isinstance(write, WriteFailed):
        return previous

    kept = tuple(condition for condition in decision.conditions if condition.type in conditions.EXTENSION_TYPES)
    status = replace(previous, replicas_current=current, conditions=kept, observed_generation=None)
    if decision.desired is None:
        return status
    return replace(
        status,
        replicas_desired=decision.desired if decision.rescales else current,
        last_scale_ns=previous.last_scale_ns if write is None else now.wall_ns,
        metrics=decision.metrics,
    )


def _decide_without_metrics(decision: Decision, autoscaler: Autoscaler) -> Decision:
    if decision.path is Path.PAUSED:
        desired = 0
        reason = ""
    elif decision.path is Path.ABOVE_MAX:
        desired = autoscaler.spec.replicas_max
        reason = events.ABOVE_MAX
    elif autoscaler.replicas_min > 0:
        desired = autoscaler.replicas_min
        reason = events.BELOW_MIN
    else:
        desired = 1
        reason = "Current number of replicas must be greater than 0"

    metrics = tuple(_CPU_NOT_EVALUATED if is_cpu(metric) else MetricStatus() for metric in autoscaler.metrics)
    return replace(decision, desired=desired, rescale_reason=reason, metrics=metrics)


def _decide_from_metrics(
    decision: Decision, autoscaler: Autoscaler, scale: Scale, observation: Observation, now: Now
) -> Decision:
    metrics = autoscaler.metrics
    settings = autoscaler.settings
    current = scale.status_replicas
    tolerance = Tolerance(settings.tolerance, settings.tolerance)
    readings = dict(enumerate(observation.readings))
    context = MetricContext(autoscaler.namespace, scale, observation.pods, settings, tolerance, now)
    results = tuple(
        compute_replicas_for_metric(metric, readings.get(index), context) for index, metric in enumerate(metrics)
    )
    decision = replace(decision, events=(*decision.events, *_report_proposals(metrics, results, current)))

    proposals = []
    for metric, result in zip(metrics, results, strict=True):
        if isinstance(result, MetricFailure):
            change = conditions.failed_get_metric(result.reason, result.error)
            decision = replace(decision, evaluation=Evaluation(results, tolerance, None, "", result.error, change))
            return _fail(decision, _report_failure(metric, result, observation, now))
        proposals.append(result)

    index, best = max(enumerate(proposals), key=lambda item: item[1].replicas)
    proposed = max(best.replicas, 0)
    limit = _apply_bounds(autoscaler, proposed, current)
    sampled_ns = _get_timestamp(readings[index], now) if proposed else now.wall_ns
    window = _find_forbidden_window(limit.limited - current, observation.status.last_scale_ns, sampled_ns)
    keeps_replicas = window is not None or limit.limited == current

    reason = f"{best.name} above target" if proposed > current else "All metrics below target"
    # The recommendations are only for the outage safeguard, and for a later switch to the standard algorithm.
    _, _, history = normalize_desired_replicas(proposed, current, autoscaler, decision.history, now.monotonic_ns)
    return replace(
        decision,
        path=Path.METRICS,
        desired=scale.replicas if keeps_replicas else limit.limited,
        history=history,
        metrics=tuple(proposal.status for proposal in proposals),
        rescale_reason="" if proposed == current else reason,
        evaluation=Evaluation(results, tolerance, proposed, best.name, None, conditions.valid_metric_found(best.name)),
        limit=limit,
        forbidden_window=window,
    )


def _apply_bounds(autoscaler: Autoscaler, proposed: int, current: int) -> Limit:
    minimum = max(autoscaler.replicas_min, 1)
    maximum = autoscaler.spec.replicas_max
    rate_limit = max(2 * current, 4)
    limited = min(max(proposed, minimum), maximum, rate_limit)
    reason = "DesiredWithinRange"
    if limited > proposed:
        reason = "TooFewReplicas"
    elif limited < proposed:
        reason = "TooManyReplicas" if limited == maximum else "ScaleUpLimit"
    return Limit(proposed, limited, reason, rate_limit)


def _find_forbidden_window(change: int, last_scale_ns: int | None, sampled_ns: int) -> ForbiddenWindow | None:
    """Return the window that forbids a change of the replica count, or None, like 1.5's `shouldScale`."""
    window_ns = UPSCALE_FORBIDDEN_WINDOW_NS if change > 0 else DOWNSCALE_FORBIDDEN_WINDOW_NS
    if change == 0 or last_scale_ns is None or last_scale_ns + window_ns < sampled_ns:
        return None
    return ForbiddenWindow("up" if change > 0 else "down", window_ns, last_scale_ns, sampled_ns)


def _get_timestamp(reading: Reading, now: Now) -> int:
    """Return the time of the first resource sample or the oldest custom sample, or now if no time is known."""
    times_ns, _ = known_sample_times(reading)
    if isinstance(reading, ResourceReading):
        times_ns = times_ns[:1]
    return min(times_ns, default=now.wall_ns)


def _report_proposals(
    metrics: tuple[MetricSpec, ...], results: tuple[Proposal | MetricFailure, ...], current: int
) -> Iterator[Event]:
    """Yield an event for the CPU proposal and one for the largest custom proposal, up to the first failure."""
    for for_cpu, reason in ((True, "DesiredReplicasComputed"), (False, "DesiredReplicasComputedCustomMetric")):
        group = [result for metric, result in zip(metrics, results, strict=True) if is_cpu(metric) == for_cpu]
        proposals = [result for result in group if isinstance(result, Proposal)]
        if len(proposals) < len(group):
            return
        best = max(proposals, key=lambda proposal: proposal.replicas, default=None)
        if best is not None and best.replicas != current:
            yield Event("Normal", reason, f"{best.name} proposes {best.replicas} replicas (current: {current})")


def _report_failure(metric: MetricSpec, failure: MetricFailure, observation: Observation, now: Now) -> Event:
    """Build the event for a failed metric. Shortly after a rescale or the HPA's creation, failures are expected."""
    subject = "Metrics" if is_cpu(metric) else "CustomMetrics"
    since_ns = observation.status.last_scale_ns or observation.extensions.created_ns
    if since_ns is not None and now.wall_ns <= since_ns + UPSCALE_FORBIDDEN_WINDOW_NS:
        return Event("Normal", f"{subject}NotAvailableYet", failure.error)
    return Event("Warning", f"FailedGet{subject}", failure.error)


def _fail(decision: Decision, event: Event) -> Decision:
    return replace(decision, events=(*decision.events, event), error=event.message, cause="internal")
