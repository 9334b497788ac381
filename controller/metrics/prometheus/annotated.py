"""Run PromQL from an HPA's annotation, restricted to the HPA's namespace."""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from controller.api import selectors
from controller.api.annotations import ANNOTATION
from controller.api.observed import ExternalReading, ObjectReading, Pod, PodsReading, ReadFailure, Reading, Sample
from controller.api.promql.literals import PromqlError
from controller.api.promql.queries import Query, restrict_to_namespace
from controller.api.selectors import Selector
from controller.metrics.cache import SingleFlightCache
from controller.metrics.client import ExternalQuery, ObjectQuery, PodsQuery
from controller.metrics.prometheus.responses import WINDOW_NS, Point, PrometheusError, Vector
from controller.metrics.prometheus.sample_times import SampleTimes, Times, oldest
from controller.metrics.prometheus.server import PrometheusServer, QueryRequest
from controller.metrics.prometheus.tracing import trace_query
from controller.metrics.throttled_log import READ_FAILED, ThrottledLogger

POD: Final = "pod"
"""The label that identifies the pod in the results for a Pods metric."""

PodLister = Callable[[str, Selector], Sequence[Pod]]
"""Returns the pods of a namespace that match a selector."""

AnnotatedQuery = PodsQuery | ObjectQuery | ExternalQuery


class AnnotationMetricsClient:
    """Reads metrics whose HPA supplies the PromQL."""

    def __init__(
        self,
        server: PrometheusServer,
        pods: PodLister,
        queries: SingleFlightCache[QueryRequest, Vector],
        times: SampleTimes,
        logger: ThrottledLogger,
    ) -> None:
        self._server = server
        self._pods = pods
        self._queries = queries
        self._times = times
        self._logger = logger

    async def read(self, query: AnnotatedQuery) -> Reading:
        """Run `query.promql`. A failure message names the annotation and the metric."""
        prefix = f"annotation {ANNOTATION}, metric {query.metric.name}"
        try:
            return await self._read(query, restrict_to_namespace(query.promql or "", query.namespace))
        except PrometheusError as error:
            message, cause = f"{prefix}: {error}", error.cause
        except (PromqlError, selectors.SelectorError) as error:
            message = cause = f"{prefix}: {error}"
        self._logger.report(READ_FAILED, message, cause, namespace=query.namespace)
        return ReadFailure(message)

    async def close(self) -> None:
        """Close the connections."""
        await self._server.close()

    async def _read(self, query: AnnotatedQuery, promql: Query) -> Reading:
        selector = query.metric.selector
        if selector is not None and selectors.from_object(selector).requirements:
            raise PromqlError("metric.selector cannot be combined with a query; write its labels into the query")
        per_pod = isinstance(query, PodsQuery)
        request = self._queries.get((promql.text, query.namespace))
        vector = await trace_query(promql.text, None, POD if per_pod else "", request)
        times = await self._times.lookup(promql, (POD,) if per_pod else (), query.namespace)
        if any(point.value_milli is None for point in vector.points) and not per_pod:
            raise PromqlError("the query returned NaN or infinity")
        match query:
            case PodsQuery():
                names = frozenset(pod.name for pod in self._pods(query.namespace, query.selector))
                return _to_pods_reading(vector, times, names)
            case ObjectQuery():
                return _to_object_reading(vector, times)
            case ExternalQuery():
                oldest_ns = oldest([times.lookup(point.labels, point.at_ns) for point in vector.points])
                return ExternalReading(tuple(point.value_milli or 0 for point in vector.points), oldest_ns)


def build_pods_reading(points: Mapping[str, Point], times: Times) -> PodsReading:
    """Build a reading from points by pod name, skipping NaN and infinite values."""
    samples: dict[str, Sample] = {}
    undated: list[str] = []
    for pod, point in points.items():
        if point.value_milli is None:
            continue
        at_ns = times.lookup(point.labels, point.at_ns)
        if at_ns is None:
            undated.append(pod)
        samples[pod] = Sample(point.value_milli, point.at_ns if at_ns is None else at_ns, WINDOW_NS)
    return PodsReading(samples, undated=tuple(undated))


def _to_pods_reading(vector: Vector, times: Times, names: frozenset[str]) -> Reading:
    """Build a reading for the named pods, ignoring other pods in the result."""
    if not names:
        raise PromqlError("no pod matches the selector of the target")
    if vector.kind != "vector":
        raise PromqlError(f"the query returned a {vector.kind}, expected a vector with one value per pod")
    points: dict[str, Point] = {}
    for point in vector.points:
        pod = point.labels.get(POD, "")
        if not pod:
            raise PromqlError(f"the query returned a value without the label {POD}; aggregate by ({POD})")
        if pod in points:
            raise PromqlError(f"the query returned multiple values for pod {pod}; aggregate by ({POD})")
        points[pod] = point
    points = {pod: point for pod, point in points.items() if pod in names}
    reading = build_pods_reading(points, times)
    if points and not reading.samples:
        raise PromqlError("the query returned NaN or infinity for all pods")
    return reading


def _to_object_reading(vector: Vector, times: Times) -> Reading:
    if not vector.points:
        raise PromqlError("the query returned no data")
    if len(vector.points) > 1:
        raise PromqlError(f"the query returned {len(vector.points)} values, expected one; add an aggregation")
    point = vector.points[0]
    return ObjectReading(point.value_milli or 0, times.lookup(point.labels, point.at_ns))
