"""The get and list handlers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from controller.lab.apiserver.objects import errors, scale
from controller.lab.apiserver.operations import reading
from controller.lab.apiserver.serving.context import get_object_namespace, json_response, parse_int_param
from controller.lab.apiserver.serving.negotiation import negotiate_format
from controller.lab.apiserver.serving.rendering import render_list, render_object, render_scale

if TYPE_CHECKING:
    from aiohttp import web

    from controller.lab.apiserver.objects.resources import Endpoint
    from controller.lab.apiserver.serving.context import ApiCall, ServerContext


def read_object(context: ServerContext, call: ApiCall, endpoint: Endpoint) -> web.Response:
    """Get an object or its scale subresource."""
    route = call.route
    output = negotiate_format(call.accept, call.query)
    revision = reading.parse_revision(call.query.get("resourceVersion", ""))
    context.backend.store.check_reached(revision)
    stored = reading.get(context.backend, endpoint, get_object_namespace(route, endpoint), route.name)
    if route.subresource == "scale":
        result = scale.read_scale(endpoint.resource, stored)
        return json_response(render_scale(result, output, context.backend.clock.now()))
    return json_response(render_object(endpoint, stored, output, context.backend.clock.now()))


def read_list(context: ServerContext, call: ApiCall, endpoint: Endpoint) -> web.Response:
    """List one page of objects."""
    query = call.query
    if "list" not in endpoint.verbs:
        raise errors.method_not_supported()
    if query.get("sendInitialEvents"):
        problem = errors.forbidden("sendInitialEvents", "sendInitialEvents is forbidden for list")
        raise errors.unprocessable("meta.k8s.io", "ListOptions", "", [problem])
    output = negotiate_format(call.accept, query)
    page = reading.list_objects(
        context.backend,
        endpoint,
        parse_selection(call, endpoint),
        reading.ListOptions(
            limit=parse_int_param(query, "limit"),
            continue_token=query.get("continue", ""),
            resource_version=query.get("resourceVersion", ""),
            match=query.get("resourceVersionMatch", ""),
        ),
    )
    return json_response(render_list(endpoint, page, output, context.backend.clock.now()))


def parse_selection(call: ApiCall, endpoint: Endpoint) -> reading.Selection:
    """Parse the namespace and selectors of a collection request."""
    query, route = call.query, call.route
    return reading.select(endpoint, route.namespace, query.get("labelSelector", ""), query.get("fieldSelector", ""))
