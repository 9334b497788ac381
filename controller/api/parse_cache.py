"""A cache for parsers of untrusted strings."""

import sys
from collections.abc import Callable, Hashable
from contextlib import suppress
from operator import itemgetter
from typing import Final, Generic, ParamSpec, TypeVar

from cachetools import LRUCache

P = ParamSpec("P")
R = TypeVar("R")

_ENTRY_BYTES: Final = 500
_COPIES: Final = 3
"""The estimated number of copies of the input in a cache key and its result."""


class ParseCache(Generic[P, R]):
    """A function of strings with an LRU cache that is bounded by estimated memory, because users choose the lengths."""

    def __init__(self, bytes_max: int, parse: Callable[P, R]) -> None:
        self._parse = parse
        self._cache: LRUCache[Hashable, tuple[R, int]] = LRUCache(bytes_max, getsizeof=itemgetter(1))

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        """Return the cached or the computed result."""
        if (entry := self._cache.get(key := (*args, *kwargs.items()))) is None:
            result = self._parse(*args, **kwargs)
            input_bytes = sum(map(sys.getsizeof, (*args, *kwargs.values())))
            # Escapes can make a result many times as large as its input.
            entry = result, _ENTRY_BYTES + max(_COPIES * input_bytes, input_bytes + sys.getsizeof(repr(result)))
            with suppress(ValueError):  # The entry is larger than the cache.
                self._cache[key] = entry
        return entry[0]

    def has(self, *args: P.args, **kwargs: P.kwargs) -> bool:
        """Return whether a call with these arguments would not have to parse."""
        return (*args, *kwargs.items()) in self._cache


def cache_by_size(bytes_max: int) -> Callable[[Callable[P, R]], ParseCache[P, R]]:
    """Return a decorator that gives a function a `ParseCache`."""
    return lambda parse: ParseCache(bytes_max, parse)
