"""An HTTP listener with client timeouts, and the handler for health probes."""

import asyncio
import ssl
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from typing import Final, cast

import structlog
from aiohttp import web
from aiohttp.typedefs import Handler

from controller.kube.errors import ConfigurationError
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

_HEADERS_MAX: Final = 1000
"""The API server's front proxy sends one header for each group of a user."""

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
        context: ssl.SSLContext | None = None,
        *,
        flag: str = "",
        idle_timeout_s: float = IDLE_TIMEOUT_S,
        write_timeout_s: float = WRITE_TIMEOUT_S,
    ) -> None:
        """Configure the listener without binding it.

        Args:
            address: `host:port`, or `:port` for all interfaces. Empty or `0` disables the listener.
            routes: Handlers by path.
            context: TLS configuration, or None for plain HTTP.
            flag: The flag that set the address, for error messages.
            idle_timeout_s: Time after which a connection without requests is closed.
            write_timeout_s: Time a client has to read a response, or one part of a streamed response.
        """
        self._address = address
        self._host, self._port = split_host_port(address)
        self._routes = routes
        self._flag = flag or " ".join(routes)
        self._context = context
        self._idle_timeout_s = idle_timeout_s
        self._write_timeout_s = write_timeout_s
        self._runner: web.AppRunner | None = None
        self.port = 0

    @property
    def address(self) -> str:
        """The bound `host:port`, or an empty string if not listening."""
        return f"{self._host}:{self.port}" if self.port else ""

    async def start(self) -> None:
        """Bind the address and set `port`. Port 0 selects a free port.

        Raises:
            BindError: The address is in use or not local.
        """
        if not self._address or self._address == "0":
            return
        app = web.Application(middlewares=[self._finish_response])
        app[_WRITE_TIMEOUT_KEY] = self._write_timeout_s
        for path, handler in {"/": self._index, **self._routes}.items():
            app.router.add_get(path, handler)
        self._runner = web.AppRunner(
            app,
            access_log=None,
            shutdown_timeout=SHUTDOWN_S,
            keepalive_timeout=self._idle_timeout_s,
            max_headers=_HEADERS_MAX,
            auto_decompress=False,  # No route reads a body, but aiohttp would decompress it before discarding it.
        )
        await self._runner.setup()
        tolerate_malformed_requests(cast("web.Server", self._runner.server))
        site = web.TCPSite(self._runner, self._host or None, self._port, reuse_address=True, ssl_context=self._context)
        try:
            await site.start()
        except OSError as error:
            await self.stop()
            raise BindError(f"cannot listen on {self._address} ({self._flag}): {describe_error(error)}") from error
        self.port = self._runner.addresses[0][1]
        _log.info("listening", address=self.address, paths=sorted(self._routes))

    async def _index(self, _: web.Request) -> web.StreamResponse:
        """List the available paths, like the API server's root endpoint."""
        return web.json_response({"paths": sorted(self._routes)})

    async def stop(self) -> None:
        """Stop listening, after a short grace period for responses in flight."""
        if self._runner is not None:
            await self._runner.cleanup()
            self._runner, self.port = None, 0

    @web.middleware
    async def _finish_response(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Apply the write timeout, and keep client disconnects out of the error log."""
        if request.transport is not None:
            # Buffered data would keep a closed connection open, so make writes wait until the kernel has accepted
            # everything.
            request.transport.set_write_buffer_limits(0)
        try:
            response = await handler(request)
            async with write_deadline(request):
                await response.prepare(request)
                await response.write_eof()
        except ConnectionError:
            return web.Response(status=_CLIENT_CLOSED_REQUEST)
        return response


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
