"""A proxy that blocks selected API requests until the test releases them."""

from __future__ import annotations

import asyncio
from contextlib import aclosing, asynccontextmanager, contextmanager
from typing import TYPE_CHECKING, Self

from tests.support.cluster.forwarding import Forwarder, server_context, serving
from tests.support.cluster.waiting import wait_until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator

    from aiohttp import web

    from tests.support.cluster.control_plane import ControlPlane

_HOLD_LIMIT_S = 60.0


class Hold:
    """A block on requests with a given method and path suffix."""

    def __init__(self, method: str, path_end: str) -> None:
        self.method = method
        self.path_end = path_end
        self.waiting = 0
        self._released = asyncio.Event()

    def matches(self, request: web.BaseRequest) -> bool:
        """Return whether this hold applies to the request."""
        return request.method == self.method and request.path.endswith(self.path_end)

    async def block(self) -> None:
        """Block until the hold is released."""
        self.waiting += 1
        async with asyncio.timeout(_HOLD_LIMIT_S):
            await self._released.wait()

    def release(self) -> None:
        """Let current and future requests through."""
        self._released.set()

    async def wait_for_request(self) -> None:
        """Wait until a request is blocked."""

        async def waits() -> bool:
            return self.waiting > 0

        await wait_until(waits, f"{self.method} …{self.path_end} to be sent")


class HoldingProxy:
    """An HTTPS proxy to kube-apiserver, listening at `url`. Clients must use bearer tokens."""

    def __init__(self, plane: ControlPlane) -> None:
        self.url = ""
        self._holds: list[Hold] = []
        self._forwarder = Forwarder.to_api_server(plane)

    @classmethod
    @asynccontextmanager
    async def start(cls, plane: ControlPlane) -> AsyncIterator[Self]:
        """Start a proxy with no holds."""
        proxy = cls(plane)
        context = server_context(plane.files.authority, "holding-proxy")
        async with aclosing(proxy._forwarder), serving(proxy._handle, context) as proxy.url:
            yield proxy

    @contextmanager
    def holding(self, method: str, path_end: str) -> Iterator[Hold]:
        """Block matching requests before they reach the API server, until released or the context exits."""
        hold = Hold(method, path_end)
        self._holds.append(hold)
        try:
            yield hold
        finally:
            self._holds.remove(hold)
            hold.release()

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        body = await request.read()
        for hold in self._holds:
            if hold.matches(request):
                await hold.block()
        return await self._forwarder.forward(request, body)
