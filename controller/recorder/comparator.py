"""Comparison of another controller's status writes with this controller's decisions."""

from collections import Counter, deque
from typing import Final

import msgspec
import structlog
from msgspec.structs import replace

from controller.algorithm.history import History
from controller.algorithm.record import ForeignWrite, SyncInputs, SyncRecord
from controller.api.metrics_apis import METRICS_APIS
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.spec import get_source_name
from controller.api.status import Status
from controller.recorder.comparison import (
    Difference,
    Kind,
    StatusComparison,
    compare_status,
    diff_statuses,
    diff_stored_status,
    fail_alike,
    get_lookback_ns,
    has_failed_metric,
    has_other_values,
    have_same_inputs,
)
from controller.recorder.decisive import find_error
from controller.recorder.reasons import format_reasons
from controller.recorder.samples import get_values_milli
from controller.util.timestamps import NANOSECONDS, format_rfc3339_ms

DISAGREEMENTS_MAX: Final = 200
"""Number of disagreements kept for `/shadow`."""

SYNCS_AFTER: Final = 2
"""Number of syncs after a foreign write that may reproduce its inputs: one immediately, one a period later."""

STABLE_SYNCS: Final = 3
"""Number of syncs with unchanged inputs after which a missing status update counts as a disagreement."""

_NOT_SYNCED: Final = "not compared yet: hpa-controller has just started, or the HPA is new; try again in a minute"

_log = structlog.get_logger(__name__)


class _Pending(msgspec.Struct):
    """A foreign write awaiting comparison, and the number of `syncs` since it was seen.

    `history` is the history before the write's own scale event was added, or None if the HPA had not been synced.
    """

    write: ForeignWrite
    history: History | None
    candidates: list[SyncInputs]
    syncs: int = 0


class _State(msgspec.Struct):
    """The comparison state of one HPA.

    Attributes:
        uid: The HPA's UID.
        since_ns: Monotonic start of continuous observation, or None if the HPA was observed since its creation.
        last: The latest sync.
        stable_since_ns: Monotonic time at which the inputs or the stored status last changed.
        stable_syncs: Number of syncs since then.
        is_reported: Whether a missing status update was reported since then.
        differing_syncs: Number of consecutive syncs whose replicas or values differed from the stored status.
    """

    uid: str
    since_ns: int | None
    last: SyncRecord
    stable_since_ns: int
    stable_syncs: int = 0
    is_reported: bool = False
    differing_syncs: int = 0


class ShadowComparator:
    """Compares each foreign status write with the read-only syncs just before and after it.

    Attributes:
        counts: Number of comparisons by outcome.
        by_key: The same counts per HPA.
        replica_differences: Number of comparisons with different desired replicas, per HPA, except those that an
            extension caused.
        latest: The most recent disagreements, oldest first.
    """

    def __init__(self, *, period_s: float) -> None:
        self._period_ns = round(period_s * NANOSECONDS)
        self._states: dict[str, _State] = {}
        self._pending: dict[str, _Pending] = {}
        self._deleted_ns: dict[str, int] = {}
        self._written: set[str] = set()
        self._last_write = ("", 0)
        self.counts: Counter[Kind] = Counter()
        self.by_key: dict[str, Counter[Kind]] = {}
        self.replica_differences: Counter[str] = Counter()
        self.replica_differences_total = 0  # Like `counts`, this includes deleted HPAs.
        self.latest: deque[Difference] = deque(maxlen=DISAGREEMENTS_MAX)

    def on_foreign_write(self, autoscaler: HorizontalPodAutoscaler, write: ForeignWrite) -> None:
        """Start comparing a foreign write, after finishing any pending comparison for the HPA."""
        key = autoscaler.key
        self._last_write = (write.manager, write.seen_ns)
        earlier = self._pending.pop(key, None)
        state = self._states.get(key)
        if earlier is not None and earlier.candidates:
            self._compare(key, earlier, final=True)
        if state is None:
            self._pending[key] = _Pending(write, None, [])
        else:
            before = replace(state.last.inputs, history=state.last.history)
            self._pending[key] = _Pending(write, state.last.result.history, [before])

    def on_change(self, old: HorizontalPodAutoscaler | None, new: HorizontalPodAutoscaler | None) -> None:
        """Drop the state of a deleted or recreated HPA."""
        if old is not None and not old.same_uid(new):
            state = self._states.get(old.key)
            self._forget(old.key)
            self._written.discard(old.key)
            self.by_key.pop(old.key, None)
            self.replica_differences.pop(old.key, None)
            if new is None and state is not None:
                self._deleted_ns[old.key] = state.last.now.monotonic_ns

    def __call__(self, sync: SyncRecord) -> None:
        """Compare a sync with the pending foreign write. Syncs that were allowed to write are not compared."""
        key = sync.autoscaler.key
        if sync.blocked is None:
            self._forget(key)
            self._written.add(key)
            return
        self._written.discard(key)
        state = self._states.get(key)
        if state is None or state.uid != sync.autoscaler.uid:
            self._states[key] = _State(
                sync.autoscaler.uid, self._get_observation_start_ns(sync), sync, sync.now.monotonic_ns
            )
        else:
            self._check_missing_update(state, sync)
            state.last = sync
            state.differing_syncs = state.differing_syncs + 1 if _differs(sync) else 0
        pending = self._pending.get(key)
        if pending is None:
            return
        pending.candidates.append(replace(sync.inputs, history=pending.history or sync.history))
        pending.syncs += 1
        if self._compare(key, pending, final=pending.syncs >= SYNCS_AFTER):
            del self._pending[key]

    def find_objection(self, hpa: HorizontalPodAutoscaler) -> str | None:
        """Return why the controllers are not known to agree on an HPA now, or "". Return None if this one scales it."""
        if hpa.key in self._written:
            return None
        if (state := self._states.get(hpa.key)) is None:
            return f"not compared: {hpa.problem}" if hpa.problem else _NOT_SYNCED
        decision = state.last.decision
        counts = self.by_key.get(hpa.key, Counter())
        error = find_error(decision, None)
        is_different = state.is_reported or state.differing_syncs >= STABLE_SYNCS
        objections = (
            (error, f"hpa-controller fails: {error}"),
            (decision.evaluation is None, f"not compared, because no metric was read: {decision.path.value}"),
            (has_failed_metric(hpa.status), "the other controller cannot read a metric"),
            (not hpa.foreign_writes, "not compared, because no other controller has written its status"),
            (counts["logic"], "the controllers decided differently on the same data"),
            (is_different, "the replicas or the metric values have differed for several syncs"),
            (not counts["agree"] and _differs(state.last), "not compared yet"),
        )
        return next((text for applies, text in objections if applies), "")

    def fails_under_both(self, hpa: HorizontalPodAutoscaler) -> bool:
        """Return whether an HPA's only obstacle to a comparison is a failure that both controllers have."""
        state = self._states.get(hpa.key)
        if state is None or not hpa.foreign_writes or self.by_key.get(hpa.key, Counter())["logic"]:
            return False
        return bool(find_error(state.last.decision, None)) and fail_alike(hpa.status, state.last.result.status)

    def list_api_metrics(self, hpa: HorizontalPodAutoscaler) -> dict[str, str]:
        """Return the family of each metric that the last compared sync read from a metrics API, by metric name."""
        if (state := self._states.get(hpa.key)) is None:
            return {}
        pairs = zip(state.last.inputs.autoscaler.metrics, state.last.observation.readings, strict=False)
        metrics = [metric for metric, reading in pairs if not reading.origin and get_values_milli(reading, metric)]
        return {
            get_source_name(item): api.family for item in metrics for api in METRICS_APIS if api.is_used_by((item,))
        }

    def _get_observation_start_ns(self, sync: SyncRecord) -> int | None:
        """Return the time from which an HPA's history is known, or None if it has no earlier history."""
        now_ns = sync.now.monotonic_ns
        horizon_ns = 2 * self._period_ns
        self._deleted_ns = {key: at_ns for key, at_ns in self._deleted_ns.items() if now_ns - at_ns < horizon_ns}
        # Upstream keys its history by name, so a quickly recreated HPA inherits the old history.
        is_new = not sync.autoscaler.status.conditions and sync.autoscaler.key not in self._deleted_ns
        return None if is_new else now_ns

    def _check_missing_update(self, state: _State, sync: SyncRecord) -> None:
        """Report a status that the other controller leaves outdated although it is active and the inputs are stable."""
        before = replace(state.last.inputs, history=state.last.history)
        now = replace(sync.inputs, history=sync.history)
        fields = diff_statuses(sync.autoscaler.status, sync.result.status)
        if fields and now != now.without_extensions():
            fields = diff_stored_status(sync.autoscaler.status, now)
        if not fields or sync.autoscaler.status != state.last.autoscaler.status or not have_same_inputs(before, now):
            state.stable_since_ns = sync.now.monotonic_ns
            state.stable_syncs = 0
            state.is_reported = False
            return
        state.stable_syncs += 1
        manager, last_write_ns = self._last_write
        is_active = last_write_ns - state.stable_since_ns > 2 * self._period_ns
        if (
            state.stable_syncs >= STABLE_SYNCS
            and is_active
            and not state.is_reported
            and self._has_full_history(state, now)
        ):
            state.is_reported = True
            comparison = StatusComparison(
                "logic", "the other controller did not update the status although the inputs were stable", fields
            )
            has_values = bool(sync.autoscaler.status.metrics) and not has_failed_metric(sync.autoscaler.status)
            if has_values and any(field.name == "currentMetrics" for field in fields):
                comparison = StatusComparison("input", "the controllers keep reading different values", fields)
            self._record(sync.autoscaler.key, manager, sync.now.wall_ns, comparison, sync.autoscaler.status, sync)

    def _has_full_history(self, state: _State | None, candidate: SyncInputs) -> bool:
        if state is None:
            return False
        if state.since_ns is None:
            return True
        return candidate.now.monotonic_ns - state.since_ns >= get_lookback_ns(candidate.autoscaler)

    def _forget(self, key: str) -> None:
        self._states.pop(key, None)
        self._pending.pop(key, None)

    def _compare(self, key: str, pending: _Pending, *, final: bool) -> bool:
        """Compare a write and record the outcome. Return False instead if it disagrees and `final` is False."""
        write = pending.write
        state = self._states.get(key)
        comparison = compare_status(
            write.before,
            write.after,
            pending.candidates,
            slack_ns=self._period_ns,
            has_full_history=self._has_full_history(state, pending.candidates[-1]),
            bracketed=pending.history is not None and len(pending.candidates) > 1,
        )
        if comparison.kind != "agree" and not final:
            return False
        at_ns = pending.candidates[-1].now.wall_ns
        self._record(key, write.manager, at_ns, comparison, write.after, None if state is None else state.last)
        return True

    def _record(
        self, key: str, manager: str, at_ns: int, comparison: StatusComparison, theirs: Status, ours: SyncRecord | None
    ) -> None:
        """Count a comparison at the wall-clock time `at_ns`. Keep and log it if the controllers disagree."""
        kind = comparison.kind
        reason = comparison.reason
        fields = comparison.fields
        self.counts[kind] += 1
        self.by_key.setdefault(key, Counter())[kind] += 1
        if kind == "agree":
            return
        if kind not in ("extension", "failed"):
            self.replica_differences[key] += comparison.replicas_differ
            self.replica_differences_total += comparison.replicas_differ
        messages = "; ".join(condition.message for condition in theirs.conditions if condition.message)
        reasons = "" if ours is None else format_reasons(ours.decision)
        self.latest.append(Difference(key, manager, format_rfc3339_ms(at_ns), reason, kind, fields, messages, reasons))
        write = _log.warning if kind == "logic" else _log.info
        write(
            "decision differs from another controller",
            hpa=key,
            writer=manager,
            difference=kind,
            because=reason,
            theirs_and_ours={field.name: f"{field.theirs} / {field.ours}" for field in fields},
        )


def _differs(sync: SyncRecord) -> bool:
    """Return whether the HPA's status disagrees with this sync's metric values, or its count without extensions."""
    stored = sync.autoscaler.status
    decision = sync.decision
    desired = decision.builtin_desired if decision.effects else decision.desired
    has_other_count = (
        desired is not None and desired != stored.replicas_desired and not sync.inputs.autoscaler.is_legacy
    )
    return has_other_count or (not decision.effects and has_other_values(stored, sync.result.status))
