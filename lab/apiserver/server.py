"""Serves a `Cluster` over HTTP on loopback, with fault injection and error responses, and writes its kubeconfig."""

import asyncio
import logging
import os
import random
from collections import Counter
from pathlib import Path
from typing import Any

import msgspec
import yaml
from aiohttp import web
from aiohttp.http import HttpProcessingError

from controller.kube.rest.config import CLUSTER_EXTENSION
from lab.apiserver import discovery, errors, verbs
from lab.apiserver.faults import Delay, Drop, FaultInjector, Garbage, Reject
from lab.apiserver.metrics_api import read_metrics
from lab.apiserver.resources import ServedResource
from lab.apiserver.routes import Route, parse_route
from lab.apiserver.watch import WatchStream
from lab.cluster import Cluster
from lab.listener import LoopbackServer
from lab.metrics import METRICS_GROUPS

_NAME = "lab"
"""The name of the cluster, user and context in the kubeconfig."""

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
_BODY_MAX_BYTES = 3 * 1024 * 1024
"""The request size limit of kube-apiserver."""


class LabServer(LoopbackServer):
    """The API server of a `Cluster`. It does not authenticate its clients.

    Attributes:
        faults: The fault injector.
        requests: The number of requests by qualified resource name, which is empty for non-resource paths.
        responses: The number of completed responses by HTTP status code.

    Args:
        cluster: The cluster to serve. None creates an empty cluster.
        port: The port on 127.0.0.1; 0 picks a free port.
        seed: The seed for probabilistic faults.
    """

    def __init__(self, cluster: Cluster | None = None, *, port: int = 0, seed: int = 1) -> None:
        super().__init__(port)
        self.cluster = cluster or Cluster()
        self.faults = FaultInjector(random.Random(seed))  # noqa: S311  # seeded for reproducibility
        self.requests: Counter[str] = Counter()
        self.responses: Counter[int] = Counter()

    async def restart(self, down_s: float = 0) -> None:
        """Stop for `down_s` seconds of lab time, then serve the same objects on the same port."""
        await self.stop()
        await asyncio.sleep(down_s)
        await self.start()

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Handle and count one request, converting any exception to an error response."""
        route = parse_route(request.method, request.rel_url.raw_path, request.query)
        self.requests[route.resource_key] += 1
        try:
            response = await self._respond(request, route)
        except errors.StatusError as error:
            response = _build_error_response(error)
        except errors.UnknownPathError:
            response = web.Response(status=404, text="404 page not found\n")
        except (web.RequestPayloadError, HttpProcessingError):
            response = web.Response(status=400, text="malformed request body\n")
        except ConnectionError:
            response = web.Response(status=503)
        except Exception:
            _LOGGER.exception("lab request failed: %s %s", request.method, request.path)
            response = _build_error_response(
                errors.internal_error("unexpected error in the lab; see the log for the traceback")
            )
        self.responses[response.status] += 1
        return response

    async def _respond(self, request: web.BaseRequest, route: Route) -> web.StreamResponse:
        body = await _read_body(request)
        for fault in self.faults.match_request(route):
            match fault:
                case Delay():
                    await asyncio.sleep(fault.seconds)
                case Drop():
                    if request.transport is not None:
                        request.transport.abort()
                    return web.Response(status=503)
                case Reject():
                    raise _build_injected_error(fault)
                case Garbage():
                    return web.Response(body=b"<html>upstream connect error</html>\n", content_type="application/json")
        return await self._dispatch(request, route, body)

    async def _dispatch(self, request: web.BaseRequest, route: Route, body: bytes) -> web.StreamResponse:
        if route.group in METRICS_GROUPS:
            return web.json_response(body=msgspec.json.encode(read_metrics(self.cluster, route, request.query)))
        if route.plural:
            resource = self._find_resource(route)
            if route.verb == "watch":
                return await WatchStream(self.cluster, self.faults, request, route, resource).serve()
            return verbs.ResourceRequest(self.cluster.backend, request, route, resource, body).serve()
        if route.verb != "get":
            raise errors.UnknownPathError
        if route.path.startswith(_HEALTH):
            return web.Response(text="ok")
        return web.json_response(discovery.build_document(self.cluster, route.path))

    def _find_resource(self, route: Route) -> ServedResource:
        """Return the resource of a route. Like kube-apiserver, send a 404 Status only within built-in groups."""
        registry = self.cluster.registry
        resource = registry.find(route.resource_key, route.version)
        if resource is not None and route.subresource in ("", *resource.subresources) and not route.rest:
            # Only lists and watches span all namespaces.
            spans_namespaces = route.verb in ("list", "watch") and route.namespace is None
            if spans_namespaces or resource.namespaced == (route.namespace is not None):
                return resource
        if any(served.group == route.group and not served.custom for served in registry):
            raise errors.unknown_resource()
        raise errors.UnknownPathError


async def _read_body(request: web.BaseRequest) -> bytes:
    body = bytearray()
    async for chunk in request.content.iter_any():
        body += chunk
        if len(body) > _BODY_MAX_BYTES:
            text = f"Request entity too large: limit is {_BODY_MAX_BYTES}"
            raise errors.StatusError(413, "RequestEntityTooLarge", text)
    return bytes(body)


def _build_injected_error(fault: Reject) -> errors.StatusError:
    details = {"retryAfterSeconds": fault.retry_after_s} if fault.retry_after_s else {}
    return errors.StatusError(fault.code, _REASONS.get(fault.code, ""), fault.message, details=details)


def _build_error_response(error: errors.StatusError) -> web.Response:
    response = web.json_response(error.status(), status=error.code)
    if error.details and "retryAfterSeconds" in error.details:
        response.headers["Retry-After"] = str(error.details["retryAfterSeconds"])
    return response


def write_kubeconfig(path: Path, url: str, namespace: str = "default") -> None:
    """Write a kubeconfig with mode 0600, replacing any existing file."""
    document = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": _NAME, "cluster": {"server": url}}],
        "users": [{"name": _NAME, "user": {}}],
        "contexts": [{"name": _NAME, "context": {"cluster": _NAME, "user": _NAME, "namespace": namespace}}],
        "current-context": _NAME,
    }
    _write(path, document)


def set_introspection_address(path: Path, address: str) -> None:
    """Add the controller's address to a kubeconfig. The lab's controller has no pod to port-forward to."""
    document = yaml.safe_load(path.read_bytes())
    document["clusters"][0]["cluster"]["extensions"] = [{"name": CLUSTER_EXTENSION, "extension": {"address": address}}]
    _write(path, document)


def _write(path: Path, document: dict[str, Any]) -> None:
    temporary = path.with_suffix(".tmp")
    temporary.unlink(missing_ok=True)
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(descriptor, "w", encoding="utf-8") as file:
        yaml.safe_dump(document, file, sort_keys=False)
    temporary.replace(path)
