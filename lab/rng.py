"""Deterministic pseudo-random numbers, derived from keys so that they do not depend on the order of calls."""

import hashlib

_BITS = 64


def hash_fraction(*keys: object) -> float:
    """Hash the keys to a number in [0, 1)."""
    text = "\0".join(map(str, keys))
    digest = hashlib.blake2b(text.encode(), digest_size=_BITS // 8).digest()
    # A float holds 53 bits; with more, the result could round up to 1.
    return (int.from_bytes(digest) >> 11) / 2**53


def jitter(value: float, deviation: float, *keys: object) -> float:
    """Multiply `value` by a factor within 1 ± `deviation` that is derived from the keys."""
    return value * (1 + deviation * (2 * hash_fraction(*keys) - 1))
