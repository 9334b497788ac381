"""An HTTP listener with bounds on its clients, and the handler for health probes."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final, cast

import structlog
from aiohttp import web
from aiohttp.typedefs import Handler

from controller.kube.errors import ConfigurationError
from controller.server.connections import (
    HEAD_TIMEOUT_S,
    VERIFIED,
    Acceptor,
    ClientConnection,
    ConnectionPools,
    GetContext,
    bind_socket,
)
from controller.util.fairness import REQUESTER, FairRateLimiter, Requester
from controller.util.files import describe_error
from controller.util.flags import split_host_port
from controller.util.http_server import tolerate_malformed_requests

Check = Callable[[], str | None]
"""A health check. It returns None on success, or a short description of the failure."""

SHUTDOWN_S: Final = 1.0
IDLE_TIMEOUT_S: Final = 90.0
"""The same idle timeout as kube-apiserver. It exceeds the default Prometheus scrape interval."""

WRITE_TIMEOUT_S: Final = 60.0
_WRITE_TIMEOUT_KEY: Final = web.AppKey("write_timeout_s", float)

ANONYMOUS_REQUESTS_PER_S: Final = 200
"""The rate and burst of requests without a client certificate, for each listener. Client addresses take turns."""

_PART_BYTES: Final = 64 * 1024
_CLIENT_CLOSED_REQUEST: Final = 499
"""The status that nginx uses when the client disconnects first."""

_log = structlog.get_logger(__name__)


class BindError(ConfigurationError):
    """A listener cannot start, because its address or certificate is unusable."""


class HttpListener:
    """An HTTP server for GET routes on one address."""

    def __init__(
        self,
        address: str,
        routes: Mapping[str, Handler],
        get_context: GetContext | None = None,
        *,
        flag: str = "",
        head_timeout_s: float = HEAD_TIMEOUT_S,
        idle_timeout_s: float = IDLE_TIMEOUT_S,
        write_timeout_s: float = WRITE_TIMEOUT_S,
    ) -> None:
        """Configure the listener without binding it.

        Args:
            address: `host:port`, or `:port` for all interfaces. Empty or `0` disables the listener.
            routes: Handlers by path.
            get_context: Returns the current TLS configuration. None selects plain HTTP.
            flag: The flag that set the address, for error messages.
            head_timeout_s: Time a client has to send the head of a request.
            idle_timeout_s: Time after which a connection without requests is closed.
            write_timeout_s: Time a client has to read a response, or one part of a streamed response.
        """
        self._address = address
        self._host, self._port = split_host_port(address)
        self._routes = routes
        self._flag = flag or " ".join(routes)
        self._get_context = get_context
        self._head_timeout_s = head_timeout_s
        self._idle_timeout_s = idle_timeout_s
        self._write_timeout_s = write_timeout_s
        self._rate_limiter = FairRateLimiter(ANONYMOUS_REQUESTS_PER_S, ANONYMOUS_REQUESTS_PER_S)
        self._cleanup = AsyncExitStack()
        self.port = 0

    @property
    def address(self) -> str:
        """The bound `host:port`, or an empty string if not listening."""
        return f"{self._host}:{self.port}" if self.port else ""

    async def start(self, pools: ConnectionPools | None = None) -> None:
        """Bind the address and set `port`. Port 0 selects a free port. Listeners can share `pools`.

        Raises:
            BindError: The address is in use or not local.
        """
        if not self._address or self._address == "0":
            return
        try:
            listener = self._cleanup.enter_context(bind_socket(self._host, self._port))
        except OSError as error:
            raise BindError(f"cannot listen on {self._address} ({self._flag}): {describe_error(error)}") from error
        app = web.Application(middlewares=[self._serve])
        app[_WRITE_TIMEOUT_KEY] = self._write_timeout_s
        for path, handler in {"/": self._index, **self._routes}.items():
            app.router.add_get(path, handler)
        runner = web.AppRunner(
            app,
            access_log=None,
            shutdown_timeout=SHUTDOWN_S,
            keepalive_timeout=self._idle_timeout_s,
            max_headers=VERIFIED.head_lines,
            handler_cancellation=True,
            # No route reads a body.
            auto_decompress=False,
            lingering_time=0,
        )
        await runner.setup()
        server = cast("web.Server", runner.server)
        tolerate_malformed_requests(server)
        acceptor = Acceptor(server, pools or ConnectionPools(), self._get_context, self._head_timeout_s)
        accepting = asyncio.create_task(acceptor.run(listener))
        self._cleanup.push_async_callback(acceptor.abort_all)
        self._cleanup.push_async_callback(runner.cleanup)
        self._cleanup.push_async_callback(asyncio.wait, [accepting])
        self._cleanup.callback(accepting.cancel)
        self.port = listener.getsockname()[1]
        _log.info("listening", address=self.address, paths=sorted(self._routes))

    async def _index(self, _: web.Request) -> web.StreamResponse:
        """List the available paths, like the API server's root endpoint."""
        return web.json_response({"paths": sorted(self._routes)})

    async def stop(self) -> None:
        """Stop listening, after a short grace period for responses in flight."""
        await self._cleanup.aclose()
        self.port = 0

    @web.middleware
    async def _serve(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Apply the rate limit and the write timeout, and keep client disconnects out of the error log."""
        try:
            connection = _get_connection(request)
            connection.begin_request()
            try:
                if not connection.is_verified:
                    REQUESTER.set(Requester(connection.peer[0]))
                    await self._rate_limiter.wait()
                response = await handler(request)
                await send_response(request, response)
            finally:
                connection.end_request()
        except ConnectionError:
            return web.Response(status=_CLIENT_CLOSED_REQUEST)
        return response


def _get_connection(request: web.Request) -> ClientConnection:
    connection = request.transport and request.transport.get_protocol()
    if not isinstance(connection, ClientConnection):
        raise ConnectionResetError("the client has disconnected")
    return connection


async def send_response(request: web.Request, response: web.StreamResponse) -> None:
    """Send or finish a response within the write timeout. Raises ConnectionError."""
    if isinstance(response, web.Response) and isinstance(body := response.body, bytes) and len(body) > _PART_BYTES:
        _get_connection(request).begin_response(len(body))
        # A TLS transport would take the whole body at once, and keep it for as long as the client likes.
        response.body = _split(body)
        response.headers["Content-Length"] = str(len(body))
    async with write_deadline(request):
        await response.prepare(request)
        await response.write_eof()


async def _split(body: bytes) -> AsyncIterator[bytes]:
    for start in range(0, len(body), _PART_BYTES):
        yield body[start : start + _PART_BYTES]


@asynccontextmanager
async def write_deadline(request: web.Request) -> AsyncIterator[None]:
    """Abort the connection and raise ConnectionAbortedError if the enclosed writes exceed the write timeout."""
    try:
        async with asyncio.timeout(request.app[_WRITE_TIMEOUT_KEY]):
            yield
    except TimeoutError as error:
        if request.transport is not None:
            request.transport.abort()
        raise ConnectionAbortedError("the client stopped reading the response") from error


def build_health_route(checks: Mapping[str, Check], details: Callable[[], Iterable[str]] = tuple) -> Handler:
    """Build a Kubernetes-style health handler: 200 if all checks pass, otherwise 500.

    On failure or with `?verbose`, the body lists the checks and the informational lines from `details`.
    """

    async def handle_health(request: web.Request) -> web.StreamResponse:
        problems = {name: check() for name, check in checks.items()}
        healthy = not any(problems.values())
        if healthy and "verbose" not in request.query:
            return web.Response(text="ok")
        lines = [f"[-]{name} failed: {problem}" if problem else f"[+]{name} ok" for name, problem in problems.items()]
        summary = f"{request.path.strip('/')} check {'passed' if healthy else 'failed'}"
        return web.Response(text="\n".join((*lines, *details(), summary, "")), status=200 if healthy else 500)

    return handle_health
