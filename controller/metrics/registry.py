"""Build the metrics clients that the settings select."""

import asyncio
from collections.abc import Callable

import msgspec

from controller.kube.discovery import Discovery
from controller.kube.rest.client import RestClient
from controller.metrics.ages import AgeInstruments, Ages
from controller.metrics.cache import SingleFlightCache, cache_ttl_s, stale_window_s
from controller.metrics.client import MetricsClient
from controller.metrics.custom import CustomMetricsClient
from controller.metrics.external import ExternalMetricsClient
from controller.metrics.http_json import HttpJsonMetricsClient
from controller.metrics.options import API, FAMILIES, HTTP_JSON, PROMETHEUS, Family, SourceSettings
from controller.metrics.plugins import load_plugin
from controller.metrics.prometheus.annotated import AnnotatedMetrics, Pods
from controller.metrics.prometheus.answers import Vector
from controller.metrics.prometheus.catalogue import Catalogue
from controller.metrics.prometheus.mapper import ResourceMapper
from controller.metrics.prometheus.rules import read_rules
from controller.metrics.prometheus.sample_times import SampleTimes
from controller.metrics.prometheus.server import Asked, PrometheusServer
from controller.metrics.prometheus.server_settings import ServerSettings
from controller.metrics.prometheus.source import PrometheusMetricsClient
from controller.metrics.resource.client import ResourceMetricsClient
from controller.metrics.resource.cluster_usage import ClusterUsage, PodCounter
from controller.metrics.resource.demand import DemandTracker
from controller.metrics.router import Chain, MetricsRouter
from controller.metrics.throttled_log import Complaining, ThrottledLogger
from controller.util.clock import Clock
from controller.util.timestamps import NANOSECONDS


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
    pods: Pods
    period_s: float
    instruments: AgeInstruments
    census: PodCounter | None = None
    whole_cluster: bool = False

    @property
    def time_s(self) -> Callable[[], float]:
        """The event loop's clock."""
        return asyncio.get_running_loop().time


def combine(settings: SourceSettings, around: Dependencies) -> MetricsRouter:
    """Build the configured clients and their router.

    Raises:
        ConfigurationError: The Prometheus rules, the http-json options or a plug-in are invalid.
    """
    fresh = cache_ttl_s(around.period_s)
    api: dict[str, MetricsClient] = {
        "resource": _resource_metrics(around, fresh),
        "custom": CustomMetricsClient(
            around.client, around.discovery, around.time_s, fresh, version_valid_s=around.period_s
        ),
        "external": ExternalMetricsClient(around.client, around.time_s, fresh),
    }
    prometheus = None if settings.prometheus is None else OnePrometheus(settings.prometheus, settings, around)
    shared: dict[str, MetricsClient] = {}
    for name in {name for family in FAMILIES for name in settings.chain(family)} - {API}:
        if name == PROMETHEUS:
            # The Prometheus client logs its own failures, grouped by cause.
            shared[name] = _needed(prometheus).by_rules()
            continue
        options = settings.options.get(name, {})
        source = (
            HttpJsonMetricsClient(options, around.time_s, fresh) if name == HTTP_JSON else load_plugin(name, options)
        )
        shared[name] = Complaining(source, ThrottledLogger(name, around.time_s))
    api_logger = ThrottledLogger(API, around.time_s)
    chains: dict[Family, Chain] = {
        family: [
            (name, Complaining(api[family], api_logger) if name == API else shared[name])
            for name in settings.chain(family)
        ]
        for family in FAMILIES
    }
    return MetricsRouter(
        chains,
        complaints=ThrottledLogger("all", around.time_s),
        ages=Ages(lambda: around.clock.now().wall_ns, around.instruments, settings.sample_age_max_s),
        annotated=_needed(prometheus).by_annotations() if settings.query_annotations else None,
    )


def _resource_metrics(around: Dependencies, fresh: float) -> ResourceMetricsClient:
    expected, census, cluster = DemandTracker(around.period_s), around.census, None
    if census is not None and around.whole_cluster:
        cluster = ClusterUsage(around.client, around.time_s, around.period_s, census, expected, fresh)
    return ResourceMetricsClient(
        around.client,
        around.time_s,
        fresh,
        expected,
        census,
        cluster,
        period_s=around.period_s,
        meanwhile_s=stale_window_s(around.period_s),
    )


class OnePrometheus:
    """Builds the rule and annotation clients, which share one connection pool, bulkhead and cache."""

    def __init__(self, reached: ServerSettings, settings: SourceSettings, around: Dependencies) -> None:
        self._settings = settings
        self._around = around
        self._server = PrometheusServer(reached)
        self._complaints = ThrottledLogger(self._server.place, around.time_s)
        self._queries: SingleFlightCache[Asked, Vector] = SingleFlightCache(
            lambda asked: self._server.query(*asked), around.time_s, cache_ttl_s(around.period_s)
        )
        self._times = SampleTimes(self._queries.get, self._complaints, enabled=settings.sample_times)

    def by_rules(self) -> PrometheusMetricsClient:
        """Build the client for the rules file. Raise RulesError if the file is invalid."""
        around, settings = self._around, self._settings
        rules = read_rules(settings.rules_file)
        mapper = ResourceMapper(around.client, around.time_s)
        catalogue = Catalogue(
            self._server,
            mapper,
            rules.custom,
            rules.external,
            time_s=around.time_s,
            wall_s=lambda: around.clock.now().wall_ns / NANOSECONDS,
            relist_s=settings.relist_s,
            age_max_s=settings.series_age_max_s,
            complaints=self._complaints,
        )
        return PrometheusMetricsClient(
            self._server,
            rules,
            mapper,
            catalogue,
            around.discovery,
            around.pods,
            self._queries,
            self._times,
            self._complaints,
        )

    def by_annotations(self) -> AnnotatedMetrics:
        """Build the client for PromQL in HPA annotations."""
        return AnnotatedMetrics(self._server, self._around.pods, self._queries, self._times, self._complaints)


def _needed(prometheus: OnePrometheus | None) -> OnePrometheus:
    if prometheus is None:
        raise ValueError("--prometheus-url is required")
    return prometheus
