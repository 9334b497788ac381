"""An HTTP server that sends raw bytes, for testing malformed and incomplete responses."""

import asyncio
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import msgspec

from lab.listener import stop_accepting

WAIT_S = 30
"""A generous deadline for operations that should finish at once."""

CHUNKED = b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n"


class Received(msgspec.Struct):
    """A received request, with lower-case header names in their original order."""

    method: str
    target: str
    headers: list[tuple[str, str]]
    body: bytes

    def header(self, name: str) -> str | None:
        return next((value for key, value in self.headers if key == name), None)

    def all(self, name: str) -> list[str]:
        return [value for key, value in self.headers if key == name]


Responder = Callable[[Received, asyncio.StreamWriter], Awaitable[None]]
"""Responds to one request. Closing the writer ends the connection."""


def http_response(body: bytes, *headers: str, status: str = "200 OK") -> bytes:
    """Build a complete HTTP response."""
    lines = (f"HTTP/1.1 {status}", "Content-Type: application/json", f"Content-Length: {len(body)}", *headers, "", "")
    return "\r\n".join(lines).encode() + body


def chunk(body: bytes) -> bytes:
    return f"{len(body):x}\r\n".encode() + body + b"\r\n"


async def never_respond(_: Received, __: asyncio.StreamWriter) -> None:
    """Never respond."""
    await asyncio.Event().wait()


class RawServer:
    """Records requests in order and counts accepted connections."""

    def __init__(self, respond: Responder) -> None:
        self.respond = respond
        self.requests: list[Received] = []
        self.connections = 0
        self.url = ""
        self._serving: set[asyncio.Task[None]] = set()

    @property
    def open(self) -> int:
        """The number of open connections."""
        return len(self._serving)

    async def handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._serving.add(task)
        self.connections += 1
        try:
            while not writer.is_closing():
                received = await _read(reader)
                if received is None:
                    return
                self.requests.append(received)
                await self.respond(received, writer)
                await writer.drain()
        except (ConnectionError, asyncio.IncompleteReadError):
            pass
        except asyncio.CancelledError:
            # The task belongs to asyncio's own callback, which would report a cancellation as an error.
            writer.transport.abort()
        finally:
            self._serving.discard(task)
            writer.close()

    async def stop(self) -> None:
        for task in list(self._serving):
            task.cancel()
        if self._serving:
            await asyncio.wait(self._serving, timeout=WAIT_S)


async def _read(reader: asyncio.StreamReader) -> Received | None:
    head = await reader.readuntil(b"\r\n\r\n")
    first, *lines = head.decode("latin-1").split("\r\n")
    headers = [(name.lower(), value.strip()) for name, _, value in (line.partition(":") for line in lines if line)]
    method, target, _ = first.split(" ")
    length = next((int(value) for name, value in headers if name == "content-length"), 0)
    return Received(method, target, headers, await reader.readexactly(length))


@asynccontextmanager
async def serving(respond: Responder | bytes, tls: ssl.SSLContext | None = None) -> AsyncIterator[RawServer]:
    """Run a server on loopback. A `bytes` argument is the response to every request."""
    server = RawServer(_always(respond) if isinstance(respond, bytes) else respond)
    listener = await asyncio.start_server(server.handle, "127.0.0.1", 0, ssl=tls, limit=2**20)
    port = listener.sockets[0].getsockname()[1]
    server.url = f"{'http' if tls is None else 'https'}://127.0.0.1:{port}"
    try:
        yield server
    finally:
        await stop_accepting(listener.sockets[0].fileno())
        listener.close()
        await server.stop()
        await listener.wait_closed()


def _always(data: bytes) -> Responder:
    async def respond(_: Received, writer: asyncio.StreamWriter) -> None:
        writer.write(data)

    return respond


def cut_after(data: bytes) -> Responder:
    """Return a responder that sends the bytes and closes the connection."""

    async def respond(_: Received, writer: asyncio.StreamWriter) -> None:
        writer.write(data)
        await writer.drain()
        writer.close()

    return respond


async def wait_until(condition: Callable[[], object]) -> None:
    """Poll until the condition is true, for at most WAIT_S."""
    async with asyncio.timeout(WAIT_S):
        while not condition():  # noqa: ASYNC110 - the condition has no event to wait on
            await asyncio.sleep(0.01)
