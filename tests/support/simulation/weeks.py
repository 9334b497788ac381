"""The daily floor in a closed loop: its own pods are part of the history that it learns from.

The model has a step of one minute. Load and usage are in pods at the target.
"""

import math
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from hypothesis import strategies as st

from controller.forecast.daily import DAY_MINUTES
from controller.forecast.warm_up import get_warm_age_s
from controller.metrics.prometheus.history import MATURE_AGE_S, RATE_S
from tests.support.simulation.curve import MINUTE_NS

DAYS: Final = 42
REPLICAS_MAX: Final = 200
_WINDOW_MINUTES: Final = 5
_RATE_MINUTES: Final = RATE_S // 60
_MATURE_MINUTES: Final = MATURE_AGE_S // 60

Planner = Callable[["Workload", Sequence[float]], Sequence[int]]
"""Returns the floor for each minute of the day after a history. Missing minutes are NaN."""


@dataclass(frozen=True)
class Workload:
    """A workload with one peak a day.

    Attributes:
        idle: The usage of a pod without load.
        spike: The additional usage of a pod until it is ready and warm.
        warm_up_minutes: The time for which the spike continues after readiness.
        restart_minute: The time of day at which half of the containers restart.
        is_declared: Whether the HPA's annotation declares the warm-up.
    """

    base: int
    peak: int
    peak_minutes: int
    idle: float
    spike: float
    start_up_minutes: int
    warm_up_minutes: int
    restart_minute: int
    is_declared: bool = True

    @property
    def declared_ns(self) -> int:
        """The value of the `warm-up` annotation."""
        return self.warm_up_minutes * MINUTE_NS if self.is_declared else 0

    @property
    def lead_ns(self) -> int:
        """The start-up time that the controller plans with."""
        return self.start_up_minutes * MINUTE_NS + self.declared_ns

    @property
    def needed(self) -> int:
        """The replicas that serve the peak at the target."""
        return math.ceil(self.peak / (1 - self.idle))

    @property
    def warm_age_s(self) -> int:
        """The age from which the controller counts a pod."""
        return get_warm_age_s(self.start_up_minutes * MINUTE_NS, self.declared_ns)


WORKLOADS: Final = st.builds(
    Workload,
    base=st.integers(2, 6),
    peak=st.integers(8, 20),
    peak_minutes=st.integers(20, 300),
    idle=st.floats(0, 0.6),
    spike=st.floats(1, 12),
    start_up_minutes=st.integers(1, 40),
    warm_up_minutes=st.integers(0, 20),
    restart_minute=st.integers(0, DAY_MINUTES - 1),
    is_declared=st.booleans(),
)
JVM: Final = Workload(4, 12, 60, idle=0.1, spike=5.7, start_up_minutes=1, warm_up_minutes=0, restart_minute=100)
SLOW: Final = Workload(4, 12, 240, idle=0.5, spike=8, start_up_minutes=25, warm_up_minutes=10, restart_minute=530)
UNDECLARED: Final = replace(JVM, warm_up_minutes=20, is_declared=False)
SHORT_PEAK: Final = Workload(3, 8, 20, idle=0.3, spike=10, start_up_minutes=1, warm_up_minutes=20, restart_minute=464)


def run_weeks(workload: Workload, plan: Planner, *, is_filtered: bool = True) -> list[Sequence[int]]:
    """Return the floors of each day. The history is filtered as by the controller's query, or has all usage."""
    age_minutes = math.ceil(workload.warm_age_s / 60) + _RATE_MINUTES
    started = [-DAY_MINUTES] * workload.base  # The minute at which the container of each pod started.
    recommendations: deque[int] = deque(maxlen=_WINDOW_MINUTES)
    usages: deque[list[float]] = deque(maxlen=_RATE_MINUTES)
    history: list[float] = []
    state: tuple[int, list[int]] = (0, [])
    changed = 0
    settling_minutes = max(age_minutes, _MATURE_MINUTES) + _RATE_MINUTES
    days = []
    for day in range(DAYS):
        floors = plan(workload, history)
        days.append(floors)
        for minute, floor in enumerate(floors):
            now = day * DAY_MINUTES + minute
            if minute == workload.restart_minute:
                started[1::2] = [now] * (len(started) // 2)
            load = workload.peak if 540 <= minute < 540 + workload.peak_minutes else workload.base

            # The HPA itself is ideal, so that any excess comes from the floor.
            recommendations.append(min(math.ceil(load / (1 - workload.idle)), 2 * len(started)))
            replicas = min(max(*recommendations, floor), REPLICAS_MAX)
            started = started[:replicas] + [now] * (replicas - len(started))

            if (load, started) != state:
                state = (load, list(started))
                changed = now
            if now - changed > settling_minutes:  # Most minutes repeat the previous one.
                history.append(history[-1])
                continue

            ages = [now - start for start in started]
            usages.append(_measure(workload, load, ages))
            rates = [sum(usage[pod] for usage in usages if pod < len(usage)) / len(usages) for pod in range(replicas)]
            history.append(_sum_warm(rates, ages, age_minutes) if is_filtered else sum(rates))
    return days


def assert_settled(workload: Workload, days: Sequence[Sequence[int]]) -> None:
    """Assert that the floor never exceeds what the peak needs, and that it no longer changes in the last week."""
    assert max(map(max, days)) <= workload.needed
    assert len({max(floors) for floors in days[-7:]}) == 1
    costs = [sum(floors) for floors in days[-7:]]
    assert max(costs) <= 1.02 * min(costs)


def _sum_warm(rates: Sequence[float], ages: Sequence[int], age_minutes: int) -> float:
    """Return the result of the history's query. tests/e2e/prometheus/test_warm_history.py checks the real query."""
    mature = [rate for rate, age in zip(rates, ages, strict=True) if age >= _MATURE_MINUTES]
    warm = [rate for rate, age in zip(rates, ages, strict=True) if age >= age_minutes]
    if not mature or not warm:
        return math.nan
    cap = max(mature)
    return sum(min(rate, cap) for rate in warm)


def _measure(workload: Workload, load: float, ages: Sequence[int]) -> list[float]:
    """Return what cAdvisor records for each container: its idle usage, its start-up and its share of the load."""
    ready = sum(age >= workload.start_up_minutes for age in ages)
    usages = []
    for age in ages:
        share = load / ready if age >= workload.start_up_minutes else 0
        spike = workload.spike if age < workload.start_up_minutes + workload.warm_up_minutes else 0
        usages.append(workload.idle + share + spike)
    return usages
