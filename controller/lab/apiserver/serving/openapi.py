"""The parts of OpenAPI v3 that kubectl needs for explain, validation and patches."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, assert_never

from controller.lab.apiserver.schema.metadata import OBJECT_META
from controller.lab.apiserver.schema.types import Field, ListOf, MapOf, Message, Scalar, Type
from controller.lab.apiserver.serving.patches import patch_types

if TYPE_CHECKING:
    from collections.abc import Sequence

    from controller.lab.apiserver.objects.resources import Endpoint, Object
    from controller.lab.apiserver.serving.context import ServerContext

_SCALARS: dict[str, Object] = {
    "string": {"type": "string"},
    "int32": {"type": "integer", "format": "int32"},
    "int64": {"type": "integer", "format": "int64"},
    "boolean": {"type": "boolean"},
    "quantity": {"type": "string"},
    "time": {"type": "string", "format": "date-time"},
    "microtime": {"type": "string", "format": "date-time"},
    "int-or-string": {"type": "string", "format": "int-or-string"},
    "bytes": {"type": "string", "format": "byte"},
    "any": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
}
_REF_PREFIX = "#/components/schemas/"
_PARAMETERS = ("dryRun", "fieldManager", "fieldValidation")
_KIND_EXTENSION = "x-kubernetes-group-version-kind"


def build_openapi_v3_index(context: ServerContext) -> Object:
    """Return the URL of each API version's document. Its hash is derived from the resource names."""
    paths = {}
    for group, versions in context.backend.registry.group_versions().items():
        for version in versions:
            path = f"apis/{group}/{version}" if group else f"api/{version}"
            plurals = "-".join(item.plural for item in context.backend.registry.list_endpoints(group, version))
            digest = f"{sum(plurals.encode()):X}{len(plurals):X}"
            paths[path] = {"serverRelativeURL": f"/openapi/v3/{path}?hash={digest}"}
    return {"paths": paths}


def build_openapi_v3(context: ServerContext, path: str) -> Object | None:
    """Return the document for a path such as `apis/apps/v1`, or None."""
    match path.strip("/").split("/"):
        case ["api", version]:
            group = ""
        case ["apis", group, version]:
            pass
        case _:
            return None
    endpoints: Sequence[Endpoint] = context.backend.registry.list_endpoints(group, version)
    if not endpoints:
        return None
    schemas: dict[str, Object] = {}
    paths: Object = {}
    for endpoint in endpoints:
        _define(endpoint, schemas)
        paths.update(_build_paths(endpoint))
    info = {"title": "Kubernetes", "version": context.backend.git_version}
    return {"openapi": "3.0.0", "info": info, "paths": paths, "components": {"schemas": schemas}}


def _build_gvk(endpoint: Endpoint) -> Object:
    return {"group": endpoint.group, "version": endpoint.version, "kind": endpoint.kind}


def _define(endpoint: Endpoint, schemas: dict[str, Object]) -> None:
    """Add the schema of a kind and every schema that it references."""
    if endpoint.schema is not None:
        _define_message(endpoint.schema, schemas)
        name = endpoint.schema.name
    else:
        name = ".".join([*reversed(endpoint.group.split(".")), endpoint.version, endpoint.kind])
        _define_message(OBJECT_META, schemas)
        published = dict(endpoint.published or {"type": "object"})
        properties = {
            "apiVersion": {"type": "string", "description": "Group and version of the API."},
            "kind": {"type": "string", "description": "The kind of the object."},
            **published.get("properties", {}),
            "metadata": {"allOf": [{"$ref": _REF_PREFIX + OBJECT_META.name}]},
        }
        schemas[name] = {**published, "properties": properties}
    schemas[name] = {**schemas[name], _KIND_EXTENSION: [_build_gvk(endpoint)]}


def _define_message(message: Message, schemas: dict[str, Object]) -> None:
    if message.name in schemas:
        return
    schema: Object = {"type": "object"}
    schemas[message.name] = schema
    schema["properties"] = {name: _convert_field(field, schemas) for name, field in message.fields.items()}
    required = [name for name, field in message.fields.items() if field.required]
    if required:
        schema["required"] = required
    if message.open:
        schema["x-kubernetes-preserve-unknown-fields"] = True


def _convert_field(field: Field, schemas: dict[str, Object]) -> Object:
    schema = _convert_type(field.type, schemas)
    if "$ref" in schema:
        schema = {"allOf": [schema]}
    extensions: Object = {}
    if isinstance(field.type, ListOf):
        if field.type.merge_key:
            extensions["x-kubernetes-patch-strategy"] = "merge"
        if field.type.merge_key not in ("", "*"):
            extensions["x-kubernetes-patch-merge-key"] = field.type.merge_key
    return {"description": field.description, **schema, **extensions}


def _convert_type(kind: Type, schemas: dict[str, Object]) -> Object:
    match kind:
        case Scalar():
            return dict(_SCALARS[kind.kind])
        case ListOf():
            return {"type": "array", "items": _convert_type(kind.item, schemas)}
        case MapOf():
            return {"type": "object", "additionalProperties": _convert_type(kind.item, schemas)}
        case Message():
            _define_message(kind, schemas)
            return {"$ref": _REF_PREFIX + kind.name}
        case _:
            assert_never(kind)


def _build_paths(endpoint: Endpoint) -> Object:
    """Return a resource's paths, with the query parameters that kubectl checks for."""
    root = f"/apis/{endpoint.group}/{endpoint.version}" if endpoint.group else f"/api/{endpoint.version}"
    scope = "/namespaces/{namespace}" if endpoint.resource.namespaced else ""
    collection = f"{root}{scope}/{endpoint.plural}"
    item = f"{collection}/{{name}}"
    paths: Object = {collection: {}}
    if "list" in endpoint.verbs:
        paths[collection]["get"] = _build_operation(endpoint, "list")
    if "create" in endpoint.verbs:
        paths[collection]["post"] = _build_operation(endpoint, "post", _PARAMETERS)
    if "get" in endpoint.verbs:
        paths[item] = {
            "get": _build_operation(endpoint, "get"),
            "put": _build_operation(endpoint, "put", _PARAMETERS),
            "patch": _patch_operation(endpoint),
            "delete": _build_operation(endpoint, "delete", ("dryRun",)),
        }
    return paths


def _build_operation(endpoint: Endpoint, action: str, parameters: tuple[str, ...] = ()) -> dict[str, Any]:
    return {
        "operationId": f"{action}{endpoint.group.replace('.', '')}{endpoint.version}{endpoint.kind}",
        "parameters": [
            {"name": name, "in": "query", "schema": {"type": "string", "uniqueItems": True}} for name in parameters
        ],
        "responses": {"200": {"description": "OK"}},
        "x-kubernetes-action": action,
        _KIND_EXTENSION: _build_gvk(endpoint),
    }


def _patch_operation(endpoint: Endpoint) -> Object:
    operation = _build_operation(endpoint, "patch", _PARAMETERS)
    accepted = patch_types(custom=endpoint.resource.custom)
    content = {media_type: {"schema": {"type": "object"}} for media_type in accepted}
    return {**operation, "requestBody": {"content": content, "required": True}}
