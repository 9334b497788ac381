"""The NumPy model against the real algorithm."""

import random
from itertools import islice

import numpy as np
import pytest

from controller.analysis.simulation.batch import BatchModel, Scores
from controller.analysis.simulation.curve import DAY_NS, MINUTE_NS
from controller.analysis.simulation.loop import Simulation
from controller.analysis.simulation.model import with_target
from controller.analysis.simulation.tuning import measure_days
from controller.api.spec import DEFAULT_RULES_DOWN, DEFAULT_RULES_UP, Autoscaler, Behavior, Rules
from tests.support.builders import by_percent, by_pods, cpu, external_metric, hpa, pods_metric
from tests.support.loads import build_model, per_minute

LEVELS = random.Random(1).choices([2.3, 3.1, 4.7, 5.2, 9.9, 14.3], k=1_000)  # noqa: S311  # Not used for security.
LOAD = per_minute([level for level in (4, *LEVELS) for _ in range(3)])
BEHAVIORS = {
    "defaults": Behavior(DEFAULT_RULES_UP, DEFAULT_RULES_DOWN),
    "tolerances": Behavior(
        Rules(45, DEFAULT_RULES_UP.policies, tolerance=0.01), Rules(0, (by_pods(2, 15),), tolerance=0.3)
    ),
    "slow down": Behavior(DEFAULT_RULES_UP, Rules(60, (by_percent(5, 600),))),
    "select": Behavior(Rules(0, (by_pods(2, 60), by_percent(30, 60)), "Min"), Rules(30, (by_pods(1, 60),))),
    "disabled": Behavior(DEFAULT_RULES_UP, Rules(0, (by_pods(1, 60),), "Disabled")),
}
CASES = {
    "cpu": hpa(cpu(70), replicas_min=3, replicas_max=12),
    "cpu value": hpa(cpu(average_milli=250)),
    "pods": hpa(pods_metric(10_000)),
    "two metrics": hpa(cpu(60), external_metric(average_milli=30_000)),
    **{name: hpa(cpu(70), replicas_max=20, behavior=behavior) for name, behavior in BEHAVIORS.items()},
}


@pytest.mark.parametrize("autoscaler", CASES.values(), ids=CASES)
def test_replicas_match_real_algorithm_in_every_sync(autoscaler: Autoscaler) -> None:
    model = build_model(autoscaler, LOAD, 1.5, start_up_ns=MINUTE_NS, resolution_ns=MINUTE_NS // 2)
    real = [step.decision.desired for step in Simulation(autoscaler, model, 4).steps(120 * MINUTE_NS)]
    syncs = islice(BatchModel(autoscaler, model, 0, 1).run([autoscaler]), len(real))
    assert [replicas.item() for replicas, _ in syncs] == real
    assert len(set(real)) > 2


def test_daily_scores_match_real_algorithm() -> None:
    variants = [CASES["cpu"], CASES["defaults"], with_target(CASES["cpu"], 0, 50)]
    period_ns = 3 * MINUTE_NS
    model = build_model(
        variants[0], LOAD, 1.5, start_up_ns=period_ns, resolution_ns=period_ns, sync_period_ns=period_ns
    )
    scores = BatchModel(variants[0], model, 0, 2).score(variants)
    for row, variant in enumerate(variants):
        [day] = measure_days(variant, model, DAY_NS, 1)
        estimate = scores.cost[row, 1], scores.lost[row, 1], scores.demand[1]
        assert estimate == pytest.approx((day.pod_hours, day.lost, day.demand), rel=0.01)


def test_quality_interpolates_on_logarithmic_axes() -> None:
    frontier = Scores(np.array([[4e3], [1e3]]), np.array([[1.0], [16.0]]), np.array([100.0]))
    assert frontier.quality(2e3, 0.02) == pytest.approx(0.5, rel=0.01)
