"""Describe how stabilization windows, scaling policies and replica bounds affected a decision."""

from collections.abc import Callable, Iterator
from typing import Literal

from controller.algorithm.details import Limit, PolicyLimit, Stabilization
from controller.algorithm.history import History, Recommendation, ScaleEvent
from controller.algorithm.result import Decision
from controller.analysis.explain.changes import Moment
from controller.analysis.explain.wording import clock, duration, wall_of
from controller.api.spec import Policy
from controller.util.timestamps import NANOSECONDS


def windows_told(moment: Moment, decision: Decision) -> tuple[str, ...]:
    """Return one line per step in the order applied, or nothing if there was no recommendation."""
    if decision.stabilization is None or decision.limit is None:
        return ()
    lines = (
        *_windows(moment, decision, decision.stabilization),
        *_policies(moment, decision, decision.limit),
        _bounds(moment, decision.limit),
    )
    if decision.lifted_to_min:
        return (*lines, f"scaling from zero: raised to minReplicas {decision.desired}")
    return lines


def held(moment: Moment, decision: Decision) -> str:
    """Return a clause about the stabilization window that holds the count, or "" if none does."""
    stabilization = decision.stabilization
    if stabilization is None or stabilization.stabilized == stabilization.desired:
        return ""
    up = stabilization.change.reason == "ScaleUpStabilized"
    count, window_ns = stabilization.stabilized, stabilization.down_window_ns
    if up:
        window_ns = stabilization.up_window_ns or 0
    text = f"held at {count} by the {duration(window_ns)} scale-{'up' if up else 'down'} stabilization window"
    # Of several equal recommendations, the newest expires last.
    entry = _newest(decision, lambda past: past <= count if up else past >= count)
    if entry is None:
        return text
    until = clock(wall_of(entry.at_ns + window_ns, moment.now))
    if moment.history.recommendations is None:
        # On the first sync, the history is seeded with the current count (recordInitialRecommendation).
        return f"{text} until {until} (initial replica count: {entry.replicas})"
    at = clock(wall_of(entry.at_ns, moment.now))
    return f"{text} until {until} ({entry.replicas} recommended at {at})"


def limited(moment: Moment, decision: Decision) -> str:
    """Return a clause about the rate limit or bound that changed the count, or "" if none did."""
    limit = decision.limit
    if limit is None or limit.reason == "DesiredWithinRange":
        return ""
    direction = disabled(moment, limit)
    if direction is not None:
        return f"held at {limit.limited} because {direction}.selectPolicy is Disabled"
    what = {
        "TooManyReplicas": f"limited to {limit.limited} by maxReplicas",
        "TooFewReplicas": f"limited to {limit.limited} by minReplicas",
        "ScaleUpLimit": f"limited to {limit.limited} by the scale-up rate limit",
        "ScaleDownLimit": f"limited to {limit.limited} by the scale-down rate limit",
    }
    return what.get(limit.reason, f"{limit.reason} at {limit.limited}")


def disabled(moment: Moment, limit: Limit) -> Literal["scaleUp", "scaleDown"] | None:
    """Return the direction whose `selectPolicy: Disabled` caused the limit, or None."""
    behavior = moment.autoscaler.spec.behavior
    if behavior is None:
        return None
    if limit.reason == "ScaleUpLimit" and behavior.scale_up.select == "Disabled":
        return "scaleUp"
    if limit.reason == "ScaleDownLimit" and behavior.scale_down.select == "Disabled":
        return "scaleDown"
    return None


def _newest(decision: Decision, binds: Callable[[int], bool]) -> Recommendation | None:
    """Return the newest recommendation whose replica count matches the predicate."""
    binding = (entry for entry in decision.history.recommendations or () if binds(entry.replicas))
    return max(binding, key=lambda entry: entry.at_ns, default=None)


def _windows(moment: Moment, decision: Decision, stabilization: Stabilization) -> Iterator[str]:
    """Describe both stabilization windows. The scale-up window exists only with `spec.behavior`."""
    proposed, highest, lowest = stabilization.desired, stabilization.highest, stabilization.lowest
    down_ns, up_ns = stabilization.down_window_ns, stabilization.up_window_ns
    down = f"scale-down window {duration(down_ns)}"
    entry = highest and _newest(decision, lambda past: past == highest.replicas)
    if entry is None:
        yield f"{down}: no recommendation above {proposed}"
    else:
        at, until = _times(moment, entry.at_ns, down_ns)
        yield f"{down}: highest recommendation {entry.replicas} at {at}, expires at {until}"
    if up_ns is None:
        return
    up = f"scale-up window {duration(up_ns)}"
    entry = lowest and _newest(decision, lambda past: past == lowest.replicas)
    if up_ns == 0:
        yield "scale-up window: none"
    elif entry is None:
        yield f"{up}: no recommendation below {proposed}"
    else:
        at, until = _times(moment, entry.at_ns, up_ns)
        yield f"{up}: lowest recommendation {entry.replicas} at {at}, expires at {until}"


def _policies(moment: Moment, decision: Decision, limit: Limit) -> Iterator[str]:
    behavior = moment.autoscaler.spec.behavior
    if behavior is None:
        yield f"scale-up limit: {limit.rate_limit} replicas (spec.behavior is unset, so max(2 × current, 4))"
        return
    if not limit.policies:
        return
    upwards = limit.stabilized > (decision.replicas or 0)
    for working in limit.policies:
        yield f"policy {_policy(working)}{_spent(moment, working.policy, decision.history)}"
    select = (behavior.scale_up if upwards else behavior.scale_down).select
    yield f"selectPolicy {select}: the rate limit is {limit.rate_limit}"


def _policy(working: PolicyLimit) -> str:
    policy = working.policy
    unit = "%" if policy.type == "Percent" else " pod" if policy.value == 1 else " pods"
    return (
        f"{policy.value}{unit} per {duration(policy.period_s * NANOSECONDS)}: "
        f"allows {working.bound}, from {working.period_start_replicas} at the start of the period"
    )


def _spent(moment: Moment, policy: Policy, history: History) -> str:
    """List the scale events within the policy's period."""
    cutoff_ns = moment.now.monotonic_ns - policy.period_s * NANOSECONDS

    def inside(events: tuple[ScaleEvent, ...], sign: str) -> Iterator[str]:
        for event in events:
            if event.at_ns > cutoff_ns:
                at, until = _times(moment, event.at_ns, policy.period_s * NANOSECONDS)
                yield f"{sign}{event.change} at {at} expires at {until}"

    told = [*inside(history.scale_ups, "+"), *inside(history.scale_downs, "-")]
    return f" ({'; '.join(told)})" if told else ""


def _bounds(moment: Moment, limit: Limit) -> str:
    minimum, maximum = moment.autoscaler.replicas_min, moment.autoscaler.spec.replicas_max
    bounds = f"minReplicas {minimum}, maxReplicas {maximum}"
    if limit.reason == "DesiredWithinRange":
        if limit.limited < minimum:  # Possible when scaling up from zero.
            return f"{bounds}: {limit.limited} is below minReplicas, which only limits scale-downs"
        return f"{bounds}: {limit.limited} is within range"
    return f"{bounds}: {limit.stabilized} becomes {limit.limited} ({limit.reason})"


def _times(moment: Moment, at_ns: int, for_ns: int) -> tuple[str, str]:
    return clock(wall_of(at_ns, moment.now)), clock(wall_of(at_ns + for_ns, moment.now))
