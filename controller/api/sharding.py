"""The assignment of namespaces to shards, with the hash ranges of apimachinery's `pkg/sharding`."""

from functools import lru_cache
from typing import Final

import msgspec

_HASH_COUNT: Final = 2**64
_FNV_OFFSET_BASIS: Final = 0xCBF29CE484222325
_FNV_PRIME: Final = 0x100000001B3


@lru_cache(maxsize=2**16)
def hash_field(value: str) -> int:
    """Return the 64-bit FNV-1a hash, like upstream's `HashField`."""
    result = _FNV_OFFSET_BASIS
    for byte in value.encode():
        result = (result ^ byte) * _FNV_PRIME % _HASH_COUNT
    return result


def find_shard(namespace: str, total: int) -> int:
    """Return the index of the shard that owns a namespace."""
    return hash_field(namespace) * total // _HASH_COUNT


class Shard(msgspec.Struct, frozen=True):
    """One of `total` equal hash ranges. `index` starts at 0."""

    index: int
    total: int

    def owns(self, namespace: str) -> bool:
        """Return whether a namespace belongs to this shard."""
        return find_shard(namespace, self.total) == self.index

    @property
    def selector(self) -> str:
        """The `shardSelector` parameter that selects the same namespaces as `owns`."""
        start, end = ((index * _HASH_COUNT + self.total - 1) // self.total for index in (self.index, self.index + 1))
        return f"shardRange(object.metadata.namespace, '0x{start:016x}', '0x{end:016x}')"

    def get_lease_name(self, main_lease_name: str) -> str:
        """Return the name of this shard's Lease."""
        return f"{main_lease_name}-shard-{self.index}"
