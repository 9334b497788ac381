"""Parse the `hpa-controller.io/queries` annotation, a YAML mapping from metric names to PromQL queries."""

from collections.abc import Mapping
from typing import Final

import msgspec
import yaml

from controller.api.limits import QUERIES_CHARACTERS_MAX
from controller.api.parse_cache import cache_by_size
from controller.util.text import to_one_line

ANNOTATION: Final = "hpa-controller.io/queries"

YAML_LOADER: Final = yaml.CBaseLoader if yaml.__with_libyaml__ else yaml.BaseLoader
_CACHE_BYTES: Final = 16 * 1024 * 1024
_QUOTING_HINT: Final = "; use quotes or >- for a query that contains ': ' or ' #', or starts with a brace"


class Queries(msgspec.Struct, frozen=True):
    """An HPA's queries by metric name. `problem` is the parse error, or empty."""

    by_metric: Mapping[str, str] = {}
    problem: str = ""


class AnnotatedMetadata(msgspec.Struct):
    """The annotations in an object's metadata JSON."""

    annotations: dict[str, str] | None = None


_METADATA: Final = msgspec.json.Decoder(AnnotatedMetadata)
_NONE: Final = Queries()


def get_annotation(metadata: bytes) -> str | None:
    """Return the annotation's value from an HPA's metadata JSON, or None. Undecodable annotations give ""."""
    if b"queries" not in metadata:
        return None
    try:
        return (_METADATA.decode(metadata).annotations or {}).get(ANNOTATION)
    except msgspec.MsgspecError:
        return ""


def get_queries(metadata: bytes) -> Queries:
    """Return the queries in an HPA's metadata JSON. Errors are returned in `Queries.problem`."""
    text = get_annotation(metadata)
    return _NONE if text is None else read_queries(text)


def read_queries(text: str) -> Queries:
    """Parse the annotation's value. Errors are returned in `Queries.problem`."""
    if len(text) > QUERIES_CHARACTERS_MAX:
        return Queries(problem=f"too long: {len(text)} characters, the limit is {QUERIES_CHARACTERS_MAX}")
    return _parse(text)


@cache_by_size(_CACHE_BYTES)
def _parse(text: str) -> Queries:
    try:
        return Queries(_parse_mapping(text))
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        line = mark.line + 1 if mark else 1
        problem = f"line {line}: invalid YAML: {error.problem or error.context}{_QUOTING_HINT}"
    except (yaml.YAMLError, ValueError) as error:
        problem = str(error)
    return Queries(problem=to_one_line(problem))


def _parse_mapping(text: str) -> dict[str, str]:
    """Parse a flat mapping from YAML events, which avoids recursion on deeply nested input."""
    queries: dict[str, str] = {}
    name: str | None = None
    depth = 0
    for event in yaml.parse(text, Loader=YAML_LOADER):
        match event:
            case yaml.MappingStartEvent() if depth == 0:
                depth = 1
            case yaml.ScalarEvent(value=value) if depth and name is None:
                if not value or value in queries:
                    problem = f"duplicate metric {value}" if value else "empty metric name"
                    raise ValueError(f"line {_get_line(event)}: {problem}")
                name = value
            case yaml.ScalarEvent(value=value) if depth:
                assert name is not None  # noqa: S101  # The previous case handles None.
                queries[name] = value
                name = None
            case yaml.MappingEndEvent() | yaml.StreamStartEvent() | yaml.StreamEndEvent():
                pass
            case yaml.DocumentStartEvent() | yaml.DocumentEndEvent() if not event.explicit:
                pass
            case _:
                raise ValueError(
                    f"line {_get_line(event)}: expected a flat mapping of metric names to queries{_QUOTING_HINT}"
                )
    if not queries:
        raise ValueError("no metrics defined; expected NAME: QUERY")
    return queries


def _get_line(event: yaml.Event) -> int:
    return event.start_mark.line + 1 if event.start_mark is not None else 1
