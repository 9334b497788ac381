"""Build and run the range queries for the past load of a scale target."""

import math
from collections.abc import Awaitable, Callable
from typing import Final

from controller.api import selectors
from controller.api.annotations import ANNOTATION, Queries
from controller.api.spec import (
    Autoscaler,
    ContainerResourceMetric,
    ExternalMetric,
    MetricSpec,
    ObjectMetric,
    PodsMetric,
    Reference,
    ResourceMetric,
    UnknownMetric,
)
from controller.metrics.client import ExternalQuery, NamedQuery, ObjectQuery, PodsQuery
from controller.metrics.options import DEFAULT_POLICY, QueryPolicy
from controller.metrics.prometheus.configured import ConfiguredMetricsClient
from controller.metrics.prometheus.promql.literals import PromqlError, quote_string
from controller.metrics.prometheus.promql.queries import restrict_to_namespace
from controller.metrics.prometheus.responses import PrometheusError
from controller.metrics.prometheus.scope import Scope, ScopedQuery
from controller.metrics.prometheus.server import PrometheusServer

STEP_S: Final = 60
_CHUNK_S: Final = 86_400
"""The range of one request. Prometheus rejects more than 11,000 points per series."""

_GENERATED_PREFIX_MAX: Final = 58
_SUFFIX: Final = "[bcdfghjklmnpqrstvwxz24-9]{5}"
_HASH_DIGIT: Final = "[4-9bcdf]"
"""A pod template hash is a 32-bit decimal number in these digits. A CronJob's timestamp starts with 2 or 3."""

_HASH_MIN: Final = 6
"""Only one hash in 40,000 is shorter, whereas name parts such as `db` are common."""

_HASH_MAX: Final = 10
RATE_S: Final = 120
"""The range of the rate of CPU usage."""

MATURE_AGE_S: Final = 3_600
"""The age at which a pod is assumed to be warm, even if the HPA does not declare its warm-up."""

_LOOKBACK_S: Final = 300
"""The age of the oldest sample that an instant selector returns, by Prometheus's default."""

RenderRule = Callable[[NamedQuery, str], Awaitable[ScopedQuery | None]]
"""Takes a metric query and a pod name pattern, and returns the query of the metric's rule, if any."""


class LoadHistory:
    """Reads the total of a metric over all pods of a target, including pods that no longer exist."""

    def __init__(
        self,
        server: PrometheusServer,
        render_rule: RenderRule | None = None,
        policy: QueryPolicy = DEFAULT_POLICY,
        configured: ConfiguredMetricsClient | None = None,
    ) -> None:
        self._configured = configured
        self._policy = policy
        self._server = server
        self._render_rule = render_rule

    async def build_query(
        self, autoscaler: Autoscaler, metric: MetricSpec, annotation: Queries, warm_age_s: int
    ) -> ScopedQuery:
        """Build the query from cAdvisor's series or the metric's definition, or raise `PrometheusError`.

        A pod counts only from the age `warm_age_s`. Otherwise, the start-up usage of the pods that the floor adds would
        look like a daily peak, and raise the floor further. The warm-up may last longer than is known, so no pod counts
        for more than the busiest pod of `MATURE_AGE_S`. Without such a pod, the result is NaN, which `read` omits.
        """
        namespace = autoscaler.namespace
        pods = build_pod_name_pattern(autoscaler.spec.target)
        if isinstance(metric, ResourceMetric | ContainerResourceMetric) and metric.name == "cpu":
            container = '!~"|POD"' if isinstance(metric, ResourceMetric) else f"={quote_string(metric.container)}"
            matchers = f"namespace={quote_string(namespace)},pod=~{quote_string(pods)},container{container}"
            total = _sum_capped(_measure_cpu(matchers, warm_age_s), _measure_cpu(matchers, MATURE_AGE_S))
            return ScopedQuery(total, Scope(namespace))
        if isinstance(metric, ResourceMetric | ContainerResourceMetric | UnknownMetric):
            raise PrometheusError("no history query for this type of metric", "query")

        query = _to_metric_query(namespace, metric)
        if (complete := self._find_complete_query(query, annotation)) is not None:
            if isinstance(metric, PodsMetric):
                return ScopedQuery(_sum_warm_pods(_keep_pods(complete.text, pods), warm_age_s), complete.scope)
            return complete
        if self._render_rule and (rendered := await self._render_rule(query, pods)):
            if isinstance(metric, PodsMetric):
                return ScopedQuery(_sum_warm_pods(rendered.text, warm_age_s), rendered.scope)
            return rendered
        raise PrometheusError(f"no Prometheus query is defined for metric {metric.metric.name}", "undefined")

    def _find_complete_query(self, query: NamedQuery, annotation: Queries) -> ScopedQuery | None:
        """Return the metric's configured or annotated query, if any. Raise PrometheusError if it is invalid."""
        if self._configured is not None and self._configured.provides(query):
            try:
                promql, scope = self._configured.resolve(query)
            except PromqlError as error:
                raise PrometheusError(f"invalid configured query {query.metric.name}: {error}", "query") from error
            return ScopedQuery(promql.text, scope)

        if annotation.problem:
            raise PrometheusError(f"invalid annotation {ANNOTATION}: {annotation.problem}", "query")
        annotated = annotation.by_metric.get(query.metric.name)
        if annotated is None:
            return None
        try:
            promql = restrict_to_namespace(annotated, query.namespace, self._policy)
        except PromqlError as error:
            raise PrometheusError(f"invalid annotation {ANNOTATION}: {error}", "query") from error
        # Such a join can create new series at every step, and a range query has far more than `JOIN_STEPS_MAX`.
        if promql.copies_labels:
            raise PrometheusError(
                f"the annotated query {query.metric.name} has a join that copies labels; use a configured query",
                "undefined",
            )
        return ScopedQuery(promql.text, Scope(query.namespace, self._policy.namespace_label))

    async def read(self, query: ScopedQuery, start_s: int, end_s: int) -> dict[int, float]:
        """Return the sum of all series by Unix time, every `STEP_S` from `start_s` and before `end_s`.

        Raises:
            PrometheusError: A request failed, or there are no samples at all.
        """
        totals: dict[int, float] = {}
        for from_s in range(start_s, end_s, _CHUNK_S):
            totals |= await self._server.query_range(query, from_s, min(from_s + _CHUNK_S, end_s) - 1, STEP_S)
        if not totals:
            raise PrometheusError(f"{self._server.name} has no history for {query.text}", "empty", is_query_error=True)
        return totals

    async def close(self) -> None:
        """Close the connections."""
        await self._server.close()


def _measure_cpu(matchers: str, age_min_s: int) -> str:
    """Return each pod's CPU usage in the containers that had an age of `age_min_s` when the range of the rate began."""
    counter = f"container_cpu_usage_seconds_total{{{matchers}}}"
    age_s = age_min_s + RATE_S
    existed = f"{counter} offset {age_s}s"
    # A restarted container has a new series, unless the labels `id` and `name` are dropped. Its counter then resets.
    restarted = f"resets({counter}[{age_s + _LOOKBACK_S}s]) > 0"
    usage = f"rate({counter}[{RATE_S}s]) and {existed} unless {restarted}"
    # The same container may be scraped by several jobs.
    return f"sum by (pod) (max by (pod, container) ({usage}))"


def _sum_warm_pods(promql: str, warm_age_s: int) -> str:
    """Sum the series of a per-pod result that have had a value at every step since before their warm-up."""
    steps = math.ceil((warm_age_s + RATE_S) / STEP_S) + 1
    values = f"({promql}\n)"  # A line break ends any comment in the query.
    warm = f"{values} and count_over_time({values}{_format_subquery(steps)}) >= {steps}"
    mature = f"{values} and count_over_time({values}{_format_subquery(1)} offset {MATURE_AGE_S}s)"
    return _sum_capped(warm, mature)


def _format_subquery(steps: int) -> str:
    """Return a range that has the same steps whether or not it includes its start, which changed in Prometheus 3."""
    return f"[{steps * STEP_S - 1}s:{STEP_S}s]"


def _sum_capped(warm: str, mature: str) -> str:
    """Sum the warm pods, each with at most the value of the busiest mature pod."""
    return f"sum(clamp_max({warm}, scalar(max({mature}))))"


def _keep_pods(promql: str, pod_pattern: str) -> str:
    """Keep the matching pods of a result. It may cover other pods too, and PromQL can filter it only by a join."""
    marked = f'label_replace({promql}\n, "is_target", "true", "pod", {quote_string(pod_pattern)})'
    return f'{marked} and on (is_target) label_replace(vector(1), "is_target", "true", "", "")'


def _to_metric_query(namespace: str, metric: PodsMetric | ObjectMetric | ExternalMetric) -> NamedQuery:
    if isinstance(metric, PodsMetric):
        return PodsQuery(namespace, metric.metric, selectors.parse(""))
    if isinstance(metric, ObjectMetric):
        return ObjectQuery(namespace, metric.metric, metric.described)
    return ExternalQuery(namespace, metric.metric)


def build_pod_name_pattern(target: Reference) -> str:
    """Return a regular expression for the names of a workload's pods. cAdvisor's series have no pod labels."""
    name = target.name.replace(".", "[.]")
    if target.kind == "StatefulSet":
        return f"{name}-[0-9]+"
    # The API server truncates the prefix of a generated name, which can cut off some or all of the hash.
    prefix = f"{target.name}-"[:_GENERATED_PREFIX_MAX].replace(".", "[.]")
    room = _GENERATED_PREFIX_MAX - len(target.name) - 1
    if room <= 0 or target.kind in ("ReplicaSet", "ReplicationController"):
        return prefix + _SUFFIX
    if target.kind not in ("Deployment", "Rollout"):
        # A custom resource can create its pods directly or through any other workload.
        return f"{prefix}([0-9]+|([0-9a-f]+-|[0-9a-f]{{{room}}})?{_SUFFIX})"
    template_hash = f"{_HASH_DIGIT}{{{_HASH_MIN},{_HASH_MAX}}}-"
    if room <= _HASH_MAX:
        template_hash = f"({template_hash}|{_HASH_DIGIT}{{{room}}})"
    return prefix + template_hash + _SUFFIX
