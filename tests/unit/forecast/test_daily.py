"""The predictive floor's forecast and back-test."""

import math
import random

from msgspec.structs import replace

from controller.api.extensions import Extensions
from controller.forecast.daily import build_plan, compute_floors
from tests.support.builders import cpu, hpa
from tests.support.simulation.curve import MINUTE_NS
from tests.support.simulation.loads import build_model, daily_peak, per_minute
from tests.support.simulation.loop import Simulation

HPA = hpa(cpu(70), replicas_max=20)


def test_floor_leads_daily_peak_despite_gaps_and_single_spikes() -> None:
    load = daily_peak(5)
    load[500:700] = [math.nan] * 200
    load[1500:1510] = [50] * 10
    floors = build_plan(HPA, [load], 3 * MINUTE_NS).floors
    assert floors == (1,) * 581 + (7,) * 94 + (1,) * 765


def test_no_floor_without_benefit() -> None:
    irregular = [value for start in (100, 900, 400, 1200) for value in daily_peak(1, start)]
    assert "too little benefit" in build_plan(HPA, [irregular], MINUTE_NS).problem
    assert "too little benefit" in build_plan(HPA, [[0] * 4 * 1440], MINUTE_NS).problem


def test_gaps_do_not_count_as_history() -> None:
    assert build_plan(HPA, [[math.nan] * 9_000 + daily_peak(3)], 0).problem == "not enough history: 3 of 4 days"


def test_back_test_floors_use_only_earlier_samples() -> None:
    rng = random.Random(1)  # noqa: S311
    load = [rng.uniform(0, 100) for _ in range(5 * 1440)]
    assert compute_floors(load, MINUTE_NS)[:6_000] == compute_floors(load[:5_000], MINUTE_NS)[:6_000]


def test_future_samples_change_no_earlier_decision() -> None:
    autoscaler = replace(HPA, spec=replace(HPA.spec, extensions=Extensions(predictive="enforce")))
    cut = 4 * 1440 + 595
    past = daily_peak(5)[:cut]

    def decide(future: float) -> list[tuple[object, ...]]:
        model = build_model(autoscaler, per_minute(past + [future] * 3_000), sync_period_ns=5 * MINUTE_NS)
        steps = Simulation(autoscaler, model, 1).steps((cut + 10) * MINUTE_NS)
        return [(step.decision.desired, step.decision.effects) for step in steps]

    idle = decide(0)
    busy = decide(20)
    assert idle[:-1] == busy[:-1]
    assert (idle[-2][0], idle[-1][0], busy[-1][0]) == (7, 7, 14), "the floor is active, and does not limit a scale-up"
