"""A minimal HTTP client for testing the lab's API server."""

import asyncio
import io
import json
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any

import aiohttp
import msgspec

TIMEOUT_S = 120


class Response(msgspec.Struct, frozen=True):
    """A response. `body` is decoded if it is JSON."""

    status: int
    body: Any
    headers: Mapping[str, str]


class Client:
    def __init__(self, url: str, session: aiohttp.ClientSession) -> None:
        self._url = url
        self.session = session

    async def request(
        self,
        method: str,
        path: str,
        body: object = None,
        headers: Mapping[str, str] | None = None,
        parameters: Mapping[str, str | int] | None = None,
    ) -> Response:
        sent = {"Content-Type": "application/json", **(headers or {})} if body is not None else headers
        text = body if isinstance(body, bytes) else json.dumps(body).encode()
        data = None if body is None else io.BytesIO(text)
        async with (
            asyncio.timeout(TIMEOUT_S),
            self.session.request(method, self._url + path, data=data, headers=sent, params=parameters) as response,
        ):
            result = await response.text()
            is_json = response.headers.get("Content-Type", "").startswith("application/json")
            return Response(response.status, json.loads(result) if is_json else result, dict(response.headers))

    async def get(self, path: str, headers: Mapping[str, str] | None = None, **parameters: str | int) -> Any:
        """GET a path, assert status 200 and return the body."""
        result = await self.request("GET", path, headers=headers, parameters=parameters)
        assert result.status == 200, result.body
        return result.body

    async def patch(self, path: str, body: object, kind: str, **parameters: str | int) -> Response:
        """Send a patch. `kind` is the media subtype, such as `merge-patch+json`."""
        headers = {"Content-Type": f"application/{kind}"}
        return await self.request("PATCH", path, body, headers, parameters)

    @asynccontextmanager
    async def watch(
        self, path: str, headers: Mapping[str, str] | None = None, **parameters: str | int
    ) -> AsyncIterator["Events"]:
        async with self.session.get(self._url + path, params={"watch": 1, **parameters}, headers=headers) as response:
            assert response.status == 200, await response.text()
            yield Events(response.content)


class Events:
    """Reads the events of a watch."""

    def __init__(self, stream: aiohttp.StreamReader) -> None:
        self._stream = stream

    async def raw(self) -> bytes:
        """Return the next line, or empty bytes at the end of the stream."""
        async with asyncio.timeout(TIMEOUT_S):
            return await self._stream.readline()

    async def next(self) -> Any:
        """Return the next event, or None at the end of the stream."""
        line = await self.raw()
        return json.loads(line) if line else None

    async def take(self, count: int) -> list[Any]:
        return [await self.next() for _ in range(count)]
