"""Measure the cost of the default rules with five HPAs and 200,000 series, beside prometheus-adapter."""

# ruff: noqa: T201

import asyncio
import sys
import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import yaml

from tests.benchmarks.cluster.controllers import read_cpu_s, read_peak_memory_mib
from tests.e2e.prometheus.exporter import Exporter
from tests.e2e.prometheus.programs import Prometheus, start_adapter
from tests.support.cluster import autoscalers
from tests.support.cluster.aggregation import (
    METRICS_VERSIONS,
    prepare_served_api,
    register_metrics_apis,
    unregister_metrics_apis,
)
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.metrics_server import SERVICE_NAME, SERVICE_NAMESPACE
from tests.support.cluster.namespaces import create_namespace
from tests.support.cluster.server_process import ServerProcess
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload import WorkloadSimulator
from tests.support.cluster.workload_kinds import STATEFUL_SET
from tests.support.paths import ROOT

HPA_COUNT = 5
POD_COUNT = 400
SERIES_PER_POD = 500
MEASURE_MINUTES = 3
VERSIONS = METRICS_VERSIONS[1:2]


def generate_series(own_namespace: str) -> Iterator[str]:
    """Yield the exposition of pods in 20 namespaces. Half of the series are counters, and a fifth are cAdvisor's."""
    for pod in range(POD_COUNT):
        namespace = f"team-{pod // 20}" if pod >= 20 else own_namespace
        labels = f'namespace="{namespace}",pod="app{pod}-0",service="app{pod}",container="app"'
        for number in range(SERIES_PER_POD):
            prefix = "container_usage" if number >= 0.8 * SERIES_PER_POD else "app"
            suffix = "_total" if number % 2 else ""
            yield f"{prefix}_{number}{suffix}{{{labels}}} 1"


@asynccontextmanager
async def run_controller(plane: ControlPlane, url: str) -> AsyncIterator[tuple[ServerProcess, int]]:
    served = prepare_served_api(plane.files)
    flags = [
        "--shadow",
        f"--kubeconfig={plane.admin_kubeconfig}",
        f"--prometheus-url={url}",
        "--prometheus-default-rules",
        *served.flags,
        f"--metrics-api-service={SERVICE_NAMESPACE}/{SERVICE_NAME}",
        *(f"--{name}-bind-address=127.0.0.1:0" for name in ("metrics", "health-probe", "introspection")),
    ]
    command = [sys.executable, "-m", "controller", "run", *flags]
    process = ServerProcess("hpa-controller", command, plane.files.logs / "controller.log")
    process.start()
    try:
        yield process, served.port
    finally:
        await process.stop()


@asynccontextmanager
async def run_adapter(plane: ControlPlane, url: str) -> AsyncIterator[tuple[ServerProcess, int]]:
    """Run the adapter as its chart does: without resource rules, and with a list of all series every minute."""
    generated = yaml.safe_load((ROOT / "tests/e2e/prometheus/rules/default.yaml").read_text())
    rules = plane.files.logs / "rules.yaml"
    rules.write_text(yaml.safe_dump({"rules": generated["rules"]}))
    flags = "--metrics-relist-interval=1m", "--metrics-max-age=1m"
    async with start_adapter(plane, rules, url, "prometheus-adapter", *flags, service=True) as (process, address):
        yield process, int(address.rpartition(":")[2])


async def measure_millicores(*processes: ServerProcess) -> list[float]:
    before_s = list(map(read_cpu_s, processes))
    await asyncio.sleep(60 * MEASURE_MINUTES)
    used_s = [read_cpu_s(process) - start_s for process, start_s in zip(processes, before_s, strict=True)]
    return [1000 * cpu_s / (60 * MEASURE_MINUTES) for cpu_s in used_s]


async def measure_server(plane: ControlPlane, prometheus: Prometheus, server: ServerProcess, namespace: str) -> None:
    """Create the HPAs, and print a row once all of them read their metrics."""

    async def are_active() -> bool:
        hpas = (await plane.admin.get(autoscalers.path(namespace)))["items"]
        return all(autoscalers.conditions(hpa).get("ScalingActive") == ("True", "ValidMetricFound") for hpa in hpas)

    for index in range(HPA_COUNT):
        target = autoscalers.reference(STATEFUL_SET, f"app{index}")
        hpa = autoscalers.manifest(f"app{index}", target, [autoscalers.pods(f"app_{index}", averageValue="1")])
        await plane.admin.create(autoscalers.path(namespace), hpa)
    await wait_until(are_active, "the HPAs to read their metrics", timeout_s=600, poll_s=2)
    prometheus_cpu, server_cpu = await measure_millicores(prometheus.process, server)
    assert await are_active()
    print(
        f"| {server.name} | {prometheus_cpu:.0f} | {server_cpu:.0f} | {read_peak_memory_mib(server):.0f} |", flush=True
    )
    await plane.admin.delete(autoscalers.path(namespace))


async def main(directory: Path) -> None:
    async with AsyncExitStack() as cleanup:
        enter = cleanup.enter_async_context
        plane = await enter(ControlPlane.start(controllers=["horizontal-pod-autoscaler-controller"]))
        namespace = await create_namespace(plane.admin, "shop")
        for index in range(HPA_COUNT):
            await plane.admin.create(STATEFUL_SET.path(namespace), STATEFUL_SET.manifest(f"app{index}", 1))
            await enter(WorkloadSimulator(plane.admin, STATEFUL_SET, namespace, f"app{index}"))
        exporter = await enter(Exporter.serving())
        exporter.lines = list(generate_series(namespace))
        prometheus = await enter(Prometheus.start(directory, directory / "log", exporter.configuration(interval_s=30)))
        scraped = f"sum_over_time(scrape_samples_scraped[5m]) >= {2 * POD_COUNT * SERIES_PER_POD}"
        await wait_until(lambda: prometheus.query(scraped), "two scrapes", timeout_s=300, poll_s=2)

        print("| Server | Prometheus's CPU (millicores) | Server's CPU (millicores) | Server's peak memory (MiB) |")
        print("| --- | ---: | ---: | ---: |")
        [idle_cpu] = await measure_millicores(prometheus.process)
        print(f"| None | {idle_cpu:.0f} | | |", flush=True)
        for run in (run_controller, run_adapter):
            async with run(plane, prometheus.url) as (server, port):
                await register_metrics_apis(plane.admin, port, plane.files.authority, VERSIONS)
                await measure_server(plane, prometheus, server, namespace)
                await unregister_metrics_apis(plane.admin, VERSIONS)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        asyncio.run(main(Path(temporary)))
