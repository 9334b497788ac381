"""List the metrics that a rules file provides, and run the queries of one HPA through the Prometheus client."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

import msgspec

from controller.algorithm.history import History
from controller.algorithm.record import SyncInputs
from controller.api import selectors
from controller.api.annotations import get_queries
from controller.api.codec.watched import decode_watched_pod
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.observed import Observation, Pod, ReadFailure, Scale
from controller.api.spec import Autoscaler, metric_type
from controller.kube.discovery import Discovery
from controller.kube.errors import ConfigurationError
from controller.kube.list_watch import Collection, list_objects
from controller.kube.rest.client import RestClient
from controller.kube.scale import ScaleClient
from controller.metrics.options import ServerSettings, SourceSettings
from controller.metrics.prometheus import listing
from controller.metrics.prometheus.catalog import Catalog
from controller.metrics.prometheus.configured import ConfiguredQueries, format_value_path
from controller.metrics.prometheus.mapper import ResourceMapper, ResourceName, ResourceNames
from controller.metrics.prometheus.promql.literals import PromqlError
from controller.metrics.prometheus.promql.queries import parse_query
from controller.metrics.prometheus.rules import AdapterRules, GroupResource
from controller.metrics.prometheus.scope import UNRESTRICTED, ScopedQuery
from controller.metrics.prometheus.server import PrometheusServer
from controller.metrics.registry import Dependencies, build_metrics_router
from controller.metrics.throttled_log import ThrottledLogger
from controller.reconciler.fetch import build_query
from controller.telemetry.monitor import PrometheusMonitor
from controller.tools.client.client import connect_cluster
from controller.tools.client.options import ControllerLocation
from controller.tools.diagnosis.finding import ReportedFinding
from controller.tools.diagnosis.prometheus import check_queries
from controller.tools.diagnosis.snapshot import DecidedSync
from controller.tools.diagnosis.syncs import check_value
from controller.tools.errors import UnreachableError
from controller.tools.explain.metrics import explain_queries
from controller.tools.explain.response import QueryExplanation
from controller.tools.formatting import metric_name
from controller.tools.introspection.probe import build_prober
from controller.tools.summary import get_values_milli
from controller.util.clock import SystemClock

_COMMON_RESOURCES: Final = (
    *(ResourceName("", f"{name}s", name) for name in ("namespace", "pod", "service", "node", "persistentvolumeclaim")),
    *(ResourceName("apps", f"{name}s", name) for name in ("deployment", "statefulset", "replicaset", "daemonset")),
    ResourceName("batch", "jobs", "job"),
    ResourceName("networking.k8s.io", "ingresses", "ingress"),
)


class ListedMetric(msgspec.Struct, order=True, rename="camel"):
    """A metric, the rule and series that provide it, and the resources that it describes."""

    family: str
    name: str
    rule_line: int
    series: str
    resources: list[str]


class ListedQuery(msgspec.Struct, order=True, rename="camel"):
    """A configured query, and the chart value that holds it."""

    namespace: str
    name: str
    value_path: str
    promql: str


class Listing(msgspec.Struct):
    """All metrics, a problem for each rule without metrics and each invalid query, and limitations of the list."""

    metrics: list[ListedMetric]
    problems: list[str]
    notes: list[str]
    queries: list[ListedQuery] = []


@asynccontextmanager
async def open_catalog(
    rules: AdapterRules, settings: ServerSettings, age_max_s: float, location: ControllerLocation
) -> AsyncIterator[tuple[Catalog, list[str]]]:
    """Yield a catalog that looks back `age_max_s`, and its limitations. Raise PrometheusError if it is unreachable."""
    time_s = asyncio.get_running_loop().time
    server = PrometheusServer(settings)
    notes = []

    async def get_names() -> ResourceNames:
        return names

    logger = ThrottledLogger(server.name, time_s)
    catalog = Catalog(server, get_names, rules, SystemClock(), logger, relist_s=age_max_s, age_max_s=age_max_s)
    try:
        await server.query(ScopedQuery("1", UNRESTRICTED))  # Report a connection problem once instead of once per rule.
        try:
            async with connect_cluster(location) as (_, client):
                names = await ResourceMapper(client, time_s).names()
        except (ConfigurationError, UnreachableError) as error:
            notes.append(f"without a cluster, only common built-in resources are recognized: {error}")
            names = ResourceNames(list(_COMMON_RESOURCES))
        yield catalog, notes
    finally:
        await catalog.close()
        await server.close()


async def list_metrics(
    rules: AdapterRules, settings: ServerSettings, age_max_s: float, location: ControllerLocation
) -> Listing:
    """List the metrics of all namespaces. Raise PrometheusError if Prometheus is unreachable."""
    async with open_catalog(rules, settings, age_max_s, location) as (catalog, notes):
        lists = [await listing.list_metrics(catalog, is_external=is_external) for is_external in (False, True)]
    rows: dict[tuple[str, str, int, str], list[str]] = {}
    providers: dict[tuple[GroupResource | None, str], list[str]] = {}
    for item in (item for found in lists for item in found.items):
        key = "custom" if item.resource else "external", item.metric, item.rule_line, item.series
        rows.setdefault(key, []).extend([str(item.resource)] if item.resource else [])
        providers.setdefault((item.resource, item.metric), []).append(item.series)
    metrics = [ListedMetric(*key, sorted(resources)) for key, resources in rows.items()]
    if rules.usage is not None:
        for name, rule in (("cpu", rules.usage.cpu), ("memory", rules.usage.memory)):
            metrics.append(ListedMetric("resource", name, rule.line, "", ["pods"]))
    collisions = {(metric, ", ".join(series)) for (_, metric), series in providers.items() if len(series) > 1}
    notes += (f"{metric} is the first of these series in each namespace: {text}" for metric, text in sorted(collisions))
    if not all(found.is_complete for found in lists):
        notes.append("the list is too long to show completely; HPAs can also use the metrics that it omits")
    problems = [
        f"the rule at line {line} provides no metric: {reason}"
        for found in lists
        for line, reason in found.unused.items()
    ]
    problems += filter(None, (rule.check_external() for rule in rules.external))
    return Listing(sorted(metrics), problems, notes)


def add_queries(found: Listing, queries: ConfiguredQueries) -> None:
    """Add the configured queries to a listing, and a problem for each query that cannot be parsed."""
    for namespace, by_name in sorted(queries.items()):
        for name, promql in sorted(by_name.items()):
            value_path = format_value_path(namespace, name)
            found.queries.append(ListedQuery(namespace, name, value_path, promql))
            try:
                parse_query(promql)
            except PromqlError as error:
                found.problems.append(f"configured query {value_path}: {error}")


class EvaluatedMetric(msgspec.Struct):
    """The queries of one metric. `template` is the matching rule's metricsQuery, and `values` is in whole units."""

    name: str
    type: str
    template: str
    queries: tuple[QueryExplanation, ...]
    values: dict[str, float]
    error: str
    causes: list[ReportedFinding]


class EvaluatedHPA(msgspec.Struct):
    """The metrics of an HPA in spec order, and limitations of the result."""

    hpa: str
    metrics: list[EvaluatedMetric]
    notes: list[str]


async def evaluate_hpa(
    client: RestClient,
    hpa: HorizontalPodAutoscaler,
    rules: AdapterRules,
    configured: ConfiguredQueries,
    settings: SourceSettings,
) -> EvaluatedHPA:
    """Read every metric, even if a sync would skip them. Raises `ApiError` if the pods cannot be listed."""
    discovery = Discovery(client, asyncio.get_running_loop().time)
    clock = SystemClock()
    scale = await ScaleClient(client, discovery).get(hpa.namespace, hpa.spec.target)
    result = EvaluatedHPA(hpa.key, [], [] if isinstance(scale, Scale) else [f"cannot find pods: {scale.message}"])
    selector = selectors.parse(scale.selector if isinstance(scale, Scale) else "")
    pods: tuple[Pod, ...] = ()
    if selector.requirements:
        bodies = list_objects(client, Collection("pods", hpa.namespace))
        listed = [decode_watched_pod(body)[0].pod async for body in bodies]
        pods = tuple(sorted((pod for pod in listed if selector.matches(pod.labels)), key=lambda pod: pod.name))
    dependencies = Dependencies(
        client=client, discovery=discovery, clock=clock, pods=lambda *_: pods, period_s=0, monitor=PrometheusMonitor()
    )
    autoscaler = Autoscaler(hpa.namespace, hpa.name, hpa.spec)
    router = build_metrics_router(settings, dependencies, rules=rules, queries=configured)
    queries = [build_query(autoscaler, metric, selector, get_queries(hpa.metadata)) for metric in autoscaler.metrics]
    try:
        readings = [query if isinstance(query, ReadFailure) else await router.read(query) for query in queries]
        inputs = SyncInputs(autoscaler, Observation(scale, hpa.status, pods, tuple(readings)), History(), clock.now())
        inputs = await prober.inspect(inputs) if (prober := build_prober(router)) else inputs
    finally:
        await router.close()
    for index, metric in enumerate(autoscaler.metrics):
        if rules.usage is None and metric_type(metric).endswith("Resource"):
            result.notes.append(f"skipped {metric_name(metric)}: the file has no resource rules")
        else:
            result.metrics.append(_summarize(inputs, index, rules))
    return result


def _summarize(inputs: SyncInputs, index: int, rules: AdapterRules) -> EvaluatedMetric:
    metric = inputs.autoscaler.metrics[index]
    reading = inputs.observation.readings[index]
    lines = {trace.rule_line for trace in reading.queries}
    templates = [rule.template.text for rule in (*rules.custom, *rules.external) if rule.line in lines]
    findings = (*check_queries(inputs, index), *check_value(DecidedSync(inputs), index))
    return EvaluatedMetric(
        metric_name(metric),
        metric_type(metric),
        templates[0] if len(templates) == 1 else "",  # The default rules share one line.
        explain_queries(reading),
        {pod or "value": milli / 1000 for pod, milli in get_values_milli(reading, metric).items()},
        reading.message if isinstance(reading, ReadFailure) else "",
        [ReportedFinding.from_finding(finding) for finding in findings],
    )
