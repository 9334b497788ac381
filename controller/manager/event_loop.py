"""The controller's event loop."""

import asyncio
from typing import Any

import uvloop


def new_event_loop() -> asyncio.AbstractEventLoop:
    """Return a uvloop event loop that accepts the cancellation of a TLS connection attempt at any moment."""
    loop = uvloop.new_event_loop()
    loop.set_exception_handler(_handle_exception)
    return loop


def _handle_exception(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    # A cancelled `create_connection` of uvloop 0.23 closes the transport without notifying the TLS layer. If the
    # server's handshake has just arrived, that layer still writes its last message. No request uses the connection.
    is_late_handshake = (
        isinstance(context.get("protocol"), uvloop.loop.SSLProtocol)  # type: ignore[attr-defined]
        and isinstance(context.get("exception"), RuntimeError)
        and "the handler is closed" in str(context["exception"])
    )
    if not is_late_handshake:
        loop.default_exception_handler(context)
