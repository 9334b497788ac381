"""Describe the Prometheus queries behind a reading."""

from controller.analysis.explain.response import QueryExplanation
from controller.api.observed import ExternalReading, QueryTrace, Reading


def explain_queries(reading: Reading) -> tuple[QueryExplanation, ...]:
    """Return each query as it was sent, with its source and a summary of its result."""
    return tuple(
        QueryExplanation(describe_source(trace), trace.promql, _describe_result(trace, reading))
        for trace in reading.queries
    )


def describe_source(trace: QueryTrace) -> str:
    """Name the place that defines a query."""
    return "the HPA's annotation" if trace.rule_line is None else f"the rule at line {trace.rule_line}"


def _describe_result(trace: QueryTrace, reading: Reading) -> str:
    if trace.series_count is None:
        return "failed"
    summed = ", which are summed" if isinstance(reading, ExternalReading) and trace.series_count > 1 else ""
    scope = "; it is not restricted to the HPA's namespace" if "namespace" in trace.ignored else ""
    return f"returned {trace.series_count or 'no'} series{summed}{scope}"
