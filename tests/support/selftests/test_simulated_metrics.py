"""Converting a simulated load to metric readings."""

import pytest

from controller.algorithm.details import PerPodDetails
from controller.algorithm.result import Decision, Proposal
from controller.api.spec import MetricSpec
from tests.support.builders import container_metric, cpu, external_metric, hpa, pods_metric, resource_metric
from tests.support.simulation.curve import MINUTE_NS, parse_curve
from tests.support.simulation.loads import build_model
from tests.support.simulation.loop import Simulation
from tests.support.simulation.model import Demand, WorkloadModel


def get_ratio(decision: Decision) -> float:
    assert decision.evaluation is not None
    [result] = decision.evaluation.results
    assert isinstance(result, Proposal)
    details = result.details
    return details.usage.ratio if isinstance(details, PerPodDetails) else details.ratio


@pytest.mark.parametrize(
    ("metric", "expected"),
    [
        (cpu(60), 1.25),
        (container_metric("app", 60), 1.25),
        (resource_metric("memory", 60), 2),
        (pods_metric(1_000, name="cpu"), 2),
        (external_metric(average_milli=1_000), 2),
    ],
)
def test_only_resource_cpu_is_averaged(metric: MetricSpec, expected: float) -> None:
    model = build_model(hpa(metric), parse_curve("4@45s,8@45s"), resolution_ns=MINUTE_NS)
    *_, last = Simulation(hpa(metric), model, 4).steps(MINUTE_NS + 1)
    assert get_ratio(last.decision) == expected


def test_each_metric_uses_its_own_load_and_request() -> None:
    requests = {"cpu": 2, "app/cpu": 0.5, "proxy/memory": 4}
    loads = {key: Demand(curve=parse_curve("1"), request=size, target=1, capacity=9) for key, size in requests.items()}
    autoscaler = hpa(cpu(60), container_metric("app", 60), container_metric("proxy", 60, name="memory"))
    [step] = Simulation(autoscaler, WorkloadModel(loads=loads), 1).steps(1)
    assert [status.average_utilization for status in step.decision.metrics] == [50, 200, 25]


def test_noise_is_symmetric_and_bounded() -> None:
    autoscaler = hpa(cpu(100), replicas_max=1)
    steps = Simulation(autoscaler, build_model(autoscaler, parse_curve("1"), noise=0.25), 1).steps(30 * MINUTE_NS)
    measured = [get_ratio(step.decision) for step in steps]
    assert 0.75 <= min(measured) < 0.8
    assert 1.2 < max(measured) <= 1.25
