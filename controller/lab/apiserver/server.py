"""Serves a `Cluster` over HTTP or HTTPS on loopback."""

from __future__ import annotations

import asyncio
import random
import secrets
import ssl
from typing import TYPE_CHECKING, Self

import msgspec

from controller.lab.apiserver.faults import FaultInjector
from controller.lab.apiserver.kubeconfig import write_kubeconfig
from controller.lab.apiserver.request_log import RequestLog
from controller.lab.apiserver.serving.context import ServerContext, WatchSettings
from controller.lab.apiserver.serving.handler import RequestHandler
from controller.lab.cluster import Cluster
from controller.lab.listener import Listener

if TYPE_CHECKING:
    from pathlib import Path
    from types import TracebackType

_GZIP_THRESHOLD_BYTES = 128 * 1024


class ServingCertificate(msgspec.Struct, frozen=True):
    """PEM files for serving HTTPS. `authority` is the CA certificate for clients."""

    certificate: Path
    key: Path
    authority: Path


class LabServer:
    """The API server of a `Cluster`. Use `async with`, or `start` and `stop`.

    Attributes:
        faults: The fault injector.
        requests: The request log.
        token: The required bearer token, or None.

    Args:
        cluster: The cluster to serve. None creates an empty cluster.
        port: The port on 127.0.0.1; 0 picks a free port. Restarts keep the port.
        authenticate: Generate and require a bearer token. kubectl sends tokens only over HTTPS.
        certificate: The serving certificate, or None for plain HTTP.
        watch: Bookmark, timeout and expiry settings for watches.
        request_limit: The capacity of the request log.
        gzip_threshold_bytes: The minimum size of a compressed response.
        seed: The seed for probabilistic faults.
    """

    def __init__(
        self,
        cluster: Cluster | None = None,
        *,
        port: int = 0,
        authenticate: bool = False,
        certificate: ServingCertificate | None = None,
        watch: WatchSettings | None = None,
        request_limit: int = 10_000,
        gzip_threshold_bytes: int = _GZIP_THRESHOLD_BYTES,
        seed: int = 1,
    ) -> None:
        self.cluster = cluster or Cluster()
        self.faults = FaultInjector(random.Random(seed))  # noqa: S311  # seeded for reproducibility
        self.requests = RequestLog(request_limit)
        self.token = secrets.token_urlsafe(24) if authenticate else None
        self._certificate = certificate
        loop_time_s = asyncio.get_running_loop().time
        context = ServerContext(
            self.cluster.backend, self.cluster.metrics, self.faults, loop_time_s, watch or WatchSettings()
        )
        self._handler = RequestHandler(context, self.requests, self.token, gzip_threshold_bytes)
        self._listener = Listener(self._handler.handle, port, self._build_ssl_context)

    @property
    def port(self) -> int:
        """The listening port. May be 0 before the first start."""
        return self._listener.port

    @property
    def url(self) -> str:
        """The base URL, without a trailing slash."""
        return f"{'https' if self._certificate else 'http'}://127.0.0.1:{self.port}"

    async def start(self) -> None:
        """Start listening. Raise `OSError` if the port is in use."""
        await self._listener.start()

    async def stop(self) -> None:
        """Stop listening and reset all connections. Safe to call twice."""
        await self._listener.stop()

    async def restart(self, down_s: float = 0, *, forget_history: bool = False) -> None:
        """Stop for `down_s` seconds of lab time, then serve the same objects on the same port.

        With `forget_history`, resumed watches get 410, as they do when the watch cache starts empty.
        """
        await self.stop()
        await asyncio.sleep(down_s)
        if forget_history:
            self.cluster.forget_history()
        await self.start()

    def write_kubeconfig(self, path: Path, namespace: str = "default") -> None:
        """Write a kubeconfig for this server with mode 0600. Call this after `start`."""
        authority = self._certificate.authority if self._certificate else None
        write_kubeconfig(path, url=self.url, namespace=namespace, authority=authority, token=self.token)

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.stop()

    def _build_ssl_context(self) -> ssl.SSLContext | None:
        if self._certificate is None:
            return None
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self._certificate.certificate, self._certificate.key)
        return context
