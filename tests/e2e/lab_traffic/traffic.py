"""Normalize recorded API traffic so that two runs can be compared."""

from __future__ import annotations

import re
from collections import defaultdict
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from tests.e2e.lab_traffic.recording_proxy import Exchange

# Query parameters whose values change between runs.
_VARYING_QUERIES = {"resourceVersion", "timeoutSeconds"}
# Fields that are maps, not structs.
_MAPS = {"labels", "annotations", "fieldsV1", "usage", "matchLabels", "requests", "nodeSelector", "metricLabels"}


def summarize(exchanges: Sequence[Exchange], namespace: str) -> dict[str, set[str]]:
    """Return facts by normalized request line: content headers, status codes and the type of each JSON path."""
    facts: dict[str, set[str]] = defaultdict(set)
    for exchange in exchanges:
        if exchange.code in (0, 409):
            continue  # Unfinished requests and conflicts depend on timing.
        known = facts[_request_line(exchange, namespace)]
        for name in ("Accept", "Content-Type"):
            known.add(f"request header {name}: {exchange.headers.get(name, '-')}")
        known.update(f"request body {fact}" for fact in _shape(exchange.decode_request()))
        known.add(f"status {exchange.code}")
        known.add(f"response header Content-Type: {exchange.response_headers.get('Content-Type', '-')}")
        for body in exchange.decode_response():
            known.update(f"response {exchange.code} {fact}" for fact in _response_shape(exchange, body))
    return dict(facts)


def sequences(exchanges: Iterable[Exchange], namespace: str) -> dict[str, list[str]]:
    """Return the sequence of methods and status codes by path, in order of first occurrence.

    Conflicts and repeated reads depend on timing and informer lag, so they are omitted.
    """
    found: dict[str, list[str]] = defaultdict(list)
    for exchange in exchanges:
        if not exchange.code:
            continue
        path, step = _path(exchange, namespace), f"{exchange.method} {exchange.code}"
        if step != "PUT 409" and step not in found[path]:
            found[path].append(step)
    return dict(found)


def scale_writes(exchanges: Iterable[Exchange], namespace: str) -> dict[str, list[int]]:
    """Return the accepted replica counts by scale path."""
    written: dict[str, list[int]] = defaultdict(list)
    for exchange in exchanges:
        if exchange.method == "PUT" and exchange.path.endswith("/scale") and exchange.code == 200:
            written[_path(exchange, namespace)].append(exchange.decode_request()["spec"].get("replicas", 0))
    return dict(written)


def events(exchanges: Iterable[Exchange], namespace: str) -> set[tuple[str, str, str, str]]:
    """Return (object, type, reason, message) for every created event."""
    created = set()
    for exchange in exchanges:
        if exchange.method == "POST" and exchange.path.endswith("/events") and exchange.code == 201:
            event = exchange.decode_request()
            message = event["message"].replace(namespace, "{namespace}")
            created.add((event["involvedObject"]["name"], event["type"], event["reason"], message))
    return created


def differences(real: Mapping[str, set[str]], other: Mapping[str, set[str]]) -> dict[str, set[str]]:
    """Return the facts that are only in `other` (prefix `+`) or only in `real` (prefix `-`), by request line."""
    found = {}
    for request_line in real.keys() | other.keys():
        if request_line not in other:
            found[request_line] = {"- never requested"}
        elif request_line not in real:
            found[request_line] = {"+ requested only here"}
        else:
            lacks = {f"- {fact}" for fact in real[request_line] - other[request_line]}
            if facts := lacks | {f"+ {fact}" for fact in other[request_line] - real[request_line]}:
                found[request_line] = facts
    return found


def _path(exchange: Exchange, namespace: str) -> str:
    path = exchange.path.replace(f"/{namespace}", "/{namespace}")
    # Event names end in a unique suffix.
    return re.sub(r"(/events/[^.]+)\..*", r"\1.{id}", path)


def _request_line(exchange: Exchange, namespace: str) -> str:
    query = "&".join(
        f"{name}={'{varies}' if name in _VARYING_QUERIES else value}" for name, value in sorted(exchange.query.items())
    )
    return f"{exchange.method} {_path(exchange, namespace)}" + (f"?{query}" if query else "")


def _response_shape(exchange: Exchange, body: Any) -> Iterator[str]:
    if exchange.is_watch and exchange.code == 200:
        yield from _shape(body["object"], f"{body['type']} ")
    else:
        yield from _shape(body)


def _shape(value: Any, at: str = "") -> Iterator[str]:
    """Yield each JSON path with the type of its value."""
    match value:
        case {} if not value:
            yield f"{at}: empty"
        case [] if not value:
            yield f"{at}: empty"
        case dict():
            for name, inner in value.items():
                if name in _MAPS:
                    yield f"{at}.{name}: map"
                else:
                    yield from _shape(inner, f"{at}.{name}")
        case list():
            for inner in value:
                yield from _shape(inner, f"{at}[]")
        case None:
            yield f"{at}: null"
        case _:
            yield f"{at}: {type(value).__name__}"
