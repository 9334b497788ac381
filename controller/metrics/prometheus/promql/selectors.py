"""Read the label matchers of series selectors without parsing the query around them.

Rules may use syntax that promql-parser does not know, such as the extensions of VictoriaMetrics.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from controller.metrics.prometheus.promql.literals import STRING, PromqlError, quote_string, unquote_string

_MATCHER: Final = rf"(?:([\w.]++|{STRING})\s*(=~|!~|!=|=)\s*)?({STRING})"
_MATCHERS: Final = re.compile(rf"\#[^\n]*|{_MATCHER}|[\w.]+")
_BRACES: Final = re.compile(rf"""\#[^\n]*|{STRING}|\{{((?:{STRING}|\#[^\n]*+|[^{{}}"'`\#]++)*+)\}}""")
_BLANK: Final = r"(?:\s|\#[^\n]*+)*+"
_SELECTOR: Final = re.compile(
    rf"{_BLANK}(?P<name>[a-zA-Z_:][\w:.]*+)?{_BLANK}"
    rf"(?:\{{(?P<matchers>(?:{_BLANK}{_MATCHER}{_BLANK}(?:,|or\b|(?=\}})))*+{_BLANK})\}})?{_BLANK}"
)
_ALTERNATIVE: Final = re.compile(rf"\#[^\n]*|{STRING}|(\{{|(?<=\s)or\s(?!\s*[=!]))")
_PLAIN_LABEL: Final = re.compile(r"[a-zA-Z_][a-zA-Z0-9_]*")
NAME: Final = "__name__"


class Matcher(NamedTuple):
    """A label matcher. `operator` is `=`, `!=`, `=~` or `!~`, and `value` is unquoted."""

    label: str
    operator: str
    value: str


def names_namespace(matcher: Matcher, label: str, namespace: str) -> bool:
    """Return whether a matcher selects exactly one namespace, whose name has no special character of a pattern."""
    return (matcher.label, matcher.value) == (label, namespace) and matcher.operator in ("=", "=~")


def find_matchers(query: str) -> Iterator[list[Matcher]]:
    """Yield the matchers of each selector that has braces. Raises `PromqlError` for an invalid escape sequence."""
    return (_parse_matchers(found[1]) for found in _BRACES.finditer(query) if found[1] is not None)


def parse_series_selector(text: str) -> list[Matcher]:
    """Return the matchers of a single selector, including its name. Raises `PromqlError` for any other expression."""
    found = _SELECTOR.fullmatch(text)
    if found is None:
        raise PromqlError('expected a series selector, such as requests_total{job="web"}')
    return ([Matcher(NAME, "=", found["name"])] if found["name"] else []) + _parse_matchers(found["matchers"] or "")


def format_label(label: str) -> str:
    """Return a label name as PromQL. A name such as `k8s.pod.name` needs the quotes of Prometheus 3."""
    return label if _PLAIN_LABEL.fullmatch(label) else quote_string(label)


def format_matchers(matchers: Iterable[Matcher]) -> str:
    """Return matchers as PromQL, without braces."""
    return ",".join(f"{format_label(label)}{operator}{quote_string(value)}" for label, operator, value in matchers)


def add_matchers(selector: str, matchers: Iterable[Matcher]) -> str:
    """Add matchers to a valid series selector, and to each alternative that VictoriaMetrics allows in it."""
    if not (text := format_matchers(matchers)):
        return selector
    if not any(find_matchers(selector)):
        return f"{parse_series_selector(selector)[0].value}{{{text}}}"
    return _ALTERNATIVE.sub(lambda found: f"{found[0]}{text}," if found[1] else found[0], selector)


def _parse_matchers(text: str) -> list[Matcher]:
    return [
        Matcher(_parse_label(label), operator or "=", unquote_string(value))
        for label, operator, value in _MATCHERS.findall(text)
        if value
    ]


def _parse_label(text: str) -> str:
    # Since Prometheus 3, label names may be quoted, and a string without a label is the metric's name.
    if not text:
        return NAME
    return unquote_string(text) if text[0] in "\"'`" else text
