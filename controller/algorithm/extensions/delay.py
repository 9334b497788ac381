"""The limit on the total time for which the safeguards can delay a needed change.

Each direction has one timer. It starts when a safeguard first holds back a change in that direction, and it is
cleared only by metrics that do not call for that change. The end of a rollout or an outage does not clear it, so a
series of them cannot add up to more than `DELAY_MAX_NS`.
"""

from collections.abc import Iterable
from typing import Final

from controller.algorithm.details import GroupReason, PerPodDetails
from controller.algorithm.extensions.startup import is_ready
from controller.algorithm.history import Direction, History
from controller.algorithm.replica_calculator.arithmetic import ceil_to_int32
from controller.algorithm.result import Decision, Effect, Proposal
from controller.api.observed import Pod
from controller.api.spec import Autoscaler
from controller.util.timestamps import NANOSECONDS, Now

DELAY_MAX_NS: Final = 15 * 60 * NANOSECONDS

_WARM_UP_GRACE_NS: Final = 105 * NANOSECONDS
"""The time after the warm-up in which a warm pod must appear: two minutes, less the default sync period."""

_SAMPLE_LAG_NS: Final = 60 * NANOSECONDS
"""The time after which a pod's samples are assumed to show the traffic that it receives."""


def check_expiry(effect: Effect, history: History, now: Now) -> Effect | None:
    """Return the report that replaces a safeguard's effect if the time for its direction is used up, or None."""
    since_ns = history.extensions.delayed_since_ns.get(effect.delays) if effect.delays else None
    if since_ns is None or now.monotonic_ns - since_ns < DELAY_MAX_NS:
        return None
    message = f"no longer holding back the scale-{effect.delays}, which has reached the maximum delay"
    return Effect(f"{effect.name}-expired", message)


def limit_to_warm_up(history: History, warm_up_ns: int, now: Now) -> History:
    """Advance the scale-up timer, so that at most one warm-up and the grace period remain.

    Call this when a scale-up is held back although no warm pod shows the load. Overload then looks like a start-up
    spike, and costs more than idle pods.
    """
    timers = history.extensions.delayed_since_ns
    latest_ns = now.monotonic_ns + warm_up_ns + _WARM_UP_GRACE_NS - DELAY_MAX_NS
    return history.with_extensions(
        delayed_since_ns={**timers, "up": min(timers.get("up", now.monotonic_ns), latest_ns)}
    )


def track_delays(
    autoscaler: Autoscaler, decision: Decision, effects: Iterable[Effect], pods: tuple[Pod, ...], now: Now
) -> dict[Direction, int]:
    """Return the monotonic start time of each timer that runs after this sync."""
    if not autoscaler.safeguards:
        return {}
    started = {effect.delays: now.monotonic_ns for effect in effects if effect.delays}
    timers = started | dict(decision.history.extensions.delayed_since_ns)

    current = decision.replicas or 0
    needed = _get_needed_replicas(autoscaler, decision, pods, now)
    if needed is not None and needed <= current:
        timers.pop("up", None)
    # Usage that is too doubtful for a scale-up does not disprove the need for a scale-down either.
    if needed is not None and needed >= current and "up" not in started:
        timers.pop("down", None)
    return timers


def _get_needed_replicas(autoscaler: Autoscaler, decision: Decision, pods: tuple[Pod, ...], now: Now) -> int | None:
    """Return the replicas that the highest measured usage ratio calls for, or None if the metrics prove nothing."""
    evaluation = decision.evaluation
    if evaluation is None or evaluation.error is not None:
        return None

    proposals = [result for result in evaluation.results if isinstance(result, Proposal)]
    details = [proposal.details for proposal in proposals]
    warm_ns = now.wall_ns - autoscaler.spec.extensions.warm_up_ns - _SAMPLE_LAG_NS
    warm = [pod.name for pod in pods if pod.ready and is_ready(pod) and pod.ready.since_ns <= warm_ns]
    if not all(_has_warm_sample(item, warm) for item in details if isinstance(item, PerPodDetails)):
        return None

    current = decision.replicas or 0
    ratio = max((item.usage.ratio if isinstance(item, PerPodDetails) else item.ratio for item in details), default=1)
    needed = current if evaluation.tolerance.is_within(ratio) else ceil_to_int32(ratio * current)
    if ratio < 1:
        # The ratio may have been measured on fewer pods than there are replicas.
        needed = min(needed, max(proposal.replicas for proposal in proposals))
    return min(max(needed, autoscaler.replicas_min), autoscaler.spec.replicas_max)


def _has_warm_sample(details: PerPodDetails, warm: list[str]) -> bool:
    """Return whether the metric counted a sample of one of the warm pods."""
    return any(details.grouping.reasons.get(name) is GroupReason.READY for name in warm)
