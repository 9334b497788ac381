"""Puts the sources together that the settings name; nothing is asked yet."""

import asyncio
from collections.abc import Callable

import msgspec

from controller.kube.discovery import Discovery
from controller.kube.rest.client import RestClient
from controller.metrics.ages import AgeInstruments, Ages
from controller.metrics.cache import SingleFlightCache, fresh_s, meanwhile_s
from controller.metrics.client import MetricsClient
from controller.metrics.custom import CustomMetricsClient
from controller.metrics.external import ExternalMetricsClient
from controller.metrics.http_json import HttpJsonMetricsClient
from controller.metrics.options import API, FAMILIES, HTTP_JSON, PROMETHEUS, SourceSettings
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
    """What sources are made with; the same for all of them.

    `period_s` is the sync period, of which answers serve a part. `census` None: pods are not counted. `whole_cluster`:
    all of it is ours to read.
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
        """Loop time."""
        return asyncio.get_running_loop().time


def combine(settings: SourceSettings, around: Dependencies) -> MetricsRouter:
    """The Metrics port. Raises ConfigurationError when rules or an installed source cannot be used."""
    fresh = fresh_s(around.period_s)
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
            # It knows better than its failures tell which of them have one cause, and speaks for itself.
            shared[name] = _needed(prometheus).by_rules()
            continue
        options = settings.options.get(name, {})
        source = (
            HttpJsonMetricsClient(options, around.time_s, fresh) if name == HTTP_JSON else load_plugin(name, options)
        )
        shared[name] = Complaining(source, ThrottledLogger(name, around.time_s))
    of_api = ThrottledLogger(API, around.time_s)
    chains: dict[str, Chain] = {
        family: [
            (name, Complaining(api[family], of_api) if name == API else shared[name]) for name in settings.chain(family)
        ]
        for family in FAMILIES
    }
    return MetricsRouter(
        resource=chains["resource"],
        custom=chains["custom"],
        external=chains["external"],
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
        meanwhile_s=meanwhile_s(around.period_s),
    )


class OnePrometheus:
    """What several sources share: one server with its limits, and queries that are under way or fresh."""

    def __init__(self, reached: ServerSettings, settings: SourceSettings, around: Dependencies) -> None:
        """Asks nothing yet."""
        self._settings = settings
        self._around = around
        self._server = PrometheusServer(reached)
        self._complaints = ThrottledLogger(self._server.place, around.time_s)
        self._queries: SingleFlightCache[Asked, Vector] = SingleFlightCache(
            lambda asked: self._server.query(*asked), around.time_s, fresh_s(around.period_s)
        )
        self._times = SampleTimes(self._queries.get, self._complaints, enabled=settings.sample_times)

    def by_rules(self) -> PrometheusMetricsClient:
        """The source that follows the rules file. Raises RulesError when that cannot be used."""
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
        """The source for queries that HPAs name."""
        return AnnotatedMetrics(self._server, self._around.pods, self._queries, self._times, self._complaints)


def _needed(prometheus: OnePrometheus | None) -> OnePrometheus:
    if prometheus is None:
        raise ValueError("Prometheus is to be asked, and nothing says where it is")
    return prometheus
