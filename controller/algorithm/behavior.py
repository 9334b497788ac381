"""Apply stabilization windows, scaling policies, minReplicas and maxReplicas to a proposed replica count."""

import math
from collections.abc import Callable

from controller.algorithm.details import Limit, PolicyLimit, Stabilization
from controller.algorithm.history import History, Recommendation, get_replicas_change_per_period
from controller.algorithm.replica_calculator.arithmetic import REPLICAS_MAX, ceil_to_int32
from controller.api import conditions
from controller.api.spec import Autoscaler, Behavior, Policy, Rules, Settings
from controller.util.timestamps import NANOSECONDS

_SCALE_UP_LIMIT_FACTOR = 2
_SCALE_UP_LIMIT_MINIMUM = 4


def normalize_desired_replicas(
    desired: int, replicas: int, autoscaler: Autoscaler, history: History, monotonic_ns: int
) -> tuple[Stabilization, Limit, History]:
    """Stabilize and limit a proposal for an HPA without `spec.behavior`. `Limit.limited` is the final count.

    This corresponds to upstream's `normalizeDesiredReplicas`.
    """
    stabilization, history = stabilize_recommendation(desired, history, autoscaler.settings, monotonic_ns)
    return stabilization, convert_desired_replicas_with_rules(stabilization.stabilized, replicas, autoscaler), history


def normalize_desired_replicas_with_behaviors(
    desired: int, replicas: int, autoscaler: Autoscaler, history: History, monotonic_ns: int, behavior: Behavior
) -> tuple[Stabilization, Limit, History]:
    """Stabilize and limit a proposal according to `spec.behavior`. `Limit.limited` is the final count.

    This corresponds to upstream's `normalizeDesiredReplicasWithBehaviors`.
    """
    stabilization, history = stabilize_recommendation_with_behaviors(
        desired, replicas, history, behavior, autoscaler.settings, monotonic_ns
    )
    limit = convert_desired_replicas_with_behavior_rate(
        stabilization.stabilized, replicas, history, autoscaler, behavior, monotonic_ns
    )
    return stabilization, limit, history


def stabilize_recommendation(
    desired: int, history: History, settings: Settings, monotonic_ns: int
) -> tuple[Stabilization, History]:
    """Record `desired` and pick the highest recommendation in the scale-down window.

    An entry exactly at the edge of the window counts. The result can exceed the current replicas.
    This corresponds to upstream's `stabilizeRecommendation`.
    """
    window_ns = settings.downscale_stabilization_ns
    cutoff_ns = monotonic_ns - window_ns

    slot: int | None = None
    highest: Recommendation | None = None
    stabilized = desired
    for index, past in enumerate(history.recommendations or ()):
        if past.at_ns < cutoff_ns:
            slot = index
        elif past.replicas > stabilized:
            stabilized = past.replicas
            highest = past

    change = conditions.SCALE_DOWN_STABILIZED if stabilized != desired else conditions.READY_FOR_NEW_SCALE
    result = Stabilization(desired, stabilized, change, window_ns, highest=highest)
    return result, history.with_recommendation(Recommendation(desired, monotonic_ns), slot)


def stabilize_recommendation_with_behaviors(
    desired: int, replicas: int, history: History, behavior: Behavior, settings: Settings, monotonic_ns: int
) -> tuple[Stabilization, History]:
    """Record `desired` and move the current replicas towards it as far as both windows allow.

    An entry exactly at the edge of a window does not count, but its slot is not reused yet.
    This corresponds to upstream's `stabilizeRecommendationWithBehaviors`.
    """
    up_window_ns, down_window_ns = get_windows_ns(behavior, settings)
    up_cutoff_ns = monotonic_ns - up_window_ns
    down_cutoff_ns = monotonic_ns - down_window_ns

    slot: int | None = None
    highest: Recommendation | None = None
    lowest: Recommendation | None = None
    up_recommendation = desired
    down_recommendation = desired
    for index, past in enumerate(history.recommendations or ()):
        if past.at_ns > up_cutoff_ns and past.replicas < up_recommendation:
            up_recommendation = past.replicas
            lowest = past
        if past.at_ns > down_cutoff_ns and past.replicas > down_recommendation:
            down_recommendation = past.replicas
            highest = past
        if past.at_ns < up_cutoff_ns and past.at_ns < down_cutoff_ns:
            slot = index

    stabilized = min(max(replicas, up_recommendation), down_recommendation)
    if stabilized == desired:
        change = conditions.READY_FOR_NEW_SCALE
    elif desired >= replicas:
        change = conditions.SCALE_UP_STABILIZED
    else:
        change = conditions.SCALE_DOWN_STABILIZED
    result = Stabilization(desired, stabilized, change, down_window_ns, up_window_ns, highest, lowest)
    return result, history.with_recommendation(Recommendation(desired, monotonic_ns), slot)


def get_windows_ns(behavior: Behavior, settings: Settings) -> tuple[int, int]:
    """Return the effective scale-up and scale-down stabilization windows.

    The default of the scale-down window comes from upstream's `maybeInitScaleDownStabilizationWindow`.
    """
    up_s = behavior.scale_up.window_s or 0
    down_s = behavior.scale_down.window_s
    if down_s is None:
        down_s = settings.downscale_stabilization_ns // NANOSECONDS
    return up_s * NANOSECONDS, down_s * NANOSECONDS


def convert_desired_replicas_with_rules(stabilized: int, replicas: int, autoscaler: Autoscaler) -> Limit:
    """Clamp to minReplicas, maxReplicas and the scale-up limit of max(2 × current, 4).

    This corresponds to upstream's `convertDesiredReplicasWithRules`.
    """
    rate_limit = min(max(_SCALE_UP_LIMIT_FACTOR * replicas, _SCALE_UP_LIMIT_MINIMUM), REPLICAS_MAX)
    if stabilized < autoscaler.replicas_min:
        return Limit(stabilized, autoscaler.replicas_min, "TooFewReplicas", rate_limit)
    return _limit_from_above(stabilized, rate_limit, autoscaler.spec.replicas_max)


def convert_desired_replicas_with_behavior_rate(
    stabilized: int,
    replicas: int,
    history: History,
    autoscaler: Autoscaler,
    behavior: Behavior,
    monotonic_ns: int,
) -> Limit:
    """Apply the scaling policies, plus maxReplicas on a scale-up or minReplicas on a scale-down.

    This corresponds to upstream's `convertDesiredReplicasWithBehaviorRate`.
    """
    if stabilized > replicas:
        policies = _calculate_policy_limits(behavior.scale_up, replicas, history, monotonic_ns, _limit_scale_up)
        rate_limit = max(_select_policy(behavior.scale_up, policies, replicas, upwards=True), replicas)
        return _limit_from_above(stabilized, rate_limit, autoscaler.spec.replicas_max, policies)
    if stabilized < replicas:
        policies = _calculate_policy_limits(behavior.scale_down, replicas, history, monotonic_ns, _limit_scale_down)
        rate_limit = min(_select_policy(behavior.scale_down, policies, replicas, upwards=False), replicas)
        return _limit_from_below(stabilized, rate_limit, autoscaler.replicas_min, policies)
    return Limit(stabilized, stabilized, "DesiredWithinRange")


def get_longest_policy_period(rules: Rules) -> int:
    """Return the longest `periodSeconds` of the policies, or 0 if there are none.

    This corresponds to upstream's `getLongestPolicyPeriod`.
    """
    return max((policy.period_s for policy in rules.policies), default=0)


def _limit_from_above(stabilized: int, rate_limit: int, maximum: int, policies: tuple[PolicyLimit, ...] = ()) -> Limit:
    """Apply the lower of the rate limit and maxReplicas. If they are equal, maxReplicas is the reason."""
    if stabilized <= min(rate_limit, maximum):
        return Limit(stabilized, stabilized, "DesiredWithinRange", rate_limit, policies)
    if rate_limit < maximum:
        return Limit(stabilized, rate_limit, "ScaleUpLimit", rate_limit, policies)
    return Limit(stabilized, maximum, "TooManyReplicas", rate_limit, policies)


def _limit_from_below(stabilized: int, rate_limit: int, minimum: int, policies: tuple[PolicyLimit, ...]) -> Limit:
    """Apply the higher of the rate limit and minReplicas. If they are equal, minReplicas is the reason."""
    if stabilized >= max(rate_limit, minimum):
        return Limit(stabilized, stabilized, "DesiredWithinRange", rate_limit, policies)
    if rate_limit > minimum:
        return Limit(stabilized, rate_limit, "ScaleDownLimit", rate_limit, policies)
    return Limit(stabilized, minimum, "TooFewReplicas", rate_limit, policies)


def _calculate_policy_limits(
    rules: Rules, replicas: int, history: History, monotonic_ns: int, bound: Callable[[int, Policy], int]
) -> tuple[PolicyLimit, ...]:
    """Compute each policy's limit from the replica count at the start of its period."""
    limits = []
    for policy in rules.policies:
        if policy.type not in ("Pods", "Percent"):
            continue
        added = get_replicas_change_per_period(history.scale_ups, policy.period_s, monotonic_ns)
        removed = get_replicas_change_per_period(history.scale_downs, policy.period_s, monotonic_ns)
        start = replicas - added + removed
        limits.append(PolicyLimit(policy, start, bound(start, policy)))
    return tuple(limits)


def _select_policy(rules: Rules, limits: tuple[PolicyLimit, ...], replicas: int, *, upwards: bool) -> int:
    """Apply `selectPolicy`: Max picks the policy that allows the largest change."""
    if rules.select == "Disabled" or not limits:
        return replicas
    bounds = [limit.bound for limit in limits]
    prefers_more_replicas = upwards if rules.select != "Min" else not upwards
    return max(bounds) if prefers_more_replicas else min(bounds)


def _limit_scale_up(start: int, policy: Policy) -> int:
    if policy.type == "Pods":
        return min(start + policy.value, REPLICAS_MAX)
    # Upstream's float64 rounding matters: 100 replicas plus 10% gives 111.
    return ceil_to_int32(start * (1 + policy.value / 100))


def _limit_scale_down(start: int, policy: Policy) -> int:
    if policy.type == "Pods":
        return max(start - policy.value, -REPLICAS_MAX)
    return max(min(math.trunc(start * (1 - policy.value / 100)), REPLICAS_MAX), -REPLICAS_MAX)
