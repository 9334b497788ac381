"""In-memory object storage with a bounded change history, in place of etcd and the watch cache."""

import heapq
from collections import defaultdict, deque
from collections.abc import Callable, Mapping
from itertools import takewhile
from operator import attrgetter
from typing import Literal, Self

import msgspec

from lab.apiserver import errors
from lab.apiserver.resources import Object, ServedResource, deep_copy

ChangeType = Literal["ADDED", "MODIFIED", "DELETED"]

_FIRST_REVISION = 1
"""The revision before the first write."""


class StoredObject:
    """An immutable object at one revision.

    `value` excludes apiVersion and kind, which depend on the requested version. `namespace` is empty for cluster-scoped
    objects. `path` is `namespace/name`, the sort key of lists.
    """

    __slots__ = ("_encoded", "labels", "name", "namespace", "path", "resource", "revision", "uid", "value")

    def __init__(self, resource: ServedResource, value: Object, revision: int) -> None:
        metadata = value["metadata"]
        self.resource = resource
        self.value = value
        self.revision = revision
        self.namespace: str = metadata.get("namespace", "")
        self.name: str = metadata["name"]
        self.uid: str = metadata["uid"]
        self.labels: Mapping[str, str] = metadata.get("labels", {})
        self.path = f"{self.namespace}/{self.name}" if self.namespace else self.name
        self._encoded = b""

    @property
    def owner_uids(self) -> set[str]:
        """The UIDs in the object's owner references."""
        return {owner["uid"] for owner in self.value["metadata"].get("ownerReferences", ())}

    def encode_list_item(self) -> bytes:
        """Encode the object without apiVersion and kind, for lists of built-in kinds. The result is cached."""
        self._encoded = self._encoded or msgspec.json.encode(self.value)
        return self._encoded

    def encode(self, resource: ServedResource) -> bytes:
        """Encode the object with the apiVersion and kind of `resource`."""
        head = f'{{"kind":"{resource.kind}","apiVersion":"{resource.api_version}",'
        return head.encode() + self.encode_list_item()[1:]

    def as_object(self, resource: ServedResource) -> Object:
        """Return a mutable copy with the apiVersion and kind of `resource`."""
        return {"apiVersion": resource.api_version, "kind": resource.kind, **deep_copy(self.value)}

    def with_revision(self, revision: int) -> Self:
        """Return a copy with another resourceVersion, for DELETED events."""
        metadata = {**self.value["metadata"], "resourceVersion": str(revision)}
        return type(self)(self.resource, {**self.value, "metadata": metadata}, revision)


class Change(msgspec.Struct, frozen=True, eq=False):
    """One write. `current` is the new state (the final state for DELETED); `previous` is None for ADDED."""

    type: ChangeType
    revision: int
    current: StoredObject
    previous: StoredObject | None


class ChangeHistory:
    """The last `limit` changes to one resource, in revision order. Reads from before them fail with 410."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._oldest_readable = _FIRST_REVISION
        self._changes: deque[Change] = deque()
        self._listeners: list[Callable[[Change], None]] = []

    def append(self, change: Change) -> None:
        """Record a change and notify the subscribers."""
        self._changes.append(change)
        if len(self._changes) > self._limit:
            self._oldest_readable = self._changes.popleft().revision
        for listener in tuple(self._listeners):
            listener(change)

    def list_after(self, revision: int) -> list[Change]:
        """Return the changes after `revision`, oldest first. Raise a 410 `StatusError` if any were dropped."""
        if revision < self._oldest_readable:
            raise errors.expired(f"too old resource version: {revision} ({self._oldest_readable})")
        newest_first = takewhile(lambda change: change.revision > revision, reversed(self._changes))
        return list(newest_first)[::-1]

    def subscribe(self, listener: Callable[[Change], None]) -> Callable[[], None]:
        """Call `listener` synchronously on every change. Return a function that unsubscribes."""
        self._listeners.append(listener)
        return lambda: self._listeners.remove(listener)


class _Table:
    """The objects of one resource, by namespace and name."""

    def __init__(self, history: ChangeHistory) -> None:
        self.namespaces: dict[str, dict[str, StoredObject]] = {}
        self.history = history

    def list_all(self) -> list[StoredObject]:
        return [item for objects in self.namespaces.values() for item in objects.values()]


class ObjectStore:
    """Stores all objects under one revision counter, like etcd.

    Args:
        now_s: A monotonic clock, for expiring objects.
        history_limit: The number of changes to keep per resource.
    """

    def __init__(self, now_s: Callable[[], float], history_limit: int) -> None:
        self.revision = _FIRST_REVISION
        self._now_s = now_s
        self._tables: dict[str, _Table] = defaultdict(lambda: _Table(ChangeHistory(history_limit)))
        self._expiry: list[tuple[float, int, StoredObject]] = []
        self._owners: dict[str, dict[str, StoredObject]] = {}

    def get(self, resource: ServedResource, namespace: str, name: str) -> StoredObject | None:
        """Return an object, or None."""
        return self._tables[resource.key].namespaces.get(namespace, {}).get(name)

    def items(self, resource: ServedResource, namespace: str | None = None) -> list[StoredObject]:
        """Return the objects in a namespace (None for all), sorted by `namespace/name`."""
        self._expire()
        table = self._tables[resource.key]
        objects = table.list_all() if namespace is None else list(table.namespaces.get(namespace, {}).values())
        objects.sort(key=attrgetter("path"))
        return objects

    def put(self, resource: ServedResource, value: Object) -> StoredObject:
        """Create or replace an object, taking ownership of `value` and setting its resourceVersion."""
        self._expire()
        table = self._tables[resource.key]
        self.revision += 1
        value["metadata"]["resourceVersion"] = str(self.revision)
        stored = StoredObject(resource, value, self.revision)
        objects = table.namespaces.setdefault(stored.namespace, {})
        previous = objects.get(stored.name)
        objects[stored.name] = stored
        self._index_owners(previous, stored)
        if resource.time_to_live_s:
            deadline_s = self._now_s() + resource.time_to_live_s
            heapq.heappush(self._expiry, (deadline_s, self.revision, stored))
        table.history.append(Change("MODIFIED" if previous else "ADDED", self.revision, stored, previous))
        return stored

    def remove(self, stored: StoredObject) -> StoredObject:
        """Remove an object and return its final state, at the revision of the removal."""
        table = self._tables[stored.resource.key]
        objects = table.namespaces[stored.namespace]
        del objects[stored.name]
        if not objects:
            del table.namespaces[stored.namespace]
        self._index_owners(stored, None)
        self.revision += 1
        last = stored.with_revision(self.revision)
        table.history.append(Change("DELETED", self.revision, last, stored))
        return last

    def exists(self, uid: str) -> bool:
        """Return whether an object with this UID is stored."""
        return any(stored.uid == uid for table in self._tables.values() for stored in table.list_all())

    def list_dependents(self, uid: str) -> list[StoredObject]:
        """Return the objects with an owner reference to `uid`."""
        return list(self._owners.get(uid, {}).values())

    def get_history(self, resource: ServedResource) -> ChangeHistory:
        """Return the change log of a resource."""
        return self._tables[resource.key].history

    def snapshot(self, resource: ServedResource, revision: int) -> list[StoredObject]:
        """Return the sorted objects at a past revision. Raise a 410 `StatusError` if it has expired."""
        state = {item.path: item for item in self.items(resource)}
        for change in reversed(self._tables[resource.key].history.list_after(revision)):
            if change.previous is None:
                state.pop(change.current.path, None)
            else:
                state[change.previous.path] = change.previous
        return sorted(state.values(), key=attrgetter("path"))

    def check_reached(self, revision: int) -> None:
        """Raise a 504 `StatusError` if `revision` is in the future."""
        if revision > self.revision:
            raise errors.too_large_resource_version(revision, self.revision)

    def _index_owners(self, previous: StoredObject | None, current: StoredObject | None) -> None:
        if previous is not None:
            for uid in previous.owner_uids:
                del self._owners[uid][previous.uid]
                if not self._owners[uid]:
                    del self._owners[uid]
        if current is not None:
            for uid in current.owner_uids:
                self._owners.setdefault(uid, {})[current.uid] = current

    def _expire(self) -> None:
        while self._expiry and self._expiry[0][0] <= self._now_s():
            stored = heapq.heappop(self._expiry)[2]
            # Skip the entry if a later write has renewed the TTL.
            if self.get(stored.resource, stored.namespace, stored.name) is stored:
                self.remove(stored)
