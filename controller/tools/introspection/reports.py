"""Describe what the controller that scales an HPA did.

For hpa-controller, that is its own sync. For another controller, it is the HPA's status. An *estimate*, which is one
sync without extensions, history or writes, then adds the samples and the arithmetic, unless it contradicts the status.
"""

from collections.abc import Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from controller.algorithm.decision import conclude, decide
from controller.algorithm.history import History
from controller.algorithm.record import SyncInputs, SyncRecord
from controller.algorithm.replica_calculator.pods import get_ready_pods_count
from controller.api.events import PostedEvent
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.observed import Observation, ReadFailure
from controller.api.spec import Autoscaler
from controller.api.status import Status
from controller.reconciler.status_throttle import is_minor_change
from controller.tools.diagnosis.rules import diagnose_hpa
from controller.tools.diagnosis.snapshot import UNKNOWN_WORKLOAD, DecidedSync, Evidence, Workload
from controller.tools.explain.metrics import explain_queries
from controller.tools.explain.report import build_entry, explain_sync, to_json_value
from controller.tools.explain.response import SyncReport
from controller.tools.explain.status import Facts, explain_status
from controller.tools.formatting import format_metric_statuses, metric_name
from controller.tools.introspection.observers.sync_log import LoggedSync
from controller.tools.reasons import format_reasons
from controller.tools.shadow import has_other_values
from controller.tools.status import drop_extension_conditions, summarize_status
from controller.tools.summary import HpaState, is_left_to_others, summarize
from controller.util.timestamps import Now, format_rfc3339_ms

NO_CONTROLLER: Final = "no controller"
"""The reason that the estimate for an HPA without a status is not applied."""

_NO_HISTORY: Final = History(recommendations=())
"""Unlike `History()`, this does not invent a recommendation for the current count."""


_NOT_SYNCED: Final = "no HPA controller has written the status yet"


class LocalHpa(msgspec.Struct, frozen=True):
    """The reported and the calculated state of one decodable HPA.

    Attributes:
        autoscaler: The HPA, without the extensions that its controller ignores.
        reported: The state in the status, or None if no controller has written one.
        attempt: The estimate's sync, or None if its inputs are missing. It may contradict the status.
        unread: The names of the inputs that this command could not read. That is no fault of the HPA.
        is_denied: Whether the user's permissions were the reason.
    """

    autoscaler: Autoscaler
    reported: HpaState | None
    attempt: SyncRecord | None = None
    unread: tuple[str, ...] = ()
    is_denied: bool = False

    @property
    def estimate(self) -> SyncRecord | None:
        """The attempt, if nothing failed in it but what also failed in the cluster."""
        if self.attempt is None:
            return None
        if self.unread and any(isinstance(item, ReadFailure) for item in self.attempt.observation.readings):
            return None
        if self.reported is not None and _list_failures(summarize(self.attempt)) != _list_failures(self.reported):
            return None
        return self.attempt

    @property
    def state(self) -> HpaState | None:
        """The state in the status, or else the estimate's, or None."""
        estimate = self.estimate
        if estimate is None:
            return self.reported
        estimated = summarize(estimate)
        if self.reported is None:
            return replace(estimated, not_written=NO_CONTROLLER)
        # The status has no pods and no timestamps.
        point = replace(self.reported.point, ready=estimated.point.ready)
        return replace(self.reported, point=point, data_age_s=estimated.data_age_s)


def _list_failures(state: HpaState) -> tuple[bool, set[str]]:
    """Return whether the target failed, and the names of the metrics that did."""
    return state.limited_by == "error", {metric.name for metric in state.point.metrics if metric.value is None}


def attempt_sync(autoscaler: Autoscaler, observation: Observation, now: Now) -> SyncRecord:
    """Decide from an observation alone."""
    status = observation.status
    decision = decide(autoscaler, observation, _NO_HISTORY, now)
    result = conclude(autoscaler, status, decision, None, now)
    hpa = HorizontalPodAutoscaler(
        autoscaler.namespace, autoscaler.name, "", "", autoscaler.spec, status, generation=autoscaler.generation
    )
    return SyncRecord(hpa, observation, _NO_HISTORY, now, decision, None, result, now, settings=autoscaler.settings)


def describe_foreign(inputs: SyncInputs, warnings: Sequence[PostedEvent] = ()) -> LocalHpa:
    """Describe an HPA that another controller scales, from the inputs of a sync and the HPA's Warning events."""
    autoscaler = inputs.autoscaler.without_extensions()
    status = drop_extension_conditions(inputs.observation.status)
    local = LocalHpa(autoscaler, summarize_status(autoscaler, status, inputs.now.wall_ns, warnings))
    if inputs.autoscaler.is_legacy:  # That algorithm reads other metrics.
        return local

    attempt = attempt_sync(autoscaler, replace(inputs.observation, status=status), inputs.now)
    # The other controller may get its metrics from an adapter with other rules.
    has_own_source = any(reading.origin for reading in inputs.observation.readings)
    if has_own_source and has_other_values(status, attempt.result.status):
        return local
    return replace(local, attempt=attempt)


def replay_for_diagnosis(sync: LoggedSync) -> DecidedSync | None:
    """Return the sync that the rules may examine, or None if it says nothing about the controller that scales."""
    if not is_left_to_others(sync.blocked):
        return DecidedSync(sync.inputs)
    estimate = describe_foreign(sync.inputs).estimate
    return None if estimate is None else DecidedSync(estimate.inputs)


def summarize_foreign(inputs: SyncInputs) -> HpaState | None:
    """Return the state in the status that a sync saw, with its ready pods, or None if the status is empty."""
    status = drop_extension_conditions(inputs.observation.status)
    state = summarize_status(inputs.autoscaler.without_extensions(), status, inputs.now.wall_ns)
    if state is None or not inputs.observation.pods:
        return state
    return replace(state, point=replace(state.point, ready=get_ready_pods_count(inputs.observation.pods)))


def list_source_notes(sync: LoggedSync) -> list[str]:
    """Say where the report of a sync comes from, unless it is hpa-controller's own decision."""
    if not is_left_to_others(sync.blocked):
        return []
    note = "hpa-controller does not scale this HPA, so this comes from its status"
    return list(filter(None, (note, describe_drift(describe_foreign(sync.inputs)))))


def build_report(
    sync: LoggedSync,
    *,
    detailed: bool,
    search: bool,
    workload: Workload = UNKNOWN_WORKLOAD,
    earlier: Sequence[DecidedSync] = (),
    older: Sequence[DecidedSync] = (),
    not_written: str = "",
) -> SyncReport:
    """Replay a sync and explain it, or else the status if another controller scales the HPA.

    `detailed` includes the raw inputs and results. `search` also finds the changes that would alter the decision,
    which is slow for many pods. See `explain_sync` for the other arguments.
    """
    if is_left_to_others(sync.blocked):
        return _build_foreign_report(sync.inputs, workload, detailed=detailed, search=search)

    decision, result = sync.replay()
    report = SyncReport(
        time=format_rfc3339_ms(sync.inputs.now.wall_ns),
        replicas=decision.replicas,
        desired=decision.desired,
        scaled_to=result.scaled_to,
        why=format_reasons(decision),
        explained=explain_sync(
            sync.inputs, sync.write, not_written, search=search, workload=workload, earlier=earlier, older=older
        ),
        entry=build_entry(sync.inputs, decision, sync.write),
    )
    if not detailed:
        return report
    return msgspec.structs.replace(
        report,
        spec=to_json_value(sync.inputs.autoscaler.spec, sync.inputs.now),
        observation=to_json_value(sync.inputs.observation, sync.inputs.now),
        history=to_json_value(sync.inputs.history, sync.inputs.now),
        decision=to_json_value(decision, sync.inputs.now),
        conclusion=to_json_value(result, sync.inputs.now),
    )


def _build_foreign_report(inputs: SyncInputs, workload: Workload, *, detailed: bool, search: bool) -> SyncReport:
    """Explain the status that a sync saw, and add the queries that the sync sent."""
    local = describe_foreign(inputs, workload.hpa_warnings)
    status = drop_extension_conditions(inputs.observation.status)
    report = build_status_report(local, status, workload, inputs.now.wall_ns, detailed=detailed, search=search)
    if report.explained is None:
        return report

    readings = zip(inputs.autoscaler.metrics, inputs.observation.readings, strict=False)
    queries = {metric_name(metric): explain_queries(reading) for metric, reading in readings}
    metrics = (replace(item, queries=item.queries or queries.get(item.name, ())) for item in report.explained.metrics)
    return replace(report, explained=replace(report.explained, metrics=tuple(metrics)))


def build_status_report(
    local: LocalHpa,
    status: Status,
    workload: Workload,
    now_ns: int,
    *,
    detailed: bool,
    search: bool = True,
) -> SyncReport:
    """Explain a status. `detailed` and `search` are as in `build_report`."""
    estimate = local.estimate
    state = local.reported
    time = format_rfc3339_ms(now_ns)
    estimated = None
    if estimate is not None:
        not_written = _NOT_SYNCED if state is None else ""
        logged = LoggedSync.from_record(estimate)
        estimated = build_report(logged, detailed=detailed, search=search, workload=workload, not_written=not_written)
    if state is None:
        return estimated or SyncReport(time, None, None, None, f"No decision: {_NOT_SYNCED}.")

    sync = None if estimate is None else DecidedSync(estimate.inputs)
    causes = diagnose_hpa(Evidence(local.autoscaler, status=status, workload=workload, sync=sync, now_ns=now_ns))
    calculation = estimated.explained if estimated else None
    has_inputs = estimate is not None and _has_inputs_of_status(estimate)
    agrees = estimate is not None and not state.not_written and _agrees(summarize(estimate), state)
    explained = explain_status(
        Facts(local.autoscaler, status, state),
        causes,
        arithmetic=calculation.metrics if calculation and has_inputs else (),
        agreeing=calculation if agrees else None,
    )
    point = state.point
    if estimated is not None and agrees:
        return replace(estimated, scaled_to=point.scaled_to, explained=explained, entry=None)
    return SyncReport(time, point.current, point.desired, point.scaled_to, explained.summary, explained=explained)


def _agrees(estimated: HpaState, reported: HpaState) -> bool:
    outcomes = {(state.point.current, state.point.desired, state.limited_by) for state in (estimated, reported)}
    return len(outcomes) == 1


def _has_inputs_of_status(sync: SyncRecord) -> bool:
    """Return whether a sync saw the replicas of the stored status, and nearly its metric values."""
    stored = sync.autoscaler.status
    metrics = sync.result.status.metrics
    has_same_values = metrics == stored.metrics or is_minor_change(sync.autoscaler, replace(stored, metrics=metrics))
    return sync.decision.replicas == stored.replicas_current and has_same_values


def describe_drift(local: LocalHpa) -> str:
    """Give the present values if the status is behind them, as it is for good once no controller runs."""
    estimate = local.estimate
    if estimate is None or local.reported is None or local.unread or not estimate.decision.rescales:
        return ""
    if estimate.decision.replicas != local.reported.point.current or _has_inputs_of_status(estimate):
        return ""
    return f"the status does not show the present values yet: {format_metric_statuses(estimate.decision.metrics)}"
