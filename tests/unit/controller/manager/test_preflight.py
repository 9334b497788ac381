"""Preflight findings and their logging."""

import asyncio
from collections.abc import Iterable, Sequence

import msgspec
import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from controller.api.objects import HorizontalPodAutoscaler
from controller.api.spec import Behavior, Gates, Policy, Rules, Settings, UnknownMetric
from controller.api.status import Condition, MetricStatus, Status
from controller.kube.discovery import ServerInfo
from controller.kube.errors import TransportError
from controller.manager.preflight import CHECK_INTERVAL_S, PreflightChecks, check_cluster
from controller.metrics.options import FAMILIES
from tests.support.control_loop.objects import BACKLOG, CPU, HITS, REQUESTS_PER_POD, autoscaler

ALL_APIS = frozenset(
    {
        "apps/v1",
        "autoscaling/v2",
        "metrics.k8s.io/v1beta1",
        "custom.metrics.k8s.io/v1beta1",
        "external.metrics.k8s.io/v1beta1",
    }
)
HEALTHY = ServerInfo("v1.36.3", ALL_APIS)
DEFAULT_GATES = Gates()


def problems(
    cluster: ServerInfo = HEALTHY,
    autoscalers: Iterable[HorizontalPodAutoscaler] = (),
    gates: Gates = DEFAULT_GATES,
    from_apis: Sequence[str] = FAMILIES,
) -> dict[str, str]:
    found = check_cluster(cluster, list(autoscalers), gates, from_apis)
    return {name: finding.text for name, finding in found.items() if finding.severity == "problem"}


def test_missing_api_is_ignored_if_another_source_serves_the_metric() -> None:
    cluster = without("external.metrics.k8s.io/v1beta1")
    hpa = autoscaler(BACKLOG)
    assert "external.metrics.k8s.io" in problems(cluster, [hpa])
    assert problems(cluster, [hpa], from_apis=("resource", "custom")) == {}
    active = Condition("ScalingActive", "True", "ValidMetricFound", "", 0)
    served_elsewhere = autoscaler(BACKLOG, status=Status(metrics=(MetricStatus("External"),), conditions=(active,)))
    assert problems(cluster, [served_elsewhere]) == {}


@pytest.mark.parametrize(("namespace", "is_reported"), [("shop", False), ("other", True)])
def test_configured_query_needs_no_api(namespace: str, *, is_reported: bool) -> None:
    hpa = replace(autoscaler(BACKLOG), namespace="shop")
    cluster = without("external.metrics.k8s.io/v1beta1")
    found = check_cluster(cluster, [hpa], DEFAULT_GATES, FAMILIES, {namespace: {BACKLOG.metric.name: "sum(depth)"}})
    assert ("external.metrics.k8s.io" in found) == is_reported


def without(*served: str) -> ServerInfo:
    return ServerInfo("v1.36.3", ALL_APIS - set(served))


def test_healthy_cluster_has_no_problems() -> None:
    everything = autoscaler(CPU, BACKLOG, HITS, REQUESTS_PER_POD, UnknownMetric("New"))
    assert problems(HEALTHY, [everything, autoscaler(name="plain", replicas_min=None)]) == {}


def test_server_and_emulated_versions_are_reported() -> None:
    [finding] = check_cluster(ServerInfo("v1.38.0-eks-1", ALL_APIS), [], Gates(version="1.37"), FAMILIES).values()
    assert "v1.38.0-eks-1" in finding.text
    assert "1.37" in finding.text


def test_missing_autoscaling_v2_is_a_problem() -> None:
    assert "--runtime-config" in problems(without("autoscaling/v2"))["server"]


@pytest.mark.parametrize(
    ("metric", "missing", "remedy"),
    [
        (CPU, "metrics.k8s.io/v1beta1", "metrics-server"),
        (REQUESTS_PER_POD, "custom.metrics.k8s.io/v1beta1", "kubectl hpa doctor"),
        (HITS, "custom.metrics.k8s.io/v1beta1", "kubectl hpa doctor"),
        (BACKLOG, "external.metrics.k8s.io/v1beta1", "kubectl hpa doctor"),
    ],
)
def test_missing_metrics_api_is_a_problem_only_if_used(metric: object, missing: str, remedy: str) -> None:
    group = missing.partition("/")[0]
    assert problems(without(missing)) == {}
    assert isinstance(metric, type(CPU) | type(HITS) | type(BACKLOG) | type(REQUESTS_PER_POD))
    message = problems(without(missing), [autoscaler(metric)])[group]
    assert "1 HPA (shop/web)" in message
    assert remedy in message


def test_either_custom_metrics_version_is_accepted() -> None:
    newer = ServerInfo("v1.36.3", ALL_APIS - {"custom.metrics.k8s.io/v1beta1"} | {"custom.metrics.k8s.io/v1beta2"})
    assert problems(newer, [autoscaler(HITS)]) == {}


def test_long_hpa_list_is_abbreviated() -> None:
    several = [autoscaler(BACKLOG, name=f"worker-{index}") for index in range(5)]
    message = problems(without("external.metrics.k8s.io/v1beta1"), several)["external.metrics.k8s.io"]
    assert "5 HPAs (shop/worker-0, shop/worker-1, shop/worker-2 and 2 more)" in message


def test_fields_behind_disabled_gates_are_reported() -> None:
    rules = Rules(0, (Policy("Pods", 4, 15),))
    tolerant = Behavior(msgspec.structs.replace(rules, tolerance=0.05), rules)
    several = [autoscaler(BACKLOG, replicas_min=0), autoscaler(name="tolerant", behavior=tolerant)]
    off = Gates(scale_to_zero=False, configurable_tolerance=False)
    found = problems(HEALTHY, several, off)
    assert "--feature-gates=HPAScaleToZero=true" in found["HPAScaleToZero"]
    assert "--feature-gates=HPAConfigurableTolerance=true" in found["HPAConfigurableTolerance"]
    assert problems(HEALTHY, several, Gates(scale_to_zero=True, configurable_tolerance=True)) == {}


class Server:
    """A fake source of server information that can be made to fail."""

    def __init__(self) -> None:
        self.cluster = HEALTHY
        self.error: Exception | None = None

    async def read(self) -> ServerInfo:
        if self.error:
            raise self.error
        return self.cluster


@pytest.mark.looptime
async def test_findings_are_logged_when_they_appear_and_resolve() -> None:
    server = Server()
    known = [autoscaler(BACKLOG)]
    filled = asyncio.Event()
    server.cluster = without("external.metrics.k8s.io/v1beta1")
    hpas: list[HorizontalPodAutoscaler] = []
    checks = PreflightChecks(server.read, hpas, Settings, FAMILIES)

    async def fill() -> None:
        await filled.wait()

    with capture_logs() as logs:
        task = asyncio.create_task(checks.run(fill))
        await asyncio.sleep(1)
        assert [line["finding"] for line in logs] == ["server"]
        hpas += known
        filled.set()
        await asyncio.sleep(1)
        assert [line["finding"] for line in logs] == ["server", "external.metrics.k8s.io"]
        await asyncio.sleep(3 * CHECK_INTERVAL_S)
        assert len(logs) == 2
        server.cluster = HEALTHY
        await asyncio.sleep(CHECK_INTERVAL_S)
        assert (logs[2]["log_level"], logs[2]["finding"]) == ("info", "external.metrics.k8s.io")
        task.cancel()
        await asyncio.wait([task])
    assert [line[:10] for line in list(map(str, checks.get_health_notes()))] == ["[i]server:"]


@pytest.mark.parametrize("error", [TransportError("connection refused"), RuntimeError("bug")])
async def test_failed_check_keeps_previous_findings(error: Exception) -> None:
    server = Server()
    checks = PreflightChecks(server.read, [], Settings, FAMILIES)
    await checks.check()
    before = list(map(str, checks.get_health_notes()))
    server.error = error
    await checks.check()
    assert list(map(str, checks.get_health_notes())) == before != []
