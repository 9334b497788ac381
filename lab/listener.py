"""A restartable HTTP listener on loopback."""

import asyncio
import socket
from abc import ABC, abstractmethod
from typing import Final, Self

from aiohttp import web

from controller.util.http_server import tolerate_malformed_requests

_KEEP_ALIVE_S: Final = 3600.0
"""A scaled event loop would reach a normal keep-alive timeout almost immediately."""

_SHUTDOWN_S: Final = 0.1
"""The grace period for connections accepted during shutdown. aiohttp treats 0 as unlimited."""


async def stop_accepting(descriptor: int) -> None:
    """Prepare a listening socket for closing. asyncio leaks a connection that it has accepted but not yet set up."""
    asyncio.get_running_loop().remove_reader(descriptor)
    for _ in range(2):  # One iteration creates the transport, and the next one calls `connection_made`.
        await asyncio.sleep(0)


class LoopbackServer(ABC):
    """Serves HTTP on 127.0.0.1. Use `async with`, or `start` and `stop`.

    Args:
        port: The port; 0 picks a free port on the first start. Restarts keep the port.
    """

    def __init__(self, port: int = 0) -> None:
        self.port = port
        self._descriptor = -1
        self._runner: web.ServerRunner | None = None

    @property
    def url(self) -> str:
        """The base URL, without a trailing slash. Valid after `start`."""
        return f"http://127.0.0.1:{self.port}"

    @abstractmethod
    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Return the response to one request."""

    async def start(self) -> None:
        """Start listening. Raise `OSError` if the port is in use, or `RuntimeError` if already started."""
        if self._runner is not None:
            raise RuntimeError(f"already listening on 127.0.0.1:{self.port}")
        listener = socket.create_server(("127.0.0.1", self.port))
        self.port = listener.getsockname()[1]
        self._descriptor = listener.fileno()
        server = web.Server(self.handle, handler_cancellation=True, keepalive_timeout=_KEEP_ALIVE_S, access_log=None)
        tolerate_malformed_requests(server)
        self._runner = web.ServerRunner(server, shutdown_timeout=_SHUTDOWN_S)
        await self._runner.setup()
        await web.SockSite(self._runner, listener).start()

    async def stop(self) -> None:
        """Stop listening and reset all connections. Safe to call twice."""
        runner = self._runner
        self._runner = None
        if runner is None or runner.server is None:
            return
        await stop_accepting(self._descriptor)
        for site in list(runner.sites):
            await site.stop()
        for connection in list(runner.server.connections):
            if connection.transport is not None:
                connection.transport.abort()
        await runner.cleanup()

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()
