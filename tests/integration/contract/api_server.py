"""The server and client for the contract tests, which check the API behavior that the controller relies on.

The tests use the lab unless CONTRACT_SERVER is set to the URL of another server. CONTRACT_CA, CONTRACT_CERT and
CONTRACT_KEY name its TLS files, and CONTRACT_TOKEN is a bearer token.
"""

import asyncio
import json
import os
import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any

import aiohttp
import msgspec

from lab.apiserver.server import LabServer
from lab.cluster import Cluster
from tests.support.trust import create_client_context

TIMEOUT_S = 120

LAB_HISTORY_LIMIT = 60
"""Small enough for one test to expire a resourceVersion."""

JSON_PATCH = "application/json-patch+json"
MERGE_PATCH = "application/merge-patch+json"
STRATEGIC_PATCH = "application/strategic-merge-patch+json"


class Response(msgspec.Struct, frozen=True):
    """A response. `body` is decoded if it is JSON."""

    status: int
    body: Any
    headers: Mapping[str, str]


class Server(msgspec.Struct, frozen=True):
    """The address and credentials of the server under test."""

    url: str
    tls: ssl.SSLContext | bool = True
    token: str = ""


@asynccontextmanager
async def server_under_test() -> AsyncIterator[Server]:
    url = os.environ.get("CONTRACT_SERVER", "")
    if url:
        yield Server(url.rstrip("/"), _tls(), os.environ.get("CONTRACT_TOKEN", ""))
        return
    async with LabServer(Cluster(history_limit=LAB_HISTORY_LIMIT)) as lab:
        yield Server(lab.url)


def _tls() -> ssl.SSLContext | bool:
    authority = os.environ.get("CONTRACT_CA")
    certificate = os.environ.get("CONTRACT_CERT")
    key = os.environ.get("CONTRACT_KEY")
    if not authority and not certificate:
        return True
    context = create_client_context(authority)
    if certificate:
        context.load_cert_chain(certificate, key)
    return context


class Api:
    """A minimal HTTP client for the server under test."""

    def __init__(self, server: Server, session: aiohttp.ClientSession) -> None:
        self._server = server
        self._session = session

    async def request(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        content_type: str = "application/json",
        accept: str = "application/json",
        parameters: Mapping[str, str | int] | None = None,
    ) -> Response:
        headers = {"Accept": accept, **self._credentials()}
        data = None
        if body is not None:
            headers["Content-Type"] = content_type
            data = json.dumps(body)
        async with (
            asyncio.timeout(TIMEOUT_S),
            self._session.request(
                method,
                self._server.url + path,
                data=data,
                headers=headers,
                params=parameters,
                ssl=self._server.tls,
            ) as response,
        ):
            text = await response.text()
            media_type = response.headers.get("Content-Type", "")
            decoded = json.loads(text) if media_type.startswith("application/json") else text
            return Response(response.status, decoded, dict(response.headers))

    async def get(self, path: str, **parameters: str | int) -> Any:
        """GET a path, assert status 200 and return the body."""
        result = await self.request("GET", path, parameters=parameters)
        assert result.status == 200, result.body
        return result.body

    async def create(self, path: str, body: object) -> Any:
        """POST an object, assert status 201 and return the body."""
        result = await self.request("POST", path, body)
        assert result.status == 201, result.body
        return result.body

    async def put(self, path: str, body: object) -> Any:
        """PUT an object, assert status 200 and return the body."""
        result = await self.request("PUT", path, body)
        assert result.status == 200, result.body
        return result.body

    @asynccontextmanager
    async def watch(self, path: str, **parameters: str | int) -> AsyncIterator["Events"]:
        """Open a watch. An error response is converted to a single ERROR event."""
        timeout = aiohttp.ClientTimeout(total=None, sock_read=TIMEOUT_S)
        async with self._session.get(
            self._server.url + path,
            params={"watch": "true", "timeoutSeconds": TIMEOUT_S, **parameters},
            headers={"Accept": "application/json", **self._credentials()},
            ssl=self._server.tls,
            timeout=timeout,
        ) as response:
            if response.status != 200:
                yield Events(None, [{"type": "ERROR", "object": await response.json()}])
            else:
                try:
                    yield Events(response.content, [])
                finally:
                    # A graceful TLS shutdown waits for the server, and could outlive the test's event loop.
                    if response.connection is not None and response.connection.transport is not None:
                        response.connection.transport.abort()

    def _credentials(self) -> dict[str, str]:
        return {"Authorization": f"Bearer {self._server.token}"} if self._server.token else {}


class Events:
    """Reads the events of a watch."""

    def __init__(self, stream: aiohttp.StreamReader | None, ready: list[Any]) -> None:
        self._stream = stream
        self._ready = ready

    async def next(self) -> Any:
        """Return the next event, or None at the end of the stream."""
        if self._ready:
            return self._ready.pop(0)
        if self._stream is None:
            return None
        async with asyncio.timeout(TIMEOUT_S):
            line = await self._stream.readline()
        return json.loads(line) if line else None

    async def take(self, count: int) -> list[Any]:
        """Return the next `count` events, or fewer if the stream ends."""
        events = []
        for _ in range(count):
            event = await self.next()
            if event is None:
                break
            events.append(event)
        return events
