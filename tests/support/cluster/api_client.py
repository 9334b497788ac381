"""A minimal Kubernetes JSON client, so that tests do not depend on the client under test."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Self

import aiohttp

from tests.support.trust import create_client_context

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Mapping
    from pathlib import Path
    from types import TracebackType

    from tests.support.cluster.certificates import Credential

MERGE_PATCH = "application/merge-patch+json"
JSON_PATCH = "application/json-patch+json"
APPLY_PATCH = "application/apply-patch+yaml"

# Raised while a server is down, starting or stopping.
CONNECTION_ERRORS = (aiohttp.ClientError, ConnectionError, TimeoutError)

# Each watch event is a single line, which can be long.
_LINE_LIMIT_BYTES = 1 << 22


class ApiError(Exception):
    """A non-2xx response, with the HTTP `status` and the Status object's `reason` and `message`."""

    def __init__(self, request: str, status: int, body: bytes) -> None:
        try:
            response = json.loads(body)
        except ValueError:
            response = None
        details = response if isinstance(response, dict) else {}
        self.status = status
        self.body = body
        self.reason = str(details.get("reason", ""))
        self.message = str(details.get("message") or body[:500].decode(errors="replace"))
        super().__init__(f"{request}: {status} {self.reason}: {self.message}")


class ApiClient:
    """A client for one API server and identity. Requests raise ApiError or one of CONNECTION_ERRORS."""

    def __init__(self, server: str, authority: Path, identity: Credential | str | None = None) -> None:
        context = create_client_context(authority)
        headers = {"User-Agent": "hpa-controller-e2e"}
        if isinstance(identity, str):
            headers["Authorization"] = f"Bearer {identity}"
        elif identity is not None:
            context.load_cert_chain(identity.certificate, identity.key)
        self.server = server
        self._session = aiohttp.ClientSession(
            headers=headers,
            # Watches occupy connections, so a pool limit would block other requests.
            connector=aiohttp.TCPConnector(ssl=context, limit=0),
            read_bufsize=_LINE_LIMIT_BYTES,
        )

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    async def close(self) -> None:
        """Close all connections."""
        await self._session.close()

    async def get(
        self,
        path: str,
        query: Mapping[str, str] | None = None,
        *,
        accept: str = "application/json",
        timeout_s: float = 30.0,
    ) -> Any:
        """GET an object or a list."""
        return await self.request("GET", path, query=query, accept=accept, timeout_s=timeout_s)

    async def create(self, path: str, body: Any) -> Any:
        """POST an object and return the stored version."""
        return await self.request("POST", path, body=body)

    async def replace(self, path: str, body: Any) -> Any:
        """PUT an object and return the stored version."""
        return await self.request("PUT", path, body=body)

    async def patch(self, path: str, body: Any, content_type: str = MERGE_PATCH) -> Any:
        """PATCH an object and return the stored version."""
        return await self.request("PATCH", path, body=body, content_type=content_type)

    async def delete(self, path: str, query: Mapping[str, str] | None = None, body: Any = None) -> Any:
        """DELETE an object or a collection."""
        return await self.request("DELETE", path, query=query, body=body)

    async def request(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, str] | None = None,
        body: Any = None,
        content_type: str = "application/json",
        accept: str = "application/json",
        timeout_s: float = 30.0,
    ) -> Any:
        """Send a request and return the decoded JSON body, or a string for other content types."""
        async with self._session.request(
            method,
            self.server + path,
            params=query,
            data=None if body is None else json.dumps(body),
            headers={"Content-Type": content_type, "Accept": accept},
            timeout=aiohttp.ClientTimeout(total=timeout_s),
        ) as response:
            content = await response.read()
            if not response.ok:
                raise ApiError(f"{method} {path}", response.status, content)
            return json.loads(content) if response.content_type == "application/json" else content.decode()

    async def watch(self, path: str, query: Mapping[str, str] | None = None) -> AsyncGenerator[dict[str, Any], None]:
        """Yield watch events until the server or the caller closes the stream.

        Without a resourceVersion, the stream starts with an ADDED event per object. An ERROR event raises ApiError.
        """
        async with self._session.get(
            self.server + path,
            params={**(query or {}), "watch": "true"},
            timeout=aiohttp.ClientTimeout(total=None, sock_connect=10.0),
        ) as response:
            if not response.ok:
                raise ApiError(f"WATCH {path}", response.status, await response.read())
            async for line in response.content:
                event = json.loads(line)
                if event["type"] == "ERROR":
                    status = event["object"]
                    raise ApiError(f"WATCH {path}", int(status.get("code", 500)), json.dumps(status).encode())
                yield event
