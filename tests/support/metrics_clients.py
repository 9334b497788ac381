"""Metric queries, and Prometheus clients connected to fake servers."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import msgspec

from controller.api.observed import Pod, PodRequests
from controller.api.selectors import LabelSelector, Selector, parse
from controller.api.spec import MetricIdentifier, Reference
from controller.kube.discovery import Discovery
from controller.kube.rest.client import RestClient
from controller.metrics.client import ExternalQuery, ObjectQuery, PodsQuery
from controller.metrics.options import DEFAULT_POLICY, ServerSettings, SourceSettings
from controller.metrics.prometheus.annotated import AnnotationMetricsClient
from controller.metrics.prometheus.client import PrometheusMetricsClient
from controller.metrics.prometheus.runner import QueryRunner
from controller.metrics.prometheus.server import PrometheusServer
from controller.metrics.registry import Dependencies, build_rules_client
from controller.telemetry.monitor import PrometheusMonitor
from tests.support.fake_prometheus import FakePrometheus
from tests.support.kube_clients import LoopClock, connected_to
from tests.support.raw_server import Received, http_response, serving

RULES = """\
rules:
- seriesQuery: '{namespace!=""}'
  resources: {template: <<.Resource>>}
  name: {matches: "^http_(.*)$"}
  metricsQuery: sum(<<.Series>>{<<.LabelMatchers>>}) by (<<.GroupBy>>)
externalRules:
- seriesQuery: '{namespace!=""}'
  resources: {overrides: {namespace: {resource: namespace}}}
  name: {matches: "^queue_(.*)$"}
  metricsQuery: sum(<<.Series>>{<<.LabelMatchers>>})
"""

DISCOVERY: dict[str, Any] = {
    "/api": {"versions": ["v1"]},
    "/api/v1": {
        "resources": [
            {"name": name, "singularName": singular, "kind": kind, "namespaced": True}
            for name, singular, kind in (
                ("pods", "pod", "Pod"),
                ("pods/log", "", "Pod"),
                ("namespaces", "namespace", "Namespace"),
                ("nodes", "", "Node"),
            )
        ]
    },
    "/apis": {"groups": [{"name": "apps", "versions": [{"version": "v1"}], "preferredVersion": {"version": "v1"}}]},
    "/apis/apps": {"versions": [{"version": "v1"}], "preferredVersion": {"version": "v1"}},
    "/apis/apps/v1": {"resources": [{"name": "deployments", "singularName": "deployment", "kind": "Deployment"}]},
}


async def serve_discovery(received: Received, writer: asyncio.StreamWriter) -> None:
    body = DISCOVERY.get(received.target)
    writer.write(http_response(msgspec.json.encode(body)) if body else http_response(b"{}", status="404 Not Found"))


def web_pods(namespace: str, selector: Selector) -> tuple[Pod, ...]:
    """Select from two running web pods and one pending mail pod."""
    pods = [Pod(name, {"app": "web"}, "Running", PodRequests(())) for name in ("web-0", "web-1")]
    starting = Pod("mail-0", {"app": "mail"}, "Pending", PodRequests(()))
    return tuple(pod for pod in (*pods, starting) if namespace == "default" and selector.matches(pod.labels))


@asynccontextmanager
async def open_rules_client(
    fake: FakePrometheus,
    directory: Path,
    *,
    rules: str = RULES,
    server: ServerSettings | None = None,
    relist_s: float = 60.0,
    sample_times: bool = False,
) -> AsyncIterator[PrometheusMetricsClient]:
    """Open a rule-based client with a cache TTL of zero."""
    path = directory / "rules.yaml"
    path.write_text(rules)
    connection = server or ServerSettings(fake.url, timeout_s=60.0)
    settings = SourceSettings(
        {"custom": ("prometheus",)}, connection, str(path), relist_s=relist_s, sample_times=sample_times
    )
    async with serving(serve_discovery) as api, connected_to(api.url) as client:
        source = build_rules_client(build_runner(connection, settings), settings, build_dependencies(client))
        try:
            yield source
        finally:
            await source.close()


@asynccontextmanager
async def open_annotation_client(
    fake: FakePrometheus, *, sample_times: bool = False
) -> AsyncIterator[AnnotationMetricsClient]:
    """Open a client for PromQL annotations."""
    settings = SourceSettings(query_annotations=True, sample_times=sample_times)
    runner = build_runner(ServerSettings(fake.url, timeout_s=60.0), settings)
    source = AnnotationMetricsClient(runner, web_pods, DEFAULT_POLICY)
    try:
        yield source
    finally:
        await runner.server.close()


def build_runner(server: ServerSettings, settings: SourceSettings) -> QueryRunner:
    """Build a query runner with a cache TTL of zero."""
    return QueryRunner(PrometheusServer(server), asyncio.get_running_loop().time, 0.0, settings)


def build_dependencies(client: RestClient) -> Dependencies:
    discovery = Discovery(client, asyncio.get_running_loop().time)
    return Dependencies(
        client=client,
        discovery=discovery,
        clock=LoopClock(),
        pods=web_pods,
        period_s=0.0,
        monitor=FakeAgeMonitor(),
    )


class FakeAgeMonitor(PrometheusMonitor):
    """Records sample age measurements."""

    def __init__(self) -> None:
        super().__init__()
        self.aged: list[tuple[str, str, float]] = []
        self.undated: list[tuple[str, str, int]] = []
        self.left_out: list[tuple[str, str, int]] = []

    def observe_sample_age(self, family: str, source: str, age_s: float) -> None:
        self.aged.append((family, source, age_s))

    def count_undated_samples(self, family: str, source: str, count: int) -> None:
        self.undated.append((family, source, count))

    def count_dropped_samples(self, family: str, source: str, count: int) -> None:
        self.left_out.append((family, source, count))


def pods_query(metric: str, selector: LabelSelector | None = None) -> PodsQuery:
    return PodsQuery("default", MetricIdentifier(metric, selector), parse("app=web"))


def deployment_query(metric: str, name: str = "web") -> ObjectQuery:
    return ObjectQuery(
        "default", MetricIdentifier(metric, None), Reference(api_version="apps/v1", kind="Deployment", name=name)
    )


def external_query(metric: str, selector: LabelSelector | None = None) -> ExternalQuery:
    return ExternalQuery("default", MetricIdentifier(metric, selector))
