"""The results of `explain`: the report about an HPA's last decision, or about its earlier ones."""

from collections.abc import Sequence
from http import HTTPStatus

from msgspec.structs import replace

from controller.recorder.records import LoggedSync, SyncsQuery
from controller.recorder.state import is_left_to_others
from controller.util.version import __version__
from kubectl_hpa.client.reader import ClusterReader
from kubectl_hpa.collect.collect import SnapshotScope, collect
from kubectl_hpa.collect.records import build_past_snapshot, read_history, read_records
from kubectl_hpa.collect.session import Reached, Session, StatusFallback
from kubectl_hpa.explain.model import LAST_MAX, ExplainResponse, SyncReport
from kubectl_hpa.explain.past import HistoryQuery
from kubectl_hpa.explain.sync_report import Depth, add_raw, report_sync
from kubectl_hpa.report.hpa import diagnose_named
from kubectl_hpa.text.errors import ResponseError
from kubectl_hpa.text.names import HpaName


async def explain_latest(
    session: Session, source: Reached | StatusFallback, hpa: HpaName, count: int, depth: Depth
) -> ExplainResponse:
    """Report about an HPA, and summarize up to `count - 1` earlier syncs. The errors are those of `collect`."""
    partial = ""
    if syncs := await _read_syncs_of_deleted(source, hpa):
        snapshot = build_past_snapshot(syncs)
        partial = f"HPA {hpa} not found (showing earlier syncs)"
    else:
        snapshot = await collect(session, SnapshotScope(*hpa), source)
    if not snapshot.selected:  # A ScaledObject has the name.
        raise ResponseError(f"HPA {hpa} not found", HTTPStatus.NOT_FOUND)

    report = diagnose_named(snapshot, depth)
    recorded = snapshot.recorded.get(str(hpa))
    logged = recorded.logged[-count:-1] if recorded else ()
    earlier = [_summarize(sync, depth) for sync in logged if not is_left_to_others(sync.blocked)]
    return ExplainResponse(
        str(hpa), (*earlier, report.sync), __version__, partial, report.notes, evidence=report.evidence
    )


async def _read_syncs_of_deleted(source: Reached | StatusFallback, hpa: HpaName) -> Sequence[LoggedSync]:
    if isinstance(source, StatusFallback) or source.top.rows or source.top.partial:
        return ()
    records = await read_records(source.client, hpa, SyncsQuery(last=LAST_MAX))
    return records.recent


def _summarize(sync: LoggedSync, depth: Depth) -> SyncReport:
    report = report_sync(sync, (), Depth.CALCULATION)
    return add_raw(report, sync) if depth >= Depth.RAW else report


async def explain_past(
    session: Session, source: Reached | StatusFallback, hpa: HpaName, query: HistoryQuery, depth: Depth
) -> ExplainResponse:
    """List an HPA's past decisions, and report about the one that the query selects if its sync is still logged.

    Raises:
        ResponseError: The HPA does not exist and has no history.
    """
    history, unused = await read_history(session, source, hpa, query.select_syncs())
    partial = source.top.partial if isinstance(source, Reached) else ""
    if not await ClusterReader(session.cluster.client, hpa.namespace).read_hpas(hpa.name):
        partial = f"HPA {hpa} not found"
        if not (history.syncs or history.notable):
            raise ResponseError(partial, HTTPStatus.NOT_FOUND)

    found = history.query(query, source.now_ns)
    notes = (f"hpa-controller was not used: {unused}",) if unused else ()
    response = ExplainResponse(str(hpa), (), __version__, partial, notes, found)
    if found.selected and (syncs := history.find_sync(found.selected.at_ms)):
        snapshot = replace(build_past_snapshot(syncs), permissions=await session.permissions.read([hpa.namespace]))
        report = diagnose_named(snapshot, depth)
        return replace(response, syncs=(report.sync,), evidence=report.evidence)
    return response
