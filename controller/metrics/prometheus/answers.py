"""Decode Prometheus API responses. Values are in milli-units; NaN and infinity become None."""

import math
from collections.abc import Iterable, Mapping
from typing import Any, Final, Literal

import msgspec

from controller.api.quantity import INT64_MAX, INT64_MIN
from controller.util.timestamps import NANOSECONDS

SERIES_MAX: Final = 20_000
"""The most series in one query result. A larger result usually lacks an aggregation."""

WINDOW_NS: Final = 60 * NANOSECONDS
"""The window that upstream assumes for a custom metric without `windowSeconds`."""

_TEXT_MAX: Final = 300
_NAME: Final = "__name__"
_REMARK: Final = "PromQL info"
"""The prefix of harmless notices, which Prometheus 2.48 to 2.53 and Thanos report as warnings."""

_OF_QUERY: Final = ("bad_data", "execution", "400", "422")
"""Error types caused by the query. VictoriaMetrics uses the HTTP status as the type."""


class PrometheusError(Exception):
    """A Prometheus request failed or its response is unusable.

    Attributes:
        cause: Groups similar failures for log throttling.
        is_query_error: Whether the query is at fault rather than the server.
    """

    def __init__(self, message: str, cause: str, *, of_query: bool = False) -> None:
        super().__init__(message)
        self.cause = cause
        self.of_query = of_query

    def of_rule(self, line: int) -> "PrometheusError":
        """Return the error with the rule's line number added, if the query is at fault."""
        if not self.of_query:
            return self
        return PrometheusError(f"the rule in line {line}: {self}", f"{self.cause} {line}")


class Point(msgspec.Struct, frozen=True):
    """One element of a vector. `value_milli` is None for NaN or infinity; `at_ns` is the evaluation time."""

    labels: Mapping[str, str]
    value_milli: int | None
    at_ns: int


class Vector(msgspec.Struct, frozen=True):
    """A query result. `kind` is its `resultType`; a scalar is one point without labels."""

    points: tuple[Point, ...]
    kind: str = "vector"


class Family(msgspec.Struct, frozen=True):
    """A series name and its set of label names."""

    name: str
    labels: frozenset[str]


class _Sampled(msgspec.Struct):
    metric: dict[str, str]
    value: tuple[float, str] | None = None
    histogram: Any = None


class _Result(msgspec.Struct, rename="camel"):
    result_type: str
    result: msgspec.Raw


class _Answer(msgspec.Struct, rename="camel"):
    status: Literal["success", "error"]
    data: msgspec.Raw = msgspec.Raw(b"null")
    error_type: str = ""
    error: str = ""
    warnings: list[str] | None = None
    is_partial: bool = False


_ANSWER: Final = msgspec.json.Decoder(_Answer)
_RESULT: Final = msgspec.json.Decoder(_Result)
_VECTOR: Final = msgspec.json.Decoder(list[_Sampled])
_SCALAR: Final = msgspec.json.Decoder(tuple[float, str])
_SERIES: Final = msgspec.json.Decoder(list[dict[str, str]] | None)


def decode_vector(status: int, body: bytes) -> Vector:
    """Decode a /api/v1/query response. Raise PrometheusError if it is an error or unusable."""
    data = _data(status, body)
    try:
        result = _RESULT.decode(data)
        match result.result_type:
            case "vector":
                sampled = _VECTOR.decode(result.result)
                if len(sampled) > SERIES_MAX:
                    raise PrometheusError(
                        f"the query gives {len(sampled)} series, more than {SERIES_MAX}: let it aggregate",
                        "series",
                        of_query=True,
                    )
                return Vector(tuple(map(_point, sampled)))
            case "scalar":
                at_s, text = _SCALAR.decode(result.result)
                return Vector((Point({}, _milli(text), _ns(at_s)),), "scalar")
            case other:
                raise PrometheusError(
                    f"the query gives a {shown(other)} where a vector is needed", "type", of_query=True
                )
    except (msgspec.MsgspecError, ValueError, RecursionError, OverflowError) as error:
        raise PrometheusError(
            f"invalid response: {shown(str(error))}", "response"
        ) from error


def decode_families(status: int, body: bytes) -> tuple[Family, ...]:
    """Decode a /api/v1/series response into sorted, distinct families. Raise PrometheusError on failure."""
    data = _data(status, body)
    try:
        listed: Iterable[dict[str, str]] = _SERIES.decode(data) or ()
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        raise PrometheusError(f"invalid series list: {shown(str(error))}", "response") from error
    found = {Family(series.get(_NAME, ""), frozenset(series) - {_NAME}) for series in listed}
    return tuple(sorted(found, key=lambda family: (family.name, sorted(family.labels))))


def is_error(body: bytes) -> bool:
    """Return whether the body is a Prometheus error document."""
    try:
        answer = _ANSWER.decode(body)
    except (msgspec.MsgspecError, ValueError, RecursionError):
        return False
    return answer.status == "error" and bool(answer.error_type)


def shown(text: str) -> str:
    """Reduce untrusted text to one printable line that fits in a condition message."""
    line = " ".join("".join(character if character.isprintable() else " " for character in text).split())
    return line if len(line) <= _TEXT_MAX else f"{line[:_TEXT_MAX]}…"


def _data(status: int, body: bytes) -> msgspec.Raw:
    try:
        answer = _ANSWER.decode(body)
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        start = shown(body[:80].decode(errors="replace"))
        raise PrometheusError(
            f"HTTP status {status} with something that is no answer of Prometheus, beginning with {start!r}; "
            "check --prometheus-url",
            f"status {status}",
        ) from error
    if answer.status == "error":
        of_query = answer.error_type in _OF_QUERY
        what = "refused the query" if of_query else "has no answer"
        raise PrometheusError(
            f"Prometheus {what} ({shown(answer.error_type)}): {shown(answer.error)}",
            f"refused {status}",
            of_query=of_query,
        )
    # Thanos and others warn when some stores are down. A partial result could cause a wrong scale-down.
    warnings = [warning for warning in answer.warnings or () if not warning.startswith(_REMARK)]
    if answer.is_partial:
        warnings.append("some of the storage nodes have not answered")
    if warnings:
        raise PrometheusError(f"the answer may be incomplete: {shown('; '.join(warnings))}", "incomplete")
    return answer.data


def _point(sampled: _Sampled) -> Point:
    if sampled.value is not None:
        return Point(sampled.metric, _milli(sampled.value[1]), _ns(sampled.value[0]))
    if sampled.histogram is None:
        raise ValueError("a series has no value")
    raise PrometheusError(
        "the query gives a histogram where a number is needed; "
        "use histogram_quantile, histogram_count or histogram_sum",
        "histogram",
        of_query=True,
    )


def _milli(text: str) -> int | None:
    """Convert to milli-units, truncating like prometheus-adapter. Return None for NaN and infinity."""
    value = float(text)
    if not math.isfinite(value):
        return None
    product = value * 1000.0
    if not math.isfinite(product):
        return INT64_MAX if value > 0 else INT64_MIN
    return max(INT64_MIN, min(INT64_MAX, int(product)))


def _ns(seconds: float) -> int:
    """Convert a timestamp in seconds, with millisecond precision, to nanoseconds."""
    return round(seconds * 1000) * (NANOSECONDS // 1000)
