"""A cluster for generated tenants: the lab behind proxies that serve each tenant's pods and metrics."""

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from functools import partial
from typing import Final
from urllib.parse import parse_qs

from aiohttp import web

from controller.util.timestamps import NANOSECONDS, Now
from lab.apiserver.server import LabServer
from lab.clock import LabClock
from lab.cluster import Cluster
from lab.prometheus.series import SeriesStore
from lab.prometheus.server import LabPrometheus
from tests.fuzz.attacks import METRIC, VICTIM, Object, Tenant
from tests.fuzz.mutations import encode
from tests.fuzz.proxy import Proxy
from tests.support.lab.objects import DEPLOYMENTS, HPAS, template

SECRET: Final = "7331337"  # noqa: S105
"""The value of every metric in the victim's namespace. A label of its series has this value too."""

RULES: Final = f"""
rules:
- seriesQuery: {METRIC}{{namespace!=""}}
  resources: {{template: <<.Resource>>}}
  metricsQuery: sum(<<.Series>>{{<<.LabelMatchers>>}}) by (<<.GroupBy>>)
externalRules:
- seriesQuery: {METRIC}{{namespace!=""}}
  resources: {{template: <<.Resource>>}}
  metricsQuery: <<.Series>>{{<<.LabelMatchers>>}}
"""

_START: Final = datetime(2026, 12, 1, tzinfo=UTC)
_PODS: Final = "/api/v1/pods"
_DEPLOYMENTS: Final = "/apis/apps/v1/deployments"
_TENANT_NAME: Final = re.compile(r"\btenant[0-9]+")


class TenantCluster:
    """Stores HPAs and targets in the lab, which rejects what an API server rejects.

    Pods and metric responses bypass the lab, because it would take much longer than the controller to process them.

    Attributes:
        demand: The replica count that the metrics of all ordinary tenants call for.
    """

    def __init__(self, cluster: Cluster, api: Proxy, prometheus: Proxy, series: SeriesStore) -> None:
        self.cluster = cluster
        self.api = api
        self.prometheus = prometheus
        self._series = series
        self.demand = 1
        self._tenants: dict[str, Tenant] = {}
        self._namespaces: set[str] = set()
        api.overrides["/apis/metrics.k8s.io/v1beta1/pods"] = self._serve_pod_metrics
        api.overrides["/apis/metrics.k8s.io/v1beta1/namespaces/"] = self._serve_pod_metrics
        api.overrides["/apis/custom.metrics.k8s.io/v1beta2/namespaces/"] = self._serve_metric
        api.overrides["/apis/external.metrics.k8s.io/v1beta1/namespaces/"] = self._serve_metric
        prometheus.overrides["/api/v1/query"] = self._serve_query

    def now(self) -> Now:
        """Return the lab's time, as the controller's `Clock`."""
        clock = self.cluster.clock
        return Now(round(clock.now().timestamp() * NANOSECONDS), round(clock.monotonic_s() * NANOSECONDS))

    def create(self, tenant: Tenant) -> None:
        """Create a tenant's objects once the controller watches pods. Raises the lab's `ApiError` if it is invalid."""
        if tenant.namespace not in self._namespaces:
            self._namespaces.add(tenant.namespace)
            self.cluster.create("namespaces", {"metadata": {"name": tenant.namespace}})
        self._tenants[tenant.name] = tenant
        metadata = {"name": tenant.name, "namespace": tenant.namespace}
        selector = tenant.selector or {"matchLabels": {"app": tenant.name}}
        spec = {"replicas": tenant.replicas, "selector": selector, "template": template(app=tenant.name)}
        workload = {"metadata": metadata, "spec": spec, "status": {"replicas": 1}}
        if tenant.selector is None:
            self.cluster.create(DEPLOYMENTS, workload, with_status=True)
        else:
            # The lab parses selectors with the controller's code, so it would apply the controller's limits.
            self.api.inject(_DEPLOYMENTS, encode({"type": "ADDED", "object": workload}))
            scale = workload | {"status": {"replicas": 1, "selector": _format_selector(selector)}}
            self.api.overrides[_get_scale_path(tenant)] = partial(_serve_json, scale | {"spec": {"replicas": 1}})
        self._send_pods(tenant, "ADDED")
        self.cluster.create(HPAS, {"metadata": metadata | {"annotations": tenant.annotations}, "spec": tenant.spec})

    def delete(self, tenant: Tenant) -> None:
        """Delete all objects of a tenant that exist."""
        del self._tenants[tenant.name]
        self._send_pods(tenant, "DELETED")
        if self.api.overrides.pop(_get_scale_path(tenant), None) is not None:
            workload = {"metadata": {"name": tenant.name, "namespace": tenant.namespace}}
            self.api.inject(_DEPLOYMENTS, encode({"type": "DELETED", "object": workload}))
        for resource in (HPAS, DEPLOYMENTS):
            if self.cluster.peek(resource, tenant.name, tenant.namespace) is not None:
                self.cluster.delete(resource, tenant.name, tenant.namespace)

    def scrape(self, namespaces: tuple[str, ...]) -> None:
        """Give Prometheus a current sample in each of the namespaces."""
        samples = []
        for namespace in namespaces:
            labels = {"__name__": METRIC, "namespace": namespace, "pod": "pod-0", "service": "front"}
            value = self._get_value(namespace)
            samples.append((labels | {"token": SECRET if namespace == VICTIM else ""}, float(value)))
        self._series.append_scrape(self.cluster.clock.now().timestamp(), samples)

    def _get_value(self, namespace: str) -> str:
        return SECRET if namespace == VICTIM else str(10 * self.demand)

    def _send_pods(self, tenant: Tenant, change: str) -> None:
        lines = []
        for metadata in _list_pod_metadata(tenant):
            pod = tenant.pod | {"metadata": tenant.pod["metadata"] | metadata}
            lines.append(encode({"type": change, "object": pod}))
        self.api.inject(_PODS, b"\n".join(lines))

    async def _serve_pod_metrics(self, request: web.BaseRequest) -> web.Response:
        namespace = _get_namespace(request)
        selected = re.search(r"\bapp=([a-z0-9-]+)", request.query.get("labelSelector", ""))
        items = []
        for tenant in self._tenants.values():
            if namespace in ("", tenant.namespace) and (selected is None or selected[1] == tenant.name):
                containers = [{"name": "app", "usage": {"cpu": self._get_value(tenant.namespace)}}]
                usage = {"timestamp": self.cluster.clock.timestamp(), "window": "30s", "containers": containers}
                items += [{"metadata": metadata} | usage | tenant.usage for metadata in _list_pod_metadata(tenant)]
        return await _serve_json({"items": items}, request)

    async def _serve_metric(self, request: web.BaseRequest) -> web.Response:
        if (response := await self._respond_for_tenant(request.path)) is not None:
            return response
        selected = re.search(r"\bapp=([a-z0-9-]+)", request.query.get("labelSelector", ""))
        item = {
            "describedObject": {"name": f"{selected[1]}-0" if selected else "front"},
            "value": self._get_value(_get_namespace(request)),
            "timestamp": self.cluster.clock.timestamp(),
        }
        return await _serve_json({"items": [item]}, request)

    async def _serve_query(self, request: web.BaseRequest) -> web.StreamResponse:
        parameters = parse_qs(request.query_string or (await request.read()).decode())
        response = await self._respond_for_tenant(parameters["query"][0])
        return await self.prometheus.forward(request) if response is None else response

    async def _respond_for_tenant(self, subject: str) -> web.Response | None:
        """Apply the delay and the response of the tenant that a path or a query names."""
        named = _TENANT_NAME.search(subject)
        if named is None or (tenant := self._tenants.get(named[0])) is None:
            return None
        await asyncio.sleep(tenant.delay_s)
        if tenant.response is None:
            return None
        return web.Response(status=tenant.response_status, body=tenant.response, content_type="application/json")


@asynccontextmanager
async def start_tenant_cluster() -> AsyncIterator[TenantCluster]:
    """Start the lab's API server and Prometheus, each behind a proxy."""
    # A short history keeps the lab from holding on to the large objects of earlier rounds.
    cluster = Cluster(LabClock(asyncio.get_running_loop().time, _START), history_limit=200)
    series = SeriesStore()
    async with (
        LabPrometheus(cluster.clock, series) as prometheus,
        LabServer(cluster) as server,
        Proxy(server.url) as api_proxy,
        Proxy(prometheus.url) as prometheus_proxy,
    ):
        yield TenantCluster(cluster, api_proxy, prometheus_proxy, series)


async def _serve_json(body: Object, _: web.BaseRequest) -> web.Response:
    return web.Response(body=encode(body), content_type="application/json")


def _get_scale_path(tenant: Tenant) -> str:
    return f"/apis/apps/v1/namespaces/{tenant.namespace}/deployments/{tenant.name}/scale"


def _format_selector(selector: Object) -> str:
    """Format a selector whose expressions are all `NotIn` or `DoesNotExist`."""
    terms = [f"{key}={value}" for key, value in selector["matchLabels"].items()]
    terms += [
        f"{entry['key']} notin ({','.join(entry['values'])})" if "values" in entry else f"!{entry['key']}"
        for entry in selector["matchExpressions"]
    ]
    return ",".join(terms)


def _get_namespace(request: web.BaseRequest) -> str:
    return request.path.partition("/namespaces/")[2].partition("/")[0]


def _list_pod_metadata(tenant: Tenant) -> list[Object]:
    names = [f"{tenant.name}-{index}" for index in range(tenant.pod_count)]
    return [
        {"name": name, "namespace": tenant.namespace, "uid": name, "labels": tenant.labels | {"pod": name}}
        for name in names
    ]
