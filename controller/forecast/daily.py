"""Forecast a daily replica floor from measured load, and back-test it."""

import math
import statistics
from collections import deque
from collections.abc import Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from controller.algorithm.behavior import normalize_desired_replicas, normalize_desired_replicas_with_behaviors
from controller.algorithm.decision import store_scale_event
from controller.algorithm.history import History
from controller.api.observed import Forecast
from controller.api.spec import Autoscaler, tolerances_for_hpa
from controller.util.timestamps import NANOSECONDS

NO_METRIC: Final = "no metric measures total load; use CPU or a custom or external metric with an AverageValue target"

DAY_MINUTES: Final = 24 * 60
HISTORY_DAYS: Final = 14
SEASON_DAYS: Final = 7
SEASON_DAYS_MIN: Final = 2
BACK_TEST_DAYS_MIN: Final = 2
MARGIN_MINUTES: Final = 15
"""The allowance for load that arrives earlier or later than usual."""

FLOOR_FRACTION: Final = 0.7
"""The floor covers this much of the usual peak. The headroom above the target covers the rest."""

BENEFIT_MIN: Final = 0.3
"""The fraction of the overload that the floor must remove in the back-test."""

OVERLOAD_RATIO: Final = 1.25
"""The back-test counts load above this multiple of the target, because measured usage never exceeds a pod's limit."""

_LIMIT_RATIO: Final = 1 / 0.7
"""A pod's limit as a multiple of its target, as for a target of 70% of a request that equals the limit."""

_UNSERVED_MIN: Final = 1e-4
"""A smaller unserved fraction counts as this value. Differences below it are noise."""

_MINUTE_NS: Final = 60 * NANOSECONDS
_SYNCS_PER_MINUTE: Final = 2
"""The history has one value per minute, so more syncs would add time but little accuracy."""

_MISSING: Final = -1.0


class DailyPlan(msgspec.Struct, frozen=True):
    """The floor for each minute of the next day and its back-test result, or else the reason for having no floor."""

    floors: tuple[int, ...] = ()
    back_test: str = ""
    problem: str = ""

    def at(self, minute: int) -> Forecast:
        """Return the forecast for a minute since the plan was made. The plan repeats until it is replaced."""
        return (
            Forecast(None, self.problem)
            if self.problem
            else Forecast(self.floors[minute % DAY_MINUTES], self.back_test)
        )


def build_plan(autoscaler: Autoscaler, loads: Sequence[Sequence[float]], start_up_ns: int) -> DailyPlan:
    """Plan the 24 hours after `loads`. Takes about half a second of CPU time.

    Args:
        autoscaler: The HPA, whose bounds and behavior apply in the back-test.
        loads: The load in pods at the target, with the shape (metrics, minutes). Missing minutes are NaN.
        start_up_ns: The time until a new pod is ready, plus the warm-up that the HPA declares.
    """
    minutes = zip(*(item[-HISTORY_DAYS * DAY_MINUTES :] for item in loads), strict=True)
    load = [max((max(value, 0.0) for value in row if math.isfinite(value)), default=_MISSING) for row in minutes]
    days = (len(load) - load.count(_MISSING)) // DAY_MINUTES
    required = SEASON_DAYS_MIN + BACK_TEST_DAYS_MIN
    if days < required:
        return DailyPlan(problem=f"not enough history: {days} of {required} days")
    floors = [min(floor, autoscaler.spec.replicas_max) for floor in compute_floors(load, start_up_ns)]
    start = len(load) - min(days - SEASON_DAYS_MIN, SEASON_DAYS) * DAY_MINUTES
    unserved, cost = back_test(autoscaler, load[start:], floors[start:], start_up_ns)
    stock_unserved, stock_cost = back_test(autoscaler, load[start:], [0] * len(load), start_up_ns)
    result = f"{unserved / stock_unserved - 1:+.0%} overload, {cost / stock_cost - 1:+.0%} pod-hours"
    if unserved > (1 - BENEFIT_MIN) * stock_unserved:
        return DailyPlan(problem=f"the back-test shows too little benefit ({result})")
    return DailyPlan(tuple(floors[-DAY_MINUTES:]), result)


def compute_floors(load: Sequence[float], start_up_ns: int) -> list[int]:
    """Return the floor for each minute of `load` and of the following day, each computed from earlier days only.

    A negative load marks a missing minute.
    """
    lead = min(math.ceil(start_up_ns / _MINUTE_NS) + MARGIN_MINUTES + 1, DAY_MINUTES - 1)
    peaks = [max(load[max(minute - MARGIN_MINUTES, 0) : minute + lead + 1]) for minute in range(len(load))]
    floors = []
    for minute in range(len(load) + DAY_MINUTES):
        earlier_days = range(minute - DAY_MINUTES, -1, -DAY_MINUTES)[:SEASON_DAYS]
        usual = [peaks[earlier] for earlier in earlier_days if peaks[earlier] >= 0]
        floors.append(math.ceil(FLOOR_FRACTION * statistics.median(usual)) if len(usual) >= SEASON_DAYS_MIN else 0)
    return floors


def back_test(
    autoscaler: Autoscaler, load: Sequence[float], floors: Sequence[int], start_up_ns: int
) -> tuple[float, float]:
    """Replay a load with a floor for each minute. Return the unserved fraction of the load, and the mean replicas.

    Pods are counted instead of listed. The stabilization windows and policies are those of the real algorithm.
    """
    # The load is in pods, as for one CPU metric, and CPU cannot scale up from zero.
    hpa = replace(autoscaler, spec=replace(autoscaler.spec, replicas_min=max(autoscaler.replicas_min, 1)))
    behavior = hpa.spec.behavior
    tolerance = tolerances_for_hpa(hpa)
    period_ns = _MINUTE_NS // _SYNCS_PER_MINUTE
    # A limit slows down scale-ups, but must not prevent them.
    limit = max(_LIMIT_RATIO, OVERLOAD_RATIO + tolerance.up)
    demand = next((value for value in load if value >= 0), 0.0)
    replicas = min(max(math.ceil(demand), hpa.replicas_min), hpa.spec.replicas_max)
    # The newest pods are removed first, so the ready pods are the lowest count during the start-up time.
    recent = deque([replicas], maxlen=max(math.ceil(start_up_ns / period_ns), 1))
    history = History()
    total = 0.0
    unserved = 0.0
    cost = 0
    # Real syncs are slightly more than a period apart, so no recommendation is exactly at the edge of a window.
    for sync in range(len(load) * _SYNCS_PER_MINUTE):
        minute = sync // _SYNCS_PER_MINUTE
        now_ns = sync * (period_ns + 1)
        ready = min(recent)
        used = min(demand, ready * limit)
        is_tolerated = ready * (1 - tolerance.down) <= used <= replicas * (1 + tolerance.up)
        proposal = replicas if is_tolerated else math.ceil(used)
        if behavior is None:
            _, limited, history = normalize_desired_replicas(proposal, replicas, hpa, history, now_ns)
        else:
            _, limited, history = normalize_desired_replicas_with_behaviors(
                proposal, replicas, hpa, history, now_ns, behavior
            )
        if change := max(limited.limited, floors[minute]) - replicas:
            history = store_scale_event(hpa, history, change, now_ns)
            replicas = replicas + change
        recent.append(replicas)
        demand = demand if load[minute] < 0 else load[minute]
        total = total + demand
        cost = cost + replicas
        unserved += max(demand - min(ready, replicas) * OVERLOAD_RATIO, 0)
    return max(unserved / (total or 1), _UNSERVED_MIN), cost / (len(load) * _SYNCS_PER_MINUTE)
