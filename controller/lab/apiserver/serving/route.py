"""Parsing of request methods and paths, like upstream's `RequestInfo`."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import unquote

import msgspec

if TYPE_CHECKING:
    from collections.abc import Mapping

_METRICS_GROUPS = ("metrics.k8s.io", "custom.metrics.k8s.io", "external.metrics.k8s.io")
_VERB_OF_ITEM = {"GET": "get", "PUT": "update", "PATCH": "patch", "DELETE": "delete", "POST": "create"}
_VERB_OF_COLLECTION = {"GET": "list", "POST": "create", "DELETE": "deletecollection"}
_SUBRESOURCE_DEPTH = 3


class Route(msgspec.Struct, frozen=True):
    """A parsed request path.

    Attributes:
        verb: The API verb, such as `list`.
        plural: The resource name, or empty for a non-resource URL.
        namespace: The namespace, or None if the path has none.
        rest: The path segments after the subresource.
    """

    verb: str
    path: str
    group: str = ""
    version: str = ""
    plural: str = ""
    namespace: str | None = None
    name: str = ""
    subresource: str = ""
    rest: tuple[str, ...] = ()

    @property
    def resource_key(self) -> str:
        """The group-qualified resource name, or empty for a non-resource URL."""
        return f"{self.plural}.{self.group}" if self.group else self.plural

    @property
    def serves_metrics(self) -> bool:
        """Whether the request is for a metrics API."""
        return self.group in _METRICS_GROUPS


def parse_route(method: str, path: str, query: Mapping[str, str]) -> Route:
    """Parse a request. `path` must still be percent-encoded, because a name may contain a slash."""
    segments = [unquote(segment) for segment in path.strip("/").split("/")]
    match segments:
        case ["api", version, *rest] if rest:
            return _parse_resource_route(method, path, query, ("", version), rest)
        case ["apis", group, version, *rest] if rest:
            return _parse_resource_route(method, path, query, (group, version), rest)
        case _:
            return Route(verb=method.lower(), path=path)


def _parse_resource_route(
    method: str, path: str, query: Mapping[str, str], api: tuple[str, str], rest: list[str]
) -> Route:
    group, version = api
    namespace: str | None = None
    match rest:
        case ["namespaces", named, below, *_] if not _is_subresource(group, below):
            namespace, rest = named, rest[2:]
    plural, name = rest[0], rest[1] if len(rest) > 1 else ""
    subresource = rest[2] if len(rest) >= _SUBRESOURCE_DEPTH else ""
    verb = (_VERB_OF_ITEM if name else _VERB_OF_COLLECTION).get(method, method.lower())
    # Only collections can be watched. kube-apiserver ignores `watch` in the path of a single object.
    if verb == "list" and query.get("watch", "") in ("true", "1"):
        verb = "watch"
    return Route(
        verb=verb,
        path=path,
        group=group,
        version=version,
        plural=plural,
        namespace=namespace,
        name=name,
        subresource=subresource,
        rest=tuple(rest[_SUBRESOURCE_DEPTH:]),
    )


def _is_subresource(group: str, segment: str) -> bool:
    return not group and segment in ("status", "finalize")
