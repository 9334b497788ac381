"""HTTP sessions that are replaced when their certificates change, without interrupting requests in flight."""

import asyncio
import math
import ssl
from collections.abc import Callable, Iterable
from contextlib import AbstractAsyncContextManager
from typing import Final, Generic, Literal, Protocol, TypeVar
from weakref import WeakSet

import structlog

from controller.util.files import FileVersions, get_file_versions

RETRY_S: Final = 10.0
"""The delay before unchanged certificates that failed to load are tried again."""

Certificate = tuple[str, str]
"""A client certificate and its key, both PEM-encoded."""

Tls = ssl.SSLContext | Literal[True]
"""The `ssl` argument of an aiohttp connector. True selects aiohttp's default context."""

_log = structlog.get_logger(__name__)


class CertificatesError(Exception):
    """A CA bundle, client certificate or key could not be loaded."""


def create_tls_context(ca_file: str | None, ca_text: str | None = None) -> ssl.SSLContext:
    """Create a client context that trusts the given CA, or else the system's CAs. Raises OSError or ValueError."""
    context = ssl.create_default_context(cafile=ca_file, cadata=ca_text)
    # Match Go: any certificate can be a trust anchor, and CAs need no key usage or key identifier extension.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


class _Closable(Protocol):
    async def close(self) -> None: ...


S = TypeVar("S", bound=_Closable)


class _CountedSession(Generic[S]):
    """A reference-counted session that closes once it is retired and idle."""

    def __init__(self, session: S) -> None:
        self.session = session
        self._users = 0
        self._is_retired = False

    async def __aenter__(self) -> S:
        self._users += 1
        return self.session

    async def __aexit__(self, *_: object) -> None:
        self._users -= 1
        if self._is_retired and not self._users:
            await self.session.close()

    async def retire(self) -> None:
        self._is_retired = True
        if not self._users:
            await self.session.close()


class SessionPool(Generic[S]):
    """The current session for one server, and older sessions that are draining. Call `close` when done."""

    def __init__(
        self,
        server: str,
        *,
        files: Iterable[str | None],
        context: Callable[[Certificate | None], ssl.SSLContext] | None,
        http: Callable[[Tls], S],
        time_s: Callable[[], float],
        poll_interval_s: float = 0.0,
    ) -> None:
        """Configure the sessions. The first one is created on demand.

        Args:
            server: The server's name in logs.
            files: The certificate and key files to check for changes.
            context: Loads the TLS context or raises CertificatesError. None for plain HTTP.
            http: Creates a session from a TLS context.
            time_s: A monotonic clock.
            poll_interval_s: The minimum time between checks of `files`.
        """
        self._server = server
        self._files = tuple(files)
        self._load_context = context
        self._create_session = http
        self._time_s = time_s
        self._poll_interval_s = poll_interval_s
        self._tls: Tls = True
        self._current: _CountedSession[S] | None = None
        self._all: WeakSet[_CountedSession[S]] = WeakSet()
        self._lock = asyncio.Lock()
        self._certificate: Certificate | None = None
        self._loaded: tuple[FileVersions, Certificate | None] | None = None
        self._failed: tuple[FileVersions, Certificate | None] | None = None
        self._poll_at_s = self._retry_at_s = -math.inf
        self._is_closed = False

    async def current(self, certificate: Certificate | None = None) -> AbstractAsyncContextManager[S]:
        """Return the session with the newest valid certificates. Enter it immediately, for one request or watch.

        `certificate` overrides the client certificate files.

        Raises:
            CertificatesError: The certificates have never been valid.
            ConnectionAbortedError: `close` was called.
        """
        if self._needs_poll(certificate):
            async with self._lock:
                if self._needs_poll(certificate) and not self._is_closed:
                    await self._reload(certificate)
                    self._certificate = certificate
                    self._poll_at_s = self._time_s() + self._poll_interval_s
        if self._current is None:
            raise ConnectionAbortedError("the client is closed")
        return self._current

    def invalidate(self) -> None:
        """Make the next request check the files for changes."""
        self._poll_at_s = -math.inf

    async def reconnect(self) -> None:
        """Replace the current session, keeping its certificates."""
        if self._current is not None:
            await self._replace()

    async def close(self) -> None:
        """Close all sessions. Requests in flight fail."""
        self._is_closed = True
        async with self._lock:
            sessions = list(self._all)
            self._current = None
            for counted in sessions:
                await counted.session.close()

    def _needs_poll(self, certificate: Certificate | None) -> bool:
        return self._current is None or certificate != self._certificate or self._time_s() >= self._poll_at_s

    async def _reload(self, certificate: Certificate | None) -> None:
        version = (get_file_versions(self._files), certificate)
        if version == self._loaded or (version == self._failed and self._time_s() < self._retry_at_s):
            return
        try:
            if self._load_context is not None:
                # Loading a trust store blocks for tens of milliseconds.
                self._tls = await asyncio.to_thread(self._load_context, certificate)
        except CertificatesError as error:
            if self._current is None:
                raise
            # The files may be only partly written.
            if version != self._failed:
                _log.warning("cannot load the new certificates; keeping the previous ones", error=str(error))
            self._failed = version
            self._retry_at_s = self._time_s() + RETRY_S
            return
        if self._current is not None:
            _log.info("certificates reloaded", server=self._server)
        self._loaded = version
        await self._replace()

    async def _replace(self) -> None:
        previous = self._current
        self._current = _CountedSession(self._create_session(self._tls))
        self._all.add(self._current)
        if previous is not None:
            await previous.retire()
