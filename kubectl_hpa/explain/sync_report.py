"""Build the `SyncReport` of a recorded sync or of an HPA's status."""

import enum
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from controller.algorithm.record import SyncInputs
from controller.api.display import metric_name
from controller.api.status import Status
from controller.recorder.reasons import format_reasons
from controller.recorder.records import LoggedSync
from controller.recorder.state import HpaState, summarize
from controller.util.timestamps import format_rfc3339_ms
from kubectl_hpa.diagnosis.estimate import EstimatedHpa, has_inputs_of_status
from kubectl_hpa.diagnosis.finding import Finding, ReportedFinding
from kubectl_hpa.explain.entries import describe_logged
from kubectl_hpa.explain.metrics import explain_metrics, explain_queries
from kubectl_hpa.explain.model import Explanation, MetricExplanation, RequestCounts, SyncReport
from kubectl_hpa.explain.raw import to_json_value
from kubectl_hpa.explain.status import Facts, explain_status
from kubectl_hpa.explain.sync import explain_sync

_NOT_SYNCED: Final = "no HPA controller has written the status yet"


class Depth(enum.IntEnum):
    """The level of detail in a sync's explanation. Each level includes the levels before it."""

    CALCULATION = enum.auto()
    ALTERNATIVES = enum.auto()
    """The changes that would alter the decision. Finding them is slow for many pods."""
    RAW = enum.auto()
    """The algorithm's inputs and results."""


def report_sync(sync: LoggedSync, causes: Sequence[Finding], depth: Depth, not_written: str = "") -> SyncReport:
    """Replay a sync and explain it. `causes` and `not_written` are as in `explain_sync`."""
    decision, result = sync.replay()
    report = SyncReport(
        time=format_rfc3339_ms(sync.inputs.now.wall_ns),
        replicas=decision.replicas,
        desired=decision.desired,
        scaled_to=result.scaled_to,
        why=format_reasons(decision),
        explained=explain_sync(sync.inputs, sync.write, not_written, search=depth >= Depth.ALTERNATIVES, causes=causes),
        entry=describe_logged(sync),
    )
    return add_raw(report, sync) if depth >= Depth.RAW else report


def add_raw(report: SyncReport, sync: LoggedSync) -> SyncReport:
    """Add the algorithm's inputs and results."""
    inputs = sync.inputs
    decision, result = sync.replay()
    return replace(
        report,
        spec=to_json_value(inputs.autoscaler.spec, inputs.now),
        observation=to_json_value(inputs.observation, inputs.now),
        history=to_json_value(inputs.history, inputs.now),
        decision=to_json_value(decision, inputs.now),
        conclusion=to_json_value(result, inputs.now),
    )


def report_status(
    hpa: EstimatedHpa, status: Status, causes: Sequence[Finding], depth: Depth, now_ns: int
) -> SyncReport:
    """Explain a status, with as much of its estimate as agrees with it."""
    estimate = hpa.estimate
    state = hpa.reported
    if state is None:
        if estimate is None:
            return report_undecided(_NOT_SYNCED, causes, now_ns)
        return report_sync(LoggedSync.from_record(estimate), causes, depth, _NOT_SYNCED)

    arithmetic: Sequence[MetricExplanation] = ()
    agreeing = None
    if estimate is not None:
        if has_inputs_of_status(estimate):
            arithmetic = explain_metrics(estimate.inputs, estimate.decision)
        if _agrees(summarize(estimate), state):
            agreeing = report_sync(LoggedSync.from_record(estimate), causes, depth)

    facts = Facts(hpa.autoscaler, status, state)
    explained = explain_status(facts, causes, arithmetic, agreeing.explained if agreeing else None)
    if hpa.shadow is not None:
        explained = _add_queries(explained, hpa.shadow)

    point = state.point
    if agreeing is not None:
        return replace(agreeing, scaled_to=point.scaled_to, explained=explained, entry=None)
    return SyncReport(
        format_rfc3339_ms(now_ns), point.current, point.desired, point.scaled_to, explained.summary, explained
    )


def report_undecided(reason: str, causes: Sequence[Finding], now_ns: int) -> SyncReport:
    """Report an HPA about which no decision is known."""
    explained = Explanation(
        summary=f"No decision: {reason}.",
        reason=reason,
        causes=tuple(map(ReportedFinding.from_finding, causes)),
        not_written="",
        alternatives=(),
        alternatives_complete=False,
        metrics=(),
        windows=(),
        requests=RequestCounts(0, 0, 0, 0),
        is_from_status=True,
    )
    return SyncReport(format_rfc3339_ms(now_ns), None, None, None, explained.summary, explained)


def _add_queries(explained: Explanation, shadow: SyncInputs) -> Explanation:
    """Add the queries that hpa-controller sent, because a status has none."""
    readings = zip(shadow.autoscaler.metrics, shadow.observation.readings, strict=False)
    queries = {metric_name(metric): explain_queries(reading) for metric, reading in readings}
    metrics = (replace(item, queries=item.queries or queries.get(item.name, ())) for item in explained.metrics)
    return replace(explained, metrics=tuple(metrics))


def _agrees(estimated: HpaState, reported: HpaState) -> bool:
    outcomes = {(state.point.current, state.point.desired, state.limited_by) for state in (estimated, reported)}
    return len(outcomes) == 1
