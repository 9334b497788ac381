"""Run PromQL from an HPA's annotation, restricted to the HPA's namespace."""

import asyncio
import re
from collections.abc import Callable, Sequence
from typing import Final

from cachetools import LRUCache

from controller.api import selectors
from controller.api.annotations import ANNOTATION
from controller.api.observed import ObjectReading, Pod, ReadFailure, Reading
from controller.api.selectors import Selector
from controller.metrics.client import ExternalQuery, NamedQuery, PodsQuery
from controller.metrics.options import DEFAULT_POLICY, QueryPolicy
from controller.metrics.prometheus.promql.literals import PromqlError
from controller.metrics.prometheus.promql.queries import Query, is_parsed, restrict_to_namespace
from controller.metrics.prometheus.responses import PrometheusError, Vector
from controller.metrics.prometheus.runner import QueryRunner, Times, build_external_reading, build_pods_reading
from controller.metrics.prometheus.scope import Scope, ScopedQuery
from controller.metrics.throttled_log import READ_FAILED
from controller.util.fairness import Pacer

POD: Final = "pod"
"""The label that identifies the pod in the results for a Pods metric."""

PARSE_INTERVAL_S: Final = 0.04
_UNPACED_TOKENS_MAX: Final = 80
_TOKEN: Final = re.compile(r"\w{1,20}|\S")

QUERIES_PER_NAMESPACE_MAX: Final = 200
"""The different queries that one namespace may have in use. A query in use keeps its place, so only new ones fail."""

IN_USE_S: Final = 600
_NAMESPACES_MAX: Final = 2_000

PodLister = Callable[[str, Selector], Sequence[Pod]]
"""Returns the pods of a namespace that match a selector."""


class AnnotationMetricsClient:
    """Reads metrics whose HPA supplies the PromQL."""

    def __init__(self, runner: QueryRunner, pods: PodLister, policy: QueryPolicy = DEFAULT_POLICY) -> None:
        self._runner = runner
        self._pods = pods
        self._policy = policy
        self._in_use: LRUCache[str, dict[int, float]] = LRUCache(_NAMESPACES_MAX)
        self._parsing = Pacer(1 / PARSE_INTERVAL_S, 0)

    async def read(self, query: NamedQuery) -> Reading:
        """Run `query.promql`. A failure message names the annotation and the metric."""
        prefix = f"annotation {ANNOTATION}, metric {query.metric.name}"
        try:
            return await self._read(query, await self._restrict(query.promql or "", query.namespace))
        except PrometheusError as error:
            message = f"{prefix}: {error}"
            cause = error.cause
        except (PromqlError, selectors.SelectorError) as error:
            message = cause = f"{prefix}: {error}"
        self._runner.logger.report(READ_FAILED, message, cause, namespace=query.namespace)
        return ReadFailure(message)

    async def close(self) -> None:
        """Close the connections."""
        await self._runner.server.close()

    async def _restrict(self, promql: str, namespace: str) -> Query:
        """Restrict a query to the namespace. New long queries are paced, because parsing one takes up to 10 ms."""
        self._admit(namespace, hash(promql))  # First, so that a rejected query costs nothing.
        if not is_parsed(promql, namespace, self._policy) and len(_TOKEN.findall(promql)) > _UNPACED_TOKENS_MAX:
            await self._parsing.wait(1)
        return restrict_to_namespace(promql, namespace, self._policy)

    def _admit(self, namespace: str, key: int) -> None:
        """Record the use of a query, or raise PromqlError if it is new and the namespace has too many."""
        now_s = asyncio.get_running_loop().time()
        used_s = self._in_use.setdefault(namespace, {})
        # The entries are in the order of their last use.
        while used_s and used_s[oldest := next(iter(used_s))] < now_s - IN_USE_S:
            del used_s[oldest]
        if used_s.pop(key, None) is None and len(used_s) >= QUERIES_PER_NAMESPACE_MAX:
            raise PromqlError(
                f"namespace {namespace} has used {QUERIES_PER_NAMESPACE_MAX} different queries in the last "
                f"{IN_USE_S // 60} minutes, which is the limit; give HPAs equal queries, or use a rule"
            )
        used_s[key] = now_s

    async def _read(self, query: NamedQuery, promql: Query) -> Reading:
        if query.metric.parse_selector().requirements:
            raise PromqlError("metric.selector cannot be combined with a query; write its labels into the query")
        scope = Scope(query.namespace, self._policy.namespace_label)
        if isinstance(query, PodsQuery):
            names = [pod.name for pod in self._pods(query.namespace, query.selector)]
            by_pod = ScopedQuery(promql.text, scope, (POD,))
            vector, times = await self._runner.run(by_pod, names, promql, uses_times=query.uses_times)
            return _to_pods_reading(vector, times, names)
        vector, times = await self._runner.run(ScopedQuery(promql.text, scope), parsed=promql)
        reading = build_external_reading(vector, times)
        if reading is None:
            raise PromqlError("the query returned NaN or infinity")
        if isinstance(query, ExternalQuery):
            return reading
        if not vector.points:
            raise PromqlError("the query returned no data")
        if len(vector.points) > 1:
            raise PromqlError(f"the query returned {len(vector.points)} values, expected one; add an aggregation")
        return ObjectReading(reading.values_milli[0], reading.timestamp_ns)


def _to_pods_reading(vector: Vector, times: Times, names: Sequence[str]) -> Reading:
    """Build a reading for the named pods, ignoring other pods in the result."""
    if not names:
        raise PromqlError("no pod matches the selector of the target")
    if vector.kind != "vector":
        raise PromqlError(f"the query returned a {vector.kind}, expected a vector with one value per pod")
    if ("",) in vector.by_labels:
        raise PromqlError(f"the query returned a value without the label {POD}; aggregate by ({POD})")
    found = {name: points for name in names if (points := vector.by_labels.get((name,)))}
    for name, points in found.items():
        if len(points) > 1:
            raise PromqlError(f"the query returned multiple values for pod {name}; aggregate by ({POD})")
    reading = build_pods_reading({name: points[0] for name, points in found.items()}, times)
    if found and not reading.samples:
        raise PromqlError("the query returned NaN or infinity for all pods")
    return reading
