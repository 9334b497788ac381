"""The report about one HPA."""

from collections.abc import Iterator, Sequence

import msgspec
from msgspec.structs import replace

from controller.api.objects import HorizontalPodAutoscaler
from controller.api.spec import Autoscaler
from controller.recorder.status import summarize_status
from kubectl_hpa.diagnosis.codes import Trait
from kubectl_hpa.diagnosis.details import HpaDetails
from kubectl_hpa.diagnosis.diagnose import diagnose
from kubectl_hpa.diagnosis.estimate import EstimatedHpa, describe_drift
from kubectl_hpa.diagnosis.finding import Finding
from kubectl_hpa.diagnosis.prometheus import has_failing_metric
from kubectl_hpa.diagnosis.snapshot import Snapshot
from kubectl_hpa.explain.model import SyncReport
from kubectl_hpa.explain.sync_report import Depth, report_status, report_sync, report_undecided
from kubectl_hpa.report.evidence import build_details


class HpaReport(msgspec.Struct, frozen=True):
    """The content that `explain`, `doctor` and the dashboard show for an HPA.

    Attributes:
        sync: The headline, the findings with their fixes, and the calculation.
        notes: Where the facts come from if not from hpa-controller's own sync, and what could not be read.
        evidence: What the values are made of, if a metric fails.
    """

    sync: SyncReport
    notes: tuple[str, ...] = ()
    evidence: HpaDetails | None = None


def diagnose_named(snapshot: Snapshot, depth: Depth = Depth.ALTERNATIVES) -> HpaReport:
    """Run the rules, and report about the one HPA that a snapshot selects."""
    [hpa] = snapshot.selected
    return build_report(snapshot, hpa, diagnose(snapshot), depth)


def build_report(
    snapshot: Snapshot, hpa: HorizontalPodAutoscaler, findings: Sequence[Finding], depth: Depth
) -> HpaReport:
    """Report about an HPA, given the findings that concern it."""
    causes = [item for item in findings if Trait.ABOUT_INSTALLATION not in item.code.traits]
    causes.sort(key=lambda finding: finding.rank)
    sync = _explain(snapshot, hpa, causes, depth)
    sync = replace(sync, explained=sync.explained.for_user(snapshot.permissions))

    evidence = build_details(snapshot, hpa, sync) if has_failing_metric(snapshot, hpa) else None
    notes = dict.fromkeys(filter(None, _list_notes(snapshot, hpa.key)))
    return HpaReport(sync, tuple(notes), evidence)


def _explain(snapshot: Snapshot, hpa: HorizontalPodAutoscaler, causes: Sequence[Finding], depth: Depth) -> SyncReport:
    now_ns = snapshot.now_ns or 0
    if hpa.problem is not None:
        return report_undecided(
            "the HPA exceeds a limit" if hpa.exceeds_limit else "the HPA cannot be decoded", causes, now_ns
        )
    if recorded := snapshot.recorded.get(hpa.key):
        return report_sync(recorded.logged[-1], causes, depth)

    estimated = snapshot.estimates.get(hpa.key)
    if estimated is None:
        autoscaler = Autoscaler(hpa.namespace, hpa.name, hpa.spec)
        estimated = EstimatedHpa(autoscaler, summarize_status(autoscaler, hpa.status, now_ns))
    return report_status(estimated, hpa.status, causes, depth, now_ns)


def _list_notes(snapshot: Snapshot, key: str) -> Iterator[str]:
    yield from snapshot.notes
    if estimated := snapshot.estimates.get(key):
        if key in snapshot.foreign or estimated.shadow is not None:
            yield "hpa-controller does not scale this HPA, so this comes from its status"
        elif snapshot.from_apis is not None:  # hpa-controller has responded.
            yield "hpa-controller has no recent sync of this HPA, so this comes from its status"
        yield describe_drift(estimated)

    yield from snapshot.gaps.get(key, {}).values()
    yield from snapshot.skipped
    if review := snapshot.reviews.get(key):
        yield review.skipped
