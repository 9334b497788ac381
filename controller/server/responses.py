"""JSON responses of the HTTP listeners."""

import msgspec
from aiohttp import web

from controller.util.errors import ErrorResponse
from controller.util.text import escape_json_controls


def json_response(body: bytes, status: int = 200) -> web.Response:
    """Wrap encoded JSON in a response."""
    return web.Response(status=status, body=escape_json_controls(body), content_type="application/json")


def error_response(status: int, message: str) -> web.Response:
    """Return a response with the body `{"error": message}`."""
    return json_response(msgspec.json.encode(ErrorResponse(message)), status)
