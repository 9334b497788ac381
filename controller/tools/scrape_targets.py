"""Name the scrape targets that close a guard."""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Final

from controller.tools.query_shape import MetricSelector, QueryShape

Labels = Mapping[str, str]
Fetch = Callable[[str], Awaitable[Sequence[Labels]]]
"""Runs a PromQL query and returns the labels of each series."""

_NAMES_SHOWN: Final = 3
_IS_FAILING: Final = {"min_over_time": "== 0", "max_over_time": "!= 0"}
"""The test for a failing series, by the function with which a guard finds the worst value."""


async def find_target_fault(guard: QueryShape, fetch: Fetch) -> str:
    """Describe the targets that make a guard's query empty, or return "" if all of them work now."""
    for use in guard.uses:
        test = _IS_FAILING.get(use.functions[0]) if use.functions else None
        if test is None:
            continue
        if failing := await fetch(f"{use.selector} {test}"):
            return describe_failing(use.selector, failing)
        if use.selector.name == "up" and not await fetch(f"count({use.selector})"):
            return f"Prometheus has no scrape target for {use.selector}"
    return ""


def describe_failing(selector: MetricSelector, series: Iterable[Labels]) -> str:
    """Describe failing series of `up`, or of a series with which an exporter reports on its backend."""
    targets = describe_targets(series) or f"a target of {selector}"
    if selector.name == "up":
        return f"Prometheus cannot scrape {targets}"
    if selector.name.endswith("_up"):
        return f"{targets} cannot read its backend ({selector.name} is 0)"
    return f"{targets} cannot read its backend, according to {selector.name}"


def describe_targets(series: Iterable[Labels]) -> str:
    """Name scrape targets by their pod or instance, with their job. Return "" if they have neither label."""
    names = sorted(
        f"{name} (job {labels.get('job', '')})"
        for labels in series
        if (name := labels.get("pod") or labels.get("instance"))
    )
    return ", ".join(names[:_NAMES_SHOWN]) + (" and others" if len(names) > _NAMES_SHOWN else "")
