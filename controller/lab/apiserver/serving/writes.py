"""The POST, PUT and DELETE handlers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, get_args

import msgspec

from controller.lab.apiserver.objects import errors, scale
from controller.lab.apiserver.objects.errors import FieldError
from controller.lab.apiserver.operations import bodies, deletion, reading, writing
from controller.lab.apiserver.operations.deletion import DeleteOptions, Propagation
from controller.lab.apiserver.operations.writing import WriteOptions
from controller.lab.apiserver.schema.decode import DecodeError, decode
from controller.lab.apiserver.schema.metadata import DELETE_OPTIONS, SCALE
from controller.lab.apiserver.serving.context import (
    get_object_namespace,
    json_response,
    parse_bool_param,
    parse_int_param,
)
from controller.lab.apiserver.serving.negotiation import negotiate_format, read_object
from controller.lab.apiserver.serving.reads import parse_selection
from controller.lab.apiserver.serving.rendering import render_list, render_object, render_scale

if TYPE_CHECKING:
    from aiohttp import web

    from controller.lab.apiserver.objects.resources import Endpoint, Object
    from controller.lab.apiserver.serving.context import ApiCall, ServerContext
    from controller.lab.apiserver.storage.stored import StoredObject

_REVIEWS = "selfsubjectaccessreviews.authorization.k8s.io"
SCALE_VERSION = "autoscaling/v1"
_PROPAGATIONS: dict[str, Propagation] = {name: name for name in get_args(Propagation)}


def create(context: ServerContext, call: ApiCall, endpoint: Endpoint) -> web.Response:
    """Create an object. A SelfSubjectAccessReview is always allowed and is not stored."""
    if "create" not in endpoint.verbs or lacks_namespace(call, endpoint):
        raise errors.method_not_supported()
    check_parameters(call)
    output = negotiate_format(call.accept, call.query)
    payload = read_object(call.content_type, call.body, endpoint.schema, endpoint.kind)
    body = bodies.to_hub(endpoint, payload, call.query.get("fieldValidation", ""))
    if endpoint.resource.key == _REVIEWS:
        review = {"kind": endpoint.kind, "apiVersion": endpoint.api_version, **body.value}
        return json_response(msgspec.json.encode({**review, "status": {"allowed": True}}), 201)
    options = write_options(call, "")
    stored = writing.create(context.backend, endpoint, body.value, call.route.namespace or "", options)
    rendered = render_object(endpoint, stored, output, context.backend.clock.now())
    return json_response(rendered, 201, body.warnings)


def replace(context: ServerContext, call: ApiCall, endpoint: Endpoint) -> web.Response:
    """Replace an object or its status or scale subresource. Some kinds are created if missing."""
    route = call.route
    namespace = get_object_namespace(route, endpoint)
    check_parameters(call)
    is_scale = route.subresource == "scale"
    schema, kind = (SCALE, "Scale") if is_scale else (endpoint.schema, endpoint.kind)
    payload = read_object(call.content_type, call.body, schema, kind)
    check_name(payload, route.name)
    if is_scale:
        stored = reading.get(context.backend, endpoint, namespace, route.name)
        return write_scale(context, call, endpoint, stored, payload)
    body = bodies.to_hub(endpoint, payload, call.query.get("fieldValidation", ""))
    current = context.backend.store.get(endpoint.resource, namespace, route.name)
    if current is None:
        creates = endpoint.resource.strategy.create_on_update and not route.subresource
        if not creates:
            raise errors.not_found(endpoint.group, endpoint.plural, route.name)
        stored = writing.create(context.backend, endpoint, body.value, namespace, write_options(call, ""))
        return build_write_response(context, call, endpoint, stored, body.warnings, status=201)
    options = write_options(call, route.subresource)
    stored = writing.update(context.backend, endpoint, current, body.value, options)
    return build_write_response(context, call, endpoint, stored, body.warnings)


def lacks_namespace(call: ApiCall, endpoint: Endpoint) -> bool:
    """Return whether the path of a namespaced resource has no namespace."""
    return endpoint.resource.namespaced and call.route.namespace is None


def build_write_response(
    context: ServerContext,
    call: ApiCall,
    endpoint: Endpoint,
    stored: StoredObject,
    warnings: tuple[str, ...],
    *,
    status: int = 200,
) -> web.Response:
    """Build the response to a write."""
    output = negotiate_format(call.accept, call.query)
    rendered = render_object(endpoint, stored, output, context.backend.clock.now())
    return json_response(rendered, status, warnings)


def write_options(call: ApiCall, subresource: str) -> WriteOptions:
    """Build the write options of a request."""
    return WriteOptions(call.dry_run, subresource, call.manager)


def write_scale(
    context: ServerContext, call: ApiCall, endpoint: Endpoint, stored: StoredObject, payload: Object
) -> web.Response:
    """Update an object's replicas and respond with its new Scale."""
    validation = call.query.get("fieldValidation", "")
    body = bodies.decode_body(payload, "Scale", SCALE_VERSION, SCALE, validation)
    changed = scale.write_scale(endpoint.resource, stored, body.value)
    options = write_options(call, "scale")
    updated = writing.update(context.backend, endpoint, stored, changed, options)
    output = negotiate_format(call.accept, call.query)
    rendered = render_scale(scale.read_scale(endpoint.resource, updated), output, context.backend.clock.now())
    return json_response(rendered, 200, body.warnings)


def check_name(payload: Object, name: str) -> None:
    """Raise a 400 `ApiError` if the name in the body differs from the name in the path."""
    metadata = payload.get("metadata")
    actual = metadata.get("name", "") if isinstance(metadata, dict) else ""
    if not actual:
        raise errors.bad_request(
            f"the name of the object (based on URL: {name}) was undeterminable: name must be provided"
        )
    if actual != name:
        raise errors.bad_request(f"the name of the object ({actual}) does not match the name on the URL ({name})")


def remove(context: ServerContext, call: ApiCall, endpoint: Endpoint) -> web.Response:
    """Delete an object. Respond with the object or a Success status, depending on the kind."""
    route = call.route
    options = delete_options(call)
    current = reading.get(context.backend, endpoint, get_object_namespace(route, endpoint), route.name)
    deleted = deletion.delete(context.backend, endpoint, current, options)
    if endpoint.resource.strategy.returns_deleted or not deleted.gone:
        return build_write_response(context, call, endpoint, deleted.stored, ())
    details = {"name": route.name, "group": endpoint.group, "kind": endpoint.plural, "uid": current.uid}
    status = {
        "kind": "Status",
        "apiVersion": "v1",
        "metadata": {},
        "status": "Success",
        "details": {key: value for key, value in details.items() if value},
    }
    return json_response(msgspec.json.encode(status))


def remove_collection(context: ServerContext, call: ApiCall, endpoint: Endpoint) -> web.Response:
    """Delete the selected objects and respond with their list."""
    if "deletecollection" not in endpoint.verbs or lacks_namespace(call, endpoint):
        raise errors.method_not_supported()
    backend = context.backend
    options = delete_options(call)
    output = negotiate_format(call.accept, call.query)
    page = reading.list_objects(backend, endpoint, parse_selection(call, endpoint), reading.ListOptions())
    for item in page.items:
        current = backend.store.get(endpoint.resource, item.namespace, item.name)
        if current is not None:
            deletion.delete(backend, endpoint, current, options)
    return json_response(render_list(endpoint, page, output, backend.clock.now()))


def delete_options(call: ApiCall) -> DeleteOptions:
    """Parse delete options from the body, or else from the query. Raise `ApiError` if they are invalid."""
    query = call.query
    document: dict[str, Any] = {
        "propagationPolicy": query.get("propagationPolicy"),
        "orphanDependents": parse_bool_param(query, "orphanDependents"),
        "gracePeriodSeconds": parse_int_param(query, "gracePeriodSeconds") if "gracePeriodSeconds" in query else None,
        "dryRun": [query["dryRun"]] if query.get("dryRun") else [],
    }
    if call.body:
        payload = read_object(call.content_type, call.body, DELETE_OPTIONS, "DeleteOptions")
        try:
            document = decode(DELETE_OPTIONS, payload).value
        except DecodeError as error:
            raise errors.bad_request(f"invalid DeleteOptions: {error}") from error
    propagation = document.get("propagationPolicy") or ""
    orphan = document.get("orphanDependents")
    if orphan is not None and not propagation:
        propagation = "Orphan" if orphan else "Background"
    problems = []
    if orphan is not None and document.get("propagationPolicy") is not None:
        problems.append(errors.invalid("propagationPolicy", propagation, "cannot be combined with orphanDependents"))
    if propagation not in _PROPAGATIONS:
        problems.append(errors.not_supported("propagationPolicy", propagation, list(_PROPAGATIONS)[1:]))
    dry_run = document.get("dryRun") or []
    if dry_run not in ([], ["All"]):
        problems.append(errors.not_supported("dryRun", dry_run, ("All",)))
    if problems:
        raise errors.unprocessable("meta.k8s.io", "DeleteOptions", "", problems)
    preconditions = document.get("preconditions") or {}
    return DeleteOptions(
        grace_period_s=document.get("gracePeriodSeconds"),
        propagation=_PROPAGATIONS[propagation],
        uid=preconditions.get("uid") or "",
        resource_version=preconditions.get("resourceVersion") or "",
        dry_run=bool(dry_run),
    )


if TYPE_CHECKING:
    from controller.lab.apiserver.serving.context import ApiCall

_OPTIONS = {"POST": "CreateOptions", "PUT": "UpdateOptions", "PATCH": "PatchOptions"}
_VALIDATIONS = ("", "Ignore", "Strict", "Warn")


def check_parameters(call: ApiCall) -> None:
    """Raise a 422 `ApiError` for an invalid `dryRun` or `fieldValidation` parameter."""
    dry_run, validation = call.query.get("dryRun", ""), call.query.get("fieldValidation", "")
    problems: list[FieldError] = []
    if dry_run not in ("", "All"):
        problems.append(errors.not_supported("dryRun", [dry_run], ("All",)))
    if validation not in _VALIDATIONS:
        problems.append(errors.not_supported("fieldValidation", validation, _VALIDATIONS))
    if problems:
        raise errors.unprocessable("meta.k8s.io", _OPTIONS[call.request.method], "", problems)
