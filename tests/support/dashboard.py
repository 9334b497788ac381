"""A dashboard source that is filled with generated syncs, through the observers of the real controller."""

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from controller.algorithm.decision import conclude, decide
from controller.algorithm.history import History
from controller.algorithm.record import SyncRecord
from controller.algorithm.result import Written
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.observed import Observation, ReadFailure
from controller.api.spec import Autoscaler
from controller.api.status import Status
from controller.informer.store import Store
from controller.tools.dashboard.model import ControllerStatus
from controller.tools.dashboard.source import LocalSource
from controller.tools.introspection.observers.summaries import SummaryStore
from controller.tools.introspection.observers.sync_log import SyncLog
from tests.support import builders as b

CPU: Final = b.hpa(b.cpu(50), settings=b.settings(downscale_stabilization_s=60))
MARKUP: Final = '"></script><a href="/injected">x</a><img src=/injected>'
_PERIOD_S: Final = 15.25


def run_syncs(autoscaler: Autoscaler, observations: Sequence[Observation]) -> list[SyncRecord]:
    """Run one sync per observation. Each sync sees the status and the history that the previous sync left."""
    syncs = []
    history = History()
    status = Status()
    for number, observation in enumerate(observations):
        now = b.now(number * _PERIOD_S)
        observed = replace(observation, status=status)
        decision = decide(autoscaler, observed, history, now)
        write = Written() if decision.rescales else None
        result = conclude(autoscaler, status, decision, write, now)
        hpa = HorizontalPodAutoscaler(autoscaler.namespace, autoscaler.name, "", "", autoscaler.spec, result.status)
        syncs.append(
            SyncRecord(hpa, observed, history, now, decision, write, result, now, settings=autoscaler.settings)
        )
        history = result.history
        status = result.status
    return syncs


def build_source(syncs: Sequence[SyncRecord]) -> LocalSource:
    """Build a source without a cluster, whose clock stands at the last sync."""
    autoscalers = Store[HorizontalPodAutoscaler](lambda hpa: hpa.key)
    summaries = SummaryStore()
    sync_log = SyncLog()
    for sync in syncs:
        autoscalers.put(sync.autoscaler)
        summaries(sync)
        sync_log(sync)
    status = ControllerStatus("Leader", "test", ())
    return LocalSource(autoscalers, summaries, sync_log, lambda: syncs[-1].now, _PERIOD_S, lambda: status)


def rising_and_falling() -> list[SyncRecord]:
    """Run eight syncs of `CPU` in which the load rises and then falls."""
    loads = ((2, 300), (2, 640), (2, 800), (4, 400), (4, 200), (4, 100), (4, 100), (2, 100))
    return run_syncs(CPU, [b.observation(b.scale(replicas), b.usage(*[milli] * replicas)) for replicas, milli in loads])


def build_markup_source() -> LocalSource:
    """Build a source with a rescale and a failure of `default/web`, and markup wherever a cluster can supply text."""
    metric = b.external_metric(average_milli=1000, selector=b.label_selector({"queue": "orders"}))
    labeled = b.external_metric(average_milli=1000, selector=b.label_selector({"queue": MARKUP}))
    autoscaler = b.hpa(b.cpu(50), replace(metric, metric=replace(metric.metric, name=MARKUP)), labeled)
    pods = (*b.pods(2), replace(b.pods(1)[0], name=MARKUP, labels={"pod-template-hash": MARKUP}))
    readings = (b.series(4000), ReadFailure(MARKUP))
    observed = [b.observation(b.scale(2), b.usage(500, 500), reading, reading, pods=pods) for reading in readings]
    return build_source(run_syncs(autoscaler, observed))
