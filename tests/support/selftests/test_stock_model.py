"""The quality benchmark's model of the stock HPA scores a load like the real algorithm."""

import random

import pytest

from controller.util.timestamps import NANOSECONDS
from tests.benchmarks.quality.__main__ import STOCK
from tests.benchmarks.quality.stock import StockModel
from tests.support.simulation.curve import parse_history
from tests.support.simulation.loop import Simulation, SummaryBuilder
from tests.support.simulation.model import Demand, WorkloadModel

HOUR_NS = 3_600 * NANOSECONDS


@pytest.mark.parametrize("start_up_s", [60, 180])
def test_model_matches_the_algorithm(start_up_s: int) -> None:
    rng = random.Random(start_up_s)  # noqa: S311
    rows = (f"{index * 300 + rng.randrange(100)},{rng.uniform(2, 20)}" for index in range(100))
    demand = Demand(curve=parse_history("\n".join(rows)), target=0.7, capacity=1, limit=1)
    model = WorkloadModel(
        loads={"cpu": demand},
        start_up_ns=start_up_s * NANOSECONDS,
        start_up_usage=1 / demand.target,
        resolution_ns=30 * NANOSECONDS,
    )
    builder = SummaryBuilder()
    for step in Simulation(STOCK, model, model.initial_replicas(STOCK, 0)).steps(8 * HOUR_NS):
        if step.t_ns >= HOUR_NS:
            builder.add(step)
    real = builder.summary()
    counted = StockModel(model, 0, HOUR_NS, 8 * HOUR_NS).score(70)
    assert real.lost > 0.01
    assert counted == pytest.approx((real.pod_hours, real.lost, real.scale_ups + real.scale_downs), rel=0.03)
