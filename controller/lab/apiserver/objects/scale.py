"""The scale subresource, like upstream's `ScaleREST`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from controller.lab.apiserver.objects import errors, selectors
from controller.lab.apiserver.objects.errors import invalid
from controller.lab.apiserver.objects.resources import Object, Resource, ScalePaths, deep_copy, get_nested

if TYPE_CHECKING:
    from controller.lab.apiserver.storage.stored import StoredObject

_COPIED_METADATA = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")
_UNSET = -(2**31)
"""Marks unset replicas in a custom resource, to detect a patch that leaves them unset."""


def read_scale(resource: Resource, stored: StoredObject) -> Object:
    """Return an object's Scale. Raise `ApiError` if the object has no replicas field."""
    scale, found = _build_scale(resource, stored)
    if not found:
        path = "." + ".".join(_get_paths(resource, stored).spec_replicas)
        raise errors.internal_error(f'the spec replicas field "{path}" does not exist')
    return _omit_empty(scale)


def read_for_update(resource: Resource, stored: StoredObject) -> Object:
    """Return the Scale to apply a patch to, with a sentinel for unset replicas."""
    scale, found = _build_scale(resource, stored)
    if not found:
        scale["spec"]["replicas"] = _UNSET
    return scale


def write_scale(resource: Resource, stored: StoredObject, scale: Object) -> Object:
    """Return a copy of the object with the Scale's replicas, namespace and resourceVersion.

    Raises:
        ApiError: 422 for negative replicas, 409 for a UID mismatch.
    """
    metadata = scale.get("metadata") or {}
    replicas = get_nested(scale, "spec", "replicas") or 0
    path = _get_paths(resource, stored).spec_replicas
    if replicas == _UNSET:
        raise errors.bad_request(f'the spec replicas field ".{".".join(path)}" cannot be empty')
    if replicas < 0:
        error = invalid("spec.replicas", replicas, "must be greater than or equal to 0")
        raise errors.unprocessable("autoscaling", "Scale", stored.name, [error])
    uid = metadata.get("uid", "")
    if uid and uid != stored.uid:
        cause = f"Precondition failed: UID in precondition: {uid}, UID in object meta: {stored.uid}"
        raise errors.conflict(resource.group, resource.plural, stored.name, cause)
    changed = deep_copy(stored.value)
    parent: dict[str, Any] = changed
    for name in path[:-1]:
        parent = parent.setdefault(name, {})
    parent[path[-1]] = replicas
    for precondition in ("namespace", "resourceVersion"):
        if metadata.get(precondition):
            changed["metadata"][precondition] = metadata[precondition]
    return changed


def _get_paths(resource: Resource, stored: StoredObject) -> ScalePaths:
    if resource.scale is None:
        raise errors.not_found(resource.group, f"{resource.plural}/scale", stored.name)
    return resource.scale


def _build_scale(resource: Resource, stored: StoredObject) -> tuple[Object, bool]:
    paths, value = _get_paths(resource, stored), stored.value
    replicas = get_nested(value, *paths.spec_replicas)
    if replicas is not None and type(replicas) is not int:
        path = ".".join(paths.spec_replicas)
        raise errors.internal_error(f'the spec replicas field ".{path}" is not an integer: {replicas}')
    metadata = value["metadata"]
    scale = {
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": {name: metadata[name] for name in _COPIED_METADATA if name in metadata},
        "spec": {"replicas": replicas or 0},
        "status": {
            "replicas": get_nested(value, *paths.status_replicas) or 0,
            "selector": format_selector(resource, stored),
        },
    }
    return scale, replicas is not None


def format_selector(resource: Resource, stored: StoredObject) -> str:
    """Return the Scale's `status.selector`, or an empty string if the object has no selector."""
    paths = _get_paths(resource, stored)
    if paths.selector is None:
        return ""
    found = get_nested(stored.value, *paths.selector)
    match paths.selector_form:
        case "text":
            return found if isinstance(found, str) else ""
        case "map":
            return selectors.convert_label_map(found).text
        case _:
            return selectors.convert_label_selector(found).text


def _omit_empty(scale: Object) -> Object:
    """Omit zero values, like Go's `omitempty`."""
    if not scale["spec"]["replicas"]:
        scale["spec"] = {}
    if not scale["status"]["selector"]:
        del scale["status"]["selector"]
    return scale
