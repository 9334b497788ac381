"""The kubernetes-asyncio `ApiClient`, extended with raw bodies and a check before each write."""

from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import Any, Final
from urllib.parse import urlencode

import aiohttp
from aiohttp.abc import AbstractStreamWriter
from kubernetes_asyncio import client
from kubernetes_asyncio.client.api.apis_api import ApisApi
from kubernetes_asyncio.client.api.apps_v1_api import AppsV1Api
from kubernetes_asyncio.client.api.authentication_v1_api import AuthenticationV1Api
from kubernetes_asyncio.client.api.authorization_v1_api import AuthorizationV1Api
from kubernetes_asyncio.client.api.autoscaling_v2_api import AutoscalingV2Api
from kubernetes_asyncio.client.api.coordination_v1_api import CoordinationV1Api
from kubernetes_asyncio.client.api.core_api import CoreApi
from kubernetes_asyncio.client.api.core_v1_api import CoreV1Api
from kubernetes_asyncio.client.api.version_api import VersionApi
from multidict import CIMultiDict
from yarl import URL

from controller.kube.errors import NotSent
from controller.kube.rest.config import RestConfig
from controller.kube.rest.request import Request
from controller.kube.rest.sessions import Tls
from controller.kube.rest.transport import CONNECT_TIMEOUT_S, create_session
from controller.util.version import USER_AGENT

_READ_BUFFER_BYTES: Final = 256 * 1024

# The generated methods cannot pass extra arguments on to `ApiClient.request`.
_current: ContextVar[tuple[Request, str | None]] = ContextVar("request")


class ApiClient(client.ApiClient):
    """A connection pool for one set of certificates, with the generated API groups as attributes.

    The generated methods take JSON as bytes and return aiohttp's response, because decoding into the library's models
    is far slower than msgspec. Their type stubs therefore do not apply.
    """

    def __init__(self, config: RestConfig, tls: Tls, sync_period_s: float) -> None:
        super().__init__(client.Configuration(host=config.server))
        self._config = config
        # The library adds its own headers to each request, which would override the session's defaults.
        self.user_agent = USER_AGENT
        self.set_default_header("Accept", "application/json")
        self.set_default_header("Accept-Encoding", "identity")  # Saves CPU; bandwidth is cheap inside a cluster.

        # The library's session has no options for keep-alive, TLS flags or SOCKS. It has opened no connection yet.
        self.rest_client.pool_manager.detach()
        self.rest_client.pool_manager = create_session(tls, config.proxy, sync_period_s)

        self.apis: Any = ApisApi(self)
        self.apps_v1: Any = AppsV1Api(self)
        self.authentication_v1: Any = AuthenticationV1Api(self)
        self.authorization_v1: Any = AuthorizationV1Api(self)
        self.autoscaling_v2: Any = AutoscalingV2Api(self)
        self.coordination_v1: Any = CoordinationV1Api(self)
        self.core: Any = CoreApi(self)
        self.core_v1: Any = CoreV1Api(self)
        self.version: Any = VersionApi(self)

    async def send(self, request: Request, authorization: str | None) -> aiohttp.ClientResponse:
        """Run the request's operation and return the unread response, whatever its status."""
        token = _current.set((request, authorization))
        try:
            return await request.operation(self)
        except aiohttp.ClientConnectionError as error:
            if isinstance(error.__cause__, NotSent):
                raise error.__cause__ from None
            raise
        finally:
            _current.reset(token)

    def call_api(self, resource_path: str, *args: Any, **kwargs: Any) -> Any:
        """Send a request without decoding the response. Every generated method calls this."""
        # The library requests "/apis/" and "/api/"; RBAC rules and proxies expect client-go's "/apis" and "/api".
        return super().call_api(resource_path.rstrip("/"), *args, **kwargs | {"_preload_content": False})

    def request(  # type: ignore[override]  # The library passes the other arguments by keyword.
        self, method: str, url: str, *, query_params: Any, headers: dict[str, str], body: bytes | None, **_: Any
    ) -> Awaitable[aiohttp.ClientResponse]:
        """Pass a request that the library has prepared to its aiohttp session."""
        request, authorization = _current.get()
        payload = None
        if method != "GET":
            request.check_write()
            payload = _GuardedPayload(body or b"", request.check_write)
        request.method = method
        if query_params:
            url += "?" + urlencode([(k, str(v).lower() if isinstance(v, bool) else v) for k, v in query_params])
        return self.rest_client.pool_manager.request(
            method,
            URL(url, encoded=True),
            data=payload,
            allow_redirects=False,
            read_bufsize=_READ_BUFFER_BYTES,
            timeout=aiohttp.ClientTimeout(sock_connect=CONNECT_TIMEOUT_S, sock_read=request.idle_timeout_s),
            **self._build_options(headers, authorization),
        )

    async def open_websocket(
        self, path: str, protocol: str, authorization: str | None
    ) -> aiohttp.ClientWebSocketResponse:
        """Open a WebSocket. The library's `WsApiClient` would ignore `proxy-url` and `tls-server-name`."""
        socket: aiohttp.ClientWebSocketResponse = await self.rest_client.pool_manager.ws_connect(
            URL(self._config.server + path, encoded=True),
            protocols=(protocol,),
            # The kubelet rejects the session's default, application/json, with 406.
            **self._build_options({"Accept": "*/*"}, authorization),
        )
        return socket

    def _build_options(self, headers: dict[str, str], authorization: str | None) -> dict[str, Any]:
        merged = CIMultiDict((*headers.items(), *self._config.headers))  # Impersonate-Group may repeat.
        if authorization is not None:
            merged["Authorization"] = authorization
        return {"headers": merged, "server_hostname": self._config.server_name}


class _GuardedPayload(aiohttp.BytesPayload):
    """A JSON body that runs a check immediately before it is written to the socket.

    An earlier check is not enough: connecting takes time, and aiohttp resends a PUT if a pooled connection is dead.
    """

    def __init__(self, body: bytes, check: Callable[[], None]) -> None:
        super().__init__(body, content_type="application/json")
        self._check = check

    async def write_with_length(self, writer: AbstractStreamWriter, content_length: int | None) -> None:
        self._check()
        await super().write_with_length(writer, content_length)
