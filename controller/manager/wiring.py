"""The controller put together: the only place that constructs adapters. Nothing runs yet."""

import asyncio
import gc
import random
from collections import Counter
from collections.abc import Iterable

from prometheus_client.core import Metric

from controller.algorithm.record import SyncObserver
from controller.api.annotations import get_queries
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.selector_index import SelectorIndex
from controller.informer.factory import InformerFactory
from controller.informer.scales import CachedScaleClient
from controller.kube.config import RestConfig
from controller.kube.discovery import Discovery, ServerInfoReader
from controller.kube.events.recorder import EventRecorder
from controller.kube.leaderelection.elector import AlwaysLeading, LeaderElector, LeaseSettings, ReadOnly
from controller.kube.leaderelection.leadership import Leadership
from controller.kube.list_watch import list_path
from controller.kube.permissions import rbac_hint
from controller.kube.rest.client import RestClient
from controller.kube.rest.connection import Connection
from controller.kube.retry import Random
from controller.kube.scale import ScaleClient
from controller.kube.status import KubeStatusWriter
from controller.manager.memory import Collecting
from controller.manager.observers import SyncObservers
from controller.manager.options import Options, check_lease
from controller.metrics.registry import Dependencies, combine
from controller.metrics.router import MetricsRouter
from controller.reconciler.checkpoint import monitor as histories
from controller.reconciler.checkpoint.checkpointer import Checkpointer
from controller.reconciler.checkpoint.store import KubeHistories
from controller.reconciler.controller import Workers
from controller.reconciler.fetch import Fetcher
from controller.reconciler.foreign_writers import ForeignWriterDetector
from controller.reconciler.handlers import Arrivals
from controller.reconciler.modes import MODES, MODES_ANNOTATION, Modes, ModeStore, decode_modes
from controller.reconciler.reconcile import Reconciler
from controller.server.preflight import PreflightChecks
from controller.server.server import Server, ServerOptions
from controller.telemetry.families import counter, gauge
from controller.telemetry.monitor import OURS, PrometheusMonitor
from controller.util.aio import BackgroundTasks
from controller.util.clock import Clock, SystemClock
from controller.util.timestamps import NANOSECONDS
from controller.workqueue.queue import DelayQueue
from controller.workqueue.rate_limiter import SyncPeriodRateLimiter, due_beat_s


class Components:
    """All that one controller consists of, each made from those before it.

    Attributes:
        settings, access: what they are made for.
        lease: None if it contends for none: without `--leader-elect`, and in shadow.
        keeper: None without `--keep-history`.
    """

    def __init__(
        self,
        settings: Options,
        access: RestConfig,
        *,
        clock: Clock | None = None,
        observers: tuple[SyncObserver, ...] = (),
    ) -> None:
        """Needs a running loop. `clock`: the machine's when None; `observers` are told of every sync.

        Raises:
            SettingsError: the Lease would be the control plane's own.
            ConfigurationError: rules or an installed source cannot be used.
            BindError: the certificate of `/metrics` is missing or cannot be used.
        """
        self.settings, self.access = settings, access
        self._lease_namespace = settings.lease_namespace or access.namespace
        loop = self._loop = asyncio.get_running_loop()
        clock, dice = clock or SystemClock(), random.SystemRandom().random
        self.instruments = instruments = PrometheusMonitor(loop.time)
        # A shadow writes nothing, so it contends for nothing: each replica of it compares by itself.
        elects = settings.leader_elect and not settings.shadow
        self.lease = self._elected(clock, dice) if elects else None
        leadership = self.lease or AlwaysLeading()
        self.collecting = Collecting(settings.sync_period_s, loop.time, lambda: leadership.term, gc)
        self.connection = Connection(access, clock)
        self.client = client = self._asking(leadership, dice)
        self.background = BackgroundTasks()
        self.queue = DelayQueue(loop.time, beat_s=due_beat_s(settings.sync_period_s))
        self._rivals = SelectorIndex()
        self.watches = InformerFactory(client, instruments, dice, settings.sync_period_s, settings.namespaces)
        self.autoscalers = self.watches.autoscalers
        self._schedule = self._scheduled(clock)
        self.sink = EventRecorder(client, clock, dice, self.autoscalers.get)
        self.arrivals = self._arriving(clock)
        self.orders = ModeStore(None if settings.modes_configmap else Modes())
        self._company = self._others(leadership, clock)
        self.pods = self.watches.pods
        self._follow()
        self.surroundings = PreflightChecks(
            ServerInfoReader(client), self.autoscalers, settings.decide.gates, settings.sources.from_apis
        )
        self.witnesses = SyncObservers(settings, self.autoscalers, self._company, clock)
        self.keeper = self._keeping(clock, dice)
        self.autoscalers.add_event_handler(self.sink)
        # The company hears of an HPA after those who listen to it.
        self.autoscalers.add_event_handler(self._company)
        discovery = Discovery(client, loop.time)
        self.sources = self._combined(discovery, clock)
        reconciler = self._reconciler(discovery, leadership, clock, dice, (*self.witnesses.observers, *observers))
        self.workers = self._workers_for(reconciler)
        instruments.publish(self._families)
        self.pages = self._served()

    def _asking(self, leadership: Leadership, dice: Random) -> RestClient:
        return RestClient(
            self.connection,
            leadership=ReadOnly() if self.settings.shadow else leadership,
            random=dice,
            answered=self.instruments.answered,
            qps=self.settings.kube_api_qps,
            burst=self.settings.kube_api_burst,
            advise=rbac_hint,
        )

    def _follow(self) -> None:
        """Make the watches of what decisions rest on, and of what operators order."""
        settings = self.settings
        if settings.modes_configmap:
            self.watches.add(
                f"configmap {self._lease_namespace}/{settings.modes_configmap}",
                list_path("/api/v1", "configmaps", self._lease_namespace),
                decode_modes,
                self.orders,
                field_selector=f"metadata.name={settings.modes_configmap}",
                fallback="writes wait for the first successful list, and mode changes take up to a minute",
                poll_if_forbidden=True,
            )

    def _scheduled(self, clock: Clock) -> SyncPeriodRateLimiter:
        """When HPAs are due, by phases that are counted from the wall clock's zero."""
        epoch_s = self._loop.time() - clock.now().wall_ns / NANOSECONDS
        return SyncPeriodRateLimiter(self.settings.sync_period_s, self.autoscalers.__len__, epoch_s)

    def _arriving(self, clock: Clock) -> Arrivals:
        """Who makes HPAs due that come."""
        arrivals = Arrivals(self.queue, self._rivals, self.instruments, clock, self._loop.time, self._schedule)
        self.autoscalers.add_event_handler(arrivals)
        return arrivals

    def _served(self) -> Server:
        """What is served over HTTP."""
        reporters = (*(() if self.lease is None else (self.lease,)), self.watches, self.orders, self.surroundings)
        settings = self.settings
        return Server(
            ServerOptions(
                settings.metrics_address,
                settings.health_address,
                settings.introspection_address,
                settings.metrics_cert_dir,
            ),
            self.client,
            self.instruments.registry,
            ready=self.watches.not_ready_reason,
            reporters=reporters,
            introspection=self.witnesses.routes(self.lease),
        )

    def _others(self, leadership: Leadership, clock: Clock) -> ForeignWriterDetector:
        """Who notices other controllers."""
        settings, loop = self.settings, self._loop
        silence_ns = round(settings.foreign_writer_silence_periods * settings.sync_period_s * NANOSECONDS)
        company = ForeignWriterDetector(
            clock, self.sink, self.orders, leadership, shadow=settings.shadow, silence_ns=silence_ns
        )
        # What another one saw is best guessed by looking at once.
        company.add_listener(lambda autoscaler, _: self.queue.add(autoscaler.key, loop.time()))
        return company

    def _keeping(self, clock: Clock, dice: Random) -> Checkpointer | None:
        """Who keeps histories beside the Lease; None without `--keep-history`."""
        settings = self.settings
        if settings.keep_history_interval_s is None:
            return None
        keeper = Checkpointer(
            KubeHistories(self.client, self._lease_namespace, settings.lease_name),
            self.autoscalers,
            self.lease or AlwaysLeading(),
            clock,
            dice,
            settings.decide,
            settings.sync_period_s,
            settings.keep_history_interval_s,
            all_listed=lambda: self.watches.has_synced,
        )
        self.autoscalers.add_event_handler(keeper)
        return keeper

    def _workers_for(self, reconciler: Reconciler) -> Workers:
        return Workers(
            self.queue,
            reconciler.reconcile,
            self.settings.workers,
            schedule=self._schedule,
            instruments=self.instruments,
        )

    def _combined(self, discovery: Discovery, clock: Clock) -> MetricsRouter:
        """Where readings come from."""
        around = Dependencies(
            client=self.client,
            discovery=discovery,
            clock=clock,
            pods=self.pods.matching,
            period_s=self.settings.sync_period_s,
            instruments=self.instruments,
            census=self.pods,
            whole_cluster=not self.settings.namespaces,
        )
        return combine(self.settings.sources, around)

    def _reconciler(
        self,
        discovery: Discovery,
        leadership: Leadership,
        clock: Clock,
        dice: Random,
        observers: tuple[SyncObserver, ...],
    ) -> Reconciler:
        settings = self.settings
        looked_for = (get_queries,) if settings.sources.query_annotations else ()
        return Reconciler(
            autoscalers=self.autoscalers,
            alive=self.watches.is_fresh,
            scales=CachedScaleClient(
                ScaleClient(self.client, discovery), None if settings.scale_reads == "api" else self.watches
            ),
            gatherer=Fetcher(self.pods, self.sources, self._rivals, *looked_for),
            statuses=KubeStatusWriter(self.client),
            sink=self.sink,
            leadership=leadership,
            mandate=self._company,
            clock=clock,
            instruments=self.instruments,
            random=dice,
            settings=settings.decide,
            schedule=self._schedule,
            observers=observers if self.keeper is None else (self.keeper, *observers),
            past=self.keeper,
        )

    def _elected(self, clock: Clock, dice: Random) -> LeaderElector:
        settings = self.settings
        namespace = self._lease_namespace
        check_lease(namespace, settings.lease_name)
        lease = LeaseSettings(
            namespace,
            settings.lease_name,
            settings.identity,
            settings.lease_duration_s,
            settings.renew_deadline_s,
            settings.retry_period_s,
            {MODES_ANNOTATION: settings.modes_configmap},
        )
        return LeaderElector(lease, clock, dice)

    def _mode(self, autoscaler: HorizontalPodAutoscaler) -> str:
        modes = self.orders.modes
        return "shadow" if self.settings.shadow else "freeze" if modes is None else modes.mode_for(autoscaler.namespace)

    def _families(self) -> Iterable[Metric]:
        yield from self.instruments.work_families(self.queue.depth, self.queue.added)
        yield from self.watches.families()
        objects = [(("horizontalpodautoscalers",), len(self.autoscalers)), (("pods",), len(self.pods))]
        yield gauge(f"{OURS}_cached_objects", "Objects in the cache.", objects, ("resource",))
        yield gauge(f"{OURS}_tasks", "Tasks of the event loop.", [((), len(asyncio.all_tasks(self._loop)))])
        dropped = [((reason,), float(count)) for reason, count in self.sink.dropped.items()]
        yield counter(f"{OURS}_events_dropped", "Events that were not posted.", dropped, ("reason",))
        modes = Counter(map(self._mode, self.autoscalers))
        yield gauge(f"{OURS}_hpas", "HPAs by mode.", [((mode,), modes[mode]) for mode in MODES], ("mode",))
        leading = not self.settings.shadow and (self.lease is None or self.lease.leading)
        yield from histories.families(self.keeper)
        yield from self.witnesses.families(syncing=leading or self.settings.shadow)
        if leading or self.settings.shadow:
            yield from self.instruments.desired_families()
        yield gauge(f"{OURS}_leading", "1 while this instance may write.", [((), float(leading))])
