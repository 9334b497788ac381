"""Discover metrics by applying the rules to Prometheus's series, like prometheus-adapter's series registry.

If a series query fails, its previous result is kept. Until it has succeeded once, the metrics that its rules may
provide are read failures rather than `MetricNotFound`.
"""

import asyncio
import difflib
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final

import msgspec

from controller.metrics.cache import RefreshingValue
from controller.metrics.prometheus.mapper import LabelMapping, MappingError, ResourceNames
from controller.metrics.prometheus.responses import PrometheusError, SeriesFamily, sanitize
from controller.metrics.prometheus.rules import AdapterRules, DiscoveryRule, GroupResource
from controller.metrics.prometheus.server import PrometheusServer
from controller.metrics.throttled_log import ThrottledLogger
from controller.util.clock import Clock
from controller.util.timestamps import NANOSECONDS

RETRY_S: Final = 5.0
FAMILIES_PER_ITERATION: Final = 200
_HINTS_MAX: Final = 500
_SUGGESTION_CANDIDATES_MAX: Final = 200
_SAFE_SERIES_NAME: Final = re.compile(r"[a-zA-Z_:][a-zA-Z0-9_:.]*")
"""Series names that are safe to insert into a query.

Prometheus 3 accepts any name from a scrape target, which would allow PromQL injection. OpenTelemetry's dots are
safe.
"""

_UNREACHABLE_BY_HPAS: Final = {GroupResource("", "nodes"), GroupResource("", "persistentvolumes")}
"""prometheus-adapter serves these only without a namespace, but HPA queries always have a namespace."""


class MetricDefinition(msgspec.Struct, frozen=True):
    """The series and rule that provide a metric."""

    series: str
    rule: DiscoveryRule
    mapping: LabelMapping


class DiscoveredMetrics(msgspec.Struct, frozen=True):
    """The discovered metrics. `problems` has the rules whose metrics are unknown, with the reason."""

    custom: Mapping[tuple[GroupResource, str], MetricDefinition]
    external: Mapping[str, MetricDefinition]
    names: ResourceNames
    problems: Sequence[tuple[DiscoveryRule, PrometheusError]] = ()

    def find(self, resource: GroupResource | None, metric: str) -> MetricDefinition | None:
        """Return the definition of a resource's custom metric, or without `resource` of an external metric."""
        return self.external.get(metric) if resource is None else self.custom.get((resource, metric))


class Catalog:
    """The available metrics. Only the first discovery blocks callers; later runs happen in the background."""

    def __init__(
        self,
        server: PrometheusServer,
        get_names: Callable[[], Awaitable[ResourceNames]],
        rules: AdapterRules,
        clock: Clock,
        logger: ThrottledLogger,
        *,
        relist_s: float,
        age_max_s: float,
    ) -> None:
        """Rediscover every `relist_s`, looking back `age_max_s`."""
        self._server = server
        self._get_names = get_names
        self.rules = rules
        self._clock = clock
        self._relist_s = relist_s
        self._age_max_s = age_max_s
        self._logger = logger
        self._listed: dict[str, tuple[SeriesFamily, ...]] = {}
        self._errors: dict[str, PrometheusError] = {}
        self._hints: dict[str, str] = {}
        time_s = asyncio.get_running_loop().time
        self._cached = RefreshingValue(self._list, time_s=time_s, retry_s=RETRY_S, on_error=self._log_refresh_error)

    async def get_metrics(self) -> DiscoveredMetrics:
        """Return the discovered metrics. Raise ApiError if API discovery has never succeeded."""
        return await self._cached.get()

    async def close(self) -> None:
        """Cancel any discovery in progress."""
        await self._cached.close()

    def find_unused_rules(self, discovered: DiscoveredMetrics) -> Iterator[tuple[DiscoveryRule, str]]:
        """Yield each rule that provides no metric, with the reason. The default rules count as one."""
        seen = {definition.rule.line for definition in (*discovered.custom.values(), *discovered.external.values())}
        for rule in (*self.rules.custom, *self.rules.external):
            if rule.line not in seen:
                seen.add(rule.line)
                yield rule, self._explain_unused(rule, discovered.names)

    def explain_missing(self, name: str) -> str:
        """Return the likely reason that a metric was not found, as a suffix in parentheses, or "". Never waits."""
        discovered = self._cached.peek()
        if discovered is None:
            return ""
        # A search visits all metrics, so invented names must not cause unlimited searches.
        if name not in self._hints and len(self._hints) < _HINTS_MAX:
            self._hints[name] = next((f" ({hint})" for hint in self._find_hints(name, discovered)), "")
        return self._hints.get(name, "")

    def _find_hints(self, name: str, discovered: DiscoveredMetrics) -> Iterator[str]:
        if resources := sorted(str(resource) for resource, metric in discovered.custom if metric == name):
            yield f"it exists only as a custom metric for {', '.join(resources)}"
        if name in discovered.external:
            yield "it exists only as an External metric"
        definitions = {metric: definition for (_, metric), definition in discovered.custom.items()}
        definitions.update(discovered.external)
        for metric, definition in definitions.items():
            if definition.series == name:
                yield f"the rule at line {definition.rule.line} renames this series to {metric}"
        for rule, reason in self.find_unused_rules(discovered):
            series = rule.series_query.partition("{")[0].strip()
            if name in (rule.name_as, series, rule.metric_name(series)):
                yield f"the rule at line {rule.line} provides no metric: {reason}"
        if len(definitions) <= _SUGGESTION_CANDIDATES_MAX:
            for similar in difflib.get_close_matches(name, definitions, n=1, cutoff=0.8):
                yield f"did you mean {similar}?"

    def _explain_unused(self, rule: DiscoveryRule, names: ResourceNames) -> str:
        if rule.series_query not in self._listed:
            return str(self._errors[rule.series_query])
        if not (families := self._listed[rule.series_query]):
            return f"seriesQuery {rule.series_query.strip()} matches no series"
        if not (families := tuple(family for family in families if rule.metric_name(family.name))):
            return "seriesFilters or name.matches exclude every series"
        labels = sorted({label for family in families for label in family.labels})
        try:
            resources = LabelMapping(rule.mapping, names).resources_of(labels) - _UNREACHABLE_BY_HPAS
        except MappingError as error:
            return str(error)
        if not resources and rule in self.rules.custom:
            return f"resources maps none of the labels {sanitize(', '.join(labels))} to a namespaced resource"
        return "a later rule provides the same metrics, or the series names are unsafe in a query"

    def _log_refresh_error(self, error: Exception) -> None:
        self._logger.report("failed to refresh the metric list", str(error), type(error).__name__)

    async def _list(self) -> tuple[DiscoveredMetrics, float]:
        """Run discovery, and return the result and its TTL."""
        names = await self._get_names()
        selectors = list(dict.fromkeys(rule.series_query for rule in (*self.rules.custom, *self.rules.external)))
        start_s = self._clock.now().wall_ns / NANOSECONDS - self._age_max_s
        succeeded = await asyncio.gather(*(self._list_one(selector, start_s) for selector in selectors))
        custom: dict[tuple[GroupResource, str], MetricDefinition] = {}
        problems: list[tuple[DiscoveryRule, PrometheusError]] = []
        # If two rules provide the same metric, the later rule wins.
        async for name, definition, resources in self._apply_rules(self.rules.custom, names, problems):
            custom.update(((resource, name), definition) for resource in resources - _UNREACHABLE_BY_HPAS)
        external = {
            name: definition async for name, definition, _ in self._apply_rules(self.rules.external, names, problems)
        }
        self._hints.clear()
        ttl_s = self._relist_s if all(succeeded) else min(RETRY_S, self._relist_s)
        return DiscoveredMetrics(custom, external, names, problems), ttl_s

    async def _list_one(self, selector: str, start_s: float) -> bool:
        """Run one series query, and return whether it succeeded."""
        try:
            self._listed[selector] = await self._server.list_families(selector, start_s)
        except PrometheusError as error:
            self._logger.report("failed to list series", str(error), error.cause, seriesQuery=selector)
            self._errors[selector] = error
            return False
        return True

    async def _apply_rules(
        self,
        rules: Iterable[DiscoveryRule],
        names: ResourceNames,
        problems: list[tuple[DiscoveryRule, PrometheusError]],
    ) -> AsyncIterator[tuple[str, MetricDefinition, set[GroupResource]]]:
        """Yield each metric's name, definition and resources. Append unusable rules to `problems`."""
        for rule in rules:
            try:
                mapping = LabelMapping(rule.mapping, names)
            except MappingError as error:
                problem = PrometheusError(f"the rule at line {rule.line} cannot be used: {error}", f"rule {rule.line}")
                self._logger.report("invalid rule", str(problem), problem.cause)
                problems.append((rule, problem))
                continue
            if rule.series_query not in self._listed:
                failure = self._errors[rule.series_query]
                message = f"cannot list the series of the rule at line {rule.line}: {failure}"
                problems.append((rule, PrometheusError(message, failure.cause)))
            families = self._listed.get(rule.series_query)
            if families == () and rule.series_name and "vector(" in rule.template.text:
                # `or vector(0)` exists for a series that disappears, so the metric must outlive the series.
                families = (SeriesFamily(rule.series_name, frozenset()),)
            for index, family in enumerate(families or ()):
                if index % FAMILIES_PER_ITERATION == 0:
                    await asyncio.sleep(0)
                name = rule.metric_name(family.name)
                if not name:
                    continue
                if not _SAFE_SERIES_NAME.fullmatch(family.name):
                    message = f"{sanitize(repr(family.name))} is not safe to use in a query"
                    self._logger.report("skipped series with unsafe name", message, "names of series")
                    continue
                yield name, MetricDefinition(family.name, rule, mapping), mapping.resources_of(family.labels)
