"""List the metrics that the rules provide in any namespace, for API discovery and `kubectl hpa rules`.

No sync uses this list. It asks Prometheus only for names, never for series, and stops at `LISTED_MAX` entries.
"""

import asyncio
from typing import Final

import msgspec

from controller.metrics.prometheus.catalog import NAMES_PER_ITERATION, UNREACHABLE_BY_HPAS, Catalog
from controller.metrics.prometheus.mapper import ResourceNames
from controller.metrics.prometheus.promql.selectors import NAME, Matcher, add_matchers
from controller.metrics.prometheus.responses import PrometheusError, sanitize
from controller.metrics.prometheus.rules import DiscoveryRule, GroupResource

LISTED_MAX: Final = 10_000
"""The most custom metrics, and the most external metrics. A custom metric counts once for each resource."""

_LABELS_MAX: Final = 500
_RESOURCES_MAX: Final = 32


class ListedSeries(msgspec.Struct, frozen=True, gc=False):
    """A series that provides a metric. `resource` is None for an external metric."""

    resource: GroupResource | None
    metric: str
    series: str
    rule_line: int


class MetricList(msgspec.Struct):
    """The result of `list_metrics`.

    Attributes:
        items: The series in order of precedence.
        unused: The reason that a rule provides no metric, by line. The default rules count as one rule.
        is_complete: False if a limit was reached.
        has_failed: Whether a rule could not be checked.
    """

    items: list[ListedSeries] = []
    unused: dict[int, str] = {}
    is_complete: bool = True
    has_failed: bool = False


async def list_metrics(catalog: Catalog, *, is_external: bool) -> MetricList:
    """List the custom or the external metrics. Raise ApiError if API discovery has never succeeded."""
    lister = _Lister(catalog, is_external=is_external)
    names = await catalog.get_names()
    result = lister.result
    for rule in reversed(catalog.rules.external if is_external else catalog.rules.custom):
        if len(result.items) >= LISTED_MAX:
            result.is_complete = False
            break
        try:
            result.unused[rule.line] = await lister.add(rule, names)
        except PrometheusError as error:
            catalog.logger.report("failed to list metrics", str(error), error.cause, seriesQuery=rule.series_query)
            result.unused[rule.line] = str(error)
            result.has_failed = True

    used = {item.rule_line for item in result.items}
    result.unused = {line: reason for line, reason in sorted(result.unused.items()) if line not in used}
    return result


class _Lister:
    def __init__(self, catalog: Catalog, *, is_external: bool) -> None:
        self._catalog = catalog
        self._is_external = is_external
        self._seen: set[tuple[GroupResource | None, str, str]] = set()
        self.result = MetricList()

    async def add(self, rule: DiscoveryRule, names: ResourceNames) -> str:
        """Add a rule's metrics. Return the reason to report if it added none."""
        mapping = self._catalog.get_mapping(rule, names)
        if self._is_external and rule.has_default_value:
            await self._add_series(rule, None, [rule.series_name])
            return "a later rule provides the same metric"

        labels = (await self._list(rule.series_query, ""))[:_LABELS_MAX]
        if not labels:
            return f"seriesQuery {rule.series_query.strip()} matches no series"

        selectors: list[tuple[GroupResource | None, str]] = [(None, rule.series_query)]
        if not self._is_external:
            selectors = [
                (resource, add_matchers(rule.series_query, [Matcher(label, "!=", "")]))
                for label in labels
                for resource in mapping.resources_of([label]) - UNREACHABLE_BY_HPAS
            ]
        if not selectors:
            shown = sanitize(", ".join(label for label in labels if label != NAME))
            return f"resources maps none of the labels {shown} to a namespaced resource"

        has_metric = False
        # Pods come first, because most HPAs use them.
        for resource, selector in sorted(selectors, key=lambda item: str(item[0]) != "pods")[:_RESOURCES_MAX]:
            if len(self.result.items) < LISTED_MAX:
                series = [rule.series_name] if rule.series_name else await self._list(selector, NAME)
                has_metric |= await self._add_series(rule, resource, series)
        if has_metric:
            return "a later rule provides the same metrics"
        return "seriesFilters or name.matches exclude every series, or the series names are unsafe in a query"

    async def _list(self, selector: str, label: str) -> list[str]:
        names, is_complete = await self._catalog.server.list_names(selector, self._catalog.start_s, label)
        self.result.is_complete &= is_complete
        return names

    async def _add_series(self, rule: DiscoveryRule, resource: GroupResource | None, names: list[str]) -> bool:
        """Add the series that the rule accepts, and return whether there are any."""
        has_metric = False
        items = self.result.items
        for index, series in enumerate(sorted(names, reverse=True), 1):
            if index % NAMES_PER_ITERATION == 0:
                await asyncio.sleep(0)
            if len(items) >= LISTED_MAX:
                self.result.is_complete = False
                break
            if metric := rule.metric_name(series):
                has_metric = True
                if (resource, metric, series) not in self._seen:
                    self._seen.add((resource, metric, series))
                    items.append(ListedSeries(resource, metric, series, rule.line))
        return has_metric
