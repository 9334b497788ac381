"""A fake extension API server for the three metrics APIs, with values and faults set by the test."""

from __future__ import annotations

import asyncio
import dataclasses
import enum
import json
from collections import Counter
from contextlib import asynccontextmanager, contextmanager
from typing import TYPE_CHECKING, Any, Self

from aiohttp import web

from tests.support.cluster import metrics_responses as responses
from tests.support.cluster.commands import FRONT_PROXY_NAME
from tests.support.cluster.forwarding import server_context, serving
from tests.support.cluster.label_selector import LabelSelector, SelectorError
from tests.support.cluster.metrics_values import MetricsValues

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Iterator

    from tests.support.cluster.commands import Files

SERVICE_NAMESPACE = "kube-system"
SERVICE_NAME = "e2e-metrics"

# Longer than any client timeout.
_HANG_LIMIT_S = 300.0
_JSON = "application/json"
_USER = web.RequestKey("user", str)


class MetricsApi(enum.StrEnum):
    """The metrics API groups."""

    RESOURCE = "metrics.k8s.io"
    CUSTOM = "custom.metrics.k8s.io"
    EXTERNAL = "external.metrics.k8s.io"


class Fault(enum.Enum):
    """A failure mode of a metrics API."""

    INTERNAL_ERROR = enum.auto()
    """500 with a Status."""
    FORBIDDEN = enum.auto()
    """403 with a Status."""
    NOT_FOUND = enum.auto()
    """404 with a Status, which adapters return for unknown metrics."""
    HANG = enum.auto()
    """No response until the fault is cleared or the client disconnects."""
    EMPTY = enum.auto()
    """200 and a list without items."""
    GARBAGE = enum.auto()
    """200 and a body that is not JSON."""


@dataclasses.dataclass(frozen=True, slots=True)
class MetricsRequest:
    """A request received by the server."""

    user: str
    """The user that kube-apiserver authenticated."""
    path: str
    query: dict[str, str]


class MetricsServer:
    """The fake metrics server. Create one with `MetricsServer.start`.

    Attributes:
        values: The metric values to serve.
        requests: Requests since the last `reset`, oldest first, excluding discovery.
        request_counts: Total requests by namespace. Never reset.
    """

    def __init__(self) -> None:
        self.values = MetricsValues()
        self.requests: list[MetricsRequest] = []
        self.request_counts: Counter[str] = Counter()
        self.port = 0
        self._faults: dict[tuple[MetricsApi, str | None], Fault] = {}
        self._callbacks: dict[str, Callable[[], None]] = {}
        self._faults_changed = asyncio.Event()

    @classmethod
    @asynccontextmanager
    async def start(cls, files: Files) -> AsyncIterator[Self]:
        """Start an HTTPS server that accepts only kube-apiserver's front-proxy certificate."""
        server = cls()
        host = f"{SERVICE_NAME}.{SERVICE_NAMESPACE}.svc"
        context = server_context(files.authority, "metrics-server", host, clients=files.front_proxy_authority)
        async with serving(_application(server), context) as url:
            server.port = int(url.rpartition(":")[2])
            yield server

    # --- faults ---

    def fail(self, api: MetricsApi, fault: Fault, namespace: str | None = None) -> None:
        """Make an API fail in one namespace, or in all if None. Discovery keeps working."""
        self._faults[api, namespace] = fault
        self._notify()

    def recover(self, api: MetricsApi, namespace: str | None = None) -> None:
        """Clear a fault and release any hanging requests."""
        self._faults.pop((api, namespace), None)
        self._notify()

    def reset(self) -> None:
        """Clear all faults and recorded requests, but keep the values."""
        self._faults.clear()
        self.requests.clear()
        self._notify()

    def forget(self, namespace: str) -> None:
        """Clear a namespace's faults and values."""
        for api in MetricsApi:
            self.recover(api, namespace)
        self._callbacks.pop(namespace, None)
        self.values.clear(namespace)

    def after_next_response(self, namespace: str, then: Callable[[], None]) -> None:
        """Run a callback once, right after the next successful response for the namespace is built."""
        self._callbacks[namespace] = then

    @contextmanager
    def failing(self, api: MetricsApi, fault: Fault, namespace: str | None = None) -> Iterator[None]:
        """Make an API fail for the duration of the context."""
        self.fail(api, fault, namespace)
        try:
            yield
        finally:
            self.recover(api, namespace)

    def _notify(self) -> None:
        self._faults_changed.set()
        self._faults_changed = asyncio.Event()

    def _fault(self, api: MetricsApi, namespace: str | None) -> Fault | None:
        found = self._faults.get((api, namespace)) or self._faults.get((api, None))
        if found is None and namespace is None and any(failing is api for failing, _ in self._faults):
            # A cluster-wide list cannot fail for only some namespaces, so fail all of it.
            return Fault.INTERNAL_ERROR
        return found

    async def respond(
        self, api: MetricsApi, request: web.Request, compose: Callable[[web.Request, MetricsValues], Any]
    ) -> web.Response:
        """Handle a metrics request, applying any active fault."""
        namespace = request.match_info.get("namespace")
        self.request_counts[namespace or ""] += 1
        self.requests.append(MetricsRequest(request[_USER], request.path, dict(request.query)))
        async with asyncio.timeout(_HANG_LIMIT_S):
            while self._fault(api, namespace) is Fault.HANG:
                await self._faults_changed.wait()
        match self._fault(api, namespace):
            case Fault.INTERNAL_ERROR:
                return _error_response(500, "InternalError", "injected internal error")
            case Fault.FORBIDDEN:
                return _error_response(403, "Forbidden", "injected authorization error")
            case Fault.NOT_FOUND:
                return _error_response(404, "NotFound", "injected not-found error")
            case Fault.GARBAGE:
                return web.Response(text='{"kind": "PodMetricsList", "items": [', content_type=_JSON)
            case fault:
                if {"watch", "fieldSelector"} & request.query.keys():
                    return _error_response(400, "BadRequest", "watch and fieldSelector are not supported")
                try:
                    content = compose(request, self.values)
                except SelectorError as error:
                    return _error_response(400, "BadRequest", str(error))
                if fault is Fault.EMPTY:
                    content = {**content, "items": []}
                response = _json(content)
                if (then := self._callbacks.pop(namespace or "", None)) is not None:
                    then()
                return response


# --- routes ---


def _application(server: MetricsServer) -> web.Application:
    application = web.Application(middlewares=[_authenticate])

    def values(api: MetricsApi, path: str, compose: Callable[[web.Request, MetricsValues], Any]) -> None:
        async def handle(request: web.Request) -> web.Response:
            return await server.respond(api, request, compose)

        application.router.add_get(f"/apis/{api}/{path}", handle)

    def discovery(api: MetricsApi, version: str, compose: Callable[[str, MetricsValues], Any]) -> None:
        async def handle(request: web.Request) -> web.Response:
            return _json(compose(request.path.removeprefix("/apis/"), server.values))

        application.router.add_get(f"/apis/{api}/{version}", handle)

    discovery(MetricsApi.RESOURCE, "v1beta1", _discover_resource)
    values(MetricsApi.RESOURCE, "v1beta1/pods", _pods)
    values(MetricsApi.RESOURCE, "v1beta1/namespaces/{namespace}/pods", _pods)
    discovery(MetricsApi.CUSTOM, "{version:v1beta[12]}", _discover_custom)
    custom = "{version:v1beta[12]}/namespaces/{namespace}"
    values(MetricsApi.CUSTOM, custom + "/{resource}/{name}/{metric}", _custom)
    values(MetricsApi.CUSTOM, custom + "/metrics/{metric}", _custom)
    discovery(MetricsApi.EXTERNAL, "v1beta1", _discover_external)
    values(MetricsApi.EXTERNAL, "v1beta1/namespaces/{namespace}/{metric}", _external)
    return application


@web.middleware
async def _authenticate(
    request: web.Request, handler: Callable[[web.Request], Awaitable[web.StreamResponse]]
) -> web.StreamResponse:
    """Require the front-proxy client certificate and read the user from X-Remote-User."""
    certificate = (request.transport and request.transport.get_extra_info("peercert")) or {}
    names = [value for part in certificate.get("subject", ()) for key, value in part if key == "commonName"]
    if names != [FRONT_PROXY_NAME]:
        return _error_response(401, "Unauthorized", "front-proxy client certificate required")
    request[_USER] = request.headers.get("X-Remote-User", "")
    try:
        return await handler(request)
    except web.HTTPNotFound:
        return _error_response(404, "NotFound", f"{request.path} not found")


def _discover_resource(group_version: str, _values: MetricsValues) -> Any:
    return responses.resource_list(group_version, [("pods", "PodMetrics", ["get", "list"])])


def _discover_custom(group_version: str, values: MetricsValues) -> Any:
    resources = [(name, "MetricValueList", ["get"]) for name in values.custom_names()]
    return responses.resource_list(group_version, resources)


def _discover_external(group_version: str, values: MetricsValues) -> Any:
    resources = [(name, "ExternalMetricValueList", ["get"]) for name in values.external_names()]
    return responses.resource_list(group_version, resources)


def _pods(request: web.Request, values: MetricsValues) -> Any:
    selector = LabelSelector(request.query.get("labelSelector", ""))
    return responses.pod_metrics_list(values.pods(request.match_info.get("namespace"), selector))


def _custom(request: web.Request, values: MetricsValues) -> Any:
    at = request.match_info
    resource = at.get("resource", "namespaces")
    name = at.get("name", at["namespace"])
    selector = LabelSelector(request.query.get("labelSelector", ""))
    metric_selector = LabelSelector(request.query.get("metricLabelSelector", ""))
    found = values.custom(at["namespace"], resource, name, at["metric"], (selector, metric_selector))
    return responses.custom_metrics_list(at["version"], at["metric"], found, metric_selector)


def _external(request: web.Request, values: MetricsValues) -> Any:
    at = request.match_info
    selector = LabelSelector(request.query.get("labelSelector", ""))
    found = values.external(at["namespace"], at["metric"], selector)
    return responses.external_metrics_list(at["metric"], found)


def _error_response(code: int, reason: str, message: str) -> web.Response:
    return _json(responses.failure(code, reason, message), code)


def _json(content: Any, status: int = 200) -> web.Response:
    # Real extension API servers send no charset, which web.json_response would add.
    return web.Response(body=json.dumps(content).encode(), status=status, headers={"Content-Type": _JSON})
