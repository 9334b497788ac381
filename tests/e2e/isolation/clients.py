"""Hostile HTTP clients without credentials. They run in their own process until it is killed.

Usage: python -m tests.e2e.isolation.clients SEED ATTACK[,ATTACK...] HEALTH_PORT METRICS_PORT TLS_PORT
"""

import asyncio
import ssl
import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from random import Random
from typing import Final, NamedTuple

_RECONNECT_S: Final = 0.5
_HEAD: Final = b"GET /metrics HTTP/1.1\r\nHost: x\r\n"


class ClientAttack(NamedTuple):
    """The data that each of several clients sends. A client connects again when its connection is closed."""

    clients: int
    send: Callable[[asyncio.StreamWriter, Random], Awaitable[None]]
    has_handshake: bool = True


async def _send_unfinished_head(writer: asyncio.StreamWriter, _: Random) -> None:
    writer.write(_HEAD)
    for number in range(990):
        writer.write(b"H%d: %s\r\n" % (number, b"a" * 8000))
        await writer.drain()
        await asyncio.sleep(0)


async def _send_slowly(writer: asyncio.StreamWriter, random: Random) -> None:
    writer.write(_HEAD + b"A: %s\r\n" % (b"a" * 300) * random.randrange(95) + b"B: ")
    while not writer.is_closing():
        writer.write(b"b")
        await asyncio.sleep(1)


async def _send_unfinished_handshake(writer: asyncio.StreamWriter, random: Random) -> None:
    """Send most of a ClientHello of 128 KiB."""
    hello = b"\x01\x02\x00\x00\x03\x03" + bytes(random.randrange(120_000))
    for start in range(0, len(hello), 16_000):
        record = hello[start : start + 16_000]
        writer.write(b"\x16\x03\x01" + len(record).to_bytes(2) + record)


async def _send_without_reading(writer: asyncio.StreamWriter, random: Random) -> None:
    path = random.choice((b"/metrics", b"/readyz?verbose", b"/apis/custom.metrics.k8s.io/v1beta2"))
    writer.write(b"GET %s HTTP/1.1\r\nHost: x\r\n\r\n" % path * random.choice((1, 400, 5000)))


async def _send_body(writer: asyncio.StreamWriter, random: Random) -> None:
    framing = random.choice(
        (b"Content-Length: 999999999", b"Transfer-Encoding: chunked", b"Upgrade: x\r\nConnection: upgrade")
    )
    writer.write(_HEAD + framing + b"\r\n\r\nffffff\r\n" + random.randbytes(500_000))


CLIENT_ATTACKS: Final = {
    "unfinished-heads": ClientAttack(64, _send_unfinished_head),
    "slow-heads": ClientAttack(300, _send_slowly),
    "unfinished-handshakes": ClientAttack(300, _send_unfinished_handshake, has_handshake=False),
    "unread-responses": ClientAttack(250, _send_without_reading),
    "bodies": ClientAttack(50, _send_body),
}


async def _repeat(attack: ClientAttack, random: Random, source: str, port: int, context: ssl.SSLContext | None) -> None:
    while True:
        await asyncio.sleep(2 * _RECONNECT_S * random.random())
        with suppress(OSError):
            _, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context, local_addr=(source, 0))
            try:
                await attack.send(writer, random)
                await writer.wait_closed()
            finally:
                writer.transport.abort()


async def _attack(seed: str, names: str, *ports: str) -> None:
    random = Random(seed)  # noqa: S311
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    sources = [f"127.0.1.{number + 1}" for number in range(random.choice((1, 3, 20)))]
    async with asyncio.TaskGroup() as group:
        for attack in map(CLIENT_ATTACKS.__getitem__, names.split(",")):
            for port in random.choices(ports, k=attack.clients):
                tls = context if port == ports[-1] and attack.has_handshake else None
                group.create_task(_repeat(attack, random, random.choice(sources), int(port), tls))


if __name__ == "__main__":
    asyncio.run(_attack(*sys.argv[1:]))
