"""Converting a simulated load to metric readings."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from controller.analysis.simulation.curve import SETTLE_NS, parse_curve
from controller.analysis.simulation.meter import Meter, WorkloadModel
from controller.analysis.simulation.workload import Workload
from controller.api.observed import ExternalReading, ObjectReading, PodsReading, ReadFailure, Reading, ResourceReading
from controller.api.spec import MetricSpec
from tests.support.builders import (
    container_metric,
    cpu,
    external_metric,
    object_metric,
    pods_metric,
    resource_metric,
    unknown_metric,
)

SECOND_NS = 10**9
MINUTE_NS = 60 * SECOND_NS
GIBIBYTE_MILLI = 2**30 * 1_000

# A load of one pod produces 1,000 milli-units of each metric.
KINDS: dict[str, MetricSpec] = {
    "cpu": cpu(average_milli=1_000),
    "memory": resource_metric("memory", average_milli=1_000),
    "container": container_metric("app", average_milli=1_000),
    "pods": pods_metric(1_000),
    "object": object_metric(average_milli=1_000),
    "external": external_metric(average_milli=1_000),
}
each_kind = pytest.mark.parametrize("metric", KINDS.values(), ids=KINDS)


def no_noise(_: str) -> float:
    return 0.5


def counting() -> Callable[[str], float]:
    numbers: Iterator[int] = iter(range(100))
    return lambda _: next(numbers) / 100


def make_model(load: str, **fields: Any) -> WorkloadModel:
    return WorkloadModel(loads={"": parse_curve(load)}, **fields)


def measure(
    *metrics: MetricSpec, model: WorkloadModel, at_ns: int = 0, uniform: Callable[[str], float] = no_noise
) -> tuple[Reading, ...]:
    """Measure a workload of four ready pods."""
    meter = Meter(metrics, model, 0, uniform)
    return meter.measure(Workload(meter.requests(), 4, model.start_up_ns), at_ns)


def total_milli(reading: Reading) -> int:
    match reading:
        case ResourceReading(items=items):
            return sum(sum(container.usage_milli.values()) for item in items for container in item.containers)
        case PodsReading(samples=samples):
            return sum(sample.value_milli for sample in samples.values())
        case ObjectReading(value_milli=value_milli):
            return value_milli
        case ExternalReading(values_milli=values_milli):
            return sum(values_milli)
        case ReadFailure():
            raise AssertionError(reading)


@pytest.mark.parametrize(
    ("metric", "expected_milli"),
    [
        (cpu(average_milli=1_000), 5_000),
        (container_metric("app", average_milli=1_000), 5_000),
        (resource_metric("memory", average_milli=1_000), 8_000),
        (container_metric("app", average_milli=1_000, name="memory"), 8_000),
        (pods_metric(1_000, name="cpu"), 8_000),
        (external_metric(average_milli=1_000, name="cpu"), 8_000),
    ],
)
def test_only_resource_cpu_is_averaged(metric: MetricSpec, expected_milli: int) -> None:
    model = make_model("4@0s,4@45s,8@45s", resolution_ns=MINUTE_NS)
    [reading] = measure(metric, model=model, at_ns=MINUTE_NS)
    assert total_milli(reading) == expected_milli


@pytest.mark.parametrize(
    ("kind", "name"), list(zip(KINDS, ("cpu", "memory", "cpu", "requests", "hits", "backlog"), strict=True))
)
def test_named_load_overrides_default(kind: str, name: str) -> None:
    metric = KINDS[kind]
    model = WorkloadModel(loads={"": parse_curve("4"), name: parse_curve("8"), "other": parse_curve("12")})
    [reading] = measure(metric, model=model)
    assert total_milli(reading) == 8_000
    [reading] = measure(metric, model=make_model("4"))
    assert total_milli(reading) == 4_000


@each_kind
@pytest.mark.parametrize(("number", "expected_milli"), [(0.0, 3_000), (0.5, 4_000), (1.0, 5_000)])
def test_noise_is_symmetric_and_bounded(metric: MetricSpec, number: float, expected_milli: int) -> None:
    [reading] = measure(metric, model=make_model("4", noise=0.25), uniform=lambda _: number)
    assert total_milli(reading) == expected_milli


def test_each_metric_has_its_own_noise_stream() -> None:
    keys: list[str] = []

    def uniform(metric: str) -> float:
        keys.append(metric)
        return 0.5

    metrics = (cpu(60), resource_metric("memory", 60), container_metric("app", 60), *KINDS.values(), pods_metric(1))
    measure(*metrics, model=make_model("4"), uniform=uniform)
    assert len(set(keys)) == 6


def test_skip_consumes_noise() -> None:
    model, metrics = make_model("4", noise=0.5), tuple(KINDS.values())
    reading, skipping = (Meter(metrics, model, 0, counting()) for _ in range(2))
    workload = Workload(reading.requests(), 4, 0)
    first = reading.measure(workload, 0)
    skipping.skip()
    assert reading.measure(workload, 0) == skipping.measure(workload, 0) != first


@pytest.mark.parametrize(
    ("metric", "each_milli"),
    [
        (cpu(60), 600),
        (resource_metric("memory", 70), GIBIBYTE_MILLI * 7 // 10),
        (container_metric("app", 60), 600),
    ],
)
def test_utilization_is_relative_to_request(metric: MetricSpec, each_milli: int) -> None:
    [reading] = measure(metric, model=make_model("4"))
    assert total_milli(reading) == 4 * each_milli


def test_pod_usage_is_split_across_containers() -> None:
    metrics = (cpu(60), container_metric("app", 60), container_metric("sidecar", 50), cpu(average_milli=900))
    meter = Meter(metrics, make_model("4"), 0, no_noise)
    containers = meter.requests().containers
    assert [(each.name, dict(each.requests_nano)) for each in containers] == [
        ("app", {"cpu": 10**9}),
        ("sidecar", {"cpu": 10**9}),
    ]
    in_percent, app, sidecar, by_value = measure(*metrics, model=make_model("4"))
    assert _used(in_percent) == {"app": 600, "sidecar": 600}
    assert (_used(app), _used(sidecar)) == ({"app": 600}, {"sidecar": 500})
    assert _used(by_value) == {"app": 450, "sidecar": 450}


def _used(reading: Reading) -> dict[str, int]:
    """Return the first pod's CPU usage by container."""
    assert isinstance(reading, ResourceReading)
    return {container.name: container.usage_milli["cpu"] for container in reading.items[0].containers}


def test_startup_usage_is_capped_by_capacity() -> None:
    metric = resource_metric("memory", average_milli=1_000)
    meter = Meter((metric,), make_model("2", start_up_usage=5.0, capacity=1.5), 0, no_noise)
    workload = Workload(meter.requests(), 2, MINUTE_NS)
    workload.scale(3, 0)
    [reading] = meter.measure(workload, SECOND_NS)
    assert total_milli(reading) == 2 * 1_000 + 1_500


def test_unknown_metric_type_fails() -> None:
    [known, unknown] = measure(cpu(60), unknown_metric(), model=make_model("4"))
    assert isinstance(known, ResourceReading)
    assert isinstance(unknown, ReadFailure)


def test_default_duration_covers_longest_curve() -> None:
    model = WorkloadModel(loads={"": parse_curve("4@0s,8@20m"), "cpu": parse_curve("4")})
    assert model.end_ns == 20 * MINUTE_NS + SETTLE_NS
