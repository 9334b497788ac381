"""Malformed HTTP responses: invalid bodies, wrong lengths and encodings, and endless streams."""

import asyncio
import gzip
from contextlib import suppress
from random import Random
from typing import Final

from aiohttp import web

from tests.fuzz import corpus
from tests.fuzz.mutations import bomb, encode, mutate_bytes, mutate_structure
from tests.fuzz.proxy import Handler

_CHUNK: Final = b" " * 65_536


def garbage(random: Random, documents: tuple[bytes, ...]) -> Handler:
    """Build a handler that returns a mutated document, sometimes with a wrong status or headers."""

    async def handle(_: web.BaseRequest) -> web.StreamResponse:
        document = random.choice(documents)
        body = mutate_structure(random, document, 2) if random.random() < 0.5 else mutate_bytes(random, document)
        match random.randrange(12):
            case 0:
                # Truncated gzip.
                packed = gzip.compress(body)
                return web.Response(body=packed[: len(packed) // 2], headers={"Content-Encoding": "gzip"})
            case 1:
                return web.Response(body=body, headers={"Content-Encoding": "gzip"})
            case 2:
                return web.Response(body=body, content_type="text/html")
            case 3:
                return web.Response(body=bomb(random))
            case 4:
                return web.Response(status=random.choice((204, 300, 400, 418, 500, 599)), body=body)
            case 5:
                return await _send_truncated(_, body)
            case _:
                return web.Response(body=body, content_type="application/json")

    return handle


def endless(bytes_max: int) -> Handler:
    """Build a handler that streams spaces until the client disconnects or `bytes_max` is reached."""

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        with suppress(ConnectionError):
            for _ in range(bytes_max // len(_CHUNK)):
                await response.write(_CHUNK)
                await asyncio.sleep(0)
        return response

    return handle


def samples() -> tuple[bytes, ...]:
    """Return valid metrics API responses to mutate."""
    return tuple(
        map(encode, (corpus.metric_values(), corpus.external_values(), corpus.pod_metrics(), corpus.failure()))
    )


async def _send_truncated(request: web.BaseRequest, body: bytes) -> web.StreamResponse:
    """Send fewer bytes than the Content-Length."""
    response = web.StreamResponse(headers={"Content-Length": str(len(body) + 100)})
    await response.prepare(request)
    await response.write(body)
    if request.transport is not None:
        request.transport.abort()
    return response
