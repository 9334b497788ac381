"""Read response bodies within a bound on the memory of all responses together."""

from typing import Final

import aiohttp

from controller.util.fairness import FairSemaphore, Pacer

SMALL_BYTES_MAX: Final = 128 * 1024
LARGE_BODIES_MAX: Final = 2


class BodyReader:
    """Reads the responses of one source. Two large bodies are read at a time, and the others wait in the server."""

    def __init__(self, pacer: Pacer | None = None) -> None:
        """Create a reader. `pacer` limits the bytes per second, and so the CPU time and memory for decoding."""
        self._large = FairSemaphore(LARGE_BODIES_MAX)
        self._pacer = pacer

    async def read(self, response: aiohttp.ClientResponse, size_bytes: int) -> bytes:
        """Return the response's body, or its first `size_bytes` if it is longer."""
        body = await _read_at_most(response, min(size_bytes, SMALL_BYTES_MAX))
        if len(body) < SMALL_BYTES_MAX:
            return await self._pace(body)
        async with self._large:
            return await self._pace(await _read_at_most(response, size_bytes, body))

    async def _pace(self, body: bytes) -> bytes:
        if self._pacer is not None:
            await self._pacer.wait(len(body))
        return body


async def _read_at_most(response: aiohttp.ClientResponse, size_bytes: int, start: bytes = b"") -> bytes:
    parts = [start]
    left_bytes = size_bytes - len(start)
    # A larger read would make aiohttp enlarge its buffer.
    while left_bytes and (part := await response.content.read(min(left_bytes, SMALL_BYTES_MAX))):
        parts.append(part)
        left_bytes -= len(part)
    return b"".join(parts)
