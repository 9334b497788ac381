"""One namespace's slow queries do not hold the five workers of the real kube-controller-manager."""

import asyncio
import json
from collections.abc import Iterator
from typing import Any

from aiohttp import web
from aiohttp.test_utils import RawTestServer

from tests.support.cluster.aggregation import METRICS_VERSIONS, register_metrics_apis
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.server_process import reserve_port
from tests.support.cluster.waiting import wait_until

HPAS = "/apis/autoscaling/v2/namespaces/%s/horizontalpodautoscalers"


async def respond(request: web.BaseRequest) -> web.Response:
    """Never respond to a query for the series `slow`, so that the test's result does not depend on timing."""
    if "slow" in request.query.get("query", ""):
        await asyncio.Event().wait()
    return web.json_response({"status": "success", "data": {"resultType": "scalar", "result": [1, "20"]}})


def build_workload(namespace: str, name: str) -> Iterator[dict[str, Any]]:
    """Yield a namespace, a Deployment and an HPA with two annotated queries for series that are named after it."""
    metadata = {"name": name, "namespace": namespace}
    yield {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}

    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [{"name": "app", "image": "app:1"}]}}
    kind = {"apiVersion": "apps/v1", "kind": "Deployment"}
    yield {**kind, "metadata": metadata, "spec": {"selector": {"matchLabels": {"app": name}}, "template": template}}

    queries = {f"{name}_{number}": f"sum({name}_{number})" for number in range(2)}
    target = {"type": "AverageValue", "averageValue": "10"}
    metrics = [{"type": "External", "external": {"metric": {"name": key}, "target": target}} for key in queries]
    yield {
        "apiVersion": "autoscaling/v2",
        "kind": "HorizontalPodAutoscaler",
        "metadata": {**metadata, "annotations": {"hpa-controller.io/queries": json.dumps(queries)}},
        "spec": {"scaleTargetRef": {**kind, "name": name}, "maxReplicas": 2, "metrics": metrics},
    }


async def test_hpa_scales_beside_a_namespace_whose_queries_hang() -> None:
    objects = [item for number in range(10) for item in build_workload("tenant", f"slow{number}")]
    objects += build_workload("shop", "web")

    async with (
        RawTestServer(respond) as prometheus,
        ControlPlane.start(controllers=["horizontalpodautoscaling"]) as plane,
    ):
        plane.files.authority.issue_server("tls", ["e2e-metrics.kube-system.svc"])
        with reserve_port() as holder:
            port = holder.getsockname()[1]
        flags = (
            "--shadow",
            f"--prometheus-url={prometheus.make_url('')}",
            "--prometheus-timeout=5m",
            f"--metrics-api-bind-address=127.0.0.1:{port}",
            f"--metrics-api-cert-dir={plane.files.certificates}",
        )

        async def has_scaled() -> bool:
            hpa = await plane.admin.get(f"{HPAS % 'shop'}/web")
            return bool(hpa["status"]["desiredReplicas"] == 2)

        async def names_budget() -> bool:
            return "spent its budget" in json.dumps(await plane.admin.get(HPAS % "tenant"))

        async with ControllerProcess.start(plane, "served", *flags, kubeconfig=plane.admin_kubeconfig):
            await register_metrics_apis(plane.admin, port, plane.files.authority, METRICS_VERSIONS[1:])
            await plane.kubectl("apply", "-f", "-", stdin="\n---\n".join(map(json.dumps, objects)))
            # The API server ends a request after 60 s. Without the budget, every worker would wait for 240 s.
            await wait_until(has_scaled, "shop/web to scale", timeout_s=90)
            await wait_until(names_budget, "a condition that names the budget", timeout_s=90)
