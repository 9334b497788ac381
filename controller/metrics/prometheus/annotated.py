"""Run PromQL from an HPA's annotation, restricted to the HPA's namespace."""

import asyncio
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
from controller.metrics.prometheus.answers import WINDOW_NS, Point, PrometheusError, Vector
from controller.metrics.prometheus.sample_times import SampleTimes, Times, oldest
from controller.metrics.prometheus.server import Asked, PrometheusServer
from controller.metrics.throttled_log import UNREADABLE, ThrottledLogger

POD: Final = "pod"
"""The label that identifies the pod in the results for a Pods metric."""

Pods = Callable[[str, Selector], Sequence[Pod]]
"""Returns the pods of a namespace that match a selector."""

AnnotatedQuestion = PodsQuery | ObjectQuery | ExternalQuery


class AnnotatedMetrics:
    """Reads metrics whose HPA supplies the PromQL."""

    def __init__(
        self,
        server: PrometheusServer,
        pods: Pods,
        queries: SingleFlightCache[Asked, Vector],
        times: SampleTimes,
        complaints: ThrottledLogger,
    ) -> None:
        self._server = server
        self._pods = pods
        self._queries = queries
        self._times = times
        self._complaints = complaints

    async def read(self, question: AnnotatedQuestion) -> Reading:
        """Run `query.promql`. A failure message names the annotation and the metric."""
        where = f"annotation {ANNOTATION}, metric {question.metric.name}"
        try:
            return await self._read(question, restrict_to_namespace(question.query or "", question.namespace))
        except PrometheusError as error:
            message, cause = f"{where}: {error}", error.cause
        except (PromqlError, selectors.SelectorError) as error:
            message = cause = f"{where}: {error}"
        self._complaints.say(UNREADABLE, message, cause, namespace=question.namespace)
        return ReadFailure(message)

    async def close(self) -> None:
        """Close the connections."""
        await self._server.close()

    async def _read(self, question: AnnotatedQuestion, query: Query) -> Reading:
        selector = question.metric.selector
        if selector is not None and selectors.from_object(selector).requirements:
            raise PromqlError("metric.selector cannot be combined with a query; write its labels into the query")
        per_pod = isinstance(question, PodsQuery)
        vector, times = await asyncio.gather(
            self._queries.get((query.text, question.namespace)),
            self._times.of(query, (POD,) if per_pod else (), question.namespace),
        )
        if any(point.value_milli is None for point in vector.points) and not per_pod:
            raise PromqlError("the query returned NaN or infinity")
        match question:
            case PodsQuery():
                names = frozenset(pod.name for pod in self._pods(question.namespace, question.selector))
                return _of_pods(vector, times, names)
            case ObjectQuery():
                return _of_object(vector, times)
            case ExternalQuery():
                oldest_ns = oldest([times.of(point.labels, point.at_ns) for point in vector.points])
                return ExternalReading(tuple(point.value_milli or 0 for point in vector.points), oldest_ns)


def pods_reading(points: Mapping[str, Point], times: Times) -> PodsReading:
    """Build a reading from points by pod name, skipping NaN and infinite values."""
    samples: dict[str, Sample] = {}
    undated: list[str] = []
    for pod, point in points.items():
        if point.value_milli is None:
            continue
        at_ns = times.of(point.labels, point.at_ns)
        if at_ns is None:
            undated.append(pod)
        samples[pod] = Sample(point.value_milli, point.at_ns if at_ns is None else at_ns, WINDOW_NS)
    return PodsReading(samples, undated=tuple(undated))


def _of_pods(vector: Vector, times: Times, names: frozenset[str]) -> Reading:
    """Build a reading for the named pods, ignoring other pods in the result."""
    if not names:
        raise PromqlError("no pod matches the selector of the target")
    if vector.kind != "vector":
        raise PromqlError(f"the query returned a {vector.kind}, expected a vector with one value per pod")
    points: dict[str, Point] = {}
    for point in vector.points:
        pod = point.labels.get(POD, "")
        if not pod:
            raise PromqlError(f"the query gives a value without the label {POD}; let it aggregate by ({POD})")
        if pod in points:
            raise PromqlError(f"the query gives two values or more for pod {pod}; let it aggregate by ({POD})")
        points[pod] = point
    points = {pod: point for pod, point in points.items() if pod in names}
    reading = pods_reading(points, times)
    if points and not reading.samples:
        raise PromqlError("the query returned NaN or infinity for all pods")
    return reading


def _of_object(vector: Vector, times: Times) -> Reading:
    if not vector.points:
        raise PromqlError("the query gives no value at the moment")
    if len(vector.points) > 1:
        raise PromqlError(f"the query gives {len(vector.points)} values where one is needed; let it aggregate")
    point = vector.points[0]
    return ObjectReading(point.value_milli or 0, times.of(point.labels, point.at_ns))
