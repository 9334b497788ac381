"""Wiring of the components that observe syncs: explain, top, shadow comparisons, alert metrics and recordings."""

from collections.abc import Awaitable, Callable, Iterable, Mapping

from aiohttp import web
from prometheus_client.core import Metric

from controller.algorithm.record import SyncObserver, SyncRecord
from controller.analysis.explain import shadow as compared
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.spec import Settings
from controller.informer.store import Store
from controller.kube.leaderelection.elector import LeaderElector
from controller.manager.options import Options
from controller.reconciler.foreign_writers import ForeignWriterDetector
from controller.server.observers.alert_metrics import AlertMetrics
from controller.server.observers.recorder import Recorder, Source
from controller.server.observers.shadow import Shadow
from controller.server.observers.sync_log import SyncLog
from controller.server.routes import explain as explanations
from controller.server.routes import record as recordings
from controller.server.routes import shadow as comparisons
from controller.server.routes import top
from controller.telemetry.families import gauge
from controller.telemetry.monitor import OURS
from controller.util.aio import notify
from controller.util.clock import Clock


class SyncObservers:
    """The sync observers with their HTTP routes and Prometheus metrics. None of them affects a decision.

    Attributes:
        recorder: The writer of recordings, or None without `--record`.
    """

    def __init__(
        self,
        settings: Options,
        autoscalers: Store[HorizontalPodAutoscaler],
        company: ForeignWriterDetector,
        clock: Clock,
        get_settings: Callable[[], Settings],
    ) -> None:
        self._settings = settings
        self._autoscalers = autoscalers
        self._company = company
        self._clock = clock
        self._get_settings = get_settings
        self._traces, self._top, self._troubles = SyncLog(settings.decide), top.Top(), AlertMetrics()
        self._shadow = Shadow(settings.decide, period_s=settings.sync_period_s)
        company.add_listener(self._shadow.wrote)
        for observer in (self._top, self._troubles, self._shadow):
            autoscalers.add_event_handler(observer)
        source = Source(settings.decide, settings.sync_period_s, clock.now())
        self.recorder = Recorder(settings.record, source) if settings.record is not None else None
        self._broadcast = recordings.Broadcast(source, clock.now)

    @property
    def observers(self) -> tuple[SyncObserver, ...]:
        """The callbacks for each sync, in call order."""
        recording = () if self.recorder is None else (self.recorder,)
        return (self._traces, self._keep, self._broadcast, *recording)

    def routes(
        self, lease: LeaderElector | None
    ) -> Mapping[str, Callable[[web.Request], Awaitable[web.StreamResponse]]]:
        """Return the handlers of the introspection server by path."""
        standing = explanations.Standing(self._autoscalers.get, lease, self._settings.identity)
        settings = self._settings
        return {
            explanations.PATH: explanations.explain_route(self._traces, standing),
            top.PATH: top.top_route(
                self._top,
                self._autoscalers,
                standing,
                self._clock,
                settings.decide.gates,
                settings.sources.from_apis,
                settings.sync_period_s,
                lambda: self._company.duplicates,
            ),
            compared.PATH: comparisons.shadow_route(self._shadow, self._company),
            recordings.PATH: self._broadcast.route(standing.silence),
        }

    def families(self, *, syncing: bool) -> Iterable[Metric]:
        """Yield the observers' Prometheus metrics. `syncing` is False on a standby replica."""
        yield gauge(
            f"{OURS}_traces_bytes", "What the last syncs of all HPAs take in memory.", [((), self._traces.size_bytes)]
        )
        yield from comparisons.families(self._shadow, self._company)
        yield from recordings.families(self.recorder)
        yield from self._troubles.families(syncing=syncing)

    def _keep(self, sync: SyncRecord) -> None:
        """Notify the observers that store state per HPA. Skip an HPA that was just deleted, or its state would leak."""
        if sync.autoscaler.same_uid(self._autoscalers.get(sync.autoscaler.key)):
            notify((self._top, self._shadow, self._troubles), sync.autoscaler.key, sync)
