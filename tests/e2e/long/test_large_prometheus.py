"""The default rules against a real Prometheus with 600,000 series, most of them from one hostile namespace."""

from __future__ import annotations

import re
from pathlib import Path
from typing import TYPE_CHECKING

from controller.server.metrics_api.discovery import DISCOVERY_BYTES_MAX
from tests.e2e.prometheus.exporter import Exporter
from tests.e2e.prometheus.programs import Prometheus
from tests.support.cluster import autoscalers
from tests.support.cluster.aggregation import (
    METRICS_VERSIONS,
    prepare_served_api,
    register_metrics_apis,
    wait_available,
)
from tests.support.cluster.api_client import CONNECTION_ERRORS, ApiError
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.namespaces import create_namespace
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload import WorkloadSimulator
from tests.support.cluster.workload_kinds import DEPLOYMENT

if TYPE_CHECKING:
    from collections.abc import Iterator

NAMES = 30_000
SERIES_PER_NAME = 15
SERIES_OF_ONE_NAME = 150_000
GROWTH_MIB_MAX = 40
CUSTOM = "/apis/custom.metrics.k8s.io/v1beta2"


def _build_hostile_series() -> Iterator[str]:
    for name in range(NAMES):
        for pod in range(SERIES_PER_NAME):
            yield f'orders_by_customer_{name}{{namespace="hostile",pod="p{pod}",service="s"}} 1'
    for number in range(SERIES_OF_ONE_NAME):
        yield f'rps_total{{namespace="hostile",pod="p0",service="s",customer="{number}"}} 1'


def _read_peak_mib(pid: int) -> float:
    found = re.search(r"VmHWM:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text())
    assert found is not None
    return int(found[1]) / 1024


async def test_memory_and_other_namespaces_do_not_depend_on_the_size_of_prometheus(tmp_path: Path) -> None:
    (tmp_path / "plane").mkdir()
    rules = tmp_path / "rules.yaml"
    rules.write_text("default: true")
    async with (
        ControlPlane.start(tmp_path / "plane") as plane,
        Exporter.serving() as app,
        Exporter.serving() as hostile,
    ):
        admin = plane.admin
        namespace = await create_namespace(plane.admin, "shop")
        hostile.lines = ["\n".join(_build_hostile_series())]
        configuration = app.configuration() + (
            "- {job_name: hostile, honor_labels: true, scrape_interval: 40s, scrape_timeout: 40s, "
            f"static_configs: [{{targets: ['{hostile.address}']}}]}}\n"
        )
        served = prepare_served_api(plane.files)
        await admin.create(DEPLOYMENT.path(namespace), DEPLOYMENT.manifest("web", 2))
        async with (
            Prometheus.start(tmp_path, tmp_path / "log", configuration) as prometheus,
            WorkloadSimulator(admin, DEPLOYMENT, namespace, "web") as workload,
        ):
            await workload.wait_for_replicas(2)
            pods = [pod["metadata"]["name"] for pod in await workload.pods()]
            app.lines = [f'rps{{namespace="{namespace}",pod="{pod}"}} 17.5' for pod in pods]
            stored = f'scrape_samples_scraped{{job="hostile"}} >= {NAMES * SERIES_PER_NAME + SERIES_OF_ONE_NAME}'
            await wait_until(
                lambda: prometheus.query(stored), "all series", timeout_s=300, poll_s=1, ignoring=CONNECTION_ERRORS
            )
            flags = (
                "--metrics-source=custom=prometheus",
                f"--prometheus-url={prometheus.url}",
                f"--prometheus-rules={rules}",
                *served.flags,
            )
            kubeconfig = plane.kubeconfig_for("large", ["system:masters"])
            async with ControllerProcess.start(plane, "large", *flags, kubeconfig=kubeconfig) as controller:
                before_mib = _read_peak_mib(controller.process.pid)
                await register_metrics_apis(admin, served.port, plane.files.authority, METRICS_VERSIONS[1:3])
                reference = autoscalers.reference(DEPLOYMENT, "web")
                metric = autoscalers.pods("rps", averageValue="10")
                await admin.create(autoscalers.path(namespace), autoscalers.manifest("web", reference, [metric]))
                await workload.wait_for_replicas(4)

                async def list_names() -> set[str]:
                    return {entry["name"] for entry in (await admin.get(CUSTOM))["resources"]}

                listed = await wait_until(list_names, "the list of metrics", timeout_s=120, poll_s=1)
                assert len(listed) < DISCOVERY_BYTES_MAX / 100
                omitted = min({f"pods/orders_by_customer_{name}" for name in range(NAMES)} - listed)
                for name in (omitted.removeprefix("pods/"), "rps"):
                    path = f"{CUSTOM}/namespaces/hostile/pods/p0/{name}"
                    await wait_until(lambda path=path: admin.get(path), name, timeout_s=120, ignoring=(ApiError,))  # type: ignore[misc]

                async def has_openapi() -> bool:
                    paths = (await admin.get("/openapi/v2"))["paths"]
                    return f"{CUSTOM}/" in paths and CUSTOM[1:] in str(await admin.get("/openapi/v3"))

                await wait_until(has_openapi, "the API server to merge our OpenAPI documents", timeout_s=120, poll_s=5)
                await wait_available(admin, METRICS_VERSIONS[1:3])
                peak_mib = _read_peak_mib(controller.process.pid)
                print(f"peak RSS: {before_mib:.0f} MiB at startup, {peak_mib:.0f} MiB at the end")  # noqa: T201
                assert peak_mib - before_mib < GROWTH_MIB_MAX
