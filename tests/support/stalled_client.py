"""An HTTP client that sends a request and never reads the response."""

import asyncio
from collections.abc import Awaitable, Callable

from aiohttp import web

from controller.server.listener import HttpListener


async def disconnects_stalled_client(
    handler: Callable[[web.Request], Awaitable[web.StreamResponse]], write_timeout_s: float
) -> bool:
    """Return whether the server closes the stalled connection within 30 seconds."""
    transports: list[asyncio.Transport] = []

    async def capture_transport(request: web.Request) -> web.StreamResponse:
        assert request.transport is not None
        transports.append(request.transport)
        return await handler(request)

    listener = HttpListener("127.0.0.1:0", {"/page": capture_transport}, write_timeout_s=write_timeout_s)
    await listener.start()
    _, writer = await asyncio.open_connection("127.0.0.1", listener.port, limit=1024)
    try:
        writer.write(b"GET /page HTTP/1.1\r\nHost: x\r\n\r\n")
        for _ in range(3_000):
            if transports and transports[0].is_closing():
                return True
            await asyncio.sleep(0.01)
        return False
    finally:
        writer.transport.abort()
        await listener.stop()
