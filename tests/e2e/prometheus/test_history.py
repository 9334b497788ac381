"""The predictive floor on history that is backfilled into a real Prometheus."""

import json
from pathlib import Path

import pytest

from controller.util.clock import SystemClock
from tests.e2e.prometheus.programs import Prometheus, make_blocks
from tests.support.cluster import autoscalers
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload import WorkloadSimulator
from tests.support.cluster.workload_kinds import DEPLOYMENT

pytestmark = pytest.mark.usefixtures("controller_rbac")

RULES = """
rules:
- seriesQuery: requests
  resources: {template: <<.Resource>>}
  metricsQuery: sum(<<.Series>>{<<.LabelMatchers>>}) by (<<.GroupBy>>)
externalRules:
- seriesQuery: requests
  resources: {template: <<.Resource>>}
  metricsQuery: <<.Series>>{<<.LabelMatchers>>}
"""


def build_history(namespace: str) -> str:
    """Return five days with a daily peak that starts ten minutes from now, a gap, and a similarly named workload."""
    now_s = SystemClock().now().wall_ns // 10**9
    lines = []
    for name in ("container_cpu_usage_seconds_total", "requests"):
        for pod in ("web-5d9c7b-x7k2p", "web-admin-5d9c7b-x7k2p"):
            total = 0.0
            for minute in (*range(-7_260, -180), *range(-120, 1)):
                pods = 9.5 if 10 <= minute % 1440 < 70 else 1
                total += pods * 0.05 * 60
                labels = f'{{namespace="{namespace}",pod="{pod}",container="app",cluster="a"}}'
                lines.append(f"{name}{labels} {pods * 10 if name == 'requests' else total} {now_s + minute * 60}")
        if name != "requests":
            labels = f'{{namespace="{namespace}",pod="web-5d9c7b-x7k2p",container="proxy",cluster="a"}}'
            minutes = (*range(-7_260, -180), *range(-120, 1))
            lines += (f"{name}{labels} {(minute + 7_260) * 6e-5} {now_s + minute * 60}" for minute in minutes)
    return "\n".join([*lines, "# EOF", ""])


async def test_history_drives_floor(control_plane: ControlPlane, namespace: str, tmp_path: Path) -> None:
    admin = control_plane.admin
    path = autoscalers.path(namespace, "web")
    await make_blocks(build_history(namespace), tmp_path)
    deployment = DEPLOYMENT.manifest("web", 1)
    deployment["spec"]["template"]["spec"]["containers"][0]["resources"] = {"requests": {"cpu": "100m"}}
    await admin.create(DEPLOYMENT.path(namespace), deployment)
    cpu = {"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}}
    await admin.create(
        autoscalers.path(namespace), autoscalers.manifest("web", autoscalers.reference(DEPLOYMENT, "web"), [cpu])
    )

    async def wait_for_message(part: str) -> None:
        async def has_message() -> bool:
            return part in json.dumps((await admin.get(path))["status"])

        await wait_until(has_message, f"a condition with {part!r}", timeout_s=90.0)

    async with (
        Prometheus.start(tmp_path, control_plane.files.logs / "history-prometheus.log") as prometheus,
        WorkloadSimulator(admin, DEPLOYMENT, namespace, "web") as workload,
    ):
        rules = tmp_path / "rules.yaml"
        rules.write_text(RULES)
        flags = (
            f"--prometheus-url={prometheus.url}",
            f"--prometheus-rules={rules}",
            "--metrics-source=custom=prometheus",
            "--allow-query-annotations=false",
        )
        async with ControllerProcess.start(control_plane, "predictive", *flags) as controller:
            await admin.patch(path, {"metadata": {"annotations": {"hpa-controller.io/predictive": "enforce"}}})
            await wait_for_message("floor is 7")
            await workload.wait_for_replicas(7)
            assert "predictive floor is 7" in json.dumps(await controller.explain(f"{namespace}/web"))

            # The controller finds this metric through its rule, because query annotations are disabled.
            pods = {"metric": {"name": "requests"}, "target": {"type": "AverageValue", "averageValue": "10"}}
            annotations = {
                "hpa-controller.io/predictive": "observe",
                "hpa-controller.io/queries": "requests: sum by (pod) (requests)",
            }
            await admin.patch(
                path, {"metadata": {"annotations": annotations}, "spec": {"metrics": [{"type": "Pods", "pods": pods}]}}
            )
            await wait_for_message("floor would be 7")

            pod = {"apiVersion": "v1", "kind": "Pod", "name": "web-5d9c7b-x7k2p"}
            described = {**pods, "describedObject": pod, "target": {"type": "AverageValue", "averageValue": "12"}}
            for metric, floor in (
                ({"type": "Object", "object": described}, 6),
                (autoscalers.external("requests", averageValue="18"), 8),
            ):
                await admin.patch(path, {"spec": {"metrics": [metric]}})
                await wait_for_message(f"floor would be {floor}")

            await prometheus.process.stop()
            # A plan survives a failed refresh, but not a change of the target that it was computed for.
            await admin.patch(path, {"spec": {"metrics": [autoscalers.external("requests", averageValue="20")]}})
            await wait_for_message("no daily floor: Prometheus at")
        assert any(effect.floor == 7 for sync in controller.read_syncs() for effect in sync.decision.effects)
