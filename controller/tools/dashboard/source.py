"""The dashboard's data source for the syncs of this process.

The overview filters and sorts a snapshot of all HPAs with their `doctor` findings, which all browsers share. The page
of one HPA shows a timeline, which is built by replaying the HPA's logged syncs.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from cachetools import LRUCache, TTLCache
from msgspec.structs import replace

from controller.api.events import PostedEvent
from controller.api.objects import HorizontalPodAutoscaler
from controller.informer.store import Store
from controller.kube.rest.client import RestClient
from controller.tools.dashboard.evidence import EvidenceCache
from controller.tools.dashboard.index import HpaIndex
from controller.tools.dashboard.model import (
    ControllerStatus,
    Detail,
    DetailQuery,
    HpaNotFoundError,
    HpaRow,
    Overview,
    OverviewQuery,
)
from controller.tools.diagnosis.reader import ClusterReader
from controller.tools.diagnosis.snapshot import Snapshot, Workload
from controller.tools.explain.history import select_decision
from controller.tools.explain.response import LAST_MAX, Explanation
from controller.tools.introspection.history import NO_CLUSTER, SYNCS_MAX, HpaHistory
from controller.tools.introspection.observers.summaries import SummaryStore
from controller.tools.introspection.observers.sync_log import CompressedSync, LoggedSync, SyncLog
from controller.tools.introspection.reports import build_report, replay_for_diagnosis, summarize_foreign
from controller.tools.introspection.routes.explain import replay_history
from controller.tools.localtime import Moment, find_zone, format_local, parse_moment, use_zone
from controller.tools.summary import (
    NS_PER_MS,
    HpaState,
    Point,
    build_point,
    build_rows,
    is_left_to_others,
)
from controller.util.timestamps import Now

_MINUTE_MS: Final = 60_000


def select_range(
    detail: Detail, points: Sequence[Point], history: HpaHistory, query: DetailQuery, now_ms: int
) -> Detail:
    """Add the points and entries of the requested range to `detail`, and select the requested decision."""
    syncs_ms = [point.at_ms for point in points]
    times_ms = sorted({*syncs_ms, *(entry.at_ms for entry in history.notable)})
    detail = replace(detail, coverage=history.describe_coverage())
    if not times_ms:
        return detail

    # Events can be dated in the future, so the latest decision is the latest sync if there is one.
    at_ms = latest_ms = (syncs_ms or times_ms)[-1]
    selected_ms: int | None = latest_ms
    if query.at:
        try:
            # Links hold exact milliseconds, which have any number of digits in an Event.
            is_link = query.at in map(str, times_ms)
            moment = Moment(int(query.at)) if is_link else parse_moment(query.at, now_ms, find_zone(query.tz))
        except ValueError as error:
            selected_ms = None
            detail = replace(detail, problem=str(error))
        else:
            at_ms = moment.start_ms
            selected_ms = select_decision(moment, history.notable, syncs_ms)

    range_ms = query.minutes * _MINUTE_MS
    start_ms = latest_ms - range_ms
    if at_ms < start_ms:
        start_ms = max(times_ms[0], at_ms - range_ms // 2)
    position_ms = at_ms if selected_ms is None else selected_ms
    detail = replace(
        detail,
        points=[point for point in points if start_ms <= point.at_ms <= start_ms + range_ms],
        entries=history.list_notable(start_ms, start_ms + range_ms + 1),
        start_ms=start_ms,
        oldest_ms=times_ms[0],
        selected_ms=selected_ms,
        previous_ms=max((other_ms for other_ms in times_ms if other_ms < position_ms), default=None),
        next_ms=min((other_ms for other_ms in times_ms if other_ms > position_ms), default=None),
    )
    if selected_ms is None:  # A link to an evicted sync must not show another decision.
        missing = f"the history has no decision at {format_local(at_ms, find_zone(query.tz))}"
        return replace(detail, problem=detail.problem or missing)
    return replace(detail, selected=next((item for item in history.notable if item.at_ms == selected_ms), None))


def _build_point(sync: LoggedSync) -> Point:
    inputs = sync.inputs
    if is_left_to_others(sync.blocked):
        inputs = inputs.without_extensions()
        if reported := summarize_foreign(inputs):
            return reported.point
    return build_point(inputs.now.wall_ns, inputs.autoscaler.spec, inputs.observation.pods, inputs.decide(), sync.write)


class Timeline:
    """Caches the points of one HPA, so that an update replays only the new syncs. It is not thread-safe."""

    def __init__(self) -> None:
        self._points: list[Point] = []
        self._newest: Now | None = None
        self._explained: tuple[tuple[int, str], Explanation | None] | None = None

    def fill(self, detail: Detail, history: HpaHistory, query: DetailQuery, workload: Workload, now_ms: int) -> Detail:
        """Add the requested range and explanation to `detail`."""
        self._update(history.syncs)
        detail = select_range(detail, self._points, history, query, now_ms)
        if detail.selected_ms is None:
            return detail

        # The target's present state and Events are no evidence for an earlier decision.
        is_latest = bool(self._points) and detail.selected_ms == self._points[-1].at_ms
        if explanation := self._explain(history, detail.selected_ms, query.tz, workload if is_latest else Workload()):
            return replace(detail, explanation=explanation, selected=None)
        return detail

    def _update(self, syncs: Sequence[CompressedSync]) -> None:
        added = []
        for compressed in reversed(syncs):
            sync = compressed.decode()
            if sync.inputs.now == self._newest:
                break
            added.append(_build_point(sync))
        self._newest = syncs[-1].decode().inputs.now if syncs else None
        self._points = (self._points + added[::-1])[-len(syncs) :] if syncs else []

    def _explain(self, history: HpaHistory, at_ms: int, zone_name: str, workload: Workload) -> Explanation | None:
        if self._explained is None or self._explained[0] != (at_ms, zone_name):
            if not (syncs := history.find_sync(at_ms)):
                return None
            sync = syncs[-1].decode()
            earlier = replay_history(syncs[:-1][-LAST_MAX:])
            report = build_report(sync, detailed=False, search=True, workload=workload, earlier=earlier)
            self._explained = (at_ms, zone_name), report.explained
        return self._explained[1]


_INDEX_TTL_NS_PER_HPA: Final = 3_000_000
"""Building the index takes longer with more HPAs, so it is reused for longer: 30 seconds at 10,000 HPAs."""
_EVIDENCE_PENDING: Final = "still reading the workloads and their events, so some findings may be missing"
_DIAGNOSED_MAX: Final = 100
_TIMELINES_MAX: Final = 8
_WORKLOAD_TTL_S: Final = 60.0
_WORKLOAD_TIMEOUT_S: Final = 2.0


def _rank_suspect(last: HpaState | None) -> tuple[bool, ...]:
    """Order the HPAs by the symptoms in their last sync: an error, the maximum or a hold, and then any movement."""
    if last is None:
        return ()
    is_settled = last.point.current == last.point.desired == last.point.ready
    return not last.error, last.limited_by not in ("max", "hold"), is_settled, len(set(last.trend)) <= 1


@dataclass
class LocalSource:
    """Implements `DataSource` on the sync observers. Slow work runs in a thread, and only on request.

    Attributes:
        get_duplicates: Returns the keys of HPAs that a second installation also scales.
        client: Reads pod templates for the diagnosis and Events for the history, if set.
        from_apis: The metric families that the controller reads only from the metrics APIs.
        configured: As in `Snapshot`.
    """

    autoscalers: Store[HorizontalPodAutoscaler]
    summaries: SummaryStore
    sync_log: SyncLog
    now: Callable[[], Now]
    period_s: float
    get_status: Callable[[], ControllerStatus]
    get_duplicates: Callable[[], Collection[str]] = tuple
    client: RestClient | None = None
    from_apis: Sequence[str] = ()
    configured: Mapping[str, Collection[str]] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._index: HpaIndex | None = None
        self._index_expires_ns = 0
        self._notes = tuple[str, ...]()
        self._evidence = EvidenceCache(self.sync_log, self.client, self.now)
        self._index_lock = asyncio.Lock()
        self._timeline_lock = asyncio.Lock()
        self._timelines: LRUCache[str, Timeline] = LRUCache(_TIMELINES_MAX)
        self._events: TTLCache[str, tuple[list[PostedEvent], str]] = TTLCache(_TIMELINES_MAX, _WORKLOAD_TTL_S)
        self._workloads: TTLCache[str, Workload] = TTLCache(_TIMELINES_MAX, _WORKLOAD_TTL_S)

    async def get_overview(self, query: OverviewQuery) -> Overview:
        """Select a page with the shared index, and fill its rows with current values."""
        index = await self._get_index()

        def build_row(key: str, rank: float) -> HpaRow | None:
            hpa = self.autoscalers.get(key)
            return None if hpa is None else self._build_row(hpa, index, rank)

        status = self.get_status()
        status = replace(status, notes=status.notes + self._notes)
        return index.select(query, build_row, status, self.now().wall_ns // NS_PER_MS)

    async def get_detail(self, key: str, query: DetailQuery) -> Detail:
        """Return the timeline of an HPA, or raise `HpaNotFoundError`."""
        index = await self._get_index()
        hpa = self.autoscalers.get(key)
        status = self.get_status()
        if hpa is None:
            raise HpaNotFoundError("; ".join((f"HPA {key} not found", *status.notes)))
        findings = index.list_findings(key)
        state = self.summaries.get(key)
        status = replace(status, notes=status.notes + self._notes, is_estimate=bool(state and state.left_to_others))
        detail = Detail([status], self._build_row(hpa, index), findings)
        async with self._timeline_lock:
            history = HpaHistory(self.sync_log, key, *await self._get_events(hpa), SYNCS_MAX)
            workload = await self._get_workload(key, history.syncs[-1]) if history.syncs else Workload()
            timeline = self._timelines.setdefault(key, Timeline())
            now_ms = self.now().wall_ns // NS_PER_MS
            with use_zone(query.tz):
                return await asyncio.to_thread(timeline.fill, detail, history, query, workload, now_ms)

    async def _get_index(self) -> HpaIndex:
        async with self._index_lock:
            now = self.now()
            if self._index is not None and now.monotonic_ns < self._index_expires_ns:
                return self._index
            # Caches are not thread-safe, so take a snapshot on the event loop.
            hpas = list(self.autoscalers)
            duplicates = frozenset(self.get_duplicates())
            snapshot = [(hpa, self.summaries.get(hpa.key)) for hpa in hpas]
            suspects = [hpa for hpa, last in sorted(snapshot, key=lambda item: _rank_suspect(item[1])) if last]
            gathered = await self._evidence.get(suspects)
            # The rules compare the evidence with the time at which it was read, so that waiting pods do not age.
            evidence = replace(gathered or Snapshot((), now_ns=now.wall_ns), hpas=hpas)
            foreign = frozenset(hpa.key for hpa, state in snapshot if state and state.left_to_others)
            evidence = replace(evidence, foreign=foreign, from_apis=self.from_apis, configured=self.configured)
            syncs = self.sync_log.get_latest({hpa.key for hpa in suspects[:_DIAGNOSED_MAX]})

            def build() -> HpaIndex:
                rows = build_rows(snapshot, now.wall_ns, self.period_s, duplicates, self.summaries.describe_unsynced)
                decided = [replay_for_diagnosis(sync.decode()) for sync in syncs]
                return HpaIndex(
                    replace(
                        evidence,
                        rows={f"{row.namespace}/{row.name}": row for row in rows},
                        syncs={sync.hpa.key: sync for sync in decided if sync is not None},
                    )
                )

            self._index = index = await asyncio.to_thread(build)
            self._notes = () if gathered else (_EVIDENCE_PENDING,)
            self._index_expires_ns = now.monotonic_ns + len(hpas) * _INDEX_TTL_NS_PER_HPA
            return index

    def _build_row(self, hpa: HorizontalPodAutoscaler, index: HpaIndex, rank: float = 0) -> HpaRow:
        wall_ns = self.now().wall_ns
        state = self.summaries.get(hpa.key) or self.summaries.describe_unsynced(hpa, wall_ns)
        return index.build_row(hpa, state, wall_ns, self.period_s, rank)

    async def _get_events(self, hpa: HorizontalPodAutoscaler) -> tuple[list[PostedEvent], str]:
        if self.client is None:
            return [], NO_CLUSTER
        if (events := self._events.get(hpa.key)) is None:
            events = self._events[hpa.key] = await ClusterReader(self.client, hpa.namespace).read_events(hpa.name)
        return events

    async def _get_workload(self, key: str, sync: CompressedSync) -> Workload:
        """Read the pod template. The page must also load while the API server is slow, so this is best effort."""
        if self.client is not None and key not in self._workloads:
            self._workloads[key] = Workload()
            with suppress(TimeoutError):
                async with asyncio.timeout(_WORKLOAD_TIMEOUT_S):
                    reader = ClusterReader(self.client, key.partition("/")[0], is_controller=True)
                    self._workloads[key] = await reader.read_workload(sync.decode().inputs)
        return self._workloads.get(key, Workload())
