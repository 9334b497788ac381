"""Seeded mutations of a JSON document's structure, values and bytes."""

from collections.abc import Callable, Sequence
from random import Random
from typing import Any, Final

import msgspec

from tests.support.json_tree import list_keys

DEPTH: Final = 100_000
"""The nesting depth of a JSON bomb."""

MEGABYTE: Final = 1_000_000

NUMBERS: Final = (
    b"0", b"-0", b"-1", b"2147483647", b"2147483648", b"-2147483649", b"9223372036854775807", b"9223372036854775808",
    b"-9223372036854775809", b"1e400", b"-1e400", b"1e-400", b"1e309", b"0.1", b"1.5e3", b"NaN", b"Infinity",
    b"-Infinity", b"01", b"1.", b".5", b"+1", b"0x10", b"1_000", b"9" * 400, b"1e2147483648", b"-0.0",
)  # fmt: skip
"""Boundary and invalid JSON numbers."""

QUANTITIES: Final = (
    "NaN", "Inf", "-Inf", "1e400", "-0", "+5", "١٢", "9" * 400, "1" * 257, "-1", "-100m", "1e", "1E", "1Ei", "8Ei",
    "9223372036854775807", "9223372036854775808", "1e-400", "0.0000000001", "1n", "1u", "1µ", "1x", "1mm", "1 Gi", " 1",
    "1\n", "1\x00", "", ".", "-", "1.2.3", "0x1F", "1_0", "１２", "1e9999999999", "1e-9999999999", "1Kib", "∞", "½",
)  # fmt: skip
"""Boundary and invalid quantities."""

TIMES: Final = (
    "0001-01-01T00:00:00Z", "0000-01-01T00:00:00Z", "9999-12-31T23:59:59Z", "9999-12-31T23:59:59-23:59",
    "10000-01-01T00:00:00Z", "1970-01-01T00:00:00Z", "1600-02-29T00:00:00Z", "2026-02-30T00:00:00Z",
    "2016-12-31T23:59:60Z", "2026-01-31T24:00:00Z", "2026-01-31t12:00:00z", "2026-01-31 12:00:00Z",
    "2026-01-31T12:00:00", "2026-01-31T12:00:00+24:00", "2026-01-31T12:00:00.123456789123Z", "2026-01-31T12:00:00,5Z",
    "2026-01-31T12:00:00." + "1" * 400 + "Z", "٢٠٢٦-01-31T12:00:00Z", "-2026-01-31T12:00:00Z", "now",
    "2226-01-01T00:00:00Z",
    "2026-1-31T12:00:00Z", "2026-01-31T12:00Z", "2026-01-31T12:00:00+0000", "2026-01-31T12:00:00-00:00",
)  # fmt: skip
"""Boundary and invalid RFC 3339 timestamps."""

STRINGS: Final = (
    "", " ", "\n", "a\nb", "\x00", "\x1b[31mred", "\u2028", "\ufeff", "a" * 300, "é" * 254, "../..", "a/b", "%2e%2e",
    "a,b=c", "In", "Deployment", "Utilization", "apps/v1", "v1", "1", "true", "null", "{}", "a=b", "!a", "x in (",
    "-1s", "1h" * 60, "9" * 30 + "h", "1e9s", "Resource", "Object", "Disabled", "True", "\U0001f4a3", "__proto__",
)  # fmt: skip
"""Strings with a special meaning in some parser or terminal."""

_RAW_TEXTS: Final = (
    b'"\\ud800"',
    b'"\\udc00\\ud800"',
    b'"\xff"',
    b'"\xc0\x80"',
    b'"\xed\xa0\x80"',
    b'"\\u0000"',
    b'"\\x"',
)
_TEXTS_RAW: Final = tuple(map(msgspec.json.encode, (*QUANTITIES, *TIMES, *STRINGS)))
_TOKENS: Final = (*NUMBERS, *_RAW_TEXTS, *_TEXTS_RAW, b"true", b"false", b"null", b"[]", b"{}", b"[null]", b'{"":null}')
_BYTES: Final = (
    b"\x00",
    b"\xff",
    b"\xfe\xff",
    b"\xef\xbb\xbf",
    b"\xed\xa0\x80",
    b"\xc0\x80",
    b'"',
    b"\\",
    b"{",
    b"]",
    b"\n",
    b",",
)

Slot = tuple[Any, Any]
"""A list or object, and an index or key in it."""


def encode(tree: object) -> bytes:
    """Encode a document as JSON. `msgspec.Raw` parts are copied unchanged, even if invalid."""
    return msgspec.json.encode(tree)


def slots(tree: object) -> list[Slot]:
    """Return the location of every value in a document."""
    found: list[Slot] = []
    left = [tree]
    while left:
        parent: Any = left.pop()
        for key in list_keys(parent):
            found.append((parent, key))
            left.append(parent[key])
    return found


def bomb(random: Random) -> bytes:
    """Generate deeply nested JSON, sometimes unterminated."""
    opening, closing = random.choice(((b"[", b"]"), (b'{"a":', b"}"), (b'[{"a":', b"}]")))
    return opening * DEPTH + b"1" + (closing * DEPTH if random.random() < 0.8 else b"")


def huge(random: Random) -> bytes:
    """Generate a 1 MB number, string or list."""
    return random.choice(
        (b"9" * MEGABYTE, b"0." + b"1" * MEGABYTE, b'"' + b"a" * MEGABYTE + b'"', b'"' + b"9" * MEGABYTE + b'"',
         b"[" + b"0," * (MEGABYTE // 2) + b"0]", b"1e" + b"9" * MEGABYTE)
    )  # fmt: skip


def mutate_structure(random: Random, document: bytes, count: int = 1, *, heavy: float = 0.0) -> bytes:
    """Apply `count` mutations. `heavy` is the probability that a mutation inserts a bomb or a 1 MB value."""
    tree = msgspec.json.decode(document)
    for _ in range(count):
        locations = slots(tree)
        if not locations:
            break
        if random.random() < heavy:
            parent, key = random.choice(locations)
            parent[key] = msgspec.Raw(random.choice((bomb, huge))(random))
        else:
            random.choice(STRUCTURAL)(random, locations)
    return encode(tree)


def _drop(random: Random, locations: Sequence[Slot]) -> None:
    parent, key = random.choice(locations)
    del parent[key]


def _retype(random: Random, locations: Sequence[Slot]) -> None:
    parent, key = random.choice(locations)
    parent[key] = msgspec.Raw(random.choice(_TOKENS))


def _nullify(random: Random, locations: Sequence[Slot]) -> None:
    parent, key = random.choice(locations)
    parent[key] = None


def _nest(random: Random, locations: Sequence[Slot]) -> None:
    parent, key = random.choice(locations)
    value = parent[key]
    parent[key] = random.choice(
        ([value], {"value": value}, [value, value], {key if isinstance(key, str) else "a": value})
    )


def _swap(random: Random, locations: Sequence[Slot]) -> None:
    one, here = random.choice(locations)
    other, there = random.choice(locations)
    # Encode first, so that swapping a value with its ancestor creates no cycle.
    one_value = encode(one[here])
    other_value = encode(other[there])
    one[here] = msgspec.Raw(other_value)
    other[there] = msgspec.Raw(one_value)


def _change_container(random: Random, locations: Sequence[Slot]) -> None:
    """Convert a list to an object or an object to a list. Wrap other values in a list."""
    parent, key = random.choice(locations)
    match value := parent[key]:
        case list():
            parent[key] = {str(index): item for index, item in enumerate(value)}
        case dict():
            parent[key] = [[name, item] for name, item in value.items()]
        case _:
            parent[key] = [value, value]


def _rename(random: Random, locations: Sequence[Slot]) -> None:
    parent, key = random.choice(locations)
    if isinstance(parent, dict):
        parent[random.choice((key.upper(), key + " ", "", "é", key + "s", *STRINGS))] = parent.pop(key)
    else:
        random.shuffle(parent)


def _duplicate(random: Random, locations: Sequence[Slot]) -> None:
    """Duplicate a list item or an object key."""
    parent, key = random.choice(locations)
    if isinstance(parent, list):
        parent.insert(random.randrange(len(parent) + 1), parent[key])
        return
    inner = parent[key]
    if isinstance(inner, dict) and inner:
        name = random.choice(list(inner))
        again = msgspec.json.encode(name) + b":" + random.choice(_TOKENS)
        parent[key] = msgspec.Raw(encode(inner)[:-1] + b"," + again + b"}")
    else:
        parent[key] = [inner] * random.choice((2, 50))


STRUCTURAL: Final[tuple[Callable[[Random, Sequence[Slot]], None], ...]] = (
    _drop, _retype, _retype, _retype, _retype, _nullify, _nest, _swap, _change_container, _rename, _duplicate,
)  # fmt: skip


def mutate_bytes(random: Random, document: bytes) -> bytes:
    """Flip, truncate, insert, delete or re-encode bytes."""
    at = random.randrange(len(document) + 1)
    match random.randrange(8):
        case 0:
            return document[:at]
        case 1:
            flipped = bytearray(document or b" ")
            for _ in range(random.choice((1, 1, 8))):
                flipped[random.randrange(len(flipped))] ^= 1 << random.randrange(8)
            return bytes(flipped)
        case 2:
            return document[:at] + random.choice(_BYTES) + document[at:]
        case 3:
            return document[:at] + random.choice(_BYTES) + document[at + 1 :]
        case 4:
            return b"\xef\xbb\xbf" + document
        case 5:
            return document + random.choice((b"}", b"garbage", b"\x00", document, b"\n" + document, b" 1"))
        case 6:
            end = min(len(document), at + random.randrange(1, 40))
            return document[:at] + document[end:]
        case _:
            return random.choice(
                (document.decode("utf-8", "replace").encode("utf-16"), b"\x1f\x8b\x08" + document, b"")
            )
