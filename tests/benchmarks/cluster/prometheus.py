"""Compare the cost of one Pods metric from a real Prometheus, read directly or through a metrics API."""

import asyncio
import json
import math
import os
import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import aiohttp
import msgspec
import yaml

from controller.api import quantity
from controller.api.annotations import ANNOTATION
from tests.benchmarks.cluster import audit
from tests.benchmarks.cluster.cases import BUILT_IN, CREATED, DEFAULTS, SERVED, SERVED_CREATED, UNSHARED, Case
from tests.benchmarks.cluster.controllers import read_cpu_s, start_controllers
from tests.benchmarks.cluster.measure import warm_up
from tests.benchmarks.cluster.metrics_stub import wall_s
from tests.benchmarks.cluster.population import PODS_PER_HPA, App, create_apps
from tests.benchmarks.cluster.report import render_table
from tests.e2e.prometheus.exporter import Exporter
from tests.e2e.prometheus.programs import Prometheus, start_adapter
from tests.support.cluster import autoscalers
from tests.support.cluster.aggregation import (
    prepare_served_api,
    register_metrics_apis,
    unregister_metrics_apis,
)
from tests.support.cluster.api_client import CONNECTION_ERRORS, ApiError
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.controller_process import PLUGIN_PROGRAM, PROGRAM, Metrics
from tests.support.cluster.metrics_server import MetricsApi
from tests.support.cluster.server_process import ServerProcess, run_process
from tests.support.cluster.waiting import wait_until

_BASE = 100_000
_CYCLE_S = 6_000
_ENCODE_TIME = f" * 0 + {_BASE} + time() % {_CYCLE_S}"
_RULES = f"""\
rules:
- seriesQuery: 'http_requests_total{{namespace!="",pod!=""}}'
  resources: {{overrides: {{namespace: {{resource: namespace}}, pod: {{resource: pod}}}}}}
  name: {{as: requests}}
  metricsQuery: >-
    sum(rate(<<.Series>>{{<<.LabelMatchers>>}}[2m])) by (<<.GroupBy>>){_ENCODE_TIME}
"""
"""Prometheus computes the usual rate, but the value encodes the time of the query, within 3% of the target.

Every sync therefore changes the status, and the status shows how old its data was.
"""

_ADAPTER_FLAGS = ("--client-qps=1000", "--client-burst=2000", "--metrics-relist-interval=1m", "--metrics-max-age=10m")
"""The adapter lists pods for each request, which its default of 5 requests per second would delay."""

_METRIC = autoscalers.pods("requests", averageValue=str(_BASE + _CYCLE_S // 2))
_HOLD = autoscalers.pods("requests_hold", averageValue="1")
_SCRAPES_NEEDED = 7
_VERSIONS = ((MetricsApi.CUSTOM, "v1beta2"),)
_PROCESSES = ("Controller", "Adapter", "Prometheus", "API server", "etcd")
_SYNCS = "horizontal_pod_autoscaler_controller_reconciliations_total"


@dataclass(frozen=True)
class PrometheusTestbed:
    """A control plane with its applications, and a Prometheus that scrapes one counter for each pod."""

    plane: ControlPlane
    apps: list[App]
    prometheus: Prometheus
    rules: Path
    period_s: float


class PrometheusResult(msgspec.Struct):
    """The measurements of one case, as defined in docs/concepts/performance.md."""

    hpas: int
    namespaces: int
    syncs_per_s: float
    queries_per_sync: float
    cpu_per_sync_ms: dict[str, float]
    age_median_s: float
    age_p99_s: float
    load_average: float

    @property
    def total_cpu_ms(self) -> float:
        """The CPU time of all processes per successful sync."""
        return sum(self.cpu_per_sync_ms.values())


@asynccontextmanager
async def start_testbed(plane: ControlPlane, apps: list[App], period_s: float) -> AsyncIterator[PrometheusTestbed]:
    """Populate a control plane, and wait until Prometheus has a rate for every pod. It scrapes once per period."""
    with tempfile.TemporaryDirectory() as name:
        rules = Path(name, "rules.yaml")
        rules.write_text(_RULES)  # noqa: ASYNC240
        async with Exporter.serving() as exporter:
            exporter.rates = {
                f'http_requests_total{{namespace="{app.namespace}",pod="{app.name}-{number}"}}': 10.0
                for app in apps
                for number in range(PODS_PER_HPA)
            }
            configuration = exporter.configuration().replace(": 1s", f": {period_s * 1000:.0f}ms")
            async with Prometheus.start(Path(name), plane.files.logs / "prometheus.log", configuration) as prometheus:
                await create_apps(plane, apps, _METRIC)
                await wait_until(
                    lambda: prometheus.query(f"count_over_time(up[1h]) >= {_SCRAPES_NEEDED}"),
                    "enough scrapes for a derived rate",
                    timeout_s=60 + _SCRAPES_NEEDED * period_s,
                    poll_s=1,
                )
                await _annotate_hpas(plane, apps, prometheus.url)
                yield PrometheusTestbed(plane, apps, prometheus, rules, period_s)


async def _annotate_hpas(plane: ControlPlane, apps: list[App], url: str) -> None:
    """Give every HPA the queries that `create` derives for the first one. They name no workload."""
    command = "create", f"deployment/{apps[0].name}", f"--namespace={apps[0].namespace}"
    flags = "--replace-metric=requests", "--metric=http_requests_total", "--dry-run", "--output=json"
    access = f"--kubeconfig={plane.admin_kubeconfig}", f"--prometheus-url={url}"
    result = await run_process(PLUGIN_PROGRAM, *command, *flags, *access)
    if not result.output:  # No controller runs yet, so the command exits with 1 after it has printed the manifest.
        raise RuntimeError(result.errors)
    manifest = json.loads(result.output)
    query, hold = yaml.safe_load(manifest["metadata"]["annotations"][ANNOTATION]).values()

    annotations = {ANNOTATION: json.dumps({"requests": f"({query}){_ENCODE_TIME}", "requests_hold": hold})}
    for app in apps:
        await plane.admin.patch(autoscalers.path(app.namespace, app.name), {"metadata": {"annotations": annotations}})


async def measure(testbed: PrometheusTestbed, case: Case, periods: int) -> PrometheusResult:
    """Warm up a case and measure it for `periods` sync periods. Only the built-in controller uses an adapter."""
    plane = testbed.plane
    prometheus = testbed.prometheus
    is_created = case in (CREATED, SERVED_CREATED)
    metrics = [_METRIC, _HOLD] if is_created else [_METRIC]
    for app in testbed.apps:
        await plane.admin.patch(autoscalers.path(app.namespace, app.name), {"spec": {"metrics": metrics}})
    position = plane.audit_log.position()
    processes = {"Prometheus": prometheus.process, "API server": plane.api_server, "etcd": plane.etcd}
    # The data age needs a status update from every sync.
    flags = [f"--prometheus-url={prometheus.url}", "--status-update-budget=0"]
    if not is_created:
        flags.append("--metrics-source=custom=prometheus")
        flags += f"--prometheus-rules={testbed.rules}", "--allow-query-annotations=false"
    is_served = case in (SERVED, SERVED_CREATED)
    async with AsyncExitStack() as stack:
        if case == BUILT_IN:
            processes["Adapter"] = await _start_adapter(testbed, stack)
        elif is_served:
            processes["Adapter"] = await _start_served_apis(testbed, stack, *flags)
        scaler = BUILT_IN if is_served else case
        [controller] = await start_controllers(plane, scaler, testbed.period_s, stack, *flags)
        processes["Controller"] = controller.process

        async def read_counters() -> dict[str, float]:
            scrape, queries = await asyncio.gather(controller.scrape(), _count_queries(prometheus))
            counters = {"time": wall_s(), "syncs": scrape.total(_SYNCS, error="none"), "queries": queries}
            return counters | {name: read_cpu_s(process) for name, process in processes.items()}

        await warm_up(testbed.apps, testbed.period_s, [controller])
        before = await read_counters()
        await asyncio.sleep(periods * testbed.period_s)
        increase = {name: value - before[name] for name, value in (await read_counters()).items()}
    if not (syncs := increase["syncs"]):
        raise RuntimeError("no sync succeeded during the measurement")
    hpas = await plane.admin.get("/apis/autoscaling/v2/horizontalpodautoscalers", timeout_s=60)
    ages_s = list(find_ages_s(hpas["items"], audit.parse_requests(plane.audit_log.entries(position))))
    return PrometheusResult(
        hpas=len(testbed.apps),
        namespaces=len({app.namespace for app in testbed.apps}),
        syncs_per_s=syncs / increase["time"],
        queries_per_sync=increase["queries"] / syncs,
        cpu_per_sync_ms={name: 1000 * increase[name] / syncs for name in processes},
        age_median_s=audit.percentile(ages_s, 50),
        age_p99_s=audit.percentile(ages_s, 99),
        load_average=os.getloadavg()[0],
    )


def find_ages_s(hpas: list[dict[str, Any]], requests: list[audit.Request]) -> Iterator[float]:
    """Yield the time from the query behind each HPA's status to its last status update, or infinity without either."""
    written_s = {request.app: request.time_s for request in requests if request.updated == "status"}
    for hpa in hpas:
        app = App(hpa["metadata"]["namespace"], hpa["metadata"]["name"])
        metric = (hpa["status"].get("currentMetrics") or [{}])[0].get("pods")
        if metric is None or app not in written_s:
            yield math.inf
            continue
        queried_s = quantity.milli(metric["current"]["averageValue"]) / 1000 - _BASE
        # The age is negative if stopping the controller cut off a later update, which was stored but not confirmed.
        if (age_s := math.remainder(written_s[app] - queried_s, _CYCLE_S)) > -1:
            yield age_s


def render_results(results: dict[str, PrometheusResult]) -> str:
    """Render the tables for one or more results, keyed by case name."""
    columns = [
        {
            "Syncs per second": f"{result.syncs_per_s:.0f}",
            "Prometheus queries per sync": f"{result.queries_per_sync:.3f}",
            "Total CPU per sync (ms)": f"{result.total_cpu_ms:.2f}",
            **{f"{name} CPU per sync (ms)": f"{result.cpu_per_sync_ms.get(name, 0):.2f}" for name in _PROCESSES},
            "Median data age (s)": f"{result.age_median_s:.2f}",
            "p99 data age (s)": f"{result.age_p99_s:.2f}",
            "Load average of the machine": f"{result.load_average:.1f}",
        }
        for result in results.values()
    ]
    targets = []
    for label, field, case, factor, baseline in (
        ("Prometheus queries per sync", "queries_per_sync", DEFAULTS, 1 / 20, BUILT_IN),
        ("Prometheus queries per sync, served APIs", "queries_per_sync", SERVED, 1 / 10, BUILT_IN),
        ("Prometheus queries per sync, created HPAs", "queries_per_sync", CREATED, 1 / 20, BUILT_IN),
        ("Prometheus queries per sync, served created HPAs", "queries_per_sync", SERVED_CREATED, 1 / 10, BUILT_IN),
        ("Total CPU per sync (ms)", "total_cpu_ms", DEFAULTS, 0.4, BUILT_IN),
        ("p99 data age (s)", "age_p99_s", DEFAULTS, 1, UNSHARED),
    ):
        if not {case.name, baseline.name} <= results.keys():
            targets.append((label, "–", "–", "not measured"))
            continue
        value = getattr(results[case.name], field)
        limit = factor * getattr(results[baseline.name], field)
        is_met = math.isfinite(value) and value <= limit
        basis = f"{factor:.2g} × {baseline.name}"
        targets.append((label, f"{limit:.3f} ({basis})", f"{value:.3f}", "yes" if is_met else "**no**"))
    first = next(iter(results.values()))
    parts = (
        f"### {first.hpas:,} HPAs on a Prometheus metric, in {first.namespaces} namespaces",
        render_table(("Measurement", *results), ((row, *(column[row] for column in columns)) for row in columns[0])),
        render_table(("Target", "Limit", "Measured", "Met"), targets),
    )
    return "\n\n".join(parts) + "\n"


async def _start_adapter(testbed: PrometheusTestbed, stack: AsyncExitStack) -> ServerProcess:
    """Serve custom.metrics.k8s.io with prometheus-adapter until `stack` closes."""
    plane = testbed.plane
    process, url = await stack.enter_async_context(
        start_adapter(plane, testbed.rules, testbed.prometheus.url, "adapter", *_ADAPTER_FLAGS, service=True)
    )
    await _register(testbed, stack, int(url.rpartition(":")[2]))
    return process


async def _start_served_apis(testbed: PrometheusTestbed, stack: AsyncExitStack, *flags: str) -> ServerProcess:
    """Serve custom.metrics.k8s.io with hpa-controller until `stack` closes, in shadow mode as on a managed cluster."""
    plane = testbed.plane
    served = prepare_served_api(plane.files)
    command = [
        str(PROGRAM),
        "run",
        "--shadow",
        f"--kubeconfig={plane.admin_kubeconfig}",
        f"--horizontal-pod-autoscaler-sync-period={testbed.period_s:g}s",
        "--metrics-bind-address=0",
        "--health-probe-bind-address=0",
        "--introspection-bind-address=127.0.0.1:0",
        *served.flags,
        *flags,
    ]
    process = ServerProcess(SERVED.name, command, plane.files.logs / "served.log")
    process.start()
    stack.callback(process.kill)
    await _register(testbed, stack, served.port)
    return process


async def _register(testbed: PrometheusTestbed, stack: AsyncExitStack, port: int) -> None:
    """Register the server on this port until `stack` closes, and wait for its metric."""
    plane = testbed.plane
    await register_metrics_apis(plane.admin, port, plane.files.authority, _VERSIONS)
    stack.push_async_callback(unregister_metrics_apis, plane.admin, _VERSIONS)
    path = f"/apis/custom.metrics.k8s.io/v1beta2/namespaces/{testbed.apps[0].namespace}/pods/*/requests"
    await wait_until(lambda: plane.admin.get(path), "the adapter's metric", ignoring=(ApiError, *CONNECTION_ERRORS))


async def _count_queries(prometheus: Prometheus) -> float:
    """Return the number of instant queries that Prometheus has served, by its own counter."""
    async with aiohttp.ClientSession() as session, session.get(f"{prometheus.url}/metrics") as response:
        return Metrics(await response.text()).total("prometheus_http_requests_total", handler="/api/v1/query")
