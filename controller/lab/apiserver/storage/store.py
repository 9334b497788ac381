"""The versioned object store."""

from __future__ import annotations

import heapq
from typing import TYPE_CHECKING

from controller.lab.apiserver.objects import errors
from controller.lab.apiserver.storage.history import Change, History
from controller.lab.apiserver.storage.stored import StoredObject

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from controller.lab.apiserver.objects.resources import Object, Resource

_SNAPSHOTS = 16
"""The number of past states to cache for paginated lists."""


class _Table:
    """The objects of one resource, by namespace and name."""

    def __init__(self, history: History) -> None:
        self.namespaces: dict[str, dict[str, StoredObject]] = {}
        self.history = history

    def list_all(self) -> list[StoredObject]:
        return [item for objects in self.namespaces.values() for item in objects.values()]


class Store:
    """Stores all objects under one revision counter, like etcd.

    Args:
        now_s: A monotonic clock, for expiring objects.
        first_revision: The revision before the first write.
        history_limit: The number of changes to keep per resource.
    """

    def __init__(self, now_s: Callable[[], float], first_revision: int = 1, history_limit: int = 10_000) -> None:
        self.revision = self._floor = first_revision
        self._now_s = now_s
        self._history_limit = history_limit
        self._tables: dict[str, _Table] = {}
        self._snapshots: dict[tuple[str, int], list[StoredObject]] = {}
        self._expiry: list[tuple[float, int, StoredObject]] = []
        self._owners: dict[str, dict[tuple[str, str], StoredObject]] = {}

    def get(self, resource: Resource, namespace: str, name: str) -> StoredObject | None:
        """Return an object, or None."""
        return self._get_table(resource).namespaces.get(namespace, {}).get(name)

    def items(self, resource: Resource, namespace: str | None = None) -> list[StoredObject]:
        """Return the objects in a namespace (None for all), sorted by `namespace/name`."""
        self._expire()
        table = self._get_table(resource)
        objects = table.list_all() if namespace is None else list(table.namespaces.get(namespace, {}).values())
        objects.sort(key=_sort_key)
        return objects

    def put(self, resource: Resource, value: Object) -> StoredObject:
        """Create or replace an object, taking ownership of `value` and setting its resourceVersion."""
        self._expire()
        table = self._get_table(resource)
        self.revision += 1
        value["metadata"]["resourceVersion"] = str(self.revision)
        stored = StoredObject(resource, value, self.revision)
        objects = table.namespaces.setdefault(stored.namespace, {})
        previous = objects.get(stored.name)
        objects[stored.name] = stored
        self._index_owners(previous, stored)
        if resource.strategy.time_to_live_s:
            deadline_s = self._now_s() + resource.strategy.time_to_live_s
            heapq.heappush(self._expiry, (deadline_s, self.revision, stored))
        table.history.append(Change("MODIFIED" if previous else "ADDED", self.revision, stored, previous))
        return stored

    def remove(self, stored: StoredObject) -> StoredObject:
        """Remove an object and return its final state, at the revision of the removal."""
        table = self._get_table(stored.resource)
        objects = table.namespaces[stored.namespace]
        del objects[stored.name]
        if not objects:
            del table.namespaces[stored.namespace]
        self._index_owners(stored, None)
        self.revision += 1
        last = stored.with_revision(self.revision)
        table.history.append(Change("DELETED", self.revision, last, stored))
        return last

    def list_dependents(self, uid: str) -> list[StoredObject]:
        """Return the objects with an owner reference to `uid`."""
        return list(self._owners.get(uid, {}).values())

    def get_history(self, resource: Resource) -> History:
        """Return the change log of a resource."""
        return self._get_table(resource).history

    def forget_history(self, resource: Resource | None = None) -> None:
        """Compact the history of one resource, or of all if None. Reads at earlier revisions then fail with 410."""
        if resource is None:
            self._floor = self.revision
        for key, table in self._tables.items():
            if resource is None or resource.key == key:
                table.history.forget(self.revision)
        self._snapshots.clear()

    def snapshot(self, resource: Resource, revision: int) -> Sequence[StoredObject]:
        """Return the sorted objects at a past revision. Raise a 410 `ApiError` if it has expired."""
        cached = self._snapshots.get((resource.key, revision))
        if cached is not None:
            return cached
        state = {item.path: item for item in self.items(resource)}
        for change in reversed(self._get_table(resource).history.list_after(revision)):
            if change.previous is None:
                state.pop(change.current.path, None)
            else:
                state[change.previous.path] = change.previous
        snapshot = sorted(state.values(), key=_sort_key)
        while len(self._snapshots) >= _SNAPSHOTS:
            del self._snapshots[next(iter(self._snapshots))]
        self._snapshots[resource.key, revision] = snapshot
        return snapshot

    def check_reached(self, revision: int) -> None:
        """Raise a 504 `ApiError` if `revision` is in the future."""
        if revision > self.revision:
            raise errors.too_large_resource_version(revision, self.revision)

    def _get_table(self, resource: Resource) -> _Table:
        table = self._tables.get(resource.key)
        if table is None:
            table = self._tables[resource.key] = _Table(History(self._history_limit, self._floor))
        return table

    def _index_owners(self, previous: StoredObject | None, current: StoredObject | None) -> None:
        for uid in _list_owner_uids(previous):
            owned = self._owners.get(uid, {})
            owned.pop(_get_identity(previous), None)
            if not owned:
                self._owners.pop(uid, None)
        for uid in _list_owner_uids(current):
            if current is not None:
                self._owners.setdefault(uid, {})[_get_identity(current)] = current

    def _expire(self) -> None:
        while self._expiry and self._expiry[0][0] <= self._now_s():
            stored = heapq.heappop(self._expiry)[2]
            # Skip the entry if a later write has renewed the TTL.
            if self.get(stored.resource, stored.namespace, stored.name) is stored:
                self.remove(stored)


def _get_identity(stored: StoredObject | None) -> tuple[str, str]:
    return (stored.resource.key, stored.path) if stored else ("", "")


def _list_owner_uids(stored: StoredObject | None) -> list[str]:
    references = stored.value["metadata"].get("ownerReferences") if stored else None
    return [reference.get("uid", "") for reference in references or ()]


def _sort_key(stored: StoredObject) -> str:
    return stored.path
