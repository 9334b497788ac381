"""Load curves and load models."""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from controller.api.selectors import LabelSelector, LabelSelectorRequirement
from controller.api.spec import (
    ExternalMetric,
    MetricIdentifier,
    ObjectMetric,
    PodsMetric,
    Reference,
    ResourceMetric,
    Target,
)
from lab.load import (
    CurveSpec,
    ExternalSeries,
    LoadStats,
    PodCounters,
    PointSpec,
    Queue,
    Service,
    WaveSpec,
    build_default_load,
    build_matching_labels,
    compute_metric_value,
    compute_usage,
    drain,
    serve,
)

RATE = CurveSpec(points=(PointSpec("0s", 1),))


@pytest.mark.parametrize(
    ("curve", "values"),
    [
        (CurveSpec(wave=WaveSpec(10, 30, "60s")), {0: 10, 15: 20, 30: 30, 45: 20, 60: 10}),
        (CurveSpec(points=(PointSpec("10s", 0), PointSpec("20s", 100))), {0: 0, 10: 0, 15: 50, 20: 100, 1000: 100}),
        (CurveSpec(points=(PointSpec("0s", 0), PointSpec("10s", 10)), repeat=True), {0: 0, 5: 5, 12: 2, 25: 5}),
        (
            CurveSpec(points=(PointSpec("0s", 1), PointSpec("10s", 1), PointSpec("10s", 9), PointSpec("20s", 9))),
            {9: 1, 10: 9, 30: 9},
        ),
        (CurveSpec(wave=WaveSpec(-10, 0, "60s")), {0: 0, 30: 0}),
    ],
)
def test_curve_values(curve: CurveSpec, values: dict[float, float]) -> None:
    assert {at_s: pytest.approx(curve.value(at_s)) for at_s in values} == values


def test_noise_is_bounded_and_reproducible() -> None:
    curve = CurveSpec(points=(PointSpec("0s", 100),), noise=0.1)
    values = [curve.value(second, "web") for second in range(200)]
    assert values == [curve.value(second, "web") for second in range(200)]
    assert all(90 <= value <= 110 for value in values)
    assert len(set(values)) > 100
    assert values != [curve.value(second, "api") for second in range(200)]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({}, "exactly one"),
        ({"wave": WaveSpec(0, 1, "60s"), "points": (PointSpec("0s", 1),)}, "exactly one"),
        ({"wave": WaveSpec(0, 1, "0s")}, "period"),
        ({"wave": WaveSpec(0, 1, "often")}, "duration"),
        ({"points": (PointSpec("9s", 1), PointSpec("3s", 1))}, "sorted"),
        ({"points": (PointSpec("0s", 1),), "repeat": True}, "repeat"),
        ({"points": (PointSpec("0s", 1),), "noise": 1.5}, "noise"),
    ],
)
def test_invalid_curve_is_rejected(arguments: dict[str, Any], message: str) -> None:
    with pytest.raises(ValueError, match=message):
        CurveSpec(**arguments)


def pod(limit: str | None = None, requests: dict[str, str] | None = None) -> dict[str, Any]:
    resources = {"requests": requests or {}, "limits": {"cpu": limit} if limit else {}}
    return {"metadata": {"name": "a"}, "spec": {"containers": [{"name": "app", "resources": resources}]}}


def test_service_distributes_requests_over_ready_pods() -> None:
    service = Service(RATE, cpu_per_request="10m", idle_cpu="50m", start_up_cpu="200m")
    works = [PodCounters(), PodCounters(), PodCounters()]
    total = LoadStats()
    serve(service, 40, 2.0, [(pod(), True, works[0]), (pod(), True, works[1]), (pod(), False, works[2])], total)
    assert [work.requests for work in works] == [40, 40, 0]
    assert [work.cpu_s for work in works] == pytest.approx([0.5, 0.5, 0.5])
    assert (total.offered, total.unserved) == (80, 0)


def test_requests_beyond_cpu_limit_are_unserved() -> None:
    service = Service(RATE, cpu_per_request="10m", idle_cpu="0")
    work = PodCounters()
    total = LoadStats()
    serve(service, 100, 1.0, [(pod(limit="500m"), True, work)], total)
    assert (work.cpu_s, work.requests, total.unserved) == (0.5, 50, 50)
    serve(service, 100, 1.0, [], total)
    assert total.unserved == 150


@settings(max_examples=20)
@given(
    moments=st.lists(st.tuples(st.floats(0, 100), st.floats(0.01, 5), st.integers(0, 5)), max_size=30),
    per_pod=st.floats(0, 50),
)
def test_queue_conserves_items(moments: list[tuple[float, float, int]], per_pod: float) -> None:
    queue = Queue(RATE, per_pod, ExternalSeries("backlog"))
    works = [PodCounters() for _ in range(5)]
    total = LoadStats()
    for rate, step_s, ready in moments:
        before = [work.requests for work in works]
        drain(queue, rate, step_s, [(pod(), index < ready, work) for index, work in enumerate(works)], total)
        done = [work.requests - known for work, known in zip(works, before, strict=True)]
        assert all(0 <= amount <= per_pod * step_s + 1e-6 for amount in done)
        assert done[ready:] == [0] * (5 - ready)
    assert total.backlog >= 0
    assert sum(work.requests for work in works) + total.backlog == pytest.approx(total.offered, abs=1e-6)


def test_equivalent_load_scales_metric_targets() -> None:
    cpu = ResourceMetric("cpu", Target(average_utilization=60))
    assert compute_usage([cpu], pod(requests={"cpu": "500m"}), 3, 3)["app"]["cpu"] == pytest.approx(0.3)
    memory = ResourceMetric("memory", Target(average_value_milli=100_000))
    assert compute_usage([memory], pod(), 6, 3)["app"]["memory"] == pytest.approx(200)
    name = MetricIdentifier("m")
    average = Target("AverageValue", average_value_milli=10_000)
    assert compute_metric_value(PodsMetric(name, average), 6, 3) == 20
    assert compute_metric_value(ExternalMetric(name, average), 6, 3) == 60
    total = ObjectMetric(name, Reference("Service", "a"), Target("Value", value_milli=10_000, average_value_milli=1))
    assert compute_metric_value(total, 6, 3) == 20
    assert compute_metric_value(total, 6, 0) == 60, "from zero pods the ratio is the load"


def test_default_load_spans_replica_range() -> None:
    curve = build_default_load({"minReplicas": 2, "maxReplicas": 10}).pods
    values = [curve.value(at_s) for at_s in range(0, 600, 10)]
    assert min(values) < 2
    assert 8 < max(values) < 10
    pinned = build_default_load({"maxReplicas": 1}).pods
    assert max(pinned.value(at_s) for at_s in range(0, 600, 10)) > 1


def test_label_values_satisfy_selector() -> None:
    expressions = (
        LabelSelectorRequirement("a", "In", ("x", "y")),
        LabelSelectorRequirement("b", "Exists"),
        LabelSelectorRequirement("c", "DoesNotExist"),
    )
    labels = build_matching_labels(LabelSelector((("d", "1"),), expressions))
    assert labels == {"a": "x", "b": "any", "d": "1"}
    assert build_matching_labels(None) == {}
