"""The Prometheus metrics client, which replaces prometheus-adapter's metrics providers."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from controller.api import selectors
from controller.api.observed import ExternalReading, ObjectReading, ReadFailure
from controller.api.selectors import Selector
from controller.api.spec import ExternalMetric, MetricIdentifier, ObjectMetric, PodsMetric, Reference
from controller.kube.discovery import Discovery, NoMatch
from controller.kube.errors import ApiError
from controller.kube.scale import group_of
from controller.metrics.cache import SingleFlightCache
from controller.metrics.client import (
    ExternalQuery,
    MetricNotFound,
    MetricQuery,
    MetricResult,
    ObjectQuery,
    PodsQuery,
    ResourceQuery,
)
from controller.metrics.prometheus.annotated import PodLister, build_pods_reading
from controller.metrics.prometheus.catalog import Catalog, DiscoveredMetrics, MetricDefinition
from controller.metrics.prometheus.labels import NAMESPACES, PODS
from controller.metrics.prometheus.mapper import ResourceMapper
from controller.metrics.prometheus.matchers import Matchers, QueryError, attribute_to_rule
from controller.metrics.prometheus.responses import Point, PrometheusError, Vector
from controller.metrics.prometheus.rules import GroupResource, Rules
from controller.metrics.prometheus.sample_times import SampleTimes, Times, oldest
from controller.metrics.prometheus.server import PrometheusServer, QueryRequest
from controller.metrics.prometheus.tracing import add_to_trace, trace_query
from controller.metrics.prometheus.usage import read_usage
from controller.metrics.throttled_log import READ_FAILED, ThrottledLogger

_PROBE_TTL_S: Final = 60.0


class PrometheusMetricsClient:
    """Reads resource, custom and external metrics from Prometheus according to the rules."""

    def __init__(
        self,
        server: PrometheusServer,
        rules: Rules,
        mapper: ResourceMapper,
        catalog: Catalog,
        discovery: Discovery,
        pods: PodLister,
        queries: SingleFlightCache[QueryRequest, Vector],
        times: SampleTimes,
        logger: ThrottledLogger,
    ) -> None:
        self._server = server
        self._rules = rules
        self._mapper = mapper
        self._catalog = catalog
        self._discovery = discovery
        self._pods = pods
        self._logger = logger
        self._queries = queries
        self._times = times
        self._probes: SingleFlightCache[QueryRequest, Vector] = SingleFlightCache(
            lambda request: server.query(*request), asyncio.get_running_loop().time, _PROBE_TTL_S
        )

    async def read(self, query: MetricQuery) -> MetricResult:
        """Read a metric of any type, and log failures."""
        try:
            result = await self._dispatch(query)
        except PrometheusError as error:
            cause, result = error.cause, ReadFailure(str(error))
        except (QueryError, ApiError, selectors.SelectorError) as error:
            cause, result = str(error), ReadFailure(str(error))
        else:
            cause = result.message if isinstance(result, ReadFailure) else ""
        if isinstance(result, ReadFailure):
            self._logger.report(READ_FAILED, result.message, cause, namespace=query.namespace)
        return result

    async def _dispatch(self, query: MetricQuery) -> MetricResult:
        match query:
            case ResourceQuery():
                return await self._read_resource(query)
            case PodsQuery():
                return await self._read_pods(query, await self._catalog.get_metrics())
            case ObjectQuery():
                return await self._read_object(query, await self._catalog.get_metrics())
            case ExternalQuery():
                return await self._read_external(query, await self._catalog.get_metrics())

    async def list_metrics(self) -> tuple[frozenset[tuple[str, str]], frozenset[str]]:
        """Return the custom metrics as (resource, name) pairs, and the names of the external metrics.

        Raises:
            ApiError: API discovery has never succeeded.
        """
        discovered = await self._catalog.get_metrics()
        return frozenset((str(resource), name) for resource, name in discovered.custom), frozenset(discovered.external)

    async def render_rule(
        self, namespace: str, metric: PodsMetric | ObjectMetric | ExternalMetric, pod_pattern: str
    ) -> str | None:
        """Return the query for a metric's history, or None if no rule provides it. Raise PrometheusError on failure."""
        try:
            discovered, matchers = await self._catalog.get_metrics(), Matchers(_parse_selector(metric.metric))
            resource, name = PODS, ""
            if isinstance(metric, ObjectMetric):
                resource, name = await self._resolve_object(ObjectQuery(namespace, metric.metric, metric.described))
            is_external, key = isinstance(metric, ExternalMetric), metric.metric.name
            definition = discovered.external.get(key) if is_external else discovered.custom.get((resource, key))
            if definition is None:
                return None
            with attribute_to_rule(definition.rule.line):
                if not is_external or definition.rule.mapping.namespaced:
                    matchers.add_equal(definition.mapping.label_of(NAMESPACES), namespace)
                labels = () if is_external else (definition.mapping.label_of(resource),)
                for label in labels:
                    if name:
                        matchers.add_objects(label, [name])
                    else:
                        matchers.add_pattern(label, pod_pattern)
                return matchers.render(definition.rule.template, definition.series, labels)
        except (QueryError, ApiError, NoMatch, selectors.SelectorError) as error:
            raise PrometheusError(str(error), "query") from error

    async def close(self) -> None:
        """Stop discovery and close the connections."""
        await self._catalog.close()
        await self._mapper.close()
        await self._server.close()

    async def _read_resource(self, query: ResourceQuery) -> MetricResult:
        rules = self._rules.usage
        if rules is None:
            return MetricNotFound(f"the rules for {self._server.name} have no resourceRules")
        pods = [pod.name for pod in self._pods(query.namespace, query.selector) if pod.phase == "Running"]
        if not pods:
            return ReadFailure("no running pod matches the selector")
        names = await self._mapper.names()
        return await read_usage(rules, names, query.namespace, pods, self._run_query)

    async def _read_pods(self, query: PodsQuery, discovered: DiscoveredMetrics) -> MetricResult:
        definition = discovered.custom.get((PODS, query.metric.name))
        if definition is None:
            return self._report_missing(f"the metric {query.metric.name} for pods", query.metric.name, discovered)
        names = [pod.name for pod in self._pods(query.namespace, query.selector)]
        if not names:
            return ReadFailure("no pod matches the selector")
        points, times = await self._query_objects(definition, query.metric, query.namespace, PODS, names)
        selected = {name: points[name] for name in names if name in points}
        reading = build_pods_reading(selected, times)
        if selected and not reading.samples:
            raise PrometheusError(
                f"the rule at line {definition.rule.line} returned NaN or infinity for all pods",
                f"number {definition.rule.line}",
            )
        return reading

    async def _read_object(self, query: ObjectQuery, discovered: DiscoveredMetrics) -> MetricResult:
        try:
            resource, name = await self._resolve_object(query)
        except NoMatch as error:
            return ReadFailure(str(error))
        metric = query.metric.name
        definition = discovered.custom.get((resource, metric))
        if definition is None:
            return self._report_missing(f"the metric {metric} for {resource}", metric, discovered)
        namespace = "" if resource == NAMESPACES else query.namespace
        points, times = await self._query_objects(definition, query.metric, namespace, resource, [name])
        point = points.get(name)
        if point is None:
            return ReadFailure(f"{self._server.name} has no current value of {metric} for {resource} {name}")
        if point.value_milli is None:
            raise PrometheusError(
                f"the rule at line {definition.rule.line} returned NaN or infinity for {resource} {name}",
                f"number {definition.rule.line}",
            )
        return ObjectReading(point.value_milli, times.lookup(point.labels, point.at_ns))

    async def _read_external(self, query: ExternalQuery, discovered: DiscoveredMetrics) -> MetricResult:
        metric = query.metric.name
        definition = discovered.external.get(metric)
        if definition is None:
            return self._report_missing(f"the external metric {metric}", metric, discovered)
        if problem := definition.rule.check_external():
            return ReadFailure(problem)
        matchers = Matchers(_parse_selector(query.metric))
        with attribute_to_rule(definition.rule.line):
            if definition.rule.mapping.namespaced:
                matchers.add_equal(definition.mapping.label_of(NAMESPACES), query.namespace)
        vector, times = await self._run_rule(definition, matchers, ())
        values = tuple(point.value_milli for point in vector.points if point.value_milli is not None)
        if len(values) < len(vector.points):
            raise PrometheusError(
                f"the rule at line {definition.rule.line} returned NaN or infinity for a series of {metric}",
                f"number {definition.rule.line}",
            )
        return ExternalReading(values, oldest([times.lookup(point.labels, point.at_ns) for point in vector.points]))

    async def _run_rule(
        self, definition: MetricDefinition, matchers: Matchers, labels: Sequence[str]
    ) -> tuple[Vector, Times]:
        """Render and run a rule's query, like `_run_query`. Trace ignored matchers and the cause of an empty result."""
        rule = definition.rule
        with attribute_to_rule(rule.line):
            promql = matchers.render(rule.template, definition.series, labels)
        vector, times = await self._run_query(promql, rule.line, labels, scalar=not labels)
        used, ignored = matchers.split_by_use(rule.template, promql)
        add_to_trace(promql, ignored=ignored)
        if not vector.points and definition.series in promql:
            with suppress(PrometheusError):  # The diagnosis is optional.
                add_to_trace(promql, unmatched=await self._find_unmatched(definition, used))
        return vector, times

    async def _find_unmatched(self, definition: MetricDefinition, matchers: Mapping[str, str]) -> tuple[str, str]:
        """Remove matchers, narrowest first, until the series has samples. Return `QueryTrace.unmatched`."""
        remaining, removed = dict(matchers), ("expression", definition.series)
        for _ in range(len(matchers) + 1):
            selector = ",".join((f'__name__="{definition.series}"', *remaining.values()))
            if (await self._probes.get((f"count({{{selector}}})", definition.rule.line))).points:
                break
            removed = remaining.popitem() if remaining else ("series", definition.series)
        return removed

    async def _run_query(
        self, promql: str, line: int, labels: Sequence[str], *, scalar: bool = False
    ) -> tuple[Vector, Times]:
        """Run the query of the rule at `line`, and return its result and scrape times by `labels`.

        Raises:
            PrometheusError: The query failed, or returned a scalar although `scalar` is False.
        """
        try:
            vector = await trace_query(promql, line, labels[0] if labels else "", self._queries.get((promql, line)))
        except PrometheusError as error:
            raise error.with_rule_line(line) from error
        if vector.kind == "scalar" and not scalar:
            raise PrometheusError(
                f"the rule at line {line}: the query returned a scalar, expected a vector", f"type {line}"
            )
        return vector, await self._times.lookup(promql, labels, line)

    async def _query_objects(
        self,
        definition: MetricDefinition,
        metric: MetricIdentifier,
        namespace: str,
        resource: GroupResource,
        names: Sequence[str],
    ) -> tuple[dict[str, Point], Times]:
        """Return one point per object name, and the scrape times.

        Raises:
            PrometheusError: The query failed or is not aggregated by the object's label.
            QueryError: The selector or an object name is invalid.
        """
        matchers = Matchers(_parse_selector(metric))
        with attribute_to_rule(definition.rule.line):
            if namespace:
                matchers.add_equal(definition.mapping.label_of(NAMESPACES), namespace)
            label = definition.mapping.label_of(resource)
        matchers.add_objects(label, names)
        vector, times = await self._run_rule(definition, matchers, (label,))
        found: dict[str, Point] = {}
        for point in vector.points:
            name = point.labels.get(label, "")
            if name in found:
                raise PrometheusError(
                    f"the rule at line {definition.rule.line} returned multiple series for {resource} "
                    f"{name or '(unnamed)'}; aggregate by {label}",
                    f"ambiguous {definition.rule.line}",
                )
            found[name] = point
        if found.keys() == {""}:
            raise PrometheusError(
                f"the rule at line {definition.rule.line} returned a series without the label {label}; "
                f"aggregate by {label}",
                f"unlabelled {definition.rule.line}",
            )
        return found, times

    async def _resolve_object(self, query: ObjectQuery) -> tuple[GroupResource, str]:
        """Return the described object's resource and name. As upstream, a Namespace is always the HPA's own."""
        described: Reference = query.described
        try:
            group = group_of(described.api_version)
        except ValueError as error:
            raise QueryError(str(error)) from error
        if described.kind == "Namespace" and not group:
            return NAMESPACES, query.namespace
        found = (await self._discovery.resources(group, described.kind))[0]
        return GroupResource(found.group, found.plural), described.name

    def _report_missing(self, description: str, name: str, discovered: DiscoveredMetrics) -> MetricResult:
        problem = discovered.problem
        if problem is not None:
            raise PrometheusError(f"cannot look up {description}: {problem.message}", problem.cause)
        hint = self._catalog.explain_missing(name, discovered)
        return MetricNotFound(f"no rule for {self._server.name} provides {description}{hint and f' ({hint})'}")


def _parse_selector(metric: MetricIdentifier) -> Selector | None:
    return None if metric.selector is None else selectors.from_object(metric.selector)
