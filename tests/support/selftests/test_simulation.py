"""The simulated control loop and its summary."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import settings as hypothesis_settings
from hypothesis import strategies as st

from controller.algorithm.result import Path
from controller.api.spec import Autoscaler, MetricSpec
from tests.support.builders import (
    behavior,
    by_percent,
    by_pods,
    container_metric,
    cpu,
    external_metric,
    hpa,
    object_metric,
    pods_metric,
    resource_metric,
    rules,
    settings,
    unknown_metric,
)
from tests.support.simulation.curve import parse_curve
from tests.support.simulation.loads import build_model
from tests.support.simulation.loop import Simulation, SimulationSummary, Step, SummaryBuilder
from tests.support.simulation.model import START_NS

KINDS: dict[str, MetricSpec] = {
    "cpu, utilization": cpu(60),
    "cpu, average value": cpu(average_milli=250),
    "memory": resource_metric("memory", 70),
    "container": container_metric("app", 60),
    "pods": pods_metric(10_000),
    "object, value": object_metric(value_milli=100),
    "object, average value": object_metric(average_milli=5_000),
    "external, value": external_metric(value_milli=100),
    "external, average value": external_metric(average_milli=30_000),
}


SECOND_NS = 10**9


def ns(time_s: float) -> int:
    return round(time_s * SECOND_NS)


def simulate(
    autoscaler: Autoscaler,
    load: str,
    duration_s: float = 1_800,
    *,
    replicas: int = 4,
    sync_period_s: float = 15,
    seed: int = 1,
    **model: Any,
) -> list[Step]:
    """Run a simulation. `model` holds `WorkloadModel` fields, with durations in seconds."""
    times = {f"{name[:-2]}_ns": ns(model.pop(name)) for name in ("start_up_s", "resolution_s") if name in model}
    built = build_model(autoscaler, parse_curve(load), sync_period_ns=ns(sync_period_s), **times, **model)
    return list(Simulation(autoscaler, built, replicas, seed).steps(ns(duration_s)))


def scalings(steps: list[Step]) -> list[tuple[float, int]]:
    """Return the time and new count of each rescale."""
    return [
        (step.t_ns / SECOND_NS, step.conclusion.scaled_to) for step in steps if step.conclusion.scaled_to is not None
    ]


def summarize(steps: list[Step]) -> SimulationSummary:
    builder = SummaryBuilder()
    for step in steps:
        builder.add(step)
    return builder.summary()


@pytest.mark.parametrize("metric", KINDS.values(), ids=KINDS)
@pytest.mark.parametrize(("load", "replicas"), [(17, 1), (2, 20), (10, 9)])
def test_replicas_converge_to_load(metric: MetricSpec, load: int, replicas: int) -> None:
    steps = simulate(hpa(metric, replicas_max=20), str(load), replicas=replicas)
    *_, last = steps
    assert last.conclusion.scaled_to is None
    assert last.decision.replicas is not None
    # Utilization is truncated to whole percent, so 66.7% is within tolerance of 60%.
    assert 0.9 <= load / last.decision.replicas <= 1.1 + 1 / 60 or last.decision.replicas == load
    changes = [scaled_to for _, scaled_to in scalings(steps)]
    assert changes in (sorted(changes), sorted(changes, reverse=True)), "convergence is monotonic"


@hypothesis_settings(max_examples=20)
@given(
    wave=st.tuples(st.integers(0, 30), st.integers(0, 30), st.integers(1, 40)),
    bounds=st.tuples(st.integers(1, 10), st.integers(0, 10)),
    noise=st.floats(0, 0.5),
    start_up_s=st.floats(0, 400),
    seed=st.integers(0, 9),
)
def test_summary_is_consistent(
    wave: tuple[int, int, int], bounds: tuple[int, int], noise: float, start_up_s: float, seed: int
) -> None:
    low, high, minutes = wave
    least, more = bounds
    steps = simulate(
        hpa(cpu(60), replicas_min=least, replicas_max=least + more),
        f"{low}~{high}/{minutes}m",
        1_000,
        replicas=least,
        seed=seed,
        noise=noise,
        start_up_s=start_up_s,
        capacity=2.0,
    )
    summary = summarize(steps)
    assert least <= summary.replicas_least <= summary.replicas_mean <= summary.replicas_most <= least + more
    assert summary.duration_s == pytest.approx(1_000)
    assert summary.scale_ups + summary.scale_downs == len(scalings(steps))
    assert 0 <= summary.lost <= 1
    assert 0 <= summary.short_s <= 1_000


def test_step_load_respects_rate_limit_and_window() -> None:
    steps = simulate(hpa(cpu(60), replicas_max=20), "4@0s,4@5m,12@5m,12@20m,3@20m", 2_100)
    assert scalings(steps) == [(315, 8), (330, 12), (1_500, 3)]
    assert steps[-1].conclusion.status.last_scale_ns == START_NS + ns(1_500)
    assert summarize(steps).short_s == 60, "two syncs plus the start-up time"


def test_scaling_policies_apply() -> None:
    slow = behavior(up=rules(by_pods(1, 60)), down=rules(by_pods(1, 60), window_s=0))
    steps = simulate(hpa(pods_metric(10_000), replicas_max=20, behavior=slow), "7@0s,7@5m,5@5m", 600)
    assert scalings(steps) == [(0, 5), (60, 6), (120, 7), (300, 6), (360, 5)]


def test_starting_pods_do_not_cause_further_scale_up() -> None:
    steps = simulate(hpa(cpu(60)), "8", 120, start_up_s=60)
    assert [step.ready for step in steps] == [4, 4, 4, 4, 8, 8, 8, 8]
    assert scalings(steps) == [(0, 8)]


@pytest.mark.parametrize("metric", [cpu(60), pods_metric(10_000)])
def test_capacity_hides_excess_load(metric: MetricSpec) -> None:
    free = simulate(hpa(metric, replicas_max=20), "12", 120, replicas=2)
    bound = simulate(hpa(metric, replicas_max=20), "12", 120, replicas=2, capacity=1.5)
    assert scalings(free)[0] == (0, 4)
    assert scalings(bound)[0] == (0, 3), "2 pods at 150 %"
    assert summarize(free).lost == 0
    assert summarize(bound).lost > 0.4
    assert summarize(bound).worst == pytest.approx(6)


def test_startup_usage_affects_memory_but_not_cpu() -> None:
    def by(metric: MetricSpec, **model: Any) -> int:
        steps = simulate(hpa(metric, replicas_max=20), "8", 300, start_up_s=60, start_up_usage=5.0, **model)
        return summarize(steps).replicas_most

    assert by(cpu(60)) == 8
    assert by(resource_metric("memory", 60)) == 20
    assert by(resource_metric("memory", 60), capacity=1.0) == 4


def test_metric_resolution_delays_reaction() -> None:
    steps = simulate(hpa(pods_metric(10_000)), "4@0s,4@70s,8@70s", 300, resolution_s=60)
    assert scalings(steps)[0] == (120, 8), "measured at 60 s and at 120 s"


@pytest.mark.parametrize(
    "metric", [resource_metric("memory", average_milli=250), pods_metric(10_000), external_metric(average_milli=30_000)]
)
def test_samples_of_deleted_pods_are_dropped(metric: MetricSpec) -> None:
    at_once = behavior(down=rules(by_percent(100, 15), window_s=0))
    autoscaler = hpa(metric, behavior=at_once)
    steps = simulate(autoscaler, "8@0s,8@30s,4@30s", 360, start_up_s=300, resolution_s=60)
    assert scalings(steps)[-1] == (60, 4)
    assert [step.decision.error for step in steps if step.decision.error is not None] == []


def test_measurements_are_independent_of_sync_period() -> None:
    one = hpa(pods_metric(10_000), replicas_min=4, replicas_max=4)
    steps = simulate(one, "4", 360, noise=0.4, resolution_s=60)
    shown = [step.decision.metrics for step in steps]
    assert shown == [shown[at // 4 * 4] for at in range(len(shown))]
    every_other = simulate(one, "4", 360, noise=0.4, resolution_s=60, sync_period_s=120)
    assert [step.decision.metrics for step in every_other] == shown[::8]


@pytest.mark.parametrize(
    ("sync_period_s", "resolution_s", "duration_s", "syncs"), [(0.7, 0.7, 21, 30), (0.3, 0.1, 3, 10), (7, 13, 100, 15)]
)
def test_unaligned_periods(sync_period_s: float, resolution_s: float, duration_s: float, syncs: int) -> None:
    autoscaler = hpa(pods_metric(10_000), replicas_max=20)
    at_s = 3 * sync_period_s
    load = f"2@0s,2@{at_s:g}s,8@{at_s:g}s"
    model: dict[str, Any] = {
        "sync_period_s": sync_period_s,
        "resolution_s": resolution_s,
        "start_up_s": 2 * sync_period_s,
    }
    steps = simulate(autoscaler, load, duration_s, replicas=2, **model)
    assert len(steps) == syncs
    measured_ns = -(-ns(at_s) // ns(resolution_s)) * ns(resolution_s)
    first, _ = scalings(steps)[0]
    assert ns(first) == -(-measured_ns // ns(sync_period_s)) * ns(sync_period_s)
    [new] = [step for step in steps if step.t_ns == ns(first) + ns(2 * sync_period_s)]
    assert new.ready == 4
    assert summarize(steps).duration_s == pytest.approx(duration_s)


def test_overload_starts_above_110_percent() -> None:
    within = summarize(simulate(hpa(cpu(100), replicas_max=20), "11", 60, replicas=10))
    assert (within.short_s, within.scale_ups) == (0, 0)
    beyond = summarize(simulate(hpa(cpu(100), replicas_max=20), "11.5", 60, replicas=10))
    assert (beyond.short_s, beyond.scale_ups) == (30, 1)


def test_load_is_sampled_between_syncs() -> None:
    steps = simulate(hpa(cpu(60)), "2@0s,2@5s,8@7s,2@9s", 15, replicas=2)
    assert summarize(steps).worst == 4
    odd = summarize(simulate(hpa(cpu(60), replicas_max=1), "4", 3, replicas=1, sync_period_s=1.5, capacity=1.5))
    assert (odd.short_s, odd.duration_s, odd.lost) == pytest.approx((3, 3, 2.5 / 4))


def test_spare_capacity_does_not_offset_lost_load() -> None:
    summary = summarize(simulate(hpa(cpu(60), replicas_max=1), "1@0s,1@10s,3@10s", 20, replicas=1, capacity=1.5))
    assert summary.lost == pytest.approx(1.5 * 10 / (1 * 10 + 3 * 10))


def test_zero_load_without_pods_is_not_overload() -> None:
    summary = summarize(simulate(hpa(cpu(60)), "0", 60, replicas=0))
    assert (summary.worst, summary.short_s, summary.lost, summary.replicas_most) == (0, 0, 0, 0)


def test_summary_includes_initial_and_final_count() -> None:
    summary = summarize(simulate(hpa(pods_metric(10_000)), "4@0s,4@50s,8@50s", 62))
    assert (summary.replicas_least, summary.replicas_most) == (4, 8), "the last sync is at 60 s"
    assert summary.replicas_mean == pytest.approx((60 * 4 + 2 * 8) / 62)


def test_scale_to_zero_and_back() -> None:
    autoscaler = hpa(external_metric(average_milli=30_000), replicas_min=0, settings=settings(scale_to_zero=True))
    steps = simulate(autoscaler, "3@0s,3@1m,0@1m,0@10m,2@10m", 900, replicas=3)
    assert scalings(steps) == [(345, 0), (600, 2)]
    assert summarize(steps).worst is None, "for a while there is load and no pod is ready"
    by_value = hpa(external_metric(value_milli=100), replicas_min=0, settings=settings(scale_to_zero=True))
    assert scalings(simulate(by_value, "3@0s,3@1m,0@1m,0@10m,2@10m", 900, replicas=3)) == [(345, 0), (600, 2)]


def test_initial_zero_replicas_pauses_scaling() -> None:
    steps = simulate(hpa(cpu(60)), "3", 60, replicas=0)
    assert {step.decision.path for step in steps} == {Path.PAUSED}


def test_unknown_metric_does_not_block_scale_up() -> None:
    steps = simulate(hpa(cpu(60), unknown_metric()), "8", 60)
    assert scalings(steps) == [(0, 8)]


def test_reversals_count_direction_changes() -> None:
    steps = simulate(hpa(cpu(60), settings=settings(downscale_stabilization_s=0)), "2~8/10m", 1_200, replicas=2)
    summary = summarize(steps)
    assert summary.reversals == 3, "up, down, up, down"
    assert summary.pod_hours == pytest.approx(summary.replicas_mean / 3)
