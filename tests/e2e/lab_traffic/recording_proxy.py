"""A proxy that records every request and response."""

from __future__ import annotations

import dataclasses
import gzip
import json
from contextlib import aclosing, asynccontextmanager
from typing import TYPE_CHECKING, Any, Self

from tests.support.cluster.forwarding import Forwarder, serving

if TYPE_CHECKING:
    import ssl
    from collections.abc import AsyncIterator, Mapping

    from aiohttp import web


@dataclasses.dataclass
class Exchange:
    """A request and the part of its response received so far."""

    method: str
    path: str
    query: Mapping[str, str]
    headers: Mapping[str, str]
    """The request headers."""
    request_body: bytes
    code: int = 0
    """The HTTP status, or 0 before the response starts."""
    response_headers: Mapping[str, str] = dataclasses.field(default_factory=dict)
    response_body: bytearray = dataclasses.field(default_factory=bytearray)

    @property
    def is_watch(self) -> bool:
        """Whether the request is a watch."""
        return self.query.get("watch") == "true"

    def decode_request(self) -> Any:
        """Decode the JSON request body. Return None if it is empty."""
        return json.loads(self.request_body) if self.request_body else None

    def decode_response(self) -> list[Any]:
        """Return the watch events, or a list with the single response body. Non-JSON bodies are strings."""
        body = bytes(self.response_body)
        if self.response_headers.get("Content-Encoding") == "gzip":
            body = gzip.decompress(body)
        if self.is_watch and self.code == 200:
            *complete, _unfinished = body.split(b"\n")
            return [json.loads(line) for line in complete]
        kind = self.response_headers.get("Content-Type", "")
        return [json.loads(body) if kind.startswith("application/json") else body.decode()]


class RecordingProxy:
    """A plain HTTP proxy at `url` that appends to `exchanges` in arrival order."""

    def __init__(self, server: str, context: ssl.SSLContext | None) -> None:
        self.url = ""
        self.exchanges: list[Exchange] = []
        self._forwarder = Forwarder(server, context)

    @classmethod
    @asynccontextmanager
    async def start(cls, server: str, context: ssl.SSLContext | None = None) -> AsyncIterator[Self]:
        """Start a proxy to `server`. `context` supplies the upstream CA and client certificate."""
        proxy = cls(server, context)
        async with aclosing(proxy._forwarder), serving(proxy._record) as proxy.url:
            yield proxy

    async def _record(self, request: web.BaseRequest) -> web.StreamResponse:
        body = await request.read()
        exchange = Exchange(request.method, request.path, dict(request.query), dict(request.headers), body)
        self.exchanges.append(exchange)

        def start(response: web.StreamResponse) -> None:
            exchange.code = response.status
            exchange.response_headers = dict(response.headers)

        return await self._forwarder.forward(request, body, start, exchange.response_body.extend)
