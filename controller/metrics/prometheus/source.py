"""The Prometheus metrics client, which replaces prometheus-adapter's metrics providers."""

import asyncio
from collections.abc import Sequence

from controller.api import selectors
from controller.api.observed import ExternalReading, ObjectReading, ReadFailure
from controller.api.selectors import Selector
from controller.api.spec import MetricIdentifier, Reference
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
from controller.metrics.prometheus.annotated import Pods, pods_reading
from controller.metrics.prometheus.answers import Point, PrometheusError, Vector
from controller.metrics.prometheus.catalogue import Catalogue, Contents, Offer
from controller.metrics.prometheus.labels import NAMESPACES, PODS
from controller.metrics.prometheus.mapper import ResourceMapper
from controller.metrics.prometheus.matchers import Matchers, QueryError, of_rule
from controller.metrics.prometheus.rules import GroupResource, Rules
from controller.metrics.prometheus.sample_times import SampleTimes, Times, oldest
from controller.metrics.prometheus.server import Asked, PrometheusServer
from controller.metrics.prometheus.usage import usage_reading
from controller.metrics.throttled_log import UNREADABLE, ThrottledLogger


class PrometheusMetricsClient:
    """Reads resource, custom and external metrics from Prometheus according to the rules."""

    def __init__(
        self,
        server: PrometheusServer,
        rules: Rules,
        mapper: ResourceMapper,
        catalogue: Catalogue,
        discovery: Discovery,
        pods: Pods,
        queries: SingleFlightCache[Asked, Vector],
        times: SampleTimes,
        complaints: ThrottledLogger,
    ) -> None:
        self._server = server
        self._rules = rules
        self._mapper = mapper
        self._catalogue = catalogue
        self._discovery = discovery
        self._pods = pods
        self._complaints = complaints
        self._queries = queries
        self._times = times

    async def read(self, question: MetricQuery) -> MetricResult:
        """Read a metric of any type, and log failures."""
        try:
            answer = await self._answer(question)
        except PrometheusError as error:
            cause, answer = error.cause, ReadFailure(str(error))
        except (QueryError, ApiError, selectors.SelectorError) as error:
            cause, answer = str(error), ReadFailure(str(error))
        else:
            cause = answer.message if isinstance(answer, ReadFailure) else ""
        if isinstance(answer, ReadFailure):
            self._complaints.say(UNREADABLE, answer.message, cause, namespace=question.namespace)
        return answer

    async def _answer(self, question: MetricQuery) -> MetricResult:
        match question:
            case ResourceQuery():
                return await self._usage(question)
            case PodsQuery():
                return await self._of_pods(question, await self._catalogue.contents())
            case ObjectQuery():
                return await self._of_object(question, await self._catalogue.contents())
            case ExternalQuery():
                return await self._external(question, await self._catalogue.contents())

    async def known(self) -> tuple[frozenset[tuple[str, str]], frozenset[str]]:
        """Return the custom metrics as (resource, name) pairs, and the names of the external metrics.

        Raises:
            ApiError: API discovery has never succeeded.
        """
        contents = await self._catalogue.contents()
        return frozenset((str(resource), name) for resource, name in contents.custom), frozenset(contents.external)

    async def close(self) -> None:
        """Stop discovery and close the connections."""
        await self._catalogue.close()
        await self._mapper.close()
        await self._server.close()


    async def _usage(self, question: ResourceQuery) -> MetricResult:
        rules = self._rules.usage
        if rules is None:
            return MetricNotFound(f"the rules for {self._server.place} have no resourceRules")
        pods = [pod.name for pod in self._pods(question.namespace, question.selector) if pod.phase == "Running"]
        if not pods:
            return ReadFailure("no running pod matches the selector")
        names = await self._mapper.names()
        return await usage_reading(rules, names, question.namespace, pods, self._ask)

    async def _of_pods(self, question: PodsQuery, contents: Contents) -> MetricResult:
        offer = contents.custom.get((PODS, question.metric.name))
        if offer is None:
            return self._not_offered(f"the metric {question.metric.name} for pods", contents)
        names = [pod.name for pod in self._pods(question.namespace, question.selector)]
        if not names:
            return ReadFailure("no pod matches the selector")
        points, times = await self._objects(offer, question.metric, question.namespace, PODS, names)
        of_ours = {name: points[name] for name in names if name in points}
        reading = pods_reading(of_ours, times)
        if of_ours and not reading.samples:
            raise PrometheusError(
                f"the rule in line {offer.rule.line} returned NaN or infinity for all pods",
                f"number {offer.rule.line}",
            )
        return reading

    async def _of_object(self, question: ObjectQuery, contents: Contents) -> MetricResult:
        try:
            resource, name = await self._described(question)
        except NoMatch as error:
            return ReadFailure(str(error))
        metric = question.metric.name
        offer = contents.custom.get((resource, metric))
        if offer is None:
            return self._not_offered(f"the metric {metric} for {resource}", contents)
        namespace = "" if resource == NAMESPACES else question.namespace
        points, times = await self._objects(offer, question.metric, namespace, resource, [name])
        point = points.get(name)
        if point is None:
            return ReadFailure(f"{self._server.place} has no current value of {metric} for {resource} {name}")
        if point.value_milli is None:
            raise PrometheusError(
                f"the rule in line {offer.rule.line} returned NaN or infinity for {resource} {name}",
                f"number {offer.rule.line}",
            )
        return ObjectReading(point.value_milli, times.of(point.labels, point.at_ns))

    async def _external(self, question: ExternalQuery, contents: Contents) -> MetricResult:
        metric = question.metric.name
        offer = contents.external.get(metric)
        if offer is None:
            return self._not_offered(f"the external metric {metric}", contents)
        matchers = Matchers(_selector(question.metric))
        with of_rule(offer.rule.line):
            if offer.rule.mapping.namespaced:
                matchers.add_equal(offer.mapping.label_of(NAMESPACES), question.namespace)
            query = matchers.fill(offer.rule.query, offer.series, ())
        vector, times = await self._ask(query, offer.rule.line, (), scalar=True)
        values = tuple(point.value_milli for point in vector.points if point.value_milli is not None)
        if len(values) < len(vector.points):
            raise PrometheusError(
                f"the rule in line {offer.rule.line} gives NaN or infinity for a series of {metric}",
                f"number {offer.rule.line}",
            )
        return ExternalReading(values, oldest([times.of(point.labels, point.at_ns) for point in vector.points]))


    async def _ask(self, query: str, line: int, labels: Sequence[str], *, scalar: bool = False) -> tuple[Vector, Times]:
        """Run the query of the rule at `line`, and return its result and scrape times by `labels`.

        Raises:
            PrometheusError: The query failed, or returned a scalar although `scalar` is False.
        """
        try:
            vector, times = await asyncio.gather(self._queries.get((query, line)), self._times.of(query, labels, line))
        except PrometheusError as error:
            raise error.of_rule(line) from error
        if vector.kind == "scalar" and not scalar:
            raise PrometheusError(
                f"the rule in line {line}: the query gives a scalar where a vector is needed", f"type {line}"
            )
        return vector, times

    async def _objects(
        self, offer: Offer, metric: MetricIdentifier, namespace: str, resource: GroupResource, names: Sequence[str]
    ) -> tuple[dict[str, Point], Times]:
        """Return one point per object name, and the scrape times.

        Raises:
            PrometheusError: The query failed or is not aggregated by the object's label.
            QueryError: The selector or an object name is invalid.
        """
        matchers = Matchers(_selector(metric))
        with of_rule(offer.rule.line):
            if namespace:
                matchers.add_equal(offer.mapping.label_of(NAMESPACES), namespace)
            label = offer.mapping.label_of(resource)
        matchers.add_objects(label, names)
        with of_rule(offer.rule.line):
            query = matchers.fill(offer.rule.query, offer.series, (label,))
        vector, times = await self._ask(query, offer.rule.line, (label,))
        found: dict[str, Point] = {}
        for point in vector.points:
            name = point.labels.get(label, "")
            if name in found:
                raise PrometheusError(
                    f"the rule in line {offer.rule.line} gives two series or more for {resource} "
                    f"{name or '(unnamed)'}; let its query aggregate by {label}",
                    f"ambiguous {offer.rule.line}",
                )
            found[name] = point
        if found.keys() == {""}:
            raise PrometheusError(
                f"the rule in line {offer.rule.line} gives a series without the label {label}; aggregate by {label}",
                f"unlabelled {offer.rule.line}",
            )
        return found, times

    async def _described(self, question: ObjectQuery) -> tuple[GroupResource, str]:
        """Return the described object's resource and name. As upstream, a Namespace is always the HPA's own."""
        described: Reference = question.described
        try:
            group = group_of(described.api_version)
        except ValueError as error:
            raise QueryError(str(error)) from error
        if described.kind == "Namespace" and not group:
            return NAMESPACES, question.namespace
        found = (await self._discovery.resources(group, described.kind))[0]
        return GroupResource(found.group, found.plural), described.name

    def _not_offered(self, what: str, contents: Contents) -> MetricResult:
        problem = contents.unlisted
        if problem is not None:
            raise PrometheusError(f"cannot look up {what}: {problem.message}", problem.cause)
        return MetricNotFound(f"no rule for {self._server.place} provides {what}")


def _selector(metric: MetricIdentifier) -> Selector | None:
    return None if metric.selector is None else selectors.from_object(metric.selector)
