"""From proposal to final count: stabilise, then limit; with and without behavior (§10, §11)."""

import math
from collections.abc import Callable

from controller.algorithm.details import Limit, PolicyLimit, Stabilization
from controller.algorithm.history import History, Recommendation, get_replicas_change_per_period
from controller.algorithm.replica_calculator.ratio import REPLICAS_MAX, replicas_of
from controller.api import conditions
from controller.api.spec import Autoscaler, Behavior, Policy, Rules, Settings
from controller.util.timestamps import NANOSECONDS


def normalize(
    desired: int, replicas: int, autoscaler: Autoscaler, history: History, monotonic_ns: int
) -> tuple[Stabilization, Limit, History]:
    """The stabilization, the limit whose `limited` is the final count, and the history with the recommendation."""
    behavior, settings = autoscaler.spec.behavior, autoscaler.settings
    if behavior is None:
        stabilized, history = stabilize_without_behavior(desired, history, settings, monotonic_ns)
        return stabilized, limit_without_behavior(stabilized.stabilized, replicas, autoscaler), history
    stabilized, history = stabilize_with_behavior(desired, replicas, history, behavior, settings, monotonic_ns)
    limit = limit_with_behavior(stabilized.stabilized, replicas, history, autoscaler, behavior, monotonic_ns)
    return stabilized, limit, history


def stabilize_without_behavior(
    desired: int, history: History, settings: Settings, monotonic_ns: int
) -> tuple[Stabilization, History]:
    """The highest recommendation of the scale-down window, and the history with this one stored (§10.1).

    An entry exactly at the edge of the window still counts, and the result may be above the current replicas (§10.5).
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
            stabilized, highest = past.replicas, past
    change = conditions.SCALE_DOWN_STABILIZED if stabilized != desired else conditions.READY_FOR_NEW_SCALE
    result = Stabilization(desired, stabilized, change, window_ns, highest=highest)
    return result, history.with_recommendation(Recommendation(desired, monotonic_ns), slot)


def stabilize_with_behavior(
    desired: int, replicas: int, history: History, behavior: Behavior, settings: Settings, monotonic_ns: int
) -> tuple[Stabilization, History]:
    """The current count moved as far as both windows allow, and the history with this one stored (§11.2).

    An entry exactly at an edge neither counts nor is replaced. The result never leaves the span between R and desired.
    """
    up_window_ns, down_window_ns = windows_ns(behavior, settings)
    up_cutoff_ns, down_cutoff_ns = monotonic_ns - up_window_ns, monotonic_ns - down_window_ns
    slot: int | None = None
    highest: Recommendation | None = None
    lowest: Recommendation | None = None
    up_recommendation = down_recommendation = desired
    for index, past in enumerate(history.recommendations or ()):
        if past.at_ns > up_cutoff_ns and past.replicas < up_recommendation:
            up_recommendation, lowest = past.replicas, past
        if past.at_ns > down_cutoff_ns and past.replicas > down_recommendation:
            down_recommendation, highest = past.replicas, past
        if past.at_ns < up_cutoff_ns and past.at_ns < down_cutoff_ns:
            slot = index
    stabilized = min(max(replicas, up_recommendation), down_recommendation)
    if stabilized == desired:
        change = conditions.READY_FOR_NEW_SCALE
    else:
        change = conditions.SCALE_UP_STABILIZED if desired >= replicas else conditions.SCALE_DOWN_STABILIZED
    result = Stabilization(desired, stabilized, change, down_window_ns, up_window_ns, highest, lowest)
    return result, history.with_recommendation(Recommendation(desired, monotonic_ns), slot)


def windows_ns(behavior: Behavior, settings: Settings) -> tuple[int, int]:
    """The scale-up and scale-down windows in force (§11.1)."""
    up_s, down_s = behavior.scale_up.window_s, behavior.scale_down.window_s
    if down_s is None:
        down_s = settings.downscale_stabilization_ns // NANOSECONDS
    return (up_s or 0) * NANOSECONDS, down_s * NANOSECONDS


_GROWTH_FACTOR = 2.0
_GROWTH_FREE = 4.0

_Bound = Callable[[int, Policy], int]


def limit_without_behavior(stabilized: int, replicas: int, autoscaler: Autoscaler) -> Limit:
    """At most twice the current replicas, or 4, and never out of bounds; downwards there is no rate limit (§10.3)."""
    rate_limit = min(int(max(_GROWTH_FACTOR * replicas, _GROWTH_FREE)), REPLICAS_MAX)
    maximum, minimum = autoscaler.spec.replicas_max, autoscaler.replicas_min
    allowed, reason = (rate_limit, "ScaleUpLimit") if maximum > rate_limit else (maximum, "TooManyReplicas")
    if stabilized < minimum:
        return Limit(stabilized, minimum, "TooFewReplicas", rate_limit)
    if stabilized > allowed:
        return Limit(stabilized, allowed, reason, rate_limit)
    return Limit(stabilized, stabilized, "DesiredWithinRange", rate_limit)


def limit_with_behavior(
    stabilized: int,
    replicas: int,
    history: History,
    autoscaler: Autoscaler,
    behavior: Behavior,
    monotonic_ns: int,
) -> Limit:
    """As far as the policies of the direction allow; the minimum is not enforced on the way up (§11.4)."""
    if stabilized > replicas:
        policies = _workings(behavior.scale_up, replicas, history, monotonic_ns, _bound_up)
        rate_limit = max(_selected(behavior.scale_up, policies, replicas, upwards=True), replicas)
        maximum = autoscaler.spec.replicas_max
        allowed, reason = (rate_limit, "ScaleUpLimit") if maximum > rate_limit else (maximum, "TooManyReplicas")
        if stabilized > allowed:
            return Limit(stabilized, allowed, reason, rate_limit, policies)
        return Limit(stabilized, stabilized, "DesiredWithinRange", rate_limit, policies)
    if stabilized < replicas:
        policies = _workings(behavior.scale_down, replicas, history, monotonic_ns, _bound_down)
        rate_limit = min(_selected(behavior.scale_down, policies, replicas, upwards=False), replicas)
        minimum = autoscaler.replicas_min
        allowed, reason = (rate_limit, "ScaleDownLimit") if minimum < rate_limit else (minimum, "TooFewReplicas")
        if stabilized < allowed:
            return Limit(stabilized, allowed, reason, rate_limit, policies)
        return Limit(stabilized, stabilized, "DesiredWithinRange", rate_limit, policies)
    return Limit(stabilized, stabilized, "DesiredWithinRange")


def longest_period_s(rules: Rules) -> int:
    """The longest policy period of a direction (§11.6)."""
    return max((policy.period_s for policy in rules.policies), default=0)


def _workings(
    rules: Rules, replicas: int, history: History, monotonic_ns: int, bound: _Bound
) -> tuple[PolicyLimit, ...]:
    """§11.5: events of both directions count, whatever the direction of the policy."""
    workings = []
    for policy in rules.policies:
        if policy.type not in ("Pods", "Percent"):
            continue
        added = get_replicas_change_per_period(history.scale_ups, policy.period_s, monotonic_ns)
        removed = get_replicas_change_per_period(history.scale_downs, policy.period_s, monotonic_ns)
        start = replicas - added + removed
        workings.append(PolicyLimit(policy, start, bound(start, policy)))
    return tuple(workings)


def _selected(rules: Rules, workings: tuple[PolicyLimit, ...], replicas: int, *, upwards: bool) -> int:
    """The bound of the policy that selectPolicy picks: Max is the one that allows the largest change (§11.5)."""
    if rules.select == "Disabled" or not workings:
        return replicas
    bounds = [working.bound for working in workings]
    return max(bounds) if (rules.select == "Min") != upwards else min(bounds)


def _bound_up(start: int, policy: Policy) -> int:
    if policy.type == "Pods":
        return min(start + policy.value, REPLICAS_MAX)
    # Binary rounding is visible: 10 % on top of 100 gives 111 (§11.5).
    return replicas_of(start * (1 + policy.value / 100))


def _bound_down(start: int, policy: Policy) -> int:
    if policy.type == "Pods":
        return max(start - policy.value, -REPLICAS_MAX)
    return max(min(math.trunc(start * (1 - policy.value / 100)), REPLICAS_MAX), -REPLICAS_MAX)
