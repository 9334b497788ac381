"""The request pipeline: authentication, fault injection, dispatch and error responses."""

from __future__ import annotations

import asyncio
import hmac
import logging
import random
import uuid
from typing import TYPE_CHECKING
from urllib.parse import unquote

import msgspec
from aiohttp import web

from controller.lab.apiserver.faults import Delay, Drop, Garbage, Reject, RequestFault, Truncate
from controller.lab.apiserver.objects import errors
from controller.lab.apiserver.request_log import RequestLog, RequestRecord
from controller.lab.apiserver.serving import discovery, openapi, patches, reads, writes
from controller.lab.apiserver.serving.context import (
    BODY_MAX_BYTES,
    ApiCall,
    ServerContext,
    UnknownPathError,
    find_endpoint,
    json_response,
)
from controller.lab.apiserver.serving.metrics_api import read_metrics
from controller.lab.apiserver.serving.negotiation import accepts_json, parse_accept
from controller.lab.apiserver.serving.route import Route, parse_route
from controller.lab.apiserver.serving.watches import WatchStream, watch_options

if TYPE_CHECKING:
    from collections.abc import Callable

    from controller.lab.apiserver.objects.resources import Endpoint

_LOGGER = logging.getLogger(__name__)
_HEALTH = ("/healthz", "/livez", "/readyz")
_REASONS = {
    401: "Unauthorized",
    403: "Forbidden",
    404: "NotFound",
    409: "Conflict",
    410: "Expired",
    429: "TooManyRequests",
    500: "InternalError",
    503: "ServiceUnavailable",
    504: "Timeout",
}
_READ_METHODS = ("GET", "HEAD")
_SUBRESOURCE_METHODS = ("GET", "PUT", "PATCH")


class RequestHandler:
    """Handles every request to the API server. A `token` of None disables authentication."""

    def __init__(self, context: ServerContext, log: RequestLog, token: str | None, gzip_threshold_bytes: int) -> None:
        self._context = context
        self._log = log
        self._token = token
        self._gzip_threshold_bytes = gzip_threshold_bytes
        self._rng = random.Random(0)  # noqa: S311  # only for audit IDs

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Handle and log one request, converting any exception to an error response."""
        raw_path = request.rel_url.raw_path
        path = "/".join(unquote(segment) for segment in raw_path.split("/"))
        route = parse_route(request.method, raw_path, request.query)
        record = RequestRecord(
            method=request.method,
            path=path,
            query=request.rel_url.raw_query_string,
            user_agent=request.headers.get("User-Agent", ""),
            verb=route.verb,
            arrived_s=self._context.loop_time_s(),
        )
        self._log.append(record)
        try:
            response = await self._respond(request, route, record)
        except errors.ApiError as error:
            response = _build_error_response(error)
        except UnknownPathError:
            response = web.Response(status=404, text="404 page not found\n")
        except ConnectionError:
            response = web.Response(status=503)
        except Exception:
            _LOGGER.exception("lab request failed: %s %s", request.method, path)
            response = _build_error_response(
                errors.internal_error("unexpected error in the lab; see the log for the traceback")
            )
        record.status = response.status
        if not response.prepared:
            response.headers["Audit-Id"] = str(uuid.UUID(int=self._rng.getrandbits(128), version=4))
            response.headers["Cache-Control"] = "no-cache, private"
            self._compress(request, response)
        return response

    async def _respond(self, request: web.BaseRequest, route: Route, record: RequestRecord) -> web.StreamResponse:
        self._authenticate(request, route)
        record.body = await _read_body(request)
        call = ApiCall(request, route, request.query, record.body)
        faults = self._context.faults.match_request(route)
        for fault in faults:
            match fault:
                case Delay():
                    await asyncio.sleep(fault.seconds)
                case Drop():
                    _abort(request)
                    return web.Response(status=503)
                case Reject():
                    raise _build_injected_error(fault)
                case Garbage() | Truncate():
                    continue
        if route.verb == "watch" and not route.serves_metrics:
            return await self._watch(call, record, faults)
        return await _corrupt_response(request, self._dispatch(call), faults)

    def _authenticate(self, request: web.BaseRequest, route: Route) -> None:
        if self._token is None or route.path.startswith(_HEALTH):
            return
        token = request.headers.get("Authorization", "").removeprefix("Bearer ")
        if not hmac.compare_digest(token.encode(), self._token.encode()):
            raise errors.unauthorized()

    def _dispatch(self, call: ApiCall) -> web.Response:
        route, context = call.route, self._context
        if not route.plural:
            return self._serve_non_resource(call)
        if route.serves_metrics:
            return read_metrics(context, call)
        endpoint = find_endpoint(context, route)
        method = call.request.method
        handler = _HANDLERS.get((method, bool(route.name)))
        if handler is None or (route.subresource and method not in _SUBRESOURCE_METHODS):
            raise errors.method_not_supported()
        return handler(context, call, endpoint)

    def _serve_non_resource(self, call: ApiCall) -> web.Response:
        context, path = self._context, call.route.path.rstrip("/") or "/"
        if call.request.method not in _READ_METHODS:
            raise UnknownPathError
        if path.startswith(_HEALTH):
            return web.Response(text="ok")
        if path == "/version":
            return json_response(msgspec.json.encode(discovery.build_version_info(context)))
        if path.startswith("/openapi/"):
            return self._serve_openapi(call, path)
        document = discovery.get_document(context, path)
        if document is None:
            raise _build_not_found_error(context, path)
        return json_response(msgspec.json.encode(document))

    def _serve_openapi(self, call: ApiCall, path: str) -> web.Response:
        if not any(accepts_json(clause) for clause in parse_accept(call.accept)):
            raise errors.not_acceptable(("application/json",))
        content = None
        if path == "/openapi/v3":
            content = openapi.build_openapi_v3_index(self._context)
        elif path.startswith("/openapi/v3/"):
            content = openapi.build_openapi_v3(self._context, path.removeprefix("/openapi/v3/"))
        if content is None:
            raise UnknownPathError
        return json_response(msgspec.json.encode(content))

    async def _watch(self, call: ApiCall, record: RequestRecord, faults: list[RequestFault]) -> web.StreamResponse:
        endpoint = find_endpoint(self._context, call.route)
        options = watch_options(self._context, call, endpoint)
        stream = WatchStream(self._context, call, endpoint, options)
        try:
            first = stream.start()
        except errors.ApiError as error:
            if error.reason != "Expired" or self._context.watch.expired_as_status:
                raise
            status = msgspec.json.encode(error.status())
            response = await _open_stream(call.request, record)
            await response.write(b'{"type":"ERROR","object":' + status + b"}\n")
            return response
        response = await _open_stream(call.request, record)
        for fault in faults:
            if isinstance(fault, Garbage):
                first = [fault.body, *first]
            elif isinstance(fault, Truncate):
                await response.write(b"".join(first)[: fault.after_bytes])
                _close(call.request)
                return response
        await stream.run(response, first)
        return response

    def _compress(self, request: web.BaseRequest, response: web.StreamResponse) -> None:
        accepts = "gzip" in request.headers.get("Accept-Encoding", "")
        large = isinstance(response, web.Response) and (response.content_length or 0) >= self._gzip_threshold_bytes
        if accepts and large and request.method == "GET":
            response.enable_compression(web.ContentCoding.gzip)


def _build_not_found_error(context: ServerContext, path: str) -> Exception:
    """Return the 404 for an unknown path: a Status within built-in groups, plain text elsewhere."""
    match path.split("/"):
        case ["", "apis", group, _] if any(
            served.group == group and not served.resource.custom for served in context.backend.registry
        ):
            return errors.unknown_resource()
        case _:
            return UnknownPathError()


async def _read_body(request: web.BaseRequest) -> bytes:
    body = bytearray()
    async for chunk in request.content.iter_any():
        body += chunk
        if len(body) > BODY_MAX_BYTES:
            text = f"Request entity too large: limit is {BODY_MAX_BYTES}"
            raise errors.ApiError(413, "RequestEntityTooLarge", text)
    return bytes(body)


async def _open_stream(request: web.BaseRequest, record: RequestRecord) -> web.StreamResponse:
    response = web.StreamResponse(headers={"Content-Type": "application/json", "Cache-Control": "no-cache, private"})
    response.enable_chunked_encoding()
    await response.prepare(request)
    record.status = 200
    return response


async def _corrupt_response(
    request: web.BaseRequest, response: web.Response, faults: list[RequestFault]
) -> web.StreamResponse:
    for fault in faults:
        if isinstance(fault, Garbage):
            return web.Response(body=fault.body, content_type="application/json")
        if isinstance(fault, Truncate) and isinstance(response.body, bytes):
            partial = web.StreamResponse(status=response.status, headers={"Content-Type": "application/json"})
            partial.content_length = len(response.body)
            await partial.prepare(request)
            await partial.write(response.body[: fault.after_bytes])
            _close(request)
            return partial
    return response


def _abort(request: web.BaseRequest) -> None:
    if request.transport is not None:
        request.transport.abort()


def _close(request: web.BaseRequest) -> None:
    if request.transport is not None:
        request.transport.close()


def _build_injected_error(fault: Reject) -> errors.ApiError:
    details = {"retryAfterSeconds": fault.retry_after_s} if fault.retry_after_s else {}
    return errors.ApiError(fault.code, _REASONS.get(fault.code, ""), fault.message, details=details)


def _build_error_response(error: errors.ApiError) -> web.Response:
    response = json_response(msgspec.json.encode(error.status()), error.code)
    if error.retry_after_s:
        response.headers["Retry-After"] = str(error.retry_after_s)
    return response


_HANDLERS: dict[tuple[str, bool], Callable[[ServerContext, ApiCall, Endpoint], web.Response]] = {
    ("GET", True): reads.read_object,
    ("GET", False): reads.read_list,
    ("POST", False): writes.create,
    ("PUT", True): writes.replace,
    ("PATCH", True): patches.patch,
    ("DELETE", True): writes.remove,
    ("DELETE", False): writes.remove_collection,
}
