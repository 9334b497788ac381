"""Attach the PromQL behind a reading to that reading, for `explain`. Like a tracing span, it follows the task."""

from collections.abc import Awaitable
from contextvars import ContextVar
from typing import Final, TypeVar

import structlog
from msgspec.structs import replace

from controller.api.observed import QueryTrace
from controller.metrics.client import MetricNotFound, MetricResult
from controller.metrics.prometheus.responses import PrometheusError, Vector

_Result = TypeVar("_Result", bound=MetricResult)
_TRACES: Final = ContextVar[dict[str, QueryTrace]]("traces")

_log = structlog.get_logger(__name__)


async def trace_read(read: Awaitable[_Result]) -> _Result:
    """Await a client's `read`, and set `queries` in its result."""
    traces: dict[str, QueryTrace] = {}
    token = _TRACES.set(traces)
    try:
        result = await read
    finally:
        _TRACES.reset(token)
    return result if isinstance(result, MetricNotFound) else replace(result, queries=tuple(traces.values()))


async def trace_query(promql: str, rule_line: int | None, label: str, request: Awaitable[Vector]) -> Vector:
    """Await a query and record its outcome. `label` names the object of each series, or is empty."""
    _log.debug("querying Prometheus", query=promql)
    add_to_trace(promql, rule_line=rule_line)
    try:
        vector = await request
    except PrometheusError as error:
        add_to_trace(promql, is_invalid=error.is_query_error)
        raise
    unusable = [point for point in vector.points if point.value_milli is None]
    non_finite = {point.labels.get(label, ""): "infinity" if point.is_infinite else "NaN" for point in unusable}
    add_to_trace(promql, series_count=len(vector.points), non_finite=non_finite)
    return vector


def add_to_trace(promql: str, **fields: object) -> None:
    """Set fields of a query's `QueryTrace`. Does nothing outside `trace_read`."""
    traces = _TRACES.get({})
    traces[promql] = replace(traces.get(promql) or QueryTrace(promql), **fields)
