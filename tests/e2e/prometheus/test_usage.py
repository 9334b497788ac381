"""Scale on cAdvisor CPU metrics from Prometheus, using `resourceRules` instead of metrics-server."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.e2e.prometheus.exporter import Exporter
from tests.e2e.prometheus.programs import Prometheus
from tests.support.cluster import autoscalers
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload import WorkloadSimulator
from tests.support.cluster.workload_kinds import DEPLOYMENT

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.support.cluster.control_plane import ControlPlane

pytestmark = pytest.mark.usefixtures("controller_rbac")

# Typical prometheus-adapter rules, with a short window.
RULES = """\
resourceRules:
  cpu:
    containerQuery: |
      sum by (<<.GroupBy>>) (rate(container_cpu_usage_seconds_total{container!="",<<.LabelMatchers>>}[5s]))
    resources: {overrides: {namespace: {resource: namespace}, pod: {resource: pod}}}
    containerLabel: container
  memory:
    containerQuery: |
      sum by (<<.GroupBy>>) (container_memory_working_set_bytes{container!="",<<.LabelMatchers>>})
    resources: {overrides: {namespace: {resource: namespace}, pod: {resource: pod}}}
    containerLabel: container
  window: 5s
"""


async def test_scales_on_cpu_from_prometheus(
    control_plane: ControlPlane, namespace: str, tmp_path_factory: pytest.TempPathFactory
) -> None:
    await control_plane.ensure_running()
    directory = tmp_path_factory.mktemp("usage")
    rules = directory / "rules.yaml"
    rules.write_text(RULES)
    admin = control_plane.admin
    log = control_plane.files.logs / "prometheus-with-usage.log"
    flags = ("--metrics-source=resource=prometheus", f"--prometheus-rules={rules}", "--prometheus-timeout=5s")
    await admin.create(DEPLOYMENT.path(namespace), DEPLOYMENT.manifest("web", 2, requests={"cpu": "100m"}))
    async with (
        Exporter.serving() as exporter,
        Prometheus.start(directory, log, exporter.configuration()) as prometheus,
        ControllerProcess.start(control_plane, "usage-from-prometheus", *flags, f"--prometheus-url={prometheus.url}"),
        WorkloadSimulator(admin, DEPLOYMENT, namespace, "web") as workload,
    ):
        await workload.wait_for_replicas(2)
        _use(exporter, namespace, await _names(workload), cores=0.1)
        # rate() starts near zero, which would cause a scale-down.
        await wait_until(lambda: _rates(prometheus, 2, 0.09), "whole rates", timeout_s=30.0)
        reference = autoscalers.reference(DEPLOYMENT, "web")
        metric = autoscalers.resource("cpu", averageUtilization=50)
        await admin.create(autoscalers.path(namespace), autoscalers.manifest("web", reference, [metric]))
        # Utilization is 100% against a target of 50%.
        await workload.wait_for_replicas(4)
        _use(exporter, namespace, await _names(workload), cores=0.05)
        await wait_until(lambda: _utilization(control_plane, namespace, 45, 55), "half of the request", timeout_s=30.0)
        await workload.wait_for_replicas(4)
        _use(exporter, namespace, await _names(workload), cores=0.0125)
        await workload.wait_for_replicas(1)


def _use(exporter: Exporter, namespace: str, pods: Sequence[str], *, cores: float) -> None:
    """Export each container's CPU usage, plus cAdvisor's pod-level series, which the rules must ignore."""
    labels = {pod: f'{{namespace="{namespace}",pod="{pod}",container="app"}}' for pod in pods}
    exporter.rates = {f"container_cpu_usage_seconds_total{text}": cores for text in labels.values()}
    exporter.rates |= {f'container_cpu_usage_seconds_total{{namespace="{namespace}",pod="{pod}"}}': 9.0 for pod in pods}
    exporter.lines = [f"container_memory_working_set_bytes{text} 1000000" for text in labels.values()]


async def _names(workload: WorkloadSimulator) -> list[str]:
    return [pod["metadata"]["name"] for pod in await workload.pods()]


async def _rates(prometheus: Prometheus, count: int, least: float) -> bool:
    found = await prometheus.query('rate(container_cpu_usage_seconds_total{container!=""}[5s])')
    return len(found) == count and all(float(item["value"][1]) >= least for item in found)


async def _utilization(plane: ControlPlane, namespace: str, least: int, most: int) -> bool:
    status = (await plane.admin.get(autoscalers.path(namespace, "web"))).get("status", {})
    found = [item["resource"]["current"].get("averageUtilization", 0) for item in status.get("currentMetrics") or []]
    return bool(found) and least <= found[0] <= most
