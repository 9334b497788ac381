"""Adoption and release of dependents, like upstream's `ControllerRefManager`."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable

    from controller.api.selectors import Selector
    from controller.lab.apiserver.objects.resources import Object
    from controller.lab.cluster import Cluster


def get_controller_of(obj: Object) -> Object | None:
    """Return the controller owner reference, or None for an orphan."""
    references = obj["metadata"].get("ownerReferences") or ()
    return next((reference for reference in references if reference.get("controller")), None)


def serialize_reference(owner: Object) -> Object:
    """Build a controller owner reference to `owner`."""
    return {
        "apiVersion": owner["apiVersion"],
        "kind": owner["kind"],
        "name": owner["metadata"]["name"],
        "uid": owner["metadata"]["uid"],
        "controller": True,
        "blockOwnerDeletion": True,
    }


class ControllerRefManager:
    """Claims objects for their controllers, using an index of orphans."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._orphans: dict[str, set[tuple[str, str]]] = {}

    def observe(self, resource: str, kind: str, obj: Object) -> bool:
        """Update the index for a change of type `kind`. Return whether the object is an orphan."""
        key = (obj["metadata"]["namespace"], obj["metadata"]["name"])
        orphans = self._orphans.setdefault(resource, set())
        if kind != "DELETED" and get_controller_of(obj) is None:
            orphans.add(key)
            return True
        orphans.discard(key)
        return False

    def claim(self, resource: str, owner: Object, selector: Selector) -> list[Object]:
        """Adopt matching orphans, release dependents that no longer match, and return the controlled objects.

        A terminating owner adopts nothing.
        """
        uid, namespace = owner["metadata"]["uid"], owner["metadata"]["namespace"]
        claimed = []
        for obj in self._cluster.list_owned(resource, uid):
            controller = get_controller_of(obj)
            if controller is None or controller["uid"] != uid:
                continue
            if selector.matches(obj["metadata"].get("labels") or {}):
                claimed.append(obj)
            elif "deletionTimestamp" not in obj["metadata"]:
                references = obj["metadata"]["ownerReferences"]
                self._set_owners(resource, obj, [reference for reference in references if reference["uid"] != uid])
        if "deletionTimestamp" in owner["metadata"] or not selector.requirements:
            return claimed
        for orphan_namespace, name in sorted(self._orphans.get(resource, ())):
            orphan = self._cluster.peek(resource, name, orphan_namespace) if orphan_namespace == namespace else None
            if orphan is None or "deletionTimestamp" in orphan["metadata"]:
                continue
            if selector.matches(orphan["metadata"].get("labels") or {}):
                others = orphan["metadata"].get("ownerReferences") or ()
                claimed.append(self._set_owners(resource, orphan, [*others, serialize_reference(owner)]))
        return claimed

    def _set_owners(self, resource: str, obj: Object, references: Iterable[Object]) -> Object:
        metadata = {**obj["metadata"], "ownerReferences": list(references)}
        return self._cluster.update(resource, {**obj, "metadata": metadata})
