"""The data of one HPA's page: its report and its timeline."""

import asyncio
from typing import Final

from msgspec.structs import replace

from controller.kube.errors import ApiError
from controller.recorder.records import SyncsQuery
from controller.recorder.rows import TopQuery
from controller.recorder.state import NS_PER_MS
from controller.util.timestamps import parse_rfc3339
from kubectl_hpa.collect.collect import SnapshotScope, collect
from kubectl_hpa.collect.records import build_past_snapshot, read_history
from kubectl_hpa.collect.rows import list_rows
from kubectl_hpa.collect.session import Reached, Session, StatusFallback
from kubectl_hpa.dashboard.background import BackgroundRead
from kubectl_hpa.dashboard.index import build_hpa_row
from kubectl_hpa.dashboard.model import Detail, DetailQuery, HpaNotFoundError, UnavailableError
from kubectl_hpa.dashboard.timeline import SeenStatuses, Timeline, select_range
from kubectl_hpa.diagnosis.snapshot import Snapshot
from kubectl_hpa.explain.model import LAST_MAX, Explanation
from kubectl_hpa.explain.status import explain_status
from kubectl_hpa.report.hpa import HpaReport, diagnose_named
from kubectl_hpa.text.localtime import use_zone
from kubectl_hpa.text.names import HpaName

PENDING: Final = "still reading the workloads and their events, so some findings may be missing"

REPORT_WAIT_S: Final = 5.0
"""The page must also load while the API server or Prometheus is slow."""


def describe_unlisted(error: ApiError) -> str:
    """Return the note for a page that has only what the controller knows."""
    return f"cannot list the HPAs, so some findings may be missing: {error}"


class _Reports:
    """A snapshot of one HPA. Its report has times in sentences, so it is built once for each time zone."""

    def __init__(self, snapshot: Snapshot) -> None:
        self.snapshot = snapshot
        self._by_zone: dict[str, HpaReport] = {}

    async def get(self, zone_name: str) -> HpaReport:
        if zone_name not in self._by_zone:
            with use_zone(zone_name):
                self._by_zone[zone_name] = await asyncio.to_thread(diagnose_named, self.snapshot)
        return self._by_zone[zone_name]


class HpaPage:
    """Keeps what was read about an HPA, so that a page that refreshes itself reads the cluster once for each sync."""

    def __init__(self, session: Session, hpa: HpaName, statuses: SeenStatuses) -> None:
        self._session = session
        self._hpa = hpa
        self._statuses = statuses
        self._timeline = Timeline()
        self._present = BackgroundRead[_Reports]()
        self._past: tuple[int, _Reports] | None = None

    async def close(self) -> None:
        """Cancel the read in progress."""
        await self._present.close()

    async def read(self, query: DetailQuery) -> Detail:
        """Return the page's data. Raises `HpaNotFoundError`, `UnavailableError` and the errors of `collect`."""
        key = str(self._hpa)
        selection = TopQuery(self._hpa.namespace, self._hpa.name, states=True)
        source = await self._session.ask_controller(selection)
        present, missing = await self._get_present(source)
        if isinstance(source, Reached):
            top = source.top
        elif present is not None:
            top = list_rows(present.snapshot, selection, source)
        else:
            raise UnavailableError(missing)
        if not top.rows:
            raise HpaNotFoundError(f"HPA {key} not found")

        report = await present.get(query.tz) if present else None
        [row] = top.rows
        findings = report.sync.explained.causes if report else ()
        detail = Detail(
            list(top.instances),
            build_hpa_row(row, top.states.get(key), findings),
            list(findings),
            notes=report.notes if report else (missing,),
            is_estimate=isinstance(source, StatusFallback) or bool(row.left_to_others),
        )
        with use_zone(query.tz):
            detail = await self._add_timeline(detail, source, query)
            return await self._add_explanation(detail, source, query, report)

    async def _get_present(self, source: Reached | StatusFallback) -> tuple[_Reports | None, str]:
        """Return the present snapshot, or None and the reason. The controller's records are enough for a page."""
        revision = source.get_revision(str(self._hpa)) if isinstance(source, Reached) else None
        try:
            return await self._present.get(lambda: self._collect(source), REPORT_WAIT_S, revision), PENDING
        except ApiError as error:
            return None, describe_unlisted(error)

    async def _collect(self, source: Reached | StatusFallback) -> _Reports:
        snapshot = await collect(
            self._session, SnapshotScope(self._hpa.namespace, self._hpa.name, has_evidence=False), source
        )
        if not snapshot.selected:  # A ScaledObject has the name.
            raise HpaNotFoundError(f"HPA {self._hpa} not found")
        self._statuses.remember(snapshot)
        return _Reports(snapshot)

    async def _add_timeline(self, detail: Detail, source: Reached | StatusFallback, query: DetailQuery) -> Detail:
        history, _ = await read_history(self._session, source, self._hpa, self._timeline.select_new())
        self._timeline.update(history)
        points = self._timeline.points or [facts.state.point for facts in self._statuses.get(str(self._hpa))]
        return await asyncio.to_thread(select_range, detail, points, history, query, source.now_ns // NS_PER_MS)

    async def _add_explanation(
        self, detail: Detail, source: Reached | StatusFallback, query: DetailQuery, report: HpaReport | None
    ) -> Detail:
        if report and not query.at:  # The timeline may already have a newer sync, so the report gives the time.
            at_ms = parse_rfc3339(report.sync.time) // NS_PER_MS
            return replace(detail, explanation=report.sync.explained, selected=None, selected_ms=at_ms)
        if detail.selected_ms is None:
            return detail
        if explanation := await self._explain_past(source, detail.selected_ms, query.tz):
            return replace(detail, explanation=explanation, selected=None)
        return detail

    async def _explain_past(self, source: Reached | StatusFallback, at_ms: int, zone_name: str) -> Explanation | None:
        if self._past is not None and self._past[0] == at_ms:
            reports = self._past[1]
        else:
            history, _ = await read_history(self._session, source, self._hpa, SyncsQuery(at_ms, at_ms + 1, LAST_MAX))
            if not (syncs := history.find_sync(at_ms)):
                seen = (facts for facts in self._statuses.get(str(self._hpa)) if facts.state.point.at_ms == at_ms)
                return next(map(explain_status, seen), None)

            permissions = await self._session.permissions.read([self._hpa.namespace])
            reports = _Reports(replace(build_past_snapshot(syncs), permissions=permissions))
            self._past = at_ms, reports
        report = await reports.get(zone_name)
        return report.sync.explained
