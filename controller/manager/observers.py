"""Wiring of the components that observe syncs: explain, top, shadow comparisons, alert metrics and recordings."""

from collections.abc import Callable, Iterable, Mapping

from aiohttp.typedefs import Handler
from prometheus_client.core import Metric

from controller.algorithm.record import SyncObserver, SyncRecord
from controller.analysis.explain.response import PATH as EXPLAIN_PATH
from controller.analysis.recording.format_v2 import RecordingEncoder
from controller.analysis.shadow import PATH as SHADOW_PATH
from controller.analysis.summary import PATH as TOP_PATH
from controller.analysis.summary import SummaryStore
from controller.api.spec import Settings
from controller.informer.factory import InformerFactory
from controller.kube.rest.client import RestClient
from controller.manager.options import Options
from controller.reconciler.foreign_writers import ForeignWriterDetector
from controller.server.dashboard.model import ControllerStatus
from controller.server.dashboard.routes import build_dashboard_routes
from controller.server.dashboard.source import LocalSource
from controller.server.observers.alert_metrics import AlertMetrics
from controller.server.observers.recorder import Recorder
from controller.server.observers.shadow import ShadowComparator
from controller.server.observers.sync_log import Inspect, SyncLog
from controller.server.routes import shadow
from controller.server.routes.common import Availability, LeaderStatus
from controller.server.routes.explain import build_explain_route
from controller.server.routes.modes import MODES_PATH, ModesSource, build_modes_route
from controller.server.routes.record import PATH as RECORD_PATH
from controller.server.routes.record import SyncBroadcaster
from controller.server.routes.top import build_top_route
from controller.telemetry.families import gauge
from controller.util.aio import notify
from controller.util.clock import Clock


class SyncObservers:
    """The sync observers with their HTTP routes and Prometheus metrics. None of them affects a decision.

    Attributes:
        recorder: The writer of recordings, or None without `--record`.
        observers: The callbacks for each sync, in call order.
        dashboard: The dashboard's data source.
        routes: The handlers of the introspection server by path.
    """

    def __init__(
        self,
        options: Options,
        informers: InformerFactory,
        client: RestClient,
        election: LeaderStatus | None,
        foreign_writers: ForeignWriterDetector,
        clock: Clock,
        get_settings: Callable[[], Settings],
        inspect: Inspect | None,
    ) -> None:
        autoscalers, period_s = informers.autoscalers, options.sync_period_s
        self._options = options
        self._informers = informers
        self._foreign_writers = foreign_writers
        self._availability = availability = Availability(
            autoscalers.get, election, options.identity, options.shard, options.namespaces
        )
        self._sync_log = SyncLog(capacity_bytes=options.sync_log_mib * 2**20, inspect=inspect)
        self._summaries, self._alert_metrics = SummaryStore(), AlertMetrics()
        self._comparator = ShadowComparator(period_s=period_s)
        foreign_writers.add_listener(self._comparator.on_foreign_write)
        for observer in (self._sync_log, self._summaries, self._alert_metrics, self._comparator):
            autoscalers.add_event_handler(observer)

        encoder, directory = RecordingEncoder(period_s, clock.now()), options.record_directory
        self.recorder = None if directory is None else Recorder(directory, options.record_bytes_max, encoder)
        broadcaster = SyncBroadcaster(encoder, clock.now, get_settings)
        recording = () if self.recorder is None else (self.recorder,)
        self.observers: tuple[SyncObserver, ...] = (self._notify_stateful, broadcaster, *recording)

        def get_duplicates() -> list[str]:
            return foreign_writers.duplicates

        from_apis = options.sources.from_apis
        self.dashboard = LocalSource(
            autoscalers,
            self._summaries,
            self._sync_log,
            clock.now,
            period_s,
            self._get_status,
            get_duplicates,
            client,
            from_apis,
        )
        self.routes: Mapping[str, Handler] = {
            EXPLAIN_PATH: build_explain_route(self._sync_log, availability, clock.now, client),
            TOP_PATH: build_top_route(
                self._summaries, autoscalers, availability, clock, get_settings, from_apis, period_s, get_duplicates
            ),
            SHADOW_PATH: shadow.build_shadow_route(self._comparator, foreign_writers),
            RECORD_PATH: broadcaster.route(availability.check_hpa),
            MODES_PATH: build_modes_route(ModesSource(options.lease_namespace, options.modes_configmap)),
            **build_dashboard_routes(self.dashboard),
        }

    def families(self, *, syncing: bool) -> Iterable[Metric]:
        """Yield the observers' Prometheus metrics. `syncing` is False on a standby replica."""
        yield gauge("hpa_controller_traces_bytes", "Memory used by the log of recent syncs.", self._sync_log.size_bytes)
        yield from shadow.collect(self._comparator, self._foreign_writers)
        if self.recorder is not None:
            yield from self.recorder.collect()
        yield from self._alert_metrics.collect(syncing=syncing)

    def _notify_stateful(self, sync: SyncRecord) -> None:
        """Notify the observers that store state per HPA. Skip an HPA that was just deleted, or its state would leak."""
        if sync.autoscaler.same_uid(self._informers.autoscalers.get(sync.autoscaler.key)):
            notify((self._sync_log, self._summaries, self._comparator, self._alert_metrics), sync.autoscaler.key, sync)

    def _get_status(self) -> ControllerStatus:
        """Describe this instance for the dashboard."""
        options, standby = self._options, self._availability.check_leader()
        role = "Shadow" if options.shadow else "Standby" if standby else "Leader"
        name = options.identity.rpartition("_")[0]
        if options.shard is not None:
            role += f" of shard {options.shard.index} (of {options.shard.total})"
            name += f" (shard {options.shard.index} of {options.shard.total})"
        details = (line.partition("]")[2] for line in self._informers.lines())
        notes = tuple(filter(None, (standby, self._informers.not_ready_reason(), *details)))
        compared = self._comparator.counts.total()
        return ControllerStatus(role, name, notes, compared, compared - self._comparator.replica_differences_total)
