"""The interface through which tools attach to a running controller."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from aiohttp.typedefs import Handler
from prometheus_client.core import Metric

from controller.algorithm.record import SyncObserver, SyncRecord
from controller.api.spec import Settings
from controller.informer.factory import InformerFactory
from controller.kube.discovery import ServerInfoReader
from controller.kube.leaderelection.elector import LeaderElector
from controller.kube.leaderelection.shards import ShardElector
from controller.kube.rest.client import RestClient
from controller.manager.options import Options
from controller.reconciler.foreign_writers import ForeignWriterDetector
from controller.util.aio import notify
from controller.util.clock import Clock
from controller.util.health import HealthNote


@dataclass(frozen=True)
class Components:
    """The parts of the controller that an add-on may read. `elector` is None without leader election."""

    options: Options
    clock: Clock
    get_settings: Callable[[], Settings]
    client: RestClient
    server_info: ServerInfoReader
    elector: LeaderElector | ShardElector | None
    informers: InformerFactory
    foreign_writers: ForeignWriterDetector


class Addon:
    """Observes the controller. Nothing that it returns reaches a decision. This base class does nothing.

    Attributes:
        observers: The callbacks for each sync, in call order. Their errors are logged and ignored.
        routes: The handlers of the introspection listener, by path.
    """

    def __init__(self, components: Components) -> None:
        self.components = components
        self.observers: tuple[SyncObserver, ...] = ()
        self.routes: Mapping[str, Handler] = {}

    async def run(self) -> None:
        """Do background work until cancelled."""

    def get_health_notes(self) -> Iterable[HealthNote]:
        """Return notes for `/readyz?verbose`. They do not affect readiness."""
        return ()

    def collect_metrics(self) -> Iterable[Metric]:
        """Return the add-on's Prometheus metrics."""
        return ()

    def explain(self, _record: SyncRecord, /) -> str:
        """Return the reason for a rescale in one sentence, for the log."""
        return ""


def skip_deleted(informers: InformerFactory, *observers: SyncObserver) -> SyncObserver:
    """Combine observers that store state per HPA. They skip an HPA that was just deleted, or its state would leak."""

    def observe(sync: SyncRecord) -> None:
        if sync.autoscaler.same_uid(informers.autoscalers.get(sync.autoscaler.key)):
            notify(observers, sync.autoscaler.key, sync)

    return observe
