"""The pure half of upstream's `reconcileAutoscaler`.

The reconciler calls `decide`, writes the scale if necessary, and then calls `conclude`.
"""

from msgspec.structs import replace

from controller.algorithm import zero
from controller.algorithm.behavior import (
    get_longest_policy_period,
    normalize_desired_replicas,
    normalize_desired_replicas_with_behaviors,
)
from controller.algorithm.extensions import pipeline, rollout
from controller.algorithm.history import History
from controller.algorithm.legacy import decision as legacy
from controller.algorithm.replica_calculator.arithmetic import MetricContext
from controller.algorithm.replica_calculator.metrics import compute_replicas_for_metrics
from controller.algorithm.result import (
    Decision,
    MetricFailure,
    Path,
    Proposal,
    SelectorProblem,
    SyncResult,
    Write,
    WriteFailed,
    direction,
)
from controller.api import conditions, selectors
from controller.api.conditions import ConditionUpdate, set_conditions
from controller.api.events import ABOVE_MAX, BELOW_MIN, Event
from controller.api.observed import Observation, Scale, ScaleFailure
from controller.api.spec import Autoscaler, tolerances_for_hpa
from controller.api.status import MetricStatus, Status
from controller.util.timestamps import Now


def decide(autoscaler: Autoscaler, observation: Observation, history: History, now: Now) -> Decision:
    """Compute the desired replica count of one HPA. Failures are part of the result and are never raised.

    `history` comes from the previous sync. `observation` needs pods and readings only if `path_before_metrics`
    returns None.

    This is the part before the scale write of upstream's `reconcileAutoscaler`.
    """
    if pipeline.is_needed(autoscaler, observation.status, history):
        return pipeline.decide_with_extensions(_decide, autoscaler, observation, history, now)
    return _decide(autoscaler, observation, history, now)


def _decide(autoscaler: Autoscaler, observation: Observation, history: History, now: Now) -> Decision:
    scale = observation.scale
    status = observation.status
    if isinstance(scale, ScaleFailure):
        return Decision(
            Path.SCALE_UNREADABLE,
            replicas=None,
            desired=None,
            conditions=set_conditions(status.conditions, [conditions.failed_get_scale(scale.message)], now.wall_ns),
            history=history,
            events=(Event("Warning", "FailedGetScale", scale.message),),
            metrics=status.metrics,
            error=scale.message,
            cause=scale.cause,
        )

    is_first = history.recommendations is None
    history = record_initial_recommendation(scale, observation, history, now)
    path = path_before_metrics(autoscaler, scale, status)
    decision = Decision(path or Path.UNDECIDED, scale.replicas, None, status.conditions, history)
    if autoscaler.is_legacy:
        problem = None if path else validate_selector(scale, observation.overlapping)
        decision = replace(decision, selector_problem=problem)
        return legacy.decide(decision, autoscaler, scale, observation, now, is_first=is_first)

    if path is None:
        decision, updates = _decide_from_metrics(decision, autoscaler, scale, observation, now)
    else:
        decision, updates = _decide_without_metrics(decision, autoscaler)

    updates = [conditions.SUCCEEDED_GET_SCALE, *updates]
    if scale.replicas == 0:
        updates += zero.update_at_zero(autoscaler, status)
    return replace(decision, conditions=set_conditions(status.conditions, updates, now.wall_ns))


def conclude(autoscaler: Autoscaler, previous: Status, decision: Decision, write: Write | None, now: Now) -> SyncResult:
    """Build the status, events and history that follow from a decision and its scale write.

    This is the part after the scale write of upstream's `reconcileAutoscaler`, including `setStatus`.

    Args:
        autoscaler: The HPA passed to `decide`.
        previous: The status in the observation passed to `decide`.
        decision: The result of `decide`.
        write: The result of the scale write, or None if there was no write.
        now: The time after the write.
    """
    current = decision.replicas
    desired = decision.desired
    result = SyncResult(
        status=previous,
        status_changed=False,
        history=decision.history,
        events=decision.events,
        events_after_status=decision.events_after_status,
        scaled_to=None,
        replicas_desired=desired,
        action="none",
        cause=decision.cause,
        error=decision.error,
        status_failure_counts=desired is not None,
    )

    updates: list[ConditionUpdate] = []
    if write is not None and current is not None and desired is not None:
        summary = f"New size: {desired}; reason: {decision.rescale_reason}"
        if isinstance(write, WriteFailed):
            updates = [conditions.failed_update_scale(write.message)]
            result = _add_failed_rescale(result, summary, write.message)
        else:
            updates = [conditions.succeeded_rescale(desired), zero.update_after_rescale(autoscaler, previous, desired)]
            result = replace(
                result,
                history=store_scale_event(autoscaler, decision.history, desired - current, now.monotonic_ns),
                events=(*decision.events, Event("Normal", "SuccessfulRescale", summary)),
                scaled_to=desired,
                action=direction(desired, current),
            )

    if autoscaler.is_legacy:
        status = legacy.build_status(previous, decision, write, now)
    else:
        status = _build_status(autoscaler, decision, result, updates, now)
    # Equal quantities can differ in format, and an unchanged status keeps the stored format.
    return result if status == previous else replace(result, status=status, status_changed=True)


def _add_failed_rescale(result: SyncResult, summary: str, message: str) -> SyncResult:
    return replace(
        result,
        events=(*result.events, Event("Warning", "FailedRescale", f"{summary}; error: {message}")),
        replicas_desired=None,
        cause="internal",
        error=f"failed to rescale: {message}",
        status_failure_counts=False,
    )


def _build_status(
    autoscaler: Autoscaler, decision: Decision, result: SyncResult, updates: list[ConditionUpdate], now: Now
) -> Status:
    """Build the new status, like upstream's `setStatus`. `result` still holds the previous status."""
    previous = result.status
    new_conditions = set_conditions(decision.conditions, updates, now.wall_ns)
    if decision.replicas is None:
        return replace(previous, conditions=new_conditions)

    return Status(
        replicas_current=decision.replicas,
        replicas_desired=previous.replicas_desired if result.replicas_desired is None else result.replicas_desired,
        last_scale_ns=previous.last_scale_ns if result.scaled_to is None else now.wall_ns,
        metrics=decision.metrics,
        conditions=new_conditions,
        observed_generation=autoscaler.generation if autoscaler.settings.gates.generation else None,
    )


def path_before_metrics(autoscaler: Autoscaler, scale: Scale, status: Status) -> Path | None:
    """Return the path that the current replica count forces, or None if the metrics must be read.

    These are the first checks of upstream's `reconcileAutoscaler`.
    """
    if autoscaler.is_legacy:
        return legacy.path_before_metrics(autoscaler, scale)
    if scale.replicas == 0:
        return None if zero.is_idle(autoscaler, status) else Path.PAUSED
    if scale.replicas > autoscaler.spec.replicas_max:
        return Path.ABOVE_MAX
    if scale.replicas < autoscaler.replicas_min:
        return Path.BELOW_MIN
    return None


def record_initial_recommendation(scale: Scale, observation: Observation, history: History, now: Now) -> History:
    """Seed a new history with the current replicas, so that the first sync respects the stabilization window.

    This corresponds to upstream's `recordInitialRecommendation`.
    """
    read_ns = observation.scale_read_ns
    return history.with_initial_recommendation(scale.replicas, now.monotonic_ns if read_ns is None else read_ns)


def store_scale_event(autoscaler: Autoscaler, history: History, change: int, monotonic_ns: int) -> History:
    """Add a rescale by `change` replicas to the history. Only HPAs with `spec.behavior` keep scale events.

    This corresponds to upstream's `storeScaleEvent`.
    """
    behavior = autoscaler.spec.behavior
    if behavior is None or change == 0:
        return history
    rules = behavior.scale_up if change > 0 else behavior.scale_down
    return history.with_scale_event(change, monotonic_ns, get_longest_policy_period(rules))


def validate_selector(scale: Scale, overlapping: tuple[str, ...]) -> SelectorProblem | None:
    """Check for a missing, invalid or ambiguous pod selector, like upstream's `validateAndParseSelector`."""
    if not scale.selector:
        event = Event("Warning", "SelectorRequired", "selector is required")
        return SelectorProblem(event.message, conditions.SELECTOR_MISSING, event)

    try:
        selectors.parse(scale.selector)
    except selectors.SelectorError as error:
        message = f"invalid selector in the target's scale: {error}"
        return SelectorProblem(
            message, conditions.invalid_selector(message), Event("Warning", "InvalidSelector", message)
        )

    if len(overlapping) > 1:
        keys = " ".join(overlapping)
        message = f"pods matching selector {scale.selector!r} are controlled by multiple HPAs, including [{keys}]"
        return SelectorProblem(
            message, conditions.ambiguous_selector(message), Event("Warning", "AmbiguousSelector", message)
        )
    return None


def _decide_without_metrics(decision: Decision, autoscaler: Autoscaler) -> tuple[Decision, list[ConditionUpdate]]:
    """Handle a target that is paused or out of range. Stabilization and rate limits do not apply."""
    if decision.path is Path.ABOVE_MAX:
        return replace(decision, desired=autoscaler.spec.replicas_max, rescale_reason=ABOVE_MAX), []
    if decision.path is Path.BELOW_MIN:
        return replace(decision, desired=autoscaler.replicas_min, rescale_reason=BELOW_MIN), []
    return replace(decision, desired=0), [conditions.SCALING_DISABLED]


def _decide_from_metrics(
    decision: Decision, autoscaler: Autoscaler, scale: Scale, observation: Observation, now: Now
) -> tuple[Decision, list[ConditionUpdate]]:
    settings = autoscaler.settings
    overlapping = observation.overlapping
    if settings.gates.optimized_selector_store:
        overlapping = overlapping[:2]  # Upstream stops searching at the second HPA, so its message names two.
    problem = validate_selector(scale, overlapping)
    if problem is not None:
        decision = replace(decision, path=Path.SELECTOR_REFUSED, events=(problem.event,), selector_problem=problem)
        return _fail(decision, problem.error), [problem.change]

    context = MetricContext(
        autoscaler.namespace, scale, observation.pods, settings, tolerances_for_hpa(autoscaler), now
    )
    evaluation = compute_replicas_for_metrics(autoscaler.metrics, observation.readings, context)
    if "rollout" in autoscaler.safeguards:
        decision, evaluation = rollout.correct_evaluation(
            decision, evaluation, autoscaler, observation.readings, context
        )

    results = evaluation.results
    failures = [result for result in results if isinstance(result, MetricFailure)]
    decision = replace(
        decision,
        events=tuple(Event("Warning", failure.reason, failure.error) for failure in failures),
        metrics=tuple(result.status if isinstance(result, Proposal) else MetricStatus() for result in results),
        evaluation=evaluation,
        error=evaluation.error,
        cause="internal" if failures else "none",
    )
    if evaluation.replicas is None:
        return _fail(decision, evaluation.error or ""), [evaluation.change]

    proposed = max(evaluation.replicas, 0)
    decision, updates = _apply_behavior(decision, autoscaler, proposed, scale.replicas, evaluation.name, now)
    return decision, [evaluation.change, *updates]


def _apply_behavior(
    decision: Decision, autoscaler: Autoscaler, proposed: int, current: int, metric_name: str, now: Now
) -> tuple[Decision, list[ConditionUpdate]]:
    """Turn the metrics' proposal into the desired replicas, through the stabilization windows and the limits."""
    behavior = autoscaler.spec.behavior
    if behavior is None:
        stabilization, limit, history = normalize_desired_replicas(
            proposed, current, autoscaler, decision.history, now.monotonic_ns
        )
    else:
        stabilization, limit, history = normalize_desired_replicas_with_behaviors(
            proposed, current, autoscaler, decision.history, now.monotonic_ns, behavior
        )

    desired = limit.limited
    reason = _format_rescale_reason(proposed, current, metric_name)
    # The user raised minReplicas while the target was scaled to zero.
    lifted_to_min = current == 0 and desired < autoscaler.replicas_min
    if lifted_to_min:
        desired = autoscaler.replicas_min
        reason = reason or BELOW_MIN

    decision = replace(
        decision,
        path=Path.METRICS,
        desired=desired,
        history=history,
        rescale_reason=reason,
        stabilization=stabilization,
        limit=limit,
        lifted_to_min=lifted_to_min,
    )
    return decision, [stabilization.change, conditions.scaling_limited(limit.reason)]


def _fail(decision: Decision, error: str) -> Decision:
    event = Event("Warning", "FailedComputeMetricsReplicas", error)
    return replace(decision, events_after_status=(event,), error=error, cause="internal")


def _format_rescale_reason(proposed: int, current: int, metric_name: str) -> str:
    if proposed > current:
        return f"{metric_name} above target"
    return "All metrics below target" if proposed < current else ""
