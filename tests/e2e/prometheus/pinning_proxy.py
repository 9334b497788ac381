"""A Prometheus proxy that evaluates all instant queries at a fixed time."""

from __future__ import annotations

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Self

import aiohttp
from aiohttp import web

from tests.support.cluster.forwarding import serving

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

_BODY_BYTES_MAX = 16 * 1024 * 1024


class PinningProxy:
    """A proxy at `url` that sets each query's time to `moment_s`, in Unix seconds.

    Attributes:
        types: The metadata to serve, by series name. Prometheus has it only for targets that it scrapes.
    """

    def __init__(self, upstream: str, moment_s: float) -> None:
        self.moment_s = moment_s
        self.url = ""
        self.types: dict[str, str] = {}
        self._upstream = upstream
        self._session = aiohttp.ClientSession()

    @classmethod
    @asynccontextmanager
    async def start(cls, upstream: str, moment_s: float) -> AsyncIterator[Self]:
        """Start the proxy on loopback."""
        proxy = cls(upstream, moment_s)
        app = web.Application(client_max_size=_BODY_BYTES_MAX)
        app.router.add_route("*", "/{path:.*}", proxy._forward)
        async with proxy._session, serving(app) as proxy.url:
            yield proxy

    async def _forward(self, request: web.Request) -> web.Response:
        params = {name: str(value) for name, value in (*request.query.items(), *(await request.post()).items())}
        if request.path.endswith("/metadata"):
            name = params["metric"]
            data = {name: [{"type": self.types[name]}]} if name in self.types else {}
            return web.json_response({"status": "success", "data": data})
        if request.path.endswith("/query"):
            params["time"] = f"{self.moment_s:.3f}"
        url = self._upstream + request.path
        sent = (
            self._session.get(url, params=params) if url.endswith("/values") else self._session.post(url, data=params)
        )
        async with sent as response:
            body = await response.read()
            return web.Response(status=response.status, body=body, content_type=response.content_type)
