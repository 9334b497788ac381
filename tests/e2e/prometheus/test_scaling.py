"""Scale on application metrics from a real Prometheus, directly and through prometheus-adapter."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest
import pytest_asyncio

from tests.e2e.prometheus.exporter import Exporter
from tests.e2e.prometheus.programs import Prometheus, adapter
from tests.support.cluster import autoscalers
from tests.support.cluster.aggregation import register_metrics_apis
from tests.support.cluster.api_client import CONNECTION_ERRORS
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.metrics_server import Fault, MetricsApi
from tests.support.cluster.namespaces import create_namespace
from tests.support.cluster.roles import install_controller_rbac
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload import WorkloadSimulator
from tests.support.cluster.workload_kinds import DEPLOYMENT

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from tests.support.cluster.metrics_server import MetricsServer


pytestmark = pytest.mark.usefixtures("controller_rbac")

RULES = """\
rules:
- seriesQuery: app_sessions{namespace!="",pod!=""}
  resources: {template: <<.Resource>>}
  name: {as: sessions}
  metricsQuery: sum(<<.Series>>{<<.LabelMatchers>>}) by (<<.GroupBy>>)
externalRules:
- seriesQuery: app_backlog{namespace!=""}
  resources: {template: <<.Resource>>}
  name: {as: backlog}
  metricsQuery: sum(<<.Series>>{<<.LabelMatchers>>})
"""
_OUTAGE_SYNCS = 3


class Environment:
    """An exporter and a controller, connected through a real Prometheus."""

    def __init__(self, exporter: Exporter, prometheus: Prometheus, controller: ControllerProcess) -> None:
        self.exporter = exporter
        self.prometheus = prometheus
        self.controller = controller


@pytest_asyncio.fixture(loop_scope="session")
async def env(control_plane: ControlPlane, tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Environment]:
    await control_plane.ensure_running()
    directory = tmp_path_factory.mktemp("scene")
    rules = directory / "rules.yaml"
    rules.write_text(RULES)
    log = control_plane.files.logs / "scraping-prometheus.log"
    async with Exporter.serving() as exporter, Prometheus.start(directory, log, exporter.configuration()) as prometheus:
        flags = (
            "--metrics-source=custom=api",
            "--metrics-source=custom=prometheus",
            "--metrics-source=external=prometheus",
            f"--prometheus-url={prometheus.url}",
            f"--prometheus-rules={rules}",
            "--prometheus-timeout=2s",
            "--metrics-relist-interval=1s",
        )
        async with ControllerProcess.start(control_plane, "asks-prometheus", *flags) as controller:
            yield Environment(exporter, prometheus, controller)


async def _wait_active(plane: ControlPlane, namespace: str, expected: tuple[str, str]) -> dict[str, Any]:
    """Wait for a ScalingActive status and reason, and return the HPA."""
    return await _wait_condition(plane, namespace, "ScalingActive", expected)


async def _wait_condition(plane: ControlPlane, namespace: str, name: str, expected: tuple[str, str]) -> dict[str, Any]:

    async def check() -> dict[str, Any] | None:
        found = await plane.admin.get(autoscalers.path(namespace, "web"))
        return found if autoscalers.conditions(found).get(name) == expected else None

    found = await wait_until(check, f"{name} {expected}", timeout_s=20.0)
    assert found is not None
    return found


async def test_custom_metric_falls_back_to_prometheus(
    control_plane: ControlPlane, metrics_server: MetricsServer, namespace: str, env: Environment
) -> None:
    admin = control_plane.admin
    await admin.create(DEPLOYMENT.path(namespace), DEPLOYMENT.manifest("web", 2))
    with metrics_server.failing(MetricsApi.CUSTOM, Fault.NOT_FOUND, namespace):
        await _assert_scales_on_sessions(control_plane, namespace, env)


async def _assert_scales_on_sessions(control_plane: ControlPlane, namespace: str, env: Environment) -> None:
    admin = control_plane.admin
    async with WorkloadSimulator(admin, DEPLOYMENT, namespace, "web") as workload:
        await workload.wait_for_replicas(2)
        names = [pod["metadata"]["name"] for pod in await workload.pods()]
        neighbour = 'app_sessions{namespace="other-team",pod="web-0"} 1000'
        own = [f'app_sessions{{namespace="{namespace}",pod="{name}"}} 17.5' for name in names]
        env.exporter.lines = [neighbour, *own]
        metric = autoscalers.pods("sessions", averageValue="10")
        reference = autoscalers.reference(DEPLOYMENT, "web")
        await admin.create(autoscalers.path(namespace), autoscalers.manifest("web", reference, [metric]))
        # 35 sessions need four pods. The new pods have no samples and count as idle.
        await workload.wait_for_replicas(4)
        env.exporter.lines = [neighbour] + [
            f'app_sessions{{namespace="{namespace}",pod="{pod["metadata"]["name"]}"}} 6'
            for pod in await workload.pods()
        ]
        await workload.wait_for_replicas(3)
        status = (await admin.get(autoscalers.path(namespace, "web")))["status"]
        assert status["currentMetrics"][0]["pods"]["metric"] == {"name": "sessions"}


@pytest.mark.needs_go
async def test_scales_through_prometheus_adapter(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    """Use a separate control plane, because APIServices are cluster-scoped."""
    directory = tmp_path_factory.mktemp("through-adapter")
    stored = directory / "stored"
    rules = directory / "rules.yaml"
    stored.mkdir()
    rules.write_text(RULES)
    (directory / "plane").mkdir()
    async with (
        ControlPlane.start(directory / "plane") as plane,
        Exporter.serving() as exporter,
        Prometheus.start(stored, plane.files.logs / "prometheus.log", exporter.configuration()) as prometheus,
    ):
        await install_controller_rbac(plane.admin)
        namespace = await create_namespace(plane.admin, "adapter")
        await plane.admin.create(DEPLOYMENT.path(namespace), DEPLOYMENT.manifest("web", 2))
        async with WorkloadSimulator(plane.admin, DEPLOYMENT, namespace, "web") as workload:
            await workload.wait_for_replicas(2)
            names = [pod["metadata"]["name"] for pod in await workload.pods()]
            exporter.lines = [f'app_sessions{{namespace="{namespace}",pod="{name}"}} 17.5' for name in names]
            exporter.lines.append(f'app_backlog{{namespace="{namespace}"}} 1')
            async with (
                adapter(plane, rules, prometheus.url, "adapter", service=True) as url,
                ControllerProcess.start(plane, "asks-the-api"),
            ):
                port = int(url.rpartition(":")[2])
                await register_metrics_apis(plane.admin, port, plane.files.authority, [(MetricsApi.CUSTOM, "v1beta2")])
                metric = autoscalers.pods("sessions", averageValue="10")
                reference = autoscalers.reference(DEPLOYMENT, "web")
                manifest = autoscalers.manifest("web", reference, [metric])
                await plane.admin.create(autoscalers.path(namespace), manifest)
                await workload.wait_for_replicas(4)


async def test_prometheus_outage_does_not_change_replicas(
    control_plane: ControlPlane, namespace: str, env: Environment
) -> None:
    admin = control_plane.admin
    await admin.create(DEPLOYMENT.path(namespace), DEPLOYMENT.manifest("web", 2))
    backlog = f'app_backlog{{namespace="{namespace}",queue="orders"}}'
    env.exporter.lines = [f"{backlog} 40", 'app_backlog{namespace="other-team",queue="orders"} 1000']
    async with WorkloadSimulator(admin, DEPLOYMENT, namespace, "web") as workload:
        await workload.wait_for_replicas(2)
        metric = autoscalers.external("backlog", averageValue="10")
        reference = autoscalers.reference(DEPLOYMENT, "web")
        behavior = {"scaleDown": {"stabilizationWindowSeconds": 300}}
        manifest = autoscalers.manifest("web", reference, [metric], behavior=behavior)
        await admin.create(autoscalers.path(namespace), manifest)
        await workload.wait_for_replicas(4)
        await _wait_active(control_plane, namespace, ("True", "ValidMetricFound"))

        await env.prometheus.process.stop()
        lost = await _wait_active(control_plane, namespace, ("False", "FailedGetExternalMetric"))
        assert env.prometheus.url in autoscalers.message(lost, "ScalingActive")
        await env.controller.wait_for_syncs(_OUTAGE_SYNCS)
        assert await _replicas(control_plane, namespace) == 4

        # Prometheus returns with a value of zero. The stabilization window must still apply.
        env.exporter.lines = [f"{backlog} 0"]
        await env.prometheus.start_process()
        await _wait_condition(control_plane, namespace, "AbleToScale", ("True", "ScaleDownStabilized"))
        await env.controller.wait_for_syncs(_OUTAGE_SYNCS)
        assert await _replicas(control_plane, namespace) == 4
        env.exporter.lines = [f"{backlog} 55"]
        await workload.wait_for_replicas(6)
        assert await _wait_for_rescales(control_plane, namespace) == [4, 6]


async def _replicas(plane: ControlPlane, namespace: str) -> int:
    target = await plane.admin.get(DEPLOYMENT.path(namespace, "web"))
    return int(target["spec"]["replicas"])


async def _wait_for_rescales(plane: ControlPlane, namespace: str) -> list[int]:
    """Wait for two SuccessfulRescale events and return the new sizes in order."""

    async def get_sizes() -> list[int]:
        events = await autoscalers.list_events(plane.admin, namespace, "web")
        return [
            int(event["message"].partition(";")[0].rpartition(" ")[2])
            for event in events
            if event["reason"] == "SuccessfulRescale"
        ]

    async def both() -> list[int] | None:
        found = await get_sizes()
        return found if len(found) > 1 else None

    found = await wait_until(both, "events of both changes", timeout_s=10.0, ignoring=CONNECTION_ERRORS)
    assert found is not None
    return found
