"""Shards packed and unpacked in one go, as tests want them; the controller does it in steps."""

from controller.reconciler.checkpoint.chunks import BYTES_MAX, Chunk, decoding, encoding


def encode(shard: Chunk, bytes_max: int = BYTES_MAX) -> bytes:
    """What `encoding` comes to."""
    return next(filter(None, encoding(shard, bytes_max)))


def decode(packed: bytes) -> Chunk:
    """What `decoding` comes to. Raises DamagedError."""
    return next(filter(None, decoding(packed)))
