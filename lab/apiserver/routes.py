"""Parsing of requests: the method and path, like upstream's `RequestInfo`, and the query parameters."""

from collections.abc import Mapping
from urllib.parse import unquote

import msgspec

from controller.api import selectors
from lab.apiserver import errors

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
    if rest[0] == "namespaces" and rest[2:]:
        namespace = rest[1]
        rest = rest[2:]
    plural = rest[0]
    name = rest[1] if len(rest) > 1 else ""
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


def parse_int_param(query: Mapping[str, str], name: str) -> int:
    """Parse a non-negative integer parameter, 0 if absent. Raise a 400 `StatusError` if it is invalid."""
    text = query.get(name, "")
    if text and not (text.isascii() and text.isdigit()):
        raise errors.bad_request(f"invalid {name} {text!r}: expected a non-negative integer")
    return int(text or 0)


def parse_bool_param(query: Mapping[str, str], name: str) -> bool | None:
    """Parse a boolean parameter, None if absent."""
    text = query.get(name)
    return None if text is None else text.lower() in ("true", "1", "")


def parse_selector_param(query: Mapping[str, str], name: str) -> selectors.Selector:
    """Parse a label selector parameter, which is empty if absent. Raise a 400 `StatusError` if it is invalid."""
    text = query.get(name, "")
    try:
        return selectors.parse(text)
    except ValueError as error:
        raise errors.bad_request(f"invalid {name} {text!r}: {error}") from error
