"""In-memory object stores with event handlers, like client-go's `cache.Store`."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Generic, Protocol, TypeVar

from controller.util.aio import notify

T = TypeVar("T")
T_contra = TypeVar("T_contra", contravariant=True)


class EventHandler(Protocol[T_contra]):
    """A receiver of store changes, like client-go's `ResourceEventHandler`."""

    def on_change(self, old: T_contra | None, new: T_contra | None) -> None:
        """Handle an add (`old` is None), a delete (`new` is None) or an update.

        Called synchronously after the store has changed. It must not modify the store.
        """


@dataclass(frozen=True)
class StagedReplace(Generic[T_contra]):
    """A list response in progress. Readers see none of it before `commit`.

    Attributes:
        put: Adds or updates a staged object.
        remove: Removes a staged object by key. A streaming list can include deletions.
        commit: Replaces the store's contents with the staged objects.
    """

    put: Callable[[T_contra], None]
    remove: Callable[[str], None]
    commit: Callable[[], None]


class ReflectorStore(Protocol[T_contra]):
    """The methods that a reflector needs to write to a store."""

    def begin_replace(self) -> StagedReplace[T_contra]:
        """Start replacing the store's contents."""

    def put(self, item: T_contra) -> None:
        """Add or update an object."""

    def remove(self, key: str) -> None:
        """Remove the object with this `namespace/name`, if present."""


class MultiNamespaceStore(ReflectorStore[T_contra], Protocol[T_contra]):
    """A store that can be shared by one reflector per namespace."""

    def begin_replace(self, namespace: str = "") -> StagedReplace[T_contra]:
        """Start replacing the objects of `namespace`, or of all namespaces if it is empty."""


class Store(Generic[T]):
    """Immutable objects by `namespace/name`."""

    def __init__(self, key_of: Callable[[T], str]) -> None:
        self._key_of = key_of
        self._items: dict[str, T] = {}
        self._handlers: list[Callable[[T | None, T | None], None]] = []

    def __len__(self) -> int:
        return len(self._items)

    def __iter__(self) -> Iterator[T]:
        return iter(self._items.values())

    def get(self, key: str) -> T | None:
        """Return the object, or None if it does not exist."""
        return self._items.get(key)

    def add_event_handler(self, handler: EventHandler[T]) -> None:
        """Call `handler` for every later change. Handlers run in the order in which they were added."""
        self._handlers.append(handler.on_change)

    def put(self, item: T) -> None:
        """Add or update an object."""
        key = self._key_of(item)
        old = self._items.get(key)
        self._items[key] = item
        notify(self._handlers, key, old, item)

    def remove(self, key: str) -> None:
        """Remove an object, if present."""
        if (old := self._items.pop(key, None)) is not None:
            notify(self._handlers, key, old, None)

    def begin_replace(self, namespace: str = "") -> StagedReplace[T]:
        """Start replacing the objects of `namespace`, or of all namespaces if it is empty.

        On commit, handlers get a delete for each missing object, then an add or update for each listed object.
        """
        staged = Store(self._key_of)
        prefix = f"{namespace}/" if namespace else ""
        return StagedReplace(staged.put, staged.remove, partial(self._replace, prefix, staged._items))

    def _replace(self, prefix: str, listed: dict[str, T]) -> None:
        old = dict[str, T]()
        others = dict[str, T]()
        for key, item in self._items.items():
            (old if key.startswith(prefix) else others)[key] = item
        # Reuse unchanged objects. Other components still refer to them, so copies would double the memory.
        listed = {key: old[key] if old.get(key) == item else item for key, item in listed.items()}
        self._items = others | listed
        for key, item in old.items():
            if key not in listed:
                notify(self._handlers, key, item, None)
        for key, item in listed.items():
            notify(self._handlers, key, old.get(key), item)


class NamespaceStore(Generic[T]):
    """A `ReflectorStore` whose relists replace only one namespace of a shared store."""

    def __init__(self, store: MultiNamespaceStore[T], namespace: str) -> None:
        self.begin_replace = partial(store.begin_replace, namespace)
        self.put = store.put
        self.remove = store.remove
