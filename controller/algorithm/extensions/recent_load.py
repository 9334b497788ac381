"""The part of the predictive floor that needs no history from Prometheus.

It keeps enough replicas for the recent level of the load plus its recent variation, but never more than the load needed
at some time in the last 30 minutes. Load is measured in pods at the target.
"""

import math
from statistics import fmean
from typing import Final

from msgspec.structs import replace

from controller.algorithm.details import SingleValueDetails
from controller.algorithm.extensions.startup import SampledPod, get_ready_fraction, sample_pods
from controller.algorithm.history import LoadMinute, RecentLoad
from controller.algorithm.replica_calculator.arithmetic import ceil_to_int32
from controller.algorithm.result import Decision, Proposal
from controller.api.observed import Observation
from controller.api.spec import Autoscaler
from controller.util.timestamps import NANOSECONDS

_MINUTE_NS: Final = 60 * NANOSECONDS
WINDOW_NS: Final = 30 * _MINUTE_NS
_TIME_CONSTANT_NS: Final = 60 * _MINUTE_NS
_LAG_NS: Final = 90 * NANOSECONDS
"""The load is compared with the start of the last minute that began this long ago: two minutes ago on average."""

_GAP_MAX_NS: Final = 5 * _MINUTE_NS
"""The most weight that one measurement gets, however long the metric has failed before it."""

WARM_UP_MIN_NS: Final = 2 * _MINUTE_NS
"""The time after readiness in which a pod's usage is not load, unless the `warm-up` annotation is longer."""

_FRACTION: Final = 0.8
"""The floor covers this much of the level plus twice the variation. The headroom above the target covers the rest."""

_HYSTERESIS: Final = 1.05
_BUSY_RATIO: Final = 0.5
"""Below this usage ratio, the pods may have been idle."""

_IDLE_NOISE: Final = 1.4
"""Idle usage may vary by this factor."""


def track(autoscaler: Autoscaler, observation: Observation, decision: Decision, now_ns: int) -> tuple[RecentLoad, ...]:
    """Add a sync's measurements to the state in the decision's history. A metric that was edited starts again."""
    known = decision.history.extensions.recent_load
    results = decision.evaluation.results if decision.evaluation else ()
    states = []
    for index, metric in enumerate(autoscaler.metrics):
        state = next((item for item in known if item.metric == metric), RecentLoad(metric))
        state = _drop_old_minutes(state, now_ns)

        result = results[index] if index < len(results) else None
        if isinstance(result, Proposal) and (measured := _measure(autoscaler, observation, decision, index, result)):
            load, pods = measured
            state = add_measurement(state, min(load, autoscaler.spec.replicas_max), pods, now_ns)
        if state.minutes:
            states.append(state)
    return tuple(states)


def _drop_old_minutes(state: RecentLoad, now_ns: int) -> RecentLoad:
    if not state.minutes or now_ns - state.minutes[0].at_ns < WINDOW_NS:
        return state
    return replace(state, minutes=tuple(item for item in state.minutes if now_ns - item.at_ns < WINDOW_NS))


def _measure(
    autoscaler: Autoscaler, observation: Observation, decision: Decision, index: int, proposal: Proposal
) -> tuple[float, int] | None:
    """Return the load on the metric at `index` and the number of pods that reported it, or None if it is unknown."""
    details = proposal.details
    if isinstance(details, SingleValueDetails):
        is_total = details.replicas is not None  # With a Value target, the metric is no total.
        if not is_total or details.target_milli <= 0 or details.misread_milli:
            return None
        return details.usage_milli / details.target_milli, 0

    warm_up_ns = max(autoscaler.spec.extensions.warm_up_ns, WARM_UP_MIN_NS)
    readings = observation.readings[index : index + 1]
    pods = sample_pods(autoscaler.metrics[index], readings, observation.pods, autoscaler.settings, warm_up_ns)
    ratios = _list_load_ratios(pods, decision.replicas or 0)
    return (sum(ratios), len(ratios)) if ratios else None


def _list_load_ratios(pods: list[SampledPod], replicas: int) -> list[float]:
    """Return the usage ratios that show load, without start-up usage and surge pods."""
    warm = [entry.ratio for entry in pods if not entry.is_starting and not entry.pod.deleted]
    if not warm:
        return []

    # A starting pod carries at most the load of a warm pod. Until it has been ready for a whole window, the warm
    # pods' samples still include its share, even for memory.
    usual = fmean(warm)
    starting = [
        min(entry.ratio, usual)
        for entry in pods
        if entry.is_starting and get_ready_fraction(entry.pod, entry.sample, "") == 1 and not entry.pod.deleted
    ]
    return sorted(warm + starting, reverse=True)[:replicas]


def add_measurement(state: RecentLoad, load: float, pods: int, now_ns: int) -> RecentLoad:
    """Update the averages and the current minute. `pods` reported the load, and is 0 if no pods did."""
    load = max(load, 0.0)
    elapsed_ns = min(max(now_ns - state.measured_ns, 1), _GAP_MAX_NS) if state.minutes else 1

    # Within the first hour, the averages are plain means, so that they do not have to grow from zero.
    weight_ns = min(state.weight_ns + elapsed_ns, _TIME_CONSTANT_NS)
    earlier = next((item.first for item in reversed(state.minutes) if now_ns - item.at_ns >= _LAG_NS), load)
    level = state.level + (load - state.level) * elapsed_ns / weight_ns
    variation = state.variation + (abs(load - earlier) - state.variation) * elapsed_ns / weight_ns

    needed = _FRACTION * (level + 2 * variation)
    replicas = state.replicas
    if not needed <= replicas <= needed * _HYSTERESIS + 1:
        replicas = ceil_to_int32(needed)

    minutes = _add_to_minutes(state.minutes, LoadMinute(now_ns, load, load, pods, load / (pods or 1)))
    return RecentLoad(state.metric, level, variation, now_ns, weight_ns, replicas, minutes)


def _add_to_minutes(minutes: tuple[LoadMinute, ...], measured: LoadMinute) -> tuple[LoadMinute, ...]:
    """Merge a single measurement into the last minute, or start a new minute with it."""
    if not minutes or measured.at_ns - minutes[-1].at_ns >= _MINUTE_NS:
        return (*minutes, measured)

    last = minutes[-1]
    peak = measured if measured.highest > last.highest else last
    lowest_ratio = min(last.lowest_ratio, measured.lowest_ratio)
    return (*minutes[:-1], LoadMinute(last.at_ns, last.first, peak.highest, peak.pods, lowest_ratio))


def get_floor(state: RecentLoad) -> int:
    """Return the replicas that the averages call for, up to what the load needed in the last 30 minutes."""
    idle_ratio = min((item.lowest_ratio for item in state.minutes), default=0.0)
    peak = max((_get_needed_replicas(item, idle_ratio) for item in state.minutes), default=0.0)
    return math.ceil(round(min(state.replicas, peak), 6))


def _get_needed_replicas(minute: LoadMinute, idle_ratio: float) -> float:
    """Return the replicas that a minute's load needed for certain.

    Pods use something without any load, so spare pods add to the total. If that counted, the floor would hold itself
    up. The usage of an idle pod is unknown, but it is at most `idle_ratio`, the lowest ratio that was seen.
    """
    if minute.highest >= minute.pods:
        return minute.highest
    if minute.highest < max(_BUSY_RATIO, _IDLE_NOISE * idle_ratio) * minute.pods:
        return 0.0
    return (minute.highest - idle_ratio * minute.pods) / (1 - idle_ratio)
