"""Protect unauthenticated loopback endpoints from other web pages in the user's browser."""

import ipaddress
from collections.abc import Mapping
from functools import partial
from typing import Final

from aiohttp import web
from aiohttp.typedefs import Handler

from controller.server.routes.common import error_response

_HEADERS: Final = {
    # Plotly creates inline styles. Inline scripts remain forbidden.
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; "
    "img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}


def protect_routes(routes: Mapping[str, Handler]) -> dict[str, Handler]:
    """Wrap handlers to validate the Host header and to set security headers."""
    return {path: partial(_handle, handler) for path, handler in routes.items()}


async def _handle(handler: Handler, request: web.Request) -> web.StreamResponse:
    if _has_trusted_host(request):
        response = await handler(request)
    else:
        response = error_response(403, "invalid Host header: connect to localhost or an IP address")
    response.headers.update(_HEADERS)
    return response


def _has_trusted_host(request: web.Request) -> bool:
    """Reject DNS names, which an attacker can point at this listener (DNS rebinding)."""
    try:
        if request.url.host != "localhost":
            ipaddress.ip_address(request.url.host or "")
    except ValueError:
        return False
    return True
