"""List the recent changes of a replica count, by the HPA or by any other client."""

import math
import re
from collections.abc import Iterator, Sequence
from itertools import zip_longest
from typing import Final

from controller.api.events import COMBINED_PREFIX, PostedEvent
from controller.api.observed import Scale
from controller.tools.diagnosis.details import MetricDetails, ReplicaChange
from controller.tools.diagnosis.snapshot import Workload
from controller.tools.doctor.series import HISTORY_STEP_S
from controller.tools.explain.response import HistoryEntry
from controller.tools.formatting import format_number
from controller.tools.summary import NS_PER_MS

_CHANGES_MAX: Final = 5
_SAME_CHANGE_MS: Final = 30_000
"""Two records of the same count that are at most this far apart describe one change."""

_ROLLOUT_STEP_MS: Final = 300_000
"""If two ReplicaSets of a Deployment change within this time, a rollout is in progress."""

_SCALING: Final = re.compile(
    r"Scaled (?:up|down) replica set (?P<name>\S+)(?: from (?P<old>[0-9]{1,10}))? to (?P<new>[0-9]{1,10})"
    r"(?: from (?P<old_last>[0-9]{1,10}))?"
)
"""The Deployment controller's event. Older releases name the old count last, or not at all."""

_KEDA_REASONS: Final = {
    "KEDAScaleTargetActivated": "a trigger became active",
    "KEDAScaleTargetDeactivated": "no trigger was active",
}
_KEDA_COUNTS: Final = re.compile(r" from ([0-9]{1,10}) to ([0-9]{1,10})")
_LIMITS: Final = {
    "max": "limited by maxReplicas",
    "min": "limited by minReplicas",
    "rate": "limited by a scaling policy",
    "window": "limited by a stabilization window",
}
_UNEXPLAINED: Final = "no rescale of the HPA is recorded"


def list_changes(
    entries: Sequence[HistoryEntry], events: Sequence[PostedEvent], workload: Workload
) -> list[ReplicaChange]:
    """Return the last changes, oldest first.

    Args:
        entries: The HPA's history from the sync log and from Events, oldest first.
        events: The Events of the target and of the HPA's ScaledObject.
        workload: The target, with its field manager.
    """
    changes = _read_history(entries)
    _merge(changes, list(_read_keda_events(events)))
    _merge(changes, list(_read_replica_set_events(events)))
    changes = _fold_rollouts(sorted(changes, key=lambda change: change.at_ms or 0))
    _add_field_manager(changes, workload)
    return changes[-_CHANGES_MAX:]


def _merge(changes: list[ReplicaChange], others: list[ReplicaChange]) -> None:
    """Complete each change from the closest record of another source, and add that source's remaining records."""
    for change in changes:
        distances_ms = {
            index: abs((change.at_ms or 0) - (other.at_ms or 0))
            for index, other in enumerate(others)
            if other.new == change.new and (change.actor, other.actor) != ("HPA", "KEDA")
        }
        if min(distances_ms.values(), default=math.inf) > _SAME_CHANGE_MS:
            continue
        same = others.pop(min(distances_ms, key=distances_ms.__getitem__))
        if change.old is None and same.actor != "rollout":
            change.old = same.old
        if same.actor == "KEDA":
            change.actor = same.actor
            change.reason = same.reason
    changes += others


def _read_history(entries: Sequence[HistoryEntry]) -> list[ReplicaChange]:
    changes: list[ReplicaChange] = []
    for entry in entries:
        if changes and entry.value and (entry.metric, entry.replicas) == (changes[-1].metric, changes[-1].new):
            changes[-1].after = entry.current
        if entry.kind == "external":
            changes.append(ReplicaChange(entry.at_ms, entry.replicas, entry.desired, "", _UNEXPLAINED))
        elif entry.scaled_to is not None:
            direction = "above target" if entry.kind == "up" else "below target"
            reason = _LIMITS.get(entry.limit) or entry.note or direction
            changes.append(
                ReplicaChange(entry.at_ms, entry.replicas, entry.scaled_to, "HPA", reason, entry.metric, entry.current)
            )
    return changes


def _list_times_ms(event: PostedEvent) -> set[int]:
    """Return an Event's known times. A combined Event has only the message of its last occurrence."""
    is_combined = event.message.startswith(COMBINED_PREFIX)
    times_ns = [event.last_ns] if is_combined else [event.first_ns, event.last_ns]
    return {at_ns // NS_PER_MS for at_ns in times_ns if at_ns}


def _read_keda_events(events: Sequence[PostedEvent]) -> Iterator[ReplicaChange]:
    for event in events:
        counts = _KEDA_COUNTS.search(event.message)
        if counts and event.reason in _KEDA_REASONS:
            for at_ms in _list_times_ms(event):
                yield ReplicaChange(at_ms, int(counts[1]), int(counts[2]), "KEDA", _KEDA_REASONS[event.reason])


def _read_replica_set_events(events: Sequence[PostedEvent]) -> Iterator[ReplicaChange]:
    matches = [(event, _SCALING.search(event.message)) for event in events]
    steps = [(at_ms, step) for event, step in matches if step for at_ms in _list_times_ms(event)]
    steps.sort(key=lambda step: step[0])
    for index, (at_ms, step) in enumerate(steps):
        # A rollout starts with the last step before a second ReplicaSet changes. Earlier steps changed the count.
        up_to_next = steps[: index + 2]
        nearby = {other["name"] for other_ms, other in up_to_next if abs(other_ms - at_ms) <= _ROLLOUT_STEP_MS}
        old = step["old"] or step["old_last"]
        reason = "created or started" if old == "0" else _UNEXPLAINED
        actor = "rollout" if len(nearby) > 1 else ""
        yield ReplicaChange(at_ms, int(old) if old else None, int(step["new"]), actor, reason)


def _fold_rollouts(changes: Sequence[ReplicaChange]) -> list[ReplicaChange]:
    """Reduce consecutive steps of a rollout to one row. Their counts belong to single ReplicaSets."""
    folded: list[ReplicaChange] = []
    for change in changes:
        if change.actor != "rollout":
            folded.append(change)
        elif not folded or folded[-1].actor != "rollout":
            reason = f"one step took a ReplicaSet from {change.old or 0} to {change.new}"
            folded.append(ReplicaChange(change.at_ms, None, None, "rollout", reason))
    return folded


def _add_field_manager(changes: list[ReplicaChange], workload: Workload) -> None:
    """Attribute the present count to the manager that owns the field. The API server does not say when it wrote it."""
    if not workload.writer or not isinstance(workload.scale, Scale):
        return
    reason = "owns the replica count"
    last = next((change for change in reversed(changes) if change.new is not None), None)
    if last is None or last.new != workload.scale.replicas:
        changes.append(ReplicaChange(None, None, workload.scale.replicas, workload.writer, reason))
    elif not last.actor:
        last.actor = workload.writer
        last.reason = reason


def add_values(changes: Sequence[ReplicaChange], metric: MetricDetails) -> None:
    """Take the values that the sync log lacks from the recent values of a metric's query."""
    history = metric.queries[0].history if metric.queries else []

    def find_value(start_ms: float, end_ms: float) -> str:
        values = [value for at_s, value in history if start_ms < at_s * 1000 <= end_ms]
        return format_number(values[-1], metric.resource) if values else ""

    for change, following in zip_longest(changes, changes[1:]):
        if change.metric or change.at_ms is None:
            continue
        end_ms = (following.at_ms or 0) if following else math.inf
        change.before = find_value(change.at_ms - HISTORY_STEP_S * 1000, change.at_ms)
        change.after = find_value(change.at_ms, end_ms)
        if change.before or change.after:
            change.metric = metric.name if metric.is_per_pod else f"the query result for {metric.name}"
