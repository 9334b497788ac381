"""The daily floor does not learn from its own pods. tests/e2e/long adds the back-test and generated workloads."""

import math
from collections.abc import Sequence

import pytest

from controller.forecast.daily import DAY_MINUTES, SEASON_DAYS, compute_floors
from tests.support.simulation.weeks import JVM, SHORT_PEAK, SLOW, UNDECLARED, Workload, assert_settled, run_weeks


def plan_without_back_test(workload: Workload, history: Sequence[float]) -> Sequence[int]:
    """Always apply the floor. That is the worst case, and the back-test takes most of the time."""
    load = [-1 if math.isnan(value) else value for value in history[-SEASON_DAYS * DAY_MINUTES :]]
    return compute_floors(load, workload.lead_ns)[-DAY_MINUTES:]


@pytest.mark.parametrize("workload", [JVM, SLOW, UNDECLARED, SHORT_PEAK], ids=["jvm", "slow", "undeclared", "short"])
def test_floor_settles_at_no_more_than_the_peak_needs(workload: Workload) -> None:
    days = run_weeks(workload, plan_without_back_test)
    assert_settled(workload, days)
    assert max(days[-1]) > 0


def test_floor_runs_away_if_the_history_has_all_usage() -> None:
    days = run_weeks(JVM, plan_without_back_test, is_filtered=False)
    assert max(days[-1]) > 2 * JVM.needed
