"""Deletion with grace periods and finalizers. Garbage collection and namespace cleanup run synchronously."""

from __future__ import annotations

from datetime import timedelta
from typing import TYPE_CHECKING, Literal

import msgspec

from controller.lab.apiserver.kinds import custom
from controller.lab.apiserver.objects import errors
from controller.lab.apiserver.objects.resources import deep_copy, get_nested
from controller.lab.apiserver.storage.stored import StoredObject
from controller.lab.clock import format_timestamp

if TYPE_CHECKING:
    from controller.lab.apiserver.objects.resources import Endpoint, Object
    from controller.lab.apiserver.operations.backend import Backend

Propagation = Literal["", "Background", "Foreground", "Orphan"]

FOREGROUND = "foregroundDeletion"
_PERMANENT_NAMESPACES = frozenset({"default", "kube-system", "kube-public", "kube-node-lease"})


class DeleteOptions(msgspec.Struct, frozen=True):
    """Options for a delete. A `grace_period_s` of None uses the pod's own; empty preconditions are not checked."""

    grace_period_s: int | None = None
    propagation: Propagation = ""
    uid: str = ""
    resource_version: str = ""
    dry_run: bool = False


class DeleteResult(msgspec.Struct, frozen=True):
    """The result of a delete. `gone` is False while a grace period or finalizers are pending."""

    stored: StoredObject
    gone: bool


def delete(backend: Backend, endpoint: Endpoint, current: StoredObject, options: DeleteOptions) -> DeleteResult:
    """Delete an object. Raise `ApiError` if a precondition fails or the object is a system namespace."""
    _check_preconditions(endpoint, current, options)
    if endpoint.resource.key == "namespaces" and current.name in _PERMANENT_NAMESPACES:
        raise errors.forbidden_request("", "namespaces", current.name, "this namespace may not be deleted")
    if options.dry_run:
        return DeleteResult(current, gone=True)
    value = deep_copy(current.value)
    finalizers = _compute_finalizers(value, options.propagation)
    grace_s = _get_grace_period_s(current, options) if endpoint.resource.strategy.graceful else 0
    if endpoint.resource.key == "namespaces":
        return _delete_namespace(backend, current, value)
    pending_s = value["metadata"].get("deletionGracePeriodSeconds", 0)
    if "deletionTimestamp" in value["metadata"] and 0 < pending_s <= grace_s:
        return DeleteResult(current, gone=False)
    if options.propagation == "Orphan":
        _orphan_dependents(backend, current.uid)
    if not finalizers and not endpoint.resource.strategy.graceful:
        return DeleteResult(_remove(backend, current), gone=True)
    _mark_terminating(backend, value, finalizers, grace_s)
    marked = backend.store.put(current.resource, value)
    if not finalizers and not grace_s:
        return DeleteResult(_remove(backend, marked), gone=True)
    if FOREGROUND in finalizers:
        for dependent in backend.store.list_dependents(current.uid):
            _delete_dependent(backend, dependent, current.uid, "Foreground")
        owner = backend.store.get(current.resource, current.namespace, current.name)
        if owner is not None:
            _release(backend, owner)
    remaining = backend.store.get(current.resource, current.namespace, current.name)
    return DeleteResult(remaining or marked, gone=remaining is None)


def is_finished(value: Object) -> bool:
    """Return whether a terminating object has no finalizers or grace period left."""
    metadata = value["metadata"]
    waiting = metadata.get("finalizers") or metadata.get("deletionGracePeriodSeconds")
    return bool(metadata.get("deletionTimestamp")) and not waiting and not get_nested(value, "spec", "finalizers")


def finish(backend: Backend, current: StoredObject, last: Object, *, dry_run: bool) -> StoredObject:
    """Remove an object whose last finalizer was cleared, and return its final state."""
    if not dry_run:
        _remove(backend, current)
    return StoredObject(current.resource, last, current.revision)


def _release(backend: Backend, owner: StoredObject) -> None:
    """Remove the foreground deletion finalizer once no dependent blocks the owner."""
    if FOREGROUND not in (owner.value["metadata"].get("finalizers") or ()):
        return
    if any(_blocks_owner_deletion(dependent, owner.uid) for dependent in backend.store.list_dependents(owner.uid)):
        return
    value = deep_copy(owner.value)
    value["metadata"]["finalizers"].remove(FOREGROUND)
    if is_finished(value):
        _remove(backend, owner)
    else:
        backend.store.put(owner.resource, value)


def _check_preconditions(endpoint: Endpoint, current: StoredObject, options: DeleteOptions) -> None:
    version = current.value["metadata"]["resourceVersion"]
    for name, requested, actual in (
        ("UID", options.uid, current.uid),
        ("ResourceVersion", options.resource_version, version),
    ):
        if requested and requested != actual:
            text = f"the {name} in the precondition ({requested}) does not match the {name} in record ({actual})"
            raise errors.conflict(endpoint.group, endpoint.kind, current.name, text)


def _compute_finalizers(value: Object, propagation: Propagation) -> list[str]:
    finalizers = list(value["metadata"].get("finalizers") or ())
    if propagation == "Foreground" and FOREGROUND not in finalizers:
        finalizers.append(FOREGROUND)
    elif propagation in ("Background", "Orphan") and FOREGROUND in finalizers:
        finalizers.remove(FOREGROUND)
    return finalizers


def _get_grace_period_s(current: StoredObject, options: DeleteOptions) -> int:
    spec, phase = current.value["spec"], get_nested(current.value, "status", "phase")
    if not spec.get("nodeName") or phase in ("Failed", "Succeeded"):
        return 0
    requested = options.grace_period_s
    if requested is None:
        requested = spec.get("terminationGracePeriodSeconds", 0)
    return requested if requested >= 0 else 1


def _mark_terminating(backend: Backend, value: Object, finalizers: list[str], grace_s: int) -> None:
    metadata = value["metadata"]
    if "deletionTimestamp" not in metadata and "generation" in metadata:
        metadata["generation"] += 1
    metadata["deletionTimestamp"] = format_timestamp(backend.clock.now() + timedelta(seconds=grace_s))
    metadata["deletionGracePeriodSeconds"] = grace_s
    metadata.pop("finalizers", None)
    if finalizers:
        metadata["finalizers"] = finalizers


def _remove(backend: Backend, current: StoredObject) -> StoredObject:
    last = backend.store.remove(current)
    if current.resource.key == custom.DEFINITIONS:
        _unregister_crd(backend, current.value)
    for dependent in backend.store.list_dependents(current.uid):
        _delete_dependent(backend, dependent, current.uid, "Background")
    for reference in current.value["metadata"].get("ownerReferences") or ():
        owner = _find_owner(backend, reference, current.namespace)
        if owner is not None:
            _release(backend, owner)
    _finish_namespace(backend, current.namespace)
    return last


def _delete_dependent(backend: Backend, dependent: StoredObject, uid: str, propagation: Propagation) -> None:
    """Delete a dependent, or only remove the owner reference if it has another owner."""
    fresh = backend.store.get(dependent.resource, dependent.namespace, dependent.name)
    if fresh is None or fresh.uid != dependent.uid:
        return
    others = [owner for owner in fresh.value["metadata"].get("ownerReferences") or () if owner["uid"] != uid]
    if any(_find_owner(backend, owner, fresh.namespace) for owner in others):
        _write_owners(backend, fresh, others)
        return
    endpoint = backend.registry.get_preferred(fresh.resource.key)
    delete(backend, endpoint, fresh, DeleteOptions(propagation=propagation))


def _find_owner(backend: Backend, reference: Object, namespace: str) -> StoredObject | None:
    group = reference["apiVersion"].rpartition("/")[0]
    endpoint = backend.registry.find_by_kind(group, reference["kind"])
    if endpoint is None:
        return None
    scope = namespace if endpoint.resource.namespaced else ""
    actual = backend.store.get(endpoint.resource, scope, reference["name"])
    return actual if actual is not None and actual.uid == reference["uid"] else None


def _orphan_dependents(backend: Backend, uid: str) -> None:
    for dependent in backend.store.list_dependents(uid):
        owners = dependent.value["metadata"].get("ownerReferences") or ()
        _write_owners(backend, dependent, [owner for owner in owners if owner["uid"] != uid])


def _write_owners(backend: Backend, stored: StoredObject, owners: list[Object]) -> None:
    value = deep_copy(stored.value)
    value["metadata"].pop("ownerReferences", None)
    if owners:
        value["metadata"]["ownerReferences"] = owners
    backend.store.put(stored.resource, value)


def _blocks_owner_deletion(dependent: StoredObject, uid: str) -> bool:
    owners = dependent.value["metadata"].get("ownerReferences") or ()
    return any(owner["uid"] == uid and owner.get("blockOwnerDeletion") for owner in owners)


def _delete_namespace(backend: Backend, current: StoredObject, value: Object) -> DeleteResult:
    if "deletionTimestamp" not in value["metadata"]:
        _mark_terminating(backend, value, list(value["metadata"].get("finalizers") or ()), 0)
        value["status"]["phase"] = "Terminating"
        current = backend.store.put(current.resource, value)
    for resource in backend.registry.resources():
        for stored in backend.store.items(resource, current.name) if resource.namespaced else ():
            fresh = backend.store.get(resource, stored.namespace, stored.name)
            if fresh is not None:
                endpoint = backend.registry.get_preferred(resource.key)
                delete(backend, endpoint, fresh, DeleteOptions(propagation="Background"))
    _finish_namespace(backend, current.name)
    gone = backend.store.get(current.resource, "", current.name) is None
    return DeleteResult(current, gone=gone)


def _finish_namespace(backend: Backend, name: str) -> None:
    """Remove a terminating namespace once it is empty."""
    namespaces = backend.registry.get_preferred("namespaces").resource
    namespace = backend.store.get(namespaces, "", name) if name else None
    if namespace is None or "deletionTimestamp" not in namespace.value["metadata"]:
        return
    empty = not any(
        backend.store.items(resource, name) for resource in backend.registry.resources() if resource.namespaced
    )
    if empty and not namespace.value["metadata"].get("finalizers"):
        backend.store.remove(namespace)


def _unregister_crd(backend: Backend, definition: Object) -> None:
    """Delete all objects of a custom resource, then stop serving it."""
    served = custom.build_endpoints(definition)
    for stored in backend.store.items(served[0].resource) if served else ():
        backend.store.remove(stored)
    backend.registry.remove(definition["spec"]["group"], definition["spec"]["names"]["plural"])
