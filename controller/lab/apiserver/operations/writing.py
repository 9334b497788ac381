"""Create and update, with preconditions, defaulting, validation and generations."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from controller.lab.apiserver.kinds import builtin, custom
from controller.lab.apiserver.kinds.validation import validate_metadata, validate_metadata_update
from controller.lab.apiserver.objects import errors
from controller.lab.apiserver.operations import deletion
from controller.lab.apiserver.storage.stored import StoredObject

if TYPE_CHECKING:
    from controller.lab.apiserver.objects.resources import Endpoint, GenerationRule, Object, Resource
    from controller.lab.apiserver.operations.backend import Backend

_GENERATED_ATTEMPTS = 8
_SET_BY_SERVER = ("uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds", "selfLink")


class WriteOptions(msgspec.Struct, frozen=True):
    """Options for a write. `manager` is the name to record in managedFields; empty records nothing."""

    dry_run: bool = False
    subresource: str = ""
    manager: str = ""


def create(backend: Backend, endpoint: Endpoint, value: Object, namespace: str, options: WriteOptions) -> StoredObject:
    """Create an object, taking ownership of `value`. Raise `ApiError` if it is invalid or already exists."""
    resource, metadata = endpoint.resource, value["metadata"]
    _match_namespace(resource, metadata, namespace)
    _check_namespace(backend, endpoint, metadata)
    if metadata.get("resourceVersion", "") not in ("", "0"):
        raise errors.ApiError(500, "", "resourceVersion should not be set on objects to be created")
    for name in (*_SET_BY_SERVER, "managedFields"):
        metadata.pop(name, None)
    generated = metadata.get("generateName", "") if not metadata.get("name") else ""
    for attempt in range(1, _GENERATED_ATTEMPTS + 1):
        if generated:
            metadata["name"] = backend.generate_name(generated)
        if backend.store.get(resource, metadata.get("namespace", ""), metadata.get("name", "")) is None:
            break
        if not generated or attempt == _GENERATED_ATTEMPTS:
            break
    endpoint.default(value)
    metadata["uid"] = backend.new_uid()
    metadata["creationTimestamp"] = backend.clock.timestamp()
    if _get_generation_rule(backend, resource) != "never":
        metadata["generation"] = 1
    resource.strategy.on_create(value)
    problems = validate_metadata(resource, value) + resource.strategy.validate(value, None, backend.gates)
    if problems:
        raise errors.unprocessable(resource.group, endpoint.kind, metadata.get("name", ""), problems)
    if backend.store.get(resource, metadata.get("namespace", ""), metadata["name"]) is not None:
        raise errors.already_exists(endpoint.group, endpoint.plural, metadata["name"])
    resource.strategy.canonicalize(value)
    _update_managed_fields(backend, endpoint, None, value, options)
    if options.dry_run:
        return StoredObject(resource, value, 0)
    if resource.key == custom.DEFINITIONS:
        value["status"] = custom.build_established_status(value, backend.clock.timestamp())
    return _put(backend, resource, value)


def update(
    backend: Backend, endpoint: Endpoint, current: StoredObject, new: Object, options: WriteOptions
) -> StoredObject:
    """Update an object, taking ownership of `new`.

    An update without changes returns `current`. Clearing the last finalizer of a terminating object removes it.

    Raises:
        ApiError: The UID or resourceVersion in `new` does not match, or the result is invalid.
    """
    resource, metadata, old = endpoint.resource, new["metadata"], current.value
    _match_namespace(resource, metadata, current.namespace)
    _check_preconditions(endpoint, current, metadata)
    metadata["resourceVersion"] = old["metadata"]["resourceVersion"]
    if not options.subresource:
        endpoint.default(new)
    _restore_protected_fields(new, old, resource, options.subresource)
    problems = _validate_update(backend, resource, new, old, options.subresource)
    if problems:
        raise errors.unprocessable(resource.group, endpoint.kind, current.name, problems)
    resource.strategy.canonicalize(new)
    if options.subresource != "status" and _increments_generation(new, old, _get_generation_rule(backend, resource)):
        new["metadata"]["generation"] = old["metadata"].get("generation", 0) + 1
    _update_managed_fields(backend, endpoint, old, new, options)
    if deletion.is_finished(new):
        return deletion.finish(backend, current, new, dry_run=options.dry_run)
    if new == old:
        return current
    if options.dry_run:
        return StoredObject(resource, new, current.revision)
    return _put(backend, resource, new)


def _put(backend: Backend, resource: Resource, value: Object) -> StoredObject:
    # Register the endpoints first, so that subscribers notified of the CRD can use them.
    if resource.key == custom.DEFINITIONS:
        backend.registry.remove(value["spec"]["group"], value["spec"]["names"]["plural"])
        for served in custom.build_endpoints(value):
            backend.registry.add(served)
    return backend.store.put(resource, value)


def _match_namespace(resource: Resource, metadata: Object, namespace: str) -> None:
    if not resource.namespaced:
        metadata.pop("namespace", None)
    elif metadata.get("namespace", "") not in ("", namespace):
        text = "the namespace of the provided object does not match the namespace sent on the request"
        raise errors.bad_request(text)
    else:
        metadata["namespace"] = namespace


def _check_namespace(backend: Backend, endpoint: Endpoint, metadata: Object) -> None:
    if not endpoint.resource.namespaced:
        return
    name = metadata["namespace"]
    namespace = backend.store.get(backend.registry.get_preferred("namespaces").resource, "", name)
    if namespace is None:
        raise errors.not_found("", "namespaces", name)
    if namespace.value["metadata"].get("deletionTimestamp"):
        cause = f"unable to create new content in namespace {name} because it is being terminated"
        error = errors.forbidden_request(endpoint.group, endpoint.plural, metadata.get("name", ""), cause)
        terminating = {
            "reason": "NamespaceTerminating",
            "message": f"namespace {name} is being terminated",
            "field": "metadata.namespace",
        }
        error.details = {**(error.details or {}), "causes": [terminating]}
        raise error


def _check_preconditions(endpoint: Endpoint, current: StoredObject, metadata: Object) -> None:
    uid = metadata.get("uid", "")
    if uid and uid != current.uid:
        cause = f"Precondition failed: UID in precondition: {uid}, UID in object meta: {current.uid}"
        raise errors.conflict(endpoint.group, endpoint.plural, current.name, cause)
    version = metadata.get("resourceVersion", "")
    if version in ("", "0"):
        if not endpoint.resource.strategy.unconditional_update:
            problem = errors.invalid("metadata.resourceVersion", 0, "must be specified for an update")
            raise errors.unprocessable(endpoint.group, endpoint.plural, current.name, [problem])
    elif version != current.value["metadata"]["resourceVersion"]:
        raise errors.conflict(endpoint.group, endpoint.plural, current.name)


def _restore_protected_fields(new: Object, old: Object, resource: Resource, subresource: str) -> None:
    """Restore the fields that a write to this subresource cannot change."""
    strategy, metadata, before = resource.strategy, new["metadata"], old["metadata"]
    if subresource == "status":
        protected = [name for name in old if name not in ("metadata", "status")]
        for name in [name for name in new if name not in ("metadata", "status") and name not in protected]:
            del new[name]
        new.update({name: old[name] for name in protected})
        if strategy.status_keeps == ("*",):
            new["metadata"] = metadata = dict(before)
        for name in strategy.status_keeps:
            _restore(metadata, before, name)
        strategy.on_status(new, old)
    elif strategy.has_status and subresource != "scale":
        if "status" in old:
            new["status"] = old["status"]
        else:
            new.pop("status", None)
    for name in (*_SET_BY_SERVER, "generation"):
        _restore(metadata, before, name)


def _restore(metadata: Object, before: Object, name: str) -> None:
    if name in before:
        metadata[name] = before[name]
    elif name in metadata:
        del metadata[name]


def _get_generation_rule(backend: Backend, resource: Resource) -> GenerationRule:
    return "never" if resource is builtin.HPA and not backend.gates.generation else resource.strategy.generation


def _increments_generation(new: Object, old: Object, rule: GenerationRule) -> bool:
    match rule:
        case "never":
            return False
        case "spec":
            return bool(new.get("spec") != old.get("spec"))
        case "spec and annotations":
            annotations = new["metadata"].get("annotations") != old["metadata"].get("annotations")
            return annotations or new.get("spec") != old.get("spec")
        case "all but metadata":
            return {**new, "metadata": None} != {**old, "metadata": None}


def _validate_update(
    backend: Backend, resource: Resource, new: Object, old: Object, subresource: str
) -> list[errors.FieldError]:
    problems = validate_metadata(resource, new) + validate_metadata_update(new, old)
    if old["metadata"].get("deletionTimestamp"):
        existing = set(old["metadata"].get("finalizers") or ())
        added = [name for name in new["metadata"].get("finalizers") or () if name not in existing]
        if added:
            reason = f"no new finalizers can be added if the object is being deleted, found new finalizers {added}"
            problems.append(errors.forbidden("metadata.finalizers", reason))
    if subresource == "status":
        return problems + resource.strategy.validate_status(new)
    return problems + resource.strategy.validate(new, old, backend.gates)


def _update_managed_fields(
    backend: Backend, endpoint: Endpoint, old: Object | None, new: Object, options: WriteOptions
) -> None:
    """Record the manager, time and subresource of a write that changes the object.

    This is all that foreign-writer detection reads. The lab does not track ownership of individual fields.
    """
    metadata = new["metadata"]
    _restore(metadata, old["metadata"] if old else {}, "managedFields")
    if not options.manager or new == old:
        return
    entry = {
        "manager": options.manager,
        "operation": "Update",
        "apiVersion": endpoint.api_version,
        "time": backend.clock.timestamp(),
    }
    if options.subresource:
        entry["subresource"] = options.subresource
    others = [
        other
        for other in metadata.get("managedFields", ())
        if (other["manager"], other.get("subresource", "")) != (options.manager, options.subresource)
    ]
    metadata["managedFields"] = [*others, entry]
