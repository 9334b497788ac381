"""Six weeks of the daily floor with its back-test, for generated workloads."""

from collections.abc import Sequence

from hypothesis import Phase, example, given, settings

from controller.forecast.daily import DAY_MINUTES, build_plan
from tests.support.builders import cpu, hpa
from tests.support.simulation.weeks import (
    JVM,
    REPLICAS_MAX,
    SHORT_PEAK,
    SLOW,
    UNDECLARED,
    WORKLOADS,
    Workload,
    assert_settled,
    run_weeks,
)


def plan_with_back_test(workload: Workload, history: Sequence[float]) -> Sequence[int]:
    plan = build_plan(hpa(cpu(70), replicas_max=REPLICAS_MAX), [history], workload.lead_ns)
    return plan.floors or [0] * DAY_MINUTES


@settings(max_examples=8, phases=[Phase.explicit, Phase.generate])
@given(WORKLOADS)
@example(JVM)
@example(SLOW)
@example(UNDECLARED)
@example(SHORT_PEAK)
def test_floor_settles_at_no_more_than_the_peak_needs(workload: Workload) -> None:
    assert_settled(workload, run_weeks(workload, plan_with_back_test))
