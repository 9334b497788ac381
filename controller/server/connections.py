"""Bounds on the connections of the listeners. aiohttp limits neither their number nor the size of their headers.

Any pod can connect without credentials. At the limit, a listener still accepts, and closes a connection of the peer
that has the most instead, so that an attacker cannot lock out the kubelet, Prometheus or the API server.
"""

import asyncio
import socket
import ssl
from collections.abc import Callable, Container, Iterable
from contextlib import suppress
from itertools import chain
from typing import Final, NamedTuple, cast

from aiohttp import web
from cachetools import LRUCache


class ConnectionLimits(NamedTuple):
    """The number of connections of all listeners together, and the size of a request's head on each."""

    connections: int
    head_bytes: int
    head_lines: int


ANONYMOUS: Final = ConnectionLimits(200, 32 * 1024, 100)
VERIFIED: Final = ConnectionLimits(200, 64 * 1024, 1000)
"""For clients with a verified certificate. The API server's front proxy sends one header for each group of a user."""

HEAD_TIMEOUT_S: Final = 10.0
"""The time for a request's head, including the TLS handshake, like Go's `ReadHeaderTimeout`."""

UNSENT_BYTES_MAX: Final = 16 * 1024 * 1024
"""The responses that wait for the clients of one pool, apart from the newest response."""

_SOCKET_BUFFER_BYTES: Final = {socket.SO_RCVBUF: 16 * 1024, socket.SO_SNDBUF: 64 * 1024}
"""Linux doubles these, and charges them to the container. By default they grow to several MiB."""

_BONUS: Final = 50
"""The handshakes that do not count against a peer with a verified connection. The API server opens many at once."""

HANDSHAKES_PER_S: Final = 10.0
"""The TLS handshakes of one address without a verified connection. Each costs about 3 ms of CPU time."""

HANDSHAKE_BURST: Final = 150
"""Enough for the first connections of the API server, none of which is verified yet."""

_ADDRESSES_MAX: Final = 4096

_BACKLOG: Final = 1024
_ACCEPTS_PER_ITERATION: Final = 16
_ACCEPT_RETRY_S: Final = 0.1
_END_OF_HEAD: Final = b"\r\n\r\n"
_HEAD_TOO_LARGE: Final = b"HTTP/1.1 431 Request Header Fields Too Large\r\nConnection: close\r\n\r\n"

GetContext = Callable[[], ssl.SSLContext]
"""Returns the TLS configuration for a new connection."""


def bind_socket(host: str, port: int) -> socket.socket:
    """Return a listening socket. An empty host means all IPv4 and IPv6 addresses. Raises OSError."""
    is_dual_stack = host in {"", "::"} and socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if is_dual_stack or ":" in host else socket.AF_INET
    listener = socket.create_server((host, port), family=family, backlog=_BACKLOG, dualstack_ipv6=is_dual_stack)
    for option, size_bytes in _SOCKET_BUFFER_BYTES.items():
        listener.setsockopt(socket.SOL_SOCKET, option, size_bytes)
    listener.setblocking(False)  # noqa: FBT003 - the argument is positional-only
    return listener


class _Pool:
    """The connections that share one set of limits, by peer and in the order of their last request."""

    def __init__(self, limits: ConnectionLimits, preferred: Container[tuple[str, int]] = ()) -> None:
        self.limits = limits
        self._preferred = preferred
        self.by_peer: dict[tuple[str, int], dict[ClientConnection, None]] = {}

    def add(self, connection: "ClientConnection") -> None:
        if sum(map(len, self.by_peer.values())) >= self.limits.connections:
            candidates = self.by_peer[max(self.by_peer, key=self._count_charged)]
            # Closing a connection of the API server in mid-request would fail that request.
            idle = (other for other in candidates if self.limits is VERIFIED and not other.is_busy)
            next(idle, next(iter(candidates))).abort()
        self.by_peer.setdefault(connection.peer, {})[connection] = None

    def _count_charged(self, peer: tuple[str, int]) -> int:
        bonus = _BONUS if peer in self._preferred else 0
        return len(self.by_peer[peer]) - bonus

    def make_room(self) -> None:
        """Abort the oldest responses of the peers with the most unsent bytes, until the rest fits the limit."""
        while _count_unsent(chain.from_iterable(self.by_peer.values())) > UNSENT_BYTES_MAX:
            next(item for item in max(self.by_peer.values(), key=_count_unsent) if item.unsent_bytes).abort()

    def discard(self, connection: "ClientConnection") -> bool:
        connections = self.by_peer.get(connection.peer, {})
        is_member = connection in connections
        connections.pop(connection, None)
        if not connections:
            self.by_peer.pop(connection.peer, None)
        return is_member


def _count_unsent(connections: Iterable["ClientConnection"]) -> int:
    return sum(connection.unsent_bytes for connection in connections)


class ConnectionPools:
    """The connections of the listeners of one process."""

    def __init__(self) -> None:
        self.verified = _Pool(VERIFIED)
        self.anonymous = _Pool(ANONYMOUS, preferred=self.verified.by_peer)


class HandshakeLimiter:
    """A token bucket for each client address."""

    def __init__(self) -> None:
        self._full_at_s: LRUCache[str, float] = LRUCache(_ADDRESSES_MAX)

    def try_acquire(self, address: str, now_s: float) -> bool:
        """Take a token for one handshake, or return False if the address has none."""
        full_at_s = max(now_s, self._full_at_s.get(address, now_s))
        missing_tokens = (full_at_s - now_s) * HANDSHAKES_PER_S
        if missing_tokens > HANDSHAKE_BURST - 1:
            return False
        self._full_at_s[address] = full_at_s + 1 / HANDSHAKES_PER_S
        return True

    def reset(self, address: str) -> None:
        """Refill the bucket of an address that has presented a trusted certificate."""
        self._full_at_s.pop(address, None)


class Acceptor:
    """Accepts the connections of one socket for an aiohttp server, within the limits."""

    def __init__(
        self, server: web.Server, pools: ConnectionPools, get_context: GetContext | None, head_timeout_s: float
    ) -> None:
        self.server = server
        self.head_timeout_s = head_timeout_s
        self.pools = pools
        self.limiter = HandshakeLimiter()
        self._get_context = get_context
        self._handshakes: set[asyncio.Task[None]] = set()

    async def run(self, listener: socket.socket) -> None:
        """Accept connections until cancelled. Unlike `create_server`, this counts them before the TLS handshake."""
        loop = asyncio.get_running_loop()
        while True:
            try:
                self._admit(*await loop.sock_accept(listener))
                for _ in range(_ACCEPTS_PER_ITERATION - 1):
                    self._admit(*listener.accept())
            except (BlockingIOError, ConnectionError):
                pass
            except OSError:  # For example, the process has no free file descriptor.
                await asyncio.sleep(_ACCEPT_RETRY_S)
            await asyncio.sleep(0)

    async def abort_all(self) -> None:
        """Close the remaining connections of this socket."""
        for pool in (self.pools.anonymous, self.pools.verified):
            for connection in list(chain.from_iterable(pool.by_peer.values())):
                if connection.acceptor is self:
                    connection.abort()
        await asyncio.gather(*self._handshakes)

    def _admit(self, client: socket.socket, address: tuple[str, int]) -> None:
        if not self._may_connect(client, address[0]):
            client.close()  # Leaving it in the accept queue would delay the API server's connections behind it.
            return
        task = asyncio.create_task(self._connect(ClientConnection(self, client, address[0]), client))
        self._handshakes.add(task)
        task.add_done_callback(self._handshakes.discard)

    def _may_connect(self, client: socket.socket, address: str) -> bool:
        if self._get_context is None:
            return True
        # The API server opens a connection for each concurrent request.
        is_verified = (address, client.getsockname()[1]) in self.pools.verified.by_peer
        return is_verified or self.limiter.try_acquire(address, asyncio.get_running_loop().time())

    async def _connect(self, connection: "ClientConnection", client: socket.socket) -> None:
        context = self._get_context() if self._get_context else None
        try:
            await asyncio.get_running_loop().connect_accepted_socket(lambda: connection, client, ssl=context)
        except OSError:
            connection.abort()


class ClientConnection(asyncio.Protocol):
    """Passes one request head at a time to aiohttp. Call `begin_request` and `end_request` around each handler.

    Attributes:
        peer: The client's IP address and the listener's port.
        is_busy: Whether aiohttp has a complete head that it has not responded to.
        unsent_bytes: The size of the large response that is being sent, or 0.
    """

    _transport: asyncio.Transport
    _handler: web.RequestHandler | None = None

    def __init__(self, acceptor: Acceptor, client: socket.socket, address: str) -> None:
        self.peer = (address, int(client.getsockname()[1]))
        self.is_busy = False
        self.unsent_bytes = 0
        self.acceptor = acceptor
        self._socket = client
        self._pending = bytearray()
        self._passed_bytes = 0
        self._passed_lines = 0
        self._deadline: asyncio.TimerHandle | None = None
        self._pool = acceptor.pools.anonymous
        self._pool.add(self)
        self._start_deadline()

    @property
    def is_verified(self) -> bool:
        """Whether the client presented a certificate of a trusted CA."""
        return self._pool.limits is VERIFIED

    def begin_request(self) -> None:
        """Stop the deadline of the head, and move to the end of the eviction order."""
        self._stop_deadline()
        self._move_to(self._pool)

    def begin_response(self, size_bytes: int) -> None:
        """Account for a large response, which stays in memory until the client has read it."""
        self._pool.make_room()
        self.unsent_bytes = size_bytes

    def end_request(self) -> None:
        """Accept the next request."""
        self.is_busy = False
        self.unsent_bytes = 0
        if self._pending:
            self.data_received(b"")

    def abort(self) -> None:
        """Close the connection in any state. During the TLS handshake, there is no transport to close."""
        self._release()
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start aiohttp's protocol."""
        self._transport = cast("asyncio.Transport", transport)
        if transport.get_extra_info("peercert"):
            self._move_to(self.acceptor.pools.verified)
            self.acceptor.limiter.reset(self.peer[0])
        self._handler = self.acceptor.server()
        self._handler.connection_made(transport)
        # Buffered data would keep a closed connection open, so make writes wait until the kernel has accepted them.
        self._transport.set_write_buffer_limits(1, 0)

    def data_received(self, data: bytes) -> None:
        """Pass on the bytes up to the end of the current head, and keep the rest."""
        pending = self._pending
        limits = self._pool.limits
        if self._handler is None or self not in self._pool.by_peer.get(self.peer, ()):
            return
        pending += data
        if self.is_busy:
            if len(pending) > limits.head_bytes:
                self.abort()
            return
        self._start_deadline()
        index = pending.find(_END_OF_HEAD, max(0, self._passed_bytes - len(_END_OF_HEAD)))
        end = len(pending) if index < 0 else index + len(_END_OF_HEAD)
        part = bytes(pending[self._passed_bytes : end])
        self._passed_bytes = end
        self._passed_lines += part.count(b"\n")
        if end > limits.head_bytes or self._passed_lines > limits.head_lines:
            if not self._transport.is_closing():
                self._transport.write(_HEAD_TOO_LARGE)
            self.abort()
            return
        if index >= 0:
            del pending[:end]
            self.is_busy = True
            self._passed_bytes = 0
            self._passed_lines = 0
        self._handler.data_received(part)

    def connection_lost(self, exc: Exception | None) -> None:
        """Release the connection's place, and cancel its request."""
        self._release()
        if self._handler is not None:
            self._handler.connection_lost(exc)
            self._handler = None

    def pause_writing(self) -> None:
        """Pass on the transport's flow control."""
        if self._handler is not None:
            self._handler.pause_writing()

    def resume_writing(self) -> None:
        """Pass on the transport's flow control."""
        if self._handler is not None:
            self._handler.resume_writing()

    def _move_to(self, pool: _Pool) -> None:
        if self._pool.discard(self):
            self._pool = pool
            pool.add(self)

    def _release(self) -> None:
        self._pool.discard(self)
        self._stop_deadline()
        self._pending.clear()

    def _start_deadline(self) -> None:
        if self._deadline is None:
            self._deadline = asyncio.get_running_loop().call_later(self.acceptor.head_timeout_s, self.abort)

    def _stop_deadline(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None
