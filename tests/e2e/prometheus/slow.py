"""Triple the load of 30 HPAs in one namespace, while a proxy delays every request to a real Prometheus."""

import asyncio
import json
import math
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal

from aiohttp import web
from yarl import URL

from controller.api.annotations import ANNOTATION
from tests.e2e.prometheus.exporter import Exporter
from tests.e2e.prometheus.programs import Prometheus, start_adapter
from tests.support.cluster import autoscalers
from tests.support.cluster.aggregation import prepare_served_api, register_metrics_apis
from tests.support.cluster.api_client import ApiError
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.forwarding import Forwarder, serving
from tests.support.cluster.metrics_server import MetricsApi
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload_kinds import DEPLOYMENT

NAMES = [f"app{number}" for number in range(30)]
WAIT_MAX_S = 100

_NAMESPACE = "default"
_TARGET = 10
_RULE = {
    "seriesQuery": '{__name__=~"app.+"}',
    "resources": {"overrides": {"namespace": {"resource": "namespace"}}},
    "metricsQuery": "sum(<<.Series>>{<<.LabelMatchers>>})",
}


@dataclass(frozen=True)
class Setup:
    """The controller that scales, and the source of its metrics."""

    scaler: Literal["built-in", "hpa-controller"]
    source: Literal["prometheus-adapter", "a rule", "annotations"]


@dataclass(frozen=True)
class Outcome:
    """Each HPA's time until it scaled up, which is infinite beyond `WAIT_MAX_S`, and the failures by HPA name."""

    reactions_s: list[float]
    failures: dict[str, str]


async def run_load_step(setup: Setup, metrics: int, delay_s: float, warm_up_s: float = 0) -> Outcome:
    """Start a cluster whose HPAs have `metrics` External metrics each. Raise the load after `warm_up_s`."""
    async with AsyncExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        controllers = ["horizontalpodautoscaling"] if setup.scaler == "built-in" else []
        plane = await stack.enter_async_context(ControlPlane.start(controllers=controllers))
        exporter = await stack.enter_async_context(Exporter.serving())
        prometheus = await stack.enter_async_context(
            Prometheus.start(directory, plane.files.logs / "prometheus.log", exporter.configuration())
        )

        async def set_load(value: int) -> None:
            series = [item for name in NAMES for item in _list_series(name, metrics)]
            exporter.lines = [f'{item}{{namespace="{_NAMESPACE}"}} {value}' for item in series]
            await wait_until(lambda: prometheus.query(f"{series[0]} == {value}"), "a scrape")

        await set_load(_TARGET if warm_up_s else 3 * _TARGET)
        url = await stack.enter_async_context(_delay_requests(prometheus.url, delay_s))
        await _start_source(setup, plane, url, directory, stack)
        for name in NAMES:
            await plane.admin.create(DEPLOYMENT.path(_NAMESPACE), DEPLOYMENT.manifest(name, 1))
            await plane.admin.create(autoscalers.path(_NAMESPACE), _build_hpa(setup, name, metrics))
        await asyncio.sleep(warm_up_s)
        await set_load(3 * _TARGET)
        return await _observe(plane)


def _list_series(name: str, metrics: int) -> list[str]:
    return [f"{name}_load{index}" for index in range(metrics)]


def _build_hpa(setup: Setup, name: str, metrics: int) -> dict[str, Any]:
    series = _list_series(name, metrics)
    specs = [autoscalers.external(item, averageValue=str(_TARGET)) for item in series]
    hpa = autoscalers.manifest(name, autoscalers.reference(DEPLOYMENT, name), specs, maximum=3)
    if setup.source == "annotations":
        hpa["metadata"]["annotations"] = {ANNOTATION: json.dumps({item: f"sum({item})" for item in series})}
    return hpa


@asynccontextmanager
async def _delay_requests(url: str, delay_s: float) -> AsyncIterator[str]:
    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        await asyncio.sleep(delay_s)
        return await forwarder.forward(request, await request.read())

    async with aclosing(Forwarder(url, None)) as forwarder, serving(handle) as proxy_url:
        yield proxy_url


async def _start_source(setup: Setup, plane: ControlPlane, url: str, directory: Path, stack: AsyncExitStack) -> None:
    rules = directory / "rules.yaml"
    rules.write_text(json.dumps({"externalRules": [_RULE]}))
    if setup.source == "prometheus-adapter":
        adapter = start_adapter(plane, rules, url, "adapter", "--metrics-relist-interval=1m", service=True)
        _, adapter_url = await stack.enter_async_context(adapter)
        await _register(plane, URL(adapter_url).port or 0)
        path = f"/apis/{MetricsApi.EXTERNAL}/v1beta1/namespaces/{_NAMESPACE}/app0_load0"
        await wait_until(lambda: plane.admin.get(path), "the adapter's first list of series", ignoring=(ApiError,))
        return

    flags = [f"--prometheus-url={url}", "--horizontal-pod-autoscaler-sync-period=15s"]
    if setup.source == "a rule":
        flags += ["--metrics-source=external=prometheus", f"--prometheus-rules={rules}"]
    served = prepare_served_api(plane.files)
    if setup.scaler == "built-in":
        flags += ["--shadow", *served.flags]
    else:
        flags.append("--leader-elect=false")
    await stack.enter_async_context(ControllerProcess.start(plane, "slow", *flags, kubeconfig=plane.admin_kubeconfig))
    if setup.scaler == "built-in":
        await _register(plane, served.port)


async def _register(plane: ControlPlane, port: int) -> None:
    await register_metrics_apis(plane.admin, port, plane.files.authority, [(MetricsApi.EXTERNAL, "v1beta1")])


async def _observe(plane: ControlPlane) -> Outcome:
    start_s = time.monotonic()
    scaled_s: dict[str, float] = {}
    while len(scaled_s) < len(NAMES) and time.monotonic() - start_s < WAIT_MAX_S:
        await asyncio.sleep(0.5)
        for item in (await plane.admin.get(DEPLOYMENT.path(_NAMESPACE)))["items"]:
            if item["spec"]["replicas"] > 1:
                scaled_s.setdefault(item["metadata"]["name"], time.monotonic() - start_s)

    events = await plane.admin.get(
        f"/api/v1/namespaces/{_NAMESPACE}/events?fieldSelector=reason=FailedGetExternalMetric"
    )
    failures = {event["involvedObject"]["name"]: event["message"] for event in events["items"]}
    return Outcome([scaled_s.get(name, math.inf) for name in NAMES], failures)
