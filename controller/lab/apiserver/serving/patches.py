"""The PATCH handler."""

from __future__ import annotations

from typing import TYPE_CHECKING

from controller.lab.apiserver.objects import errors, scale
from controller.lab.apiserver.operations import bodies, writing
from controller.lab.apiserver.patching.json_patch import apply_json_patch, apply_merge_patch
from controller.lab.apiserver.patching.strategic import apply_strategic_patch
from controller.lab.apiserver.schema.metadata import SCALE
from controller.lab.apiserver.serving.context import get_object_namespace
from controller.lab.apiserver.serving.negotiation import parse_json
from controller.lab.apiserver.serving.writes import build_write_response, check_parameters, write_options, write_scale

if TYPE_CHECKING:
    from aiohttp import web

    from controller.lab.apiserver.objects.resources import Endpoint, Object
    from controller.lab.apiserver.schema.types import Message
    from controller.lab.apiserver.serving.context import ApiCall, ServerContext

JSON_PATCH = "application/json-patch+json"
MERGE_PATCH = "application/merge-patch+json"
STRATEGIC_PATCH = "application/strategic-merge-patch+json"
APPLY_PATCH = "application/apply-patch+yaml"


def patch_types(*, custom: bool) -> tuple[str, ...]:
    """Return the supported patch media types. Custom resources do not support strategic merge patch."""
    return (JSON_PATCH, MERGE_PATCH, *(() if custom else (STRATEGIC_PATCH,)))


def patch(context: ServerContext, call: ApiCall, endpoint: Endpoint) -> web.Response:
    """Patch an object or its status or scale subresource."""
    route = call.route
    media_type = call.content_type.partition(";")[0].strip().lower()
    if media_type == APPLY_PATCH:
        raise errors.bad_request("the lab does not support server-side apply: use kubectl apply without --server-side")
    accepted = patch_types(custom=endpoint.resource.custom)
    if media_type not in accepted:
        raise errors.unsupported_media_type(accepted, None if endpoint.resource.custom else {})
    namespace = get_object_namespace(route, endpoint)
    check_parameters(call)
    current = context.backend.store.get(endpoint.resource, namespace, route.name)
    if current is None:
        raise errors.not_found(endpoint.group, endpoint.plural, route.name)
    if route.subresource == "scale":
        before = scale.read_for_update(endpoint.resource, current)
        after = _apply_patch(before, call.body, media_type, SCALE)
        return write_scale(context, call, endpoint, current, after)
    after = _apply_patch(current.as_object(endpoint), call.body, media_type, endpoint.schema)
    body = bodies.to_hub(endpoint, after, call.query.get("fieldValidation", ""))
    options = write_options(call, route.subresource)
    stored = writing.update(context.backend, endpoint, current, body.value, options)
    return build_write_response(context, call, endpoint, stored, body.warnings)


def _apply_patch(before: Object, body: bytes, media_type: str, schema: Message | None) -> Object:
    content = parse_json(body)
    if media_type == JSON_PATCH:
        return apply_json_patch(before, content)
    if not isinstance(content, dict):
        raise errors.bad_request("error decoding patch: the patch is not an object")
    if media_type == MERGE_PATCH:
        return apply_merge_patch(before, content)
    return apply_strategic_patch(before, content, schema)
