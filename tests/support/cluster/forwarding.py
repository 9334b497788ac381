"""Building blocks for test proxies: a loopback HTTP server and a streaming forwarder."""

from __future__ import annotations

import socket
import ssl
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

import aiohttp
from aiohttp import web
from yarl import URL

from lab.listener import stop_accepting
from tests.support.trust import create_client_context, disable_strict_verification

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable
    from contextlib import AbstractAsyncContextManager

    from tests.support.cluster.certificates import CertificateAuthority
    from tests.support.cluster.control_plane import ControlPlane

    _Response = AbstractAsyncContextManager[aiohttp.ClientResponse]

# Hop-by-hop headers, and headers that aiohttp sets itself.
_HOP_HEADERS = frozenset({"connection", "content-length", "host", "keep-alive", "transfer-encoding"})


@asynccontextmanager
async def serving(
    response: web.Application | Callable[[web.BaseRequest], Awaitable[web.StreamResponse]],
    context: ssl.SSLContext | None = None,
) -> AsyncIterator[str]:
    """Serve an application or handler on loopback and yield its URL. Pass `context` for HTTPS."""
    runner: web.BaseRunner
    if isinstance(response, web.Application):
        runner = web.AppRunner(response, handler_cancellation=True, shutdown_timeout=0.5)
    else:
        runner = web.ServerRunner(web.Server(response, handler_cancellation=True), shutdown_timeout=0.5)
    await runner.setup()
    listener = socket.create_server(("127.0.0.1", 0))
    try:
        await web.SockSite(runner, listener, ssl_context=context).start()
        yield f"http{'' if context is None else 's'}://127.0.0.1:{runner.addresses[0][1]}"
    finally:
        await stop_accepting(listener.fileno())
        await runner.cleanup()


def server_context(
    authority: CertificateAuthority, name: str, *host_names: str, clients: CertificateAuthority | None = None
) -> ssl.SSLContext:
    """Build a server TLS context with a new certificate. `clients` is the CA for optional client certificates."""
    credential = authority.issue_server(name, host_names)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=str(clients.certificate) if clients else None)
    context.load_cert_chain(credential.certificate, credential.key)
    if clients is not None:
        context.verify_mode = ssl.CERT_OPTIONAL
        disable_strict_verification(context)
    return context


class Forwarder:
    """A client that forwards requests to one server, without connection limits, cookies or read timeouts."""

    def __init__(self, server: str, context: ssl.SSLContext | None) -> None:
        self._server = server
        self._session = aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(ssl=True if context is None else context, limit=0),
            auto_decompress=False,
            cookie_jar=aiohttp.DummyCookieJar(),
        )

    @classmethod
    def to_api_server(cls, plane: ControlPlane) -> Forwarder:
        """Build a forwarder to kube-apiserver that adds no credentials."""
        return cls(plane.url, create_client_context(plane.files.authority.certificate))

    async def aclose(self) -> None:
        """Close all upstream connections."""
        await self._session.close()

    async def forward(
        self,
        request: web.BaseRequest,
        body: bytes,
        on_headers: Callable[[web.StreamResponse], None] = lambda _: None,
        on_chunk: Callable[[bytes], None] = lambda _: None,
        muted: Callable[[], bool] = lambda: False,
    ) -> web.StreamResponse:
        """Forward a request and stream the response back. Chunks are dropped while `muted` returns True."""
        async with self._request(request, body) as answer:
            retained = {name: value for name, value in answer.headers.items() if name.lower() not in _HOP_HEADERS}
            response = web.StreamResponse(status=answer.status, headers=retained)
            on_headers(response)
            await response.prepare(request)
            async for chunk in answer.content.iter_any():
                if muted():
                    continue
                on_chunk(chunk)
                await response.write(chunk)
            await response.write_eof()
            return response

    async def forward_and_discard(self, request: web.BaseRequest, body: bytes) -> int:
        """Forward a request, discard the response body and return the status code."""
        async with self._request(request, body) as response:
            await response.read()
            return response.status

    def _request(self, request: web.BaseRequest, body: bytes) -> _Response:
        headers = {name: value for name, value in request.headers.items() if name.lower() not in _HOP_HEADERS}
        return self._session.request(
            request.method,
            URL(self._server + request.path_qs, encoded=True),
            data=body or None,
            headers=headers,
            allow_redirects=False,
            timeout=aiohttp.ClientTimeout(total=None, sock_connect=10.0),
        )
