"""Apply the extensions around the upstream algorithm, and report their effects in the HPA's status."""

from collections.abc import Callable, Iterator
from typing import Final

from msgspec.structs import replace

from controller.algorithm.extensions import delay, fallback, outage, owned_pods, pause, schedule
from controller.algorithm.history import ExtensionState, History
from controller.algorithm.result import Decision, Effect, Path
from controller.api.conditions import (
    ANNOTATIONS_VALID,
    EXTENSION_ACTIVE,
    EXTENSION_TYPES,
    ConditionUpdate,
    set_conditions,
)
from controller.api.events import Event
from controller.api.extensions import NO_EXTENSIONS
from controller.api.observed import Observation
from controller.api.spec import Autoscaler
from controller.api.status import Status
from controller.util.timestamps import Now

Decide = Callable[[Autoscaler, Observation, History, Now], Decision]

_PROBLEMS_MAX: Final = 5


def is_needed(autoscaler: Autoscaler, status: Status, history: History) -> bool:
    """Return whether an extension is configured, or has left a condition or state to remove."""
    return (
        autoscaler.spec.extensions != NO_EXTENSIONS
        or bool(autoscaler.settings.safeguards)
        or history.extensions != History().extensions
        or any(condition.type in EXTENSION_TYPES for condition in status.conditions)
    )


def decide_with_extensions(
    decide: Decide, autoscaler: Autoscaler, observation: Observation, history: History, now: Now
) -> Decision:
    """Filter the pods, call `decide`, and apply the floors and the pause to its result.

    `decide` applies the rollout safeguard itself, because the correction must precede stabilization.
    """
    counted = observation
    ownership = None
    if "owned-pods" in autoscaler.safeguards:
        counted, ownership = owned_pods.filter_pods(autoscaler.spec.target, observation)

    guarded = autoscaler
    summation = None
    if "outage" in autoscaler.safeguards:
        guarded, summation = outage.sum_negative_values(autoscaler, observation.readings)

    decision = decide(guarded, counted, history, now)
    builtin = decision
    if _may_differ_from_builtin(autoscaler, history):
        builtin = decide(autoscaler.without_extensions(), observation, history.without_extensions(), now)
    state = _track_state(autoscaler, counted, decision, builtin, history, now)
    decision = replace(decision, history=replace(decision.history, extensions=state))

    effects = [ownership, summation, *decision.effects]
    # A floor must not start a target that a user stopped, or compete with another HPA for the same pods.
    if decision.path not in (Path.SCALE_UNREADABLE, Path.PAUSED, Path.SELECTOR_REFUSED):
        effects += _get_floors(autoscaler, counted, decision, now)
    effects.append(pause.get_effect(autoscaler.spec.extensions.pause, decision.replicas or 0, now))
    active = tuple(effect for effect in effects if effect is not None)

    timers = delay.track_delays(autoscaler, decision, active, counted.pods, now)
    decision = replace(decision, history=decision.history.with_extensions(delayed_since_ns=timers))
    if active:
        decision = _apply_bounds(autoscaler, replace(decision, effects=active, builtin_desired=builtin.desired))
    return _report(autoscaler, decision, observation.status, now)


def _may_differ_from_builtin(autoscaler: Autoscaler, history: History) -> bool:
    """Return whether `decide` can give another result without the extensions. The controls do not affect it."""
    has_diverged = history.extensions.builtin_recommendations is not None
    return bool(autoscaler.safeguards) or autoscaler.is_legacy or has_diverged


def _track_state(
    autoscaler: Autoscaler, observation: Observation, decision: Decision, builtin: Decision, before: History, now: Now
) -> ExtensionState:
    """Return the state after this sync, with the delay timers not yet updated. A disabled extension keeps nothing."""
    extensions = autoscaler.spec.extensions
    state = ExtensionState(delayed_since_ns=decision.history.extensions.delayed_since_ns)
    if extensions.fallback:
        state = replace(state, failing_since_ns=fallback.track_failure(autoscaler, decision, observation.status, now))
    if "outage" in autoscaler.safeguards:
        held = outage.hold_recommendations(autoscaler, decision, observation.pods, before, now)
        state = replace(state, held=held, synced_ns=now.monotonic_ns)
    if "rollout" in autoscaler.safeguards:
        state = replace(state, rollout=decision.history.extensions.rollout)

    has_diverged = builtin.history.recommendations != decision.history.recommendations
    if has_diverged and autoscaler != autoscaler.without_extensions():
        state = replace(state, builtin_recommendations=builtin.history.recommendations)
    return state


def _get_floors(
    autoscaler: Autoscaler, observation: Observation, decision: Decision, now: Now
) -> Iterator[Effect | None]:
    """Yield the effect of each extension that raises the minimum. The highest floor wins."""
    extensions = autoscaler.spec.extensions
    if "outage" in autoscaler.safeguards and (effect := outage.get_effect(autoscaler, decision, observation.pods)):
        yield delay.check_expiry(effect, decision.history, now) or effect
    yield fallback.get_effect(extensions.fallback, decision.history.extensions.failing_since_ns, now)
    yield schedule.get_effect(extensions.schedule, now)


def _apply_bounds(autoscaler: Autoscaler, decision: Decision) -> Decision:
    """Apply the effects in order, within minReplicas and maxReplicas. Like those, they bypass `spec.behavior`."""
    if decision.replicas is None:
        return decision

    original = decision.replicas if decision.desired is None else decision.desired
    desired = original
    reason = decision.rescale_reason
    for effect in decision.effects:
        if effect.floor is not None and desired < (floor := min(effect.floor, autoscaler.spec.replicas_max)):
            desired = floor
            reason = f"{effect.name}: {effect.message}"
        if effect.ceiling is not None and desired > (ceiling := max(effect.ceiling, autoscaler.replicas_min)):
            desired = ceiling
            reason = decision.rescale_reason
    return decision if desired == original else replace(decision, desired=desired, rescale_reason=reason)


def _report(autoscaler: Autoscaler, decision: Decision, status: Status, now: Now) -> Decision:
    """Update the extensions' status conditions. Emit an event for an invalid annotation not yet in the status."""
    active = ConditionUpdate(EXTENSION_ACTIVE, None)
    if effects := decision.effects:
        reason = ",".join(dict.fromkeys(effect.name.title().replace("-", "") for effect in effects))
        active = ConditionUpdate(EXTENSION_ACTIVE, "True", reason, "; ".join(effect.message for effect in effects))

    valid = ConditionUpdate(ANNOTATIONS_VALID, None)
    problems = [f"ignoring {key}: {problem}" for key, problem in autoscaler.spec.extensions.problems[:_PROBLEMS_MAX]]
    if problems:
        valid = ConditionUpdate(ANNOTATIONS_VALID, "False", "InvalidAnnotation", "; ".join(problems))

    reported = status.condition(ANNOTATIONS_VALID)
    events = [Event("Warning", valid.reason, text) for text in problems if not reported or text not in reported.message]
    return replace(
        decision,
        conditions=set_conditions(decision.conditions, (active, valid), now.wall_ns),
        events=(*decision.events, *events),
    )
