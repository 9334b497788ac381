"""The report of `doctor`: the findings, the verdict about each HPA, and the evidence."""

from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from controller.api.objects import HorizontalPodAutoscaler
from controller.recorder.state import NS_PER_MS
from controller.util.errors import describe_bug
from kubectl_hpa.client.client import check_namespace
from kubectl_hpa.collect.collect import SnapshotScope, collect
from kubectl_hpa.collect.records import read_records
from kubectl_hpa.collect.session import Session
from kubectl_hpa.diagnosis.codes import LINKS, Link
from kubectl_hpa.diagnosis.details import HpaDetails
from kubectl_hpa.diagnosis.diagnose import diagnose
from kubectl_hpa.diagnosis.finding import Finding, ReportedFinding
from kubectl_hpa.diagnosis.snapshot import Snapshot, get_target_key
from kubectl_hpa.diagnosis.verdict import judge
from kubectl_hpa.explain.model import HistoryEntry
from kubectl_hpa.explain.past import HistoryQuery, HpaHistory
from kubectl_hpa.explain.sync_report import Depth
from kubectl_hpa.report.evidence import build_details, list_warning_events
from kubectl_hpa.report.hpa import build_report
from kubectl_hpa.report.model import DoctorReport, UncheckedLinks
from kubectl_hpa.review.changes import add_spec_change, add_values, read_changes
from kubectl_hpa.review.reviews import REVIEWED_MAX
from kubectl_hpa.text.errors import ResponseError, UnreachableError
from kubectl_hpa.text.names import HpaName

_HISTORY_MS: Final = 3_600_000
"""The period of the sync log that is searched for changes. Events expire after the same time by default."""


async def check_up(session: Session, scope: SnapshotScope) -> DoctorReport:
    """Collect and judge the HPAs of a scope, and add their recent changes. The errors are those of `collect`."""
    snapshot = await collect(session, scope)
    if scope.namespace and not snapshot.hpas:
        await check_namespace(session.cluster.client, scope.namespace)

    report = judge_all(snapshot, has_evidence=scope.has_evidence)
    hpas = {hpa.key: hpa for hpa in snapshot.hpas}
    for details in report.evidence:
        if details.target:
            await _add_changes(details, session, snapshot, hpas[details.hpa])
    return report


def judge_all(snapshot: Snapshot, *, has_evidence: bool = False) -> DoctorReport:
    """Diagnose and judge the selected HPAs. `has_evidence` adds the evidence about the first `REVIEWED_MAX`."""
    hpas = snapshot.selected
    findings = diagnose(snapshot)
    by_key = defaultdict(list)
    for finding in findings:
        for key in finding.keys:
            by_key[key].append(finding)
    verdicts = {hpa.key: judge(snapshot, hpa, by_key[hpa.key]) for hpa in hpas}
    gaps: defaultdict[tuple[tuple[Link, ...], str], list[str]] = defaultdict(list)
    for key, verdict in verdicts.items():
        for reason in dict.fromkeys(verdict.unchecked.values()):
            gaps[tuple(link for link in LINKS if verdict.unchecked.get(link) == reason), reason].append(key)
    decodable = [hpa for hpa in hpas if hpa.problem is None]
    detailed = {hpa.key for hpa in decodable[:REVIEWED_MAX] if has_evidence}
    shown = [hpa for hpa in decodable if hpa.key in detailed or verdicts[hpa.key].needs_reason]
    notes = snapshot.notes
    if has_evidence and len(decodable) > REVIEWED_MAX:
        notes += (f"the evidence is shown for {REVIEWED_MAX} HPAs; name another HPA to see its evidence",)

    reported = dict.fromkeys(ReportedFinding.from_finding(item) for item in findings if not item.is_unchecked)
    return DoctorReport(
        hpas=len(hpas),
        findings=tuple(item.for_user(snapshot.permissions) for item in reported),
        missing=snapshot.skipped,
        prometheus=snapshot.prometheus,
        unchecked=tuple(UncheckedLinks(links, reason, tuple(keys)) for (links, reason), keys in gaps.items()),
        healthy=tuple(key for key, verdict in verdicts.items() if verdict.has_passed),
        kubernetes_version=snapshot.kubernetes_version,
        evidence=tuple(_describe(snapshot, hpa, by_key[hpa.key], is_detailed=hpa.key in detailed) for hpa in shown),
        notes=notes,
        warned=tuple(
            hpa.key for hpa in decodable if verdicts[hpa.key].has_passed and list_warning_events(snapshot, hpa)
        ),
    )


def _describe(
    snapshot: Snapshot, hpa: HorizontalPodAutoscaler, findings: Sequence[Finding], *, is_detailed: bool
) -> HpaDetails:
    """Return the headline of an HPA's report, and if it `is_detailed`, the evidence."""
    try:
        sync = build_report(snapshot, hpa, findings, Depth.CALCULATION).sync
    except Exception as error:  # noqa: BLE001  # One tenant's HPA must not end the report about all others.
        return HpaDetails(hpa.key, describe_bug(error))
    if not is_detailed:
        return HpaDetails(hpa.key, sync.explained.summary)
    details = build_details(snapshot, hpa, sync)
    if not any(item.severity == "problem" for item in findings):
        details.events = list_warning_events(snapshot, hpa)
    return details


async def _add_changes(details: HpaDetails, session: Session, snapshot: Snapshot, hpa: HorizontalPodAutoscaler) -> None:
    workload = snapshot.workloads[get_target_key(hpa)]
    now_ns = snapshot.now_ns or 0
    entries: Sequence[HistoryEntry] = ()
    if session.controller and hpa.key in snapshot.recorded:
        query = HistoryQuery(since=now_ns // NS_PER_MS - _HISTORY_MS)
        with suppress(UnreachableError, ResponseError):  # The Events have the rescales too.
            records = await read_records(session.controller, HpaName.from_key(hpa.key), query.select_syncs())
            entries = HpaHistory(records, workload.rescales, "").query_unfolded(query, now_ns).entries

    details.changes = await read_changes(session.cluster, hpa, workload, entries)
    for metric in details.metrics:
        add_values(details.changes, metric)
    await add_spec_change(details.changes, session.cluster, hpa)
    if recorded := snapshot.recorded.get(hpa.key):
        for change in details.changes:
            change.is_later = (change.at_ms or 0) > recorded.logged[-1].at_ms
