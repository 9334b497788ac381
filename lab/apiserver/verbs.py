"""The HTTP side of the API verbs, except for watch: request bodies, options and responses."""

from typing import Any

import msgspec
from aiohttp import web

from lab.apiserver import admission, errors, patches, shapes, tables
from lab.apiserver.backend import Backend, read_scale
from lab.apiserver.listing import list_objects
from lab.apiserver.resources import Object, ServedResource
from lab.apiserver.routes import Route, parse_int_param
from lab.apiserver.store import StoredObject


class ResourceRequest:
    """One request for a served resource. `body` is the complete request body."""

    def __init__(
        self, backend: Backend, request: web.BaseRequest, route: Route, resource: ServedResource, body: bytes
    ) -> None:
        self._backend = backend
        self._request = request
        self._route = route
        self._resource = resource
        self._body = body
        self._warnings: list[str] = []
        # The field manager defaults to the product name in the User-Agent.
        agent = request.headers.get("User-Agent", "").partition("/")[0]
        self._manager = request.query.get("fieldManager") or agent or "unknown"

    def serve(self) -> web.Response:
        """Execute the request and build its response. Raise `StatusError` on failure."""
        route = self._route
        _reject_unsupported_options(dict(self._request.query))
        match route.verb:
            case "list":
                return self._list()
            case "get":
                return self._get()
            case "create" if not route.name:
                value = self._decode(self._read_object())
                stored = self._backend.create(self._resource, value, route.namespace or "", self._manager)
                return self._respond(msgspec.Raw(stored.encode(self._resource)), 201)
            case "update":
                return self._update(self._get_current(), self._read_object())
            case "patch" if route.name:
                return self._patch()
            case "delete" if not route.subresource:
                return self._delete()
            case _:
                raise errors.method_not_supported()

    def _get(self) -> web.Response:
        stored = self._get_current()
        if self._route.subresource == "scale":
            return self._respond(read_scale(self._resource, stored))
        if tables.is_requested(self._request.headers):
            table = tables.build_table(self._resource, [stored], self._request.query, self._backend.clock.now())
            return self._respond({**table, "metadata": {"resourceVersion": str(stored.revision)}})
        return self._respond(msgspec.Raw(stored.encode(self._resource)))

    def _list(self) -> web.Response:
        resource = self._resource
        query = self._request.query
        page, metadata = list_objects(self._backend.store, resource, self._route.namespace, query)
        if tables.is_requested(self._request.headers):
            table = tables.build_table(resource, page, query, self._backend.clock.now())
            return self._respond({**table, "metadata": metadata})
        # As in kube-apiserver, only the items of a custom resource include apiVersion and kind.
        items = [msgspec.Raw(item.encode(resource) if resource.custom else item.encode_list_item()) for item in page]
        kind = f"{resource.kind}List"
        return self._respond({"kind": kind, "apiVersion": resource.api_version, "metadata": metadata, "items": items})

    def _update(self, current: StoredObject, body: Object) -> web.Response:
        resource = self._resource
        subresource = self._route.subresource
        if subresource == "scale":
            return self._respond(self._backend.update_scale(resource, current, body, self._manager))
        stored = self._backend.update(resource, current, self._decode(body), subresource, self._manager)
        return self._respond(msgspec.Raw(stored.encode(resource)))

    def _patch(self) -> web.Response:
        resource = self._resource
        media_type = self._request.content_type
        if media_type == "application/apply-patch+yaml":
            raise errors.bad_request(
                "the lab does not support server-side apply: use kubectl apply without --server-side"
            )
        strategic = () if resource.custom else (patches.STRATEGIC_PATCH,)
        patch = self._read_json(patches.JSON_PATCH, patches.MERGE_PATCH, *strategic)
        current = self._get_current()
        before = read_scale(resource, current) if self._route.subresource == "scale" else current.as_object(resource)
        return self._update(current, patches.apply_patch(before, patch, media_type))

    def _delete(self) -> web.Response:
        """Delete an object. Respond with a Success status, or with the object if its removal is delayed."""
        options = self._read_object() if self._body else {}
        if "gracePeriodSeconds" in self._request.query:
            options["gracePeriodSeconds"] = parse_int_param(self._request.query, "gracePeriodSeconds")
        shapes.check(options, shapes.DeleteOptionsShape, "DeleteOptions")
        _reject_unsupported_options(options)
        current = self._get_current()
        if not self._backend.delete(current, options.get("gracePeriodSeconds"), options.get("preconditions")):
            return self._get()
        details = errors.build_details(self._resource.group, self._resource.plural, current.name) | {"uid": current.uid}
        return self._respond({"kind": "Status", "apiVersion": "v1", "status": "Success", "details": details})

    def _get_current(self) -> StoredObject:
        return self._backend.get(self._resource, self._route.namespace or "", self._route.name)

    def _read_json(self, *media_types: str) -> Any:
        if self._request.content_type not in media_types:
            text = f"the lab does not accept {self._request.content_type} here: expected {' or '.join(media_types)}"
            if "protobuf" in self._request.content_type:
                text += "; add --dry-run=client -o yaml to the kubectl command, and pipe it to kubectl apply -f -"
            raise errors.StatusError(415, "UnsupportedMediaType", text)
        try:
            return msgspec.json.decode(self._body)
        except msgspec.DecodeError as error:
            raise errors.bad_request(f"error decoding JSON: {error}") from error

    def _read_object(self) -> Object:
        value = self._read_json("application/json")
        if not isinstance(value, dict):
            raise errors.bad_request("error decoding JSON: the body is not an object")
        return value

    def _decode(self, body: Object) -> Object:
        """Decode an object, and treat its unknown fields as the `fieldValidation` parameter requests."""
        validation = self._request.query.get("fieldValidation", "Warn")
        value, unknown = admission.decode(self._resource, body, self._backend.gates, strict=validation == "Strict")
        if validation != "Ignore":
            self._warnings = unknown
        return value

    def _respond(self, content: Object | msgspec.Raw, status: int = 200) -> web.Response:
        response = web.Response(body=msgspec.json.encode(content), status=status, content_type="application/json")
        for text in self._warnings:
            response.headers.add("Warning", f"299 - {msgspec.json.encode(text).decode()}")
        return response


def _reject_unsupported_options(options: Object) -> None:
    """Reject the options that the lab lacks. Ignoring them would change or delete what the client wants to keep."""
    if options.get("dryRun"):
        raise errors.bad_request("the lab does not support server-side dry runs: use --dry-run=client")
    orphans = options.get("orphanDependents") in (True, "true")
    if orphans or options.get("propagationPolicy") not in (None, "", "Background"):
        raise errors.bad_request("the lab supports only background deletion: use --cascade=background")
