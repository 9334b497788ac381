"""The predictive floor for recent load, in simulations."""

import random

import pytest
from msgspec.structs import replace

from controller.algorithm.decision import decide
from controller.algorithm.extensions.recent_load import add_measurement, get_floor
from controller.algorithm.history import RecentLoad
from controller.api.spec import Autoscaler, MetricSpec
from tests.support import builders as b
from tests.support.simulation.curve import MINUTE_NS
from tests.support.simulation.loads import build_model, per_minute
from tests.support.simulation.loop import Simulation, Step

NOISE = random.Random(1).choices([2, 3, 4, 12], k=90)  # noqa: S311
QUEUE = b.external_metric(average_milli=1000)


def simulate(hpa: Autoscaler, load: list[float], mode: str = "enforce") -> list[Step]:
    hpa = b.annotate(hpa, predictive=mode)
    return list(Simulation(hpa, build_model(hpa, per_minute(load)), 4).steps(len(load) * MINUTE_NS))


@pytest.mark.parametrize("metric", [b.cpu(70), b.pods_metric(1000), QUEUE, b.object_metric(average_milli=1000)])
def test_noisy_load_is_served_better_within_the_first_hours(metric: MetricSpec) -> None:
    hpa = b.hpa(metric, replicas_max=30, settings=b.settings(downscale_stabilization_s=60))
    enforced, observed = (simulate(hpa, [*NOISE], mode) for mode in ("enforce", "observe"))
    assert all(step.decision.desired == step.decision.builtin_desired for step in observed)
    assert sum(step.interval.overloaded_s for step in enforced) < 0.8 * sum(
        step.interval.overloaded_s for step in observed
    )


def test_target_reaches_zero_within_30_minutes_after_the_load() -> None:
    steps = simulate(b.hpa(QUEUE, replicas_min=0, replicas_max=30), [*NOISE, *[0] * 40])
    last_ns = max(step.t_ns for step in steps if step.decision.desired)
    assert 20 * MINUTE_NS < last_ns - len(NOISE) * MINUTE_NS < 30 * MINUTE_NS


def test_value_target_gives_no_floor() -> None:
    steps = simulate(b.hpa(b.external_metric(value_milli=1000), replicas_max=30), [*NOISE[:10]])
    assert {effect.name for step in steps for effect in step.decision.effects} == {"predictive-inactive"}


def test_edited_target_starts_again() -> None:
    hpa = b.annotate(b.hpa(QUEUE, replicas_max=30), predictive="enforce")
    history = simulate(hpa, [*NOISE[:20]])[-1].conclusion.history
    edited = replace(hpa, spec=replace(hpa.spec, metrics=(b.external_metric(average_milli=100_000),)))
    decision = decide(edited, b.observation(b.scale(4), b.series(4000)), history, b.now(20 * 60))
    assert [effect.floor for effect in decision.effects] == [1]


@pytest.mark.parametrize("spike", [5_000, 1e15])
def test_floor_adds_no_replica_that_the_behavior_forbids(spike: float) -> None:
    hpa = b.hpa(QUEUE, replicas_max=20, behavior=b.behavior(up=b.rules(b.by_pods(1), window_s=300)))
    steps = simulate(hpa, [*[4] * 20, spike, *[4] * 20])
    assert {step.decision.desired for step in steps} == {4}


@pytest.mark.parametrize(("idle", "noise"), [(0.6, 0), (0.6, 0.1), (0.7, 0.15), (0.3, 0.5)])
def test_noisy_idle_usage_does_not_hold_the_floor(idle: float, noise: float) -> None:
    rng = random.Random(1)  # noqa: S311
    state = RecentLoad(b.cpu(70))
    for minute in range(95):
        now_ns = minute * MINUTE_NS
        ratio = 1 if minute < 60 else idle * (1 + rng.uniform(-noise, noise))
        state = add_measurement(replace(state, minutes=state.minutes[-29:]), 20 * ratio, 20, now_ns)
    assert get_floor(state) == 0
