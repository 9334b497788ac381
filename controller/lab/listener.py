"""A restartable HTTP listener on loopback."""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING, Final

from aiohttp import web

if TYPE_CHECKING:
    import ssl
    from collections.abc import Awaitable, Callable

_KEEP_ALIVE_S: Final = 3600.0
"""A scaled event loop would reach a normal keep-alive timeout almost immediately."""

_SHUTDOWN_S: Final = 0.1
"""The grace period for connections accepted during shutdown. aiohttp treats 0 as unlimited."""


class Listener:
    """Serves HTTP on 127.0.0.1, keeping the same port across restarts.

    Args:
        handle: The request handler.
        port: The port; 0 picks a free port on the first start.
        tls: Returns the TLS context on each start, or None for plain HTTP.
    """

    def __init__(
        self,
        handle: Callable[[web.BaseRequest], Awaitable[web.StreamResponse]],
        port: int = 0,
        tls: Callable[[], ssl.SSLContext | None] = lambda: None,
    ) -> None:
        self._handle = handle
        self._tls = tls
        self.port = port
        self._server: web.Server | None = None
        self._runner: web.ServerRunner | None = None

    async def start(self) -> None:
        """Start listening. Raise `OSError` if the port is in use, or `RuntimeError` if already started."""
        if self._runner is not None:
            raise RuntimeError(f"already listening on 127.0.0.1:{self.port}")
        listener = socket.create_server(("127.0.0.1", self.port))
        self.port = listener.getsockname()[1]
        self._server = web.Server(
            self._handle, handler_cancellation=True, keepalive_timeout=_KEEP_ALIVE_S, access_log=None
        )
        self._runner = web.ServerRunner(self._server, shutdown_timeout=_SHUTDOWN_S)
        await self._runner.setup()
        await web.SockSite(self._runner, listener, ssl_context=self._tls()).start()

    async def stop(self) -> None:
        """Stop listening and reset all connections. Safe to call twice."""
        runner, server = self._runner, self._server
        self._runner = self._server = None
        if runner is None or server is None:
            return
        for site in list(runner.sites):
            await site.stop()
        for connection in list(server.connections):
            if connection.transport is not None:
                connection.transport.abort()
        await runner.cleanup()
