"""Build the metrics clients that the settings select."""

import asyncio

import msgspec

from controller.kube.discovery import Discovery
from controller.kube.rest.client import RestClient
from controller.metrics.cache import cache_ttl_s, stale_window_s
from controller.metrics.client import MetricsClient
from controller.metrics.custom import CustomMetricsClient
from controller.metrics.external import ExternalMetricsClient
from controller.metrics.heapster import HeapsterMetricsClient
from controller.metrics.options import API, FAMILIES, HEAPSTER, PROMETHEUS, Family, SourceSettings
from controller.metrics.plugins import load_plugin
from controller.metrics.prometheus.annotated import AnnotationMetricsClient, PodLister
from controller.metrics.prometheus.catalog import Catalog
from controller.metrics.prometheus.client import PrometheusMetricsClient
from controller.metrics.prometheus.history import LoadHistory
from controller.metrics.prometheus.mapper import ResourceMapper
from controller.metrics.prometheus.rules import read_rules
from controller.metrics.prometheus.runner import QueryRunner
from controller.metrics.prometheus.server import PrometheusServer
from controller.metrics.resource import PodCounter, ResourceMetricsClient
from controller.metrics.router import Chain, MetricsRouter, SampleAgeFilter
from controller.metrics.throttled_log import ThrottledLogger
from controller.telemetry.monitor import PrometheusMonitor
from controller.util.clock import Clock


class Dependencies(msgspec.Struct, frozen=True, kw_only=True):
    """The collaborators that all metrics clients share.

    Attributes:
        period_s: The sync period, which determines cache lifetimes.
        pod_counter: Used to choose the cheapest way to list pod metrics. None means always list by namespace.
        whole_cluster: Whether the controller watches all namespaces and may list pod metrics cluster-wide.
    """

    client: RestClient
    discovery: Discovery
    clock: Clock
    pods: PodLister
    period_s: float
    monitor: PrometheusMonitor
    pod_counter: PodCounter | None = None
    whole_cluster: bool = False


def build_metrics_router(settings: SourceSettings, deps: Dependencies) -> MetricsRouter:
    """Build the configured clients and their router.

    Raises:
        ConfigurationError: The Prometheus rules or a plug-in are invalid.
    """
    time_s = asyncio.get_running_loop().time
    period_s = deps.period_s
    ttl_s = cache_ttl_s(deps.period_s)
    resource = ResourceMetricsClient(
        deps.client,
        time_s,
        period_s,
        deps.pod_counter,
        whole_cluster=deps.whole_cluster,
        stale_s=stale_window_s(period_s),
    )
    api: dict[str, MetricsClient] = {
        "resource": resource,
        "custom": CustomMetricsClient(deps.client, deps.discovery, time_s, ttl_s, version_ttl_s=period_s),
        "external": ExternalMetricsClient(deps.client, time_s, ttl_s),
    }
    shared: dict[str, MetricsClient] = {}
    annotated = history = server = by_rules = None
    if settings.prometheus is not None:
        # Rules and annotations share one connection pool, bulkhead and cache.
        server = PrometheusServer(settings.prometheus)
        runner = QueryRunner(server, time_s, period_s, settings)
        if settings.uses_prometheus:
            shared[PROMETHEUS] = by_rules = build_rules_client(runner, settings, deps)
        annotated = (
            AnnotationMetricsClient(runner, deps.pods, settings.query_policy) if settings.query_annotations else None
        )
        history = LoadHistory(runner.server, by_rules.render_rule if by_rules else None, settings.query_policy)
    for name in {name for family in FAMILIES for name in settings.chain(family)} - {API, PROMETHEUS}:
        if name == HEAPSTER:
            shared[name] = HeapsterMetricsClient(deps.client, deps.pods, deps.clock)
        else:
            shared[name] = load_plugin(name, settings.options.get(name, {}))
    chains: dict[Family, Chain] = {
        family: [(name, api[family] if name == API else shared[name]) for name in settings.chain(family)]
        for family in FAMILIES
    }
    ages = SampleAgeFilter(lambda: deps.clock.now().wall_ns, deps.monitor, settings.sample_age_max_s)
    logger = ThrottledLogger("all", time_s)
    return MetricsRouter(
        chains, logger=logger, ages=ages, annotated=annotated, history=history, prometheus=server, by_rules=by_rules
    )


def build_rules_client(runner: QueryRunner, settings: SourceSettings, deps: Dependencies) -> PrometheusMetricsClient:
    """Build the client for the rules file. Raise RulesError if the file is invalid."""
    mapper = ResourceMapper(deps.client, asyncio.get_running_loop().time)
    catalog = Catalog(
        runner.server,
        mapper.names,
        read_rules(settings.rules_file),
        deps.clock,
        runner.logger,
        relist_s=settings.relist_s,
        age_max_s=settings.series_age_max_s,
        with_fallback={family for family in FAMILIES if PROMETHEUS in settings.chain(family)[:-1]},
    )
    return PrometheusMetricsClient(runner, mapper, catalog, deps.discovery, deps.pods)
