"""A cache for parsers of untrusted strings."""

import sys
from collections.abc import Callable
from functools import wraps
from operator import itemgetter
from typing import Final, ParamSpec, TypeVar

from cachetools import LRUCache, cached

P = ParamSpec("P")
R = TypeVar("R")

_ENTRY_BYTES: Final = 500
_COPIES: Final = 3
"""The estimated number of copies of the input in a cache key and its result."""


def cache_by_size(bytes_max: int) -> Callable[[Callable[P, R]], Callable[P, R]]:
    """Cache a function of strings in an LRU cache bounded by estimated memory, because users choose the lengths."""

    def decorate(parse: Callable[P, R]) -> Callable[P, R]:
        @cached(LRUCache(bytes_max, getsizeof=itemgetter(1)))
        def parse_with_size(*args: P.args, **kwargs: P.kwargs) -> tuple[R, int]:
            return parse(*args, **kwargs), _ENTRY_BYTES + _COPIES * sum(map(sys.getsizeof, (*args, *kwargs.values())))

        @wraps(parse)
        def lookup(*args: P.args, **kwargs: P.kwargs) -> R:
            return parse_with_size(*args, **kwargs)[0]

        return lookup

    return decorate
