"""Commands find Prometheus without a port forward, and send no credentials to a Service that they discovered."""

from pathlib import Path
from typing import Any

import msgspec
import pytest
from aiohttp import web
from yarl import URL

from controller.tools.introspection.routes.sources import SOURCES_PATH, Sources
from tests.integration.cli.fakes import FakeCluster, Servers
from tests.support.cli import Result, run_cli
from tests.support.fake_prometheus import FakePrometheus, fake_prometheus

RULES = "externalRules: [{seriesQuery: depth, resources: {namespaced: false}, metricsQuery: sum(depth)}]"
POD = {
    "metadata": {"name": "prometheus-0"},
    "spec": {"containers": [{"ports": [{"name": "web", "containerPort": 9091}]}]},
    "status": {"conditions": [{"type": "Ready", "status": "True"}]},
}


def service(name: str, namespace: str = "monitoring", port: int = 9090) -> dict[str, Any]:
    spec = {"selector": {"app": name}, "ports": [{"port": port, "targetPort": "web"}]}
    return {"metadata": {"name": name, "namespace": namespace}, "spec": spec}


@pytest.fixture
def prometheus(servers: Servers, cluster: FakeCluster) -> FakePrometheus:
    fake = servers.start(fake_prometheus())
    fake.series = [{"__name__": "depth"}]
    cluster.leases, cluster.pods, cluster.ports = [], [], {9091: URL(fake.url).port or 0}
    cluster.responses = {
        "/api": {"versions": []},
        "/apis": {"groups": []},
        "/monitoring/services/prometheus": service("prometheus"),
        "/monitoring/pods": {"items": [POD]},
    }
    return fake


def list_rules(cluster: FakeCluster, directory: Path, *flags: str) -> Result:
    (directory / "rules.yaml").write_text(RULES)
    return run_cli(
        "rules", f"--prometheus-rules={directory / 'rules.yaml'}", cluster.flag(user={"token": "secret"}), *flags
    )


def test_only_service_is_reached_without_credentials(
    cluster: FakeCluster, prometheus: FakePrometheus, tmp_path: Path
) -> None:
    others = service("prometheus-operated"), service("prometheus-node-exporter", port=9100), service("web")
    cluster.responses["/api/v1/services"] = {"items": [service("prometheus"), *others]}
    result = list_rules(cluster, tmp_path)
    assert (result.code, result.lines[1].split()[0]) == (0, "depth"), result
    assert "http://prometheus.monitoring.svc:9090 (found in the cluster)" in result.errors
    assert {request.header("authorization") for request in prometheus.requests()} <= {None, ""}
    list_rules(cluster, tmp_path, "--prometheus-token-file=token").assert_error(2, "needs --prometheus-url")


@pytest.mark.usefixtures("prometheus")
def test_several_services_need_a_choice(cluster: FakeCluster, tmp_path: Path) -> None:
    cluster.responses["/api/v1/services"] = {"items": [service("prometheus"), service("prometheus", "tenant")]}
    list_rules(cluster, tmp_path).assert_error(2, "http://prometheus.tenant.svc:9090")
    assert list_rules(cluster, tmp_path, "--prometheus-url=http://prometheus.monitoring.svc:9090").code == 0


def test_installation_supplies_the_url_the_tenant_and_the_rules(
    servers: Servers, cluster: FakeCluster, prometheus: FakePrometheus
) -> None:
    async def handle(_: web.Request) -> web.Response:
        sources = Sources(
            "http://prometheus.monitoring:9090/prefix", rules=RULES, tenant_headers=(("X-Scope-OrgID", "a"),)
        )
        return web.Response(body=msgspec.json.encode(sources))

    result = run_cli("rules", cluster.flag(), servers.address_flag({SOURCES_PATH: handle}))
    assert (result.code, result.lines[1].split()[0]) == (0, "depth"), result
    assert {(item.target[:15], item.header("x-scope-orgid")) for item in prometheus.requests()} == {
        ("/prefix/api/v1/", "a")
    }


@pytest.mark.usefixtures("prometheus")
def test_configured_queries_are_listed_without_rules(servers: Servers, cluster: FakeCluster) -> None:
    async def handle(_: web.Request) -> web.Response:
        queries = {"shop": {"queue.depth": "sum(depth)", "broken": "sum("}}
        return web.Response(body=msgspec.json.encode(Sources("http://prometheus.monitoring:9090", queries=queries)))

    result = run_cli("rules", cluster.flag(), servers.address_flag({SOURCES_PATH: handle}))
    assert "prometheus.queries.shop.queue\\.depth\n  PromQL:  sum(depth)" in result.output
    assert result.code == 1
    assert "prometheus.queries.shop.broken: invalid PromQL" in result.errors
