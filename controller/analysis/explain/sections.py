"""The sections of an explanation, shared by the terminal and the dashboard."""

from collections.abc import Iterator
from typing import Final

from controller.analysis.explain.response import (
    Explanation,
    MetricExplanation,
    PodExplanation,
)

PODS_SHOWN: Final = 12


def list_steps(explained: Explanation) -> list[tuple[str, tuple[str, ...]]]:
    """Return the title and lines of each step of the calculation. Indented lines are details of the line before."""
    steps = []
    for number, metric in enumerate(explained.metrics, 1):
        mark = ", highest recommendation" if metric.binds and len(explained.metrics) > 1 else ""
        title = f"Metric {number} of {len(explained.metrics)}: {metric.name} ({metric.type}){mark}"
        steps.append((title, tuple(_format_metric(metric))))
    return [*steps, ("Stabilization and limits", explained.windows), ("Extensions", explained.extensions)]


def format_alternatives(explained: Explanation) -> tuple[str, ...]:
    """Return the changes that would alter the decision, or the reason that there are none."""
    if explained.alternatives:
        return tuple(alternative.description for alternative in explained.alternatives)
    if explained.causes:
        return ()
    if not explained.alternatives_complete:
        return ("nothing found (the search was incomplete)",)
    if any(metric.error for metric in explained.metrics):
        return ("fix the failing metrics",)
    if explained.extensions:
        return ("nothing found; see the extensions",)
    return ("no single change to a metric or bound, and no amount of waiting",) if explained.metrics else ()


def _format_metric(metric: MetricExplanation) -> Iterator[str]:
    if metric.error:
        yield f"failed: {metric.error}"
    if metric.remedy:
        yield f"fix: {metric.remedy}"
    for query in metric.queries:
        yield f"the query in {query.source} {query.result}:"
        yield from (f"  {line}" for line in query.promql.splitlines())
    yield from metric.arithmetic
    if metric.pods_used is None or (metric.error and not metric.pods):
        return
    groups: dict[str, list[PodExplanation]] = {}
    for pod in metric.pods:
        groups.setdefault(pod.group, []).append(pod)
    counts = ", ".join(f"{len(pods)} {group}" for group, pods in groups.items())
    yield f"pods: {metric.pods_used} used" + (f", {counts}" if counts else "")
    for group, pods in groups.items():
        for pod in pods[:PODS_SHOWN]:
            yield f"  {pod.name} is {group}: {pod.why}" + (f"; {pod.assumed}" if pod.assumed else "")
        if len(pods) > PODS_SHOWN:
            yield f"  … and {len(pods) - PODS_SHOWN} more {group}"
