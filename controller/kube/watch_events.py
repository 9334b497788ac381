"""The interface between reflectors and the API server, like client-go's `watch.Event` and `ListerWatcher`."""

from collections.abc import Callable
from typing import Generic, Protocol, TypeVar

import msgspec

T = TypeVar("T")


class Page(msgspec.Struct, Generic[T]):
    """One page of a list, with the list's resourceVersion and a continue token that is empty on the last page."""

    items: list[T]
    version: str
    token: str = ""


class Put(msgspec.Struct, Generic[T]):
    """An ADDED or MODIFIED event."""

    item: T
    version: str


class Removed(msgspec.Struct):
    """The object with this `namespace/name` key was deleted, cannot be decoded or belongs to another shard."""

    key: str
    version: str


class Bookmark(msgspec.Struct):
    """A BOOKMARK event. `initial_end` marks the end of a streaming list's initial events."""

    version: str
    initial_end: bool = False


WatchEvent = Put[T] | Removed | Bookmark


class ListWatch(Protocol[T]):
    """Lists and watches one resource. Both methods raise ApiError."""

    async def list(self, limit: int, token: str) -> Page[T]:
        """Return up to `limit` objects (0: all), starting at a continue token ("": the first page)."""
        ...

    async def watch(
        self, version: str, timeout_s: float, on_event: Callable[[WatchEvent[T]], None], /, *, initial: bool
    ) -> None:
        """Report changes after `version` until the server ends the watch, after about `timeout_s`.

        The first event is a synthetic `Bookmark(version)`, which shows that the server accepted the watch.
        With `initial`, the watch is a streaming list: it starts with all existing objects, and `version` is empty.
        """
        ...
