"""Find the cluster's Prometheus, and reach it from the user's machine through the API server."""

import re
import secrets
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import Any, Final
from urllib.parse import urlencode

import msgspec
from aiohttp import web
from msgspec.structs import replace
from yarl import URL

from controller.kube.errors import ApiError, AuthError, NotFound
from controller.kube.flowcontrol import RequestClass
from controller.kube.rest.client import RestClient
from controller.kube.rest.connection import Connection
from controller.kube.rest.request import path_of
from controller.metrics.options import ServerSettings
from controller.tools.client import port_forward
from controller.tools.client.client import connect_controller
from controller.tools.client.options import ControllerLocation
from controller.tools.client.request import get_json
from controller.tools.diagnosis.reports import get_field
from controller.tools.errors import ResponseError, UnreachableError, UsageError
from controller.tools.introspection.routes.sources import SOURCES_PATH, Sources

_HINT: Final = "pass --prometheus-url"
_SERVER_NAME: Final = re.compile(r"prometheus|thanos-quer|vmsingle|victoria-metrics-single")
_OTHER_NAME: Final = re.compile(
    r"exporter|adapter|operator$|alertmanager|grafana|pushgateway|state-metrics|agent|kubelet"
)
_PORTS: Final = (9090, 10902, 8428, 8429)
"""The default ports of Prometheus, Thanos Query and VictoriaMetrics."""

_TIMEOUT_S: Final = 30.0


class ClusterAccess(msgspec.Struct, frozen=True):
    """An open connection to the API server, and the installation of hpa-controller.

    Attributes:
        sources: The installation's settings, or None if they cannot be read.
        problem: The reason for that.
        is_forbidden: Whether the reason is a missing permission, so that an installation may exist.
    """

    connection: Connection
    client: RestClient
    sources: Sources | None = None
    problem: str = ""
    is_forbidden: bool = False

    async def get(self, *path: str, **query: str) -> Any:
        """Return the JSON at an API path. Raises ApiError."""
        return msgspec.json.decode(await self.client.get(path_of(*path), RequestClass.DISCOVERY, query=query))


async def read_installation(location: ControllerLocation, connection: Connection, client: RestClient) -> ClusterAccess:
    """Ask the running controller how it reads Prometheus."""
    try:
        async with connect_controller(location, (connection, client)) as controller:
            return ClusterAccess(connection, client, (await get_json(controller, SOURCES_PATH, Sources))[1])
    except (UnreachableError, ResponseError) as error:
        return ClusterAccess(connection, client, None, str(error), isinstance(error.__cause__, AuthError))


@asynccontextmanager
async def open_prometheus(
    cluster: ClusterAccess, given: ServerSettings | None, report: Callable[[str], object]
) -> AsyncIterator[ServerSettings]:
    """Yield the settings for the user's Prometheus, or else the installation's, or else the cluster's only one.

    Credentials exist only in `given`, so none reach a server that the user did not name. `report` gets the choice.

    Raises:
        UnreachableError: There is no such server, or it cannot be reached.
        UsageError: Several Services fit.
    """
    sources = cluster.sources or Sources()
    settings = given
    origin = ""
    if settings is None and sources.prometheus_url:
        settings = ServerSettings(sources.prometheus_url, headers=sources.tenant_headers, timeout_s=_TIMEOUT_S)
        settings = replace(settings, nan_as_zero=sources.nan_as_zero)
        origin = "the installation's"
    elif settings is None:
        settings = ServerSettings(await _discover(cluster), timeout_s=_TIMEOUT_S)
        origin = "found in the cluster"
    if origin:
        report(f"using Prometheus at {settings.url} ({origin}); to choose another, {_HINT}")
    url = URL(settings.url)
    # Anyone who can create a Service can choose its name, so only the suffix may divert a URL with credentials.
    service = await _find_service(cluster, url, sources.namespace) if origin or ".svc" in (url.host or "") else None
    # The tunnel cannot authenticate. Inside the cluster, the URL works as it is.
    if (
        service is None
        or settings.token_file
        or settings.username
        or settings.certificate_file
        or settings.header_files
    ):
        yield settings
    elif external := get_field(service, "spec.externalName", str):
        yield replace(settings, url=str(url.with_host(external)), shown_url=settings.url)
    else:
        async with _Tunnel(cluster, service, url, settings.headers).listen() as local:
            yield replace(settings, url=local, shown_url=settings.url)


async def _discover(cluster: ClusterAccess) -> str:
    """Return the URL of the only Prometheus that has a Service."""
    try:
        services = get_field(await cluster.get("api", "v1", "services"), "items", list)
    except (AuthError, NotFound) as error:
        raise UnreachableError(f"cannot search the cluster for Prometheus: {error}; {_HINT}") from error
    found: dict[str, tuple[str, bool]] = {}
    for service in services:
        name, namespace = (get_field(service, f"metadata.{key}", str) for key in ("name", "namespace"))
        ports = [port for port in get_field(service, "spec.ports", list) if _is_query_port(port, name)]
        if ports and _SERVER_NAME.search(name) and not _OTHER_NAME.search(name):
            found[f"http://{name}.{namespace}.svc:{ports[0]['port']}"] = (
                namespace,
                name.endswith(("-operated", "-headless")),
            )
    # The operator adds a headless Service for the same pods.
    urls = [
        url for url, (namespace, is_twin) in found.items() if not (is_twin and (namespace, False) in found.values())
    ]
    if not urls:
        raise UnreachableError(f"no Service of Prometheus found; {_HINT}")
    if len(urls) > 1:
        raise UsageError(f"several Services could be Prometheus; {_HINT} with one of {', '.join(urls)}")
    return urls[0]


def _is_query_port(port: Any, service: str) -> bool:
    return port.get("port") in _PORTS or port.get("targetPort") in _PORTS or service.endswith("prometheus-server")


async def _find_service(cluster: ClusterAccess, url: URL, default_namespace: str) -> Any:
    """Return the Service that a URL names, or None if the URL is not one of the cluster's DNS."""
    named = re.fullmatch(r"(?!localhost$)([a-z][-a-z0-9]*)(?:\.([-a-z0-9]+)(\.svc(?:\..*)?)?)?", url.host or "")
    if named is None or not (namespace := named[2] or default_namespace):
        return None
    try:
        return await cluster.get("api", "v1", "namespaces", namespace, "services", named[1])
    except (AuthError, NotFound):
        return None  # Inside the cluster, or with a name such as prometheus.example, the URL works as it is.


class _Tunnel:
    """Forwards requests to a Service: by a port-forward, which no firewall blocks, or else by the service proxy."""

    def __init__(self, cluster: ClusterAccess, service: Any, url: URL, headers: Sequence[tuple[str, str]]) -> None:
        self._cluster = cluster
        self._service = service
        self._url = url
        self._headers = headers
        self._name, self._namespace = (get_field(service, f"metadata.{key}", str) for key in ("name", "namespace"))
        self._pod: port_forward.PodPort | None = None
        self._prefix = f"/{secrets.token_hex(16)}"  # Other users of this machine can reach the port too.

    @asynccontextmanager
    async def listen(self) -> AsyncIterator[str]:
        """Listen on loopback, and yield the URL."""
        if self._url.scheme == "http":
            with suppress(ApiError):
                self._pod = await self._find_pod()
        app = web.Application()
        app.router.add_route("*", self._prefix + "/{path:.+}", self._forward)
        async with AsyncExitStack() as stack:
            runner = web.AppRunner(app, access_log=None)
            await runner.setup()
            stack.push_async_callback(runner.cleanup)
            await web.TCPSite(runner, "127.0.0.1", 0).start()
            yield f"http://127.0.0.1:{runner.addresses[0][1]}{self._prefix}"

    async def _find_pod(self) -> port_forward.PodPort | None:
        ports = [item for item in get_field(self._service, "spec.ports", list) if item.get("port") == self._url.port]
        selector = ",".join(f"{key}={value}" for key, value in get_field(self._service, "spec.selector", dict).items())
        if not (ports and selector):
            return None
        wanted = ports[0].get("targetPort", self._url.port)
        pods = await self._cluster.get("api", "v1", "namespaces", self._namespace, "pods", labelSelector=selector)
        for pod in get_field(pods, "items", list):
            declared = (port for item in get_field(pod, "spec.containers", list) for port in item.get("ports", ()))
            number = next((port["containerPort"] for port in declared if port.get("name") == wanted), wanted)
            conditions = {(item["type"], item["status"]) for item in get_field(pod, "status.conditions", list)}
            if ("Ready", "True") in conditions and isinstance(number, int):
                return port_forward.PodPort(self._namespace, get_field(pod, "metadata.name", str), number)
        return None

    async def _forward(self, request: web.Request) -> web.Response:
        query = {**request.query, **{name: str(value) for name, value in (await request.post()).items()}}
        path = self._url.raw_path.rstrip("/") + request.rel_url.raw_path.removeprefix(self._prefix)
        failure = f"Service {self._namespace}/{self._name} has no ready pod that you can reach"
        if self._pod is not None:
            try:
                connection = self._cluster.connection
                target = f"{path}?{urlencode(query)}"
                status, body = await port_forward.get(connection, self._pod, target, _TIMEOUT_S, self._headers)
                return web.Response(status=status, body=body)
            except ApiError as error:
                failure = f"the port-forward failed: {error}"
        if not self._headers:  # Without the tenant's header, the server could answer for another tenant.
            proxy = path_of("api", "v1", "namespaces", self._namespace, "services")
            proxy += f"/{self._url.scheme}:{self._name}:{self._url.port}/proxy{path}"
            with suppress(ApiError):
                body = await self._cluster.client.get(proxy, RequestClass.DISCOVERY, query=query)
                self._pod = None
                return web.Response(body=body)
        return web.json_response(
            {"status": "error", "errorType": "unavailable", "error": f"{failure}; {_HINT}"}, status=502
        )
