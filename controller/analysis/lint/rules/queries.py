"""Warnings about the annotation that defines PromQL queries for an HPA's metrics."""

from collections.abc import Iterator
from typing import Any, Final

from controller.analysis.lint.findings import LintWarning
from controller.api.annotations import ANNOTATION, read_queries
from controller.api.promql.literals import PromqlError
from controller.api.promql.queries import restrict_to_namespace

_PATH: Final = ("metadata", "annotations", ANNOTATION)
_SOURCES: Final = ("pods", "object", "external")


def check_queries(metadata: dict[str, Any], spec: dict[str, Any]) -> Iterator[LintWarning]:
    """Warn about queries that `run --allow-query-annotations` rejects, and queries that no metric uses."""
    text = (metadata.get("annotations") or {}).get(ANNOTATION)
    if not isinstance(text, str):
        return
    queries = read_queries(text)
    if queries.problem:
        yield LintWarning(
            "queries-unreadable",
            _PATH,
            f"with --allow-query-annotations, all Pods, Object and External metrics will fail: {queries.problem}",
        )
        return
    with_selector = {name: bool(selector) for name, selector in _list_metrics(spec)}
    for name, query in queries.by_metric.items():
        try:
            restrict_to_namespace(query, metadata.get("namespace") or "default")
        except PromqlError as error:
            yield LintWarning(
                "query-refused", _PATH, f"with --allow-query-annotations, metric {name} will fail: {error}"
            )
        if name not in with_selector:
            yield LintWarning(
                "query-unused", _PATH, f"spec.metrics has no Pods, Object or External metric named {name}"
            )
        elif with_selector[name]:
            yield LintWarning(
                "query-refused",
                _PATH,
                f"with --allow-query-annotations, metric {name} will fail because it has both a query and a selector; "
                "move the selector's labels into the query",
            )


def _list_metrics(spec: dict[str, Any]) -> Iterator[tuple[str, dict[str, Any] | None]]:
    for metric in spec.get("metrics", ()):
        for source in _SOURCES:
            identifier = metric.get(source, {}).get("metric", {})
            if identifier.get("name"):
                yield identifier["name"], identifier.get("selector")
