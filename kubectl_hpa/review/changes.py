"""List the recent changes of a replica count, by the HPA or by any other client, and of the HPA's spec."""

import math
import re
from bisect import insort
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import zip_longest
from typing import Any, Final

from controller.api.events import COMBINED_PREFIX, PostedEvent
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.observed import Scale
from controller.kube.errors import ApiError
from controller.recorder.state import NS_PER_MS
from kubectl_hpa.client.prometheus import ClusterAccess
from kubectl_hpa.client.reader import ClusterReader
from kubectl_hpa.diagnosis import keda
from kubectl_hpa.diagnosis.details import MetricDetails, ReplicaChange
from kubectl_hpa.diagnosis.reports import get_field, get_time_ns
from kubectl_hpa.diagnosis.snapshot import Workload, get_target_key
from kubectl_hpa.explain.history import merge_events
from kubectl_hpa.explain.model import HistoryEntry
from kubectl_hpa.text.formatting import format_number

_CHANGES_MAX: Final = 5
_SAME_CHANGE_MS: Final = 30_000
"""Two records of the same count that are at most this far apart describe one change."""

_EFFECT_S: Final = 60
"""The time after a change at which its effect is read. Much later, a value would show the load and not the change."""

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


async def read_changes(
    cluster: ClusterAccess, hpa: HorizontalPodAutoscaler, workload: Workload, entries: Sequence[HistoryEntry] = ()
) -> list[ReplicaChange]:
    """Read the Events for `list_changes`. Without `entries` from the sync log, the HPA's Events are its history."""
    reader = ClusterReader(cluster.client, hpa.namespace)
    _, kind, _, name = get_target_key(hpa)
    events, _ = await reader.read_events(name, kind)  # The snapshot already reports Events that cannot be listed.
    if owner := keda.get_owner_name(workload.hpa_metadata or {}):
        keda_events, _ = await reader.read_events(owner, keda.KIND)
        events += keda_events
    return list_changes(entries or merge_events((), workload.rescales), events, workload)


def list_changes(
    entries: Sequence[HistoryEntry], events: Sequence[PostedEvent], workload: Workload
) -> list[ReplicaChange]:
    """Return the last changes after the target's creation, oldest first.

    Args:
        entries: The HPA's history from the sync log and from Events, oldest first.
        events: The Events of the target and of the HPA's ScaledObject.
        workload: The target, with its field manager.
    """
    # Events outlive their objects, and are found by name. Older ones are about a deleted namesake.
    hpa_created_ns = get_time_ns(workload.hpa_metadata or {}, "creationTimestamp")
    since_ms = max(hpa_created_ns, workload.created_ns) // NS_PER_MS
    events = [event for event in events if event.last_ns >= workload.created_ns]

    changes = _read_history([entry for entry in entries if entry.at_ms >= since_ms])
    _merge(changes, list(_read_keda_events(events)))
    _merge(changes, list(_read_replica_set_events(events)))
    changes = _fold_rollouts(sorted(changes, key=_get_order))
    starts_with_creation = bool(changes) and _is_creation(changes[0], workload)
    _add_field_manager(changes, workload)
    if starts_with_creation:
        del changes[0]
    return changes[-_CHANGES_MAX:]


def _get_order(change: ReplicaChange) -> float:
    """Return a change's time. Only the change to the present count can lack one."""
    return math.inf if change.at_ms is None else change.at_ms


def _is_creation(change: ReplicaChange, workload: Workload) -> bool:
    """Return whether a change only gave a new target its first pods."""
    age_ms = _get_order(change) - workload.created_ns // NS_PER_MS
    return not change.actor and not change.old and age_ms <= _SAME_CHANGE_MS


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
        if not change.actor:  # A sync notices another client's change up to one period late.
            change.at_ms = same.at_ms
        if same.actor == "KEDA":
            change.actor = same.actor
            change.reason = same.reason
    changes += others


def _read_history(entries: Sequence[HistoryEntry]) -> list[ReplicaChange]:
    changes: list[ReplicaChange] = []
    for entry in entries:
        if changes and entry.value and (entry.metric, entry.replicas) == (changes[-1].metric, changes[-1].new):
            _keep_better_effect(changes[-1], entry.last_ms, entry.current)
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
    if workload.is_as_created or not workload.writer or not isinstance(workload.scale, Scale):
        return
    reason = "owns the replica count"
    last = next((change for change in reversed(changes) if change.new is not None), None)
    if last is None or last.new != workload.scale.replicas:
        changes.append(ReplicaChange(None, None, workload.scale.replicas, workload.writer, reason))
    elif not last.actor:
        last.actor = workload.writer
        last.reason = reason


async def add_spec_change(changes: list[ReplicaChange], cluster: ClusterAccess, hpa: HorizontalPodAutoscaler) -> None:
    """Insert the last change of the HPA's spec. The decoded HPA has no managedFields, so this reads it again."""
    path = ("apis", "autoscaling", "v2", "namespaces", hpa.namespace, "horizontalpodautoscalers", hpa.name)
    with suppress(ApiError):  # The HPA may have been deleted since it was listed.
        if change := find_spec_change(await cluster.get(*path)):
            insort(changes, change, key=_get_order)


def find_spec_change(hpa: Mapping[str, Any]) -> ReplicaChange | None:
    """Return the last write by a field manager of an HPA's spec, or None if there was none after its creation."""
    entries = get_field(hpa, "metadata.managedFields", list)
    owners = [entry for entry in entries if get_field(entry, "fieldsV1.f:spec", dict)]
    last: Any = max(owners, key=lambda entry: get_time_ns(entry, "time"), default={})
    written_ns = get_time_ns(last, "time")
    if written_ns <= get_time_ns(hpa, "metadata.creationTimestamp"):
        return None

    reason = "changed the HPA"  # A manager has one time for all its fields, so the spec itself may be older.
    return ReplicaChange(written_ns // NS_PER_MS, None, None, get_field(last, "manager", str), reason)


def list_instants_s(changes: Sequence[ReplicaChange]) -> tuple[float, ...]:
    """Return the Unix times at which `add_values` needs the exact value of a query."""
    return tuple(_get_instant_s(change.at_ms) for change in changes if change.at_ms is not None)


def _get_instant_s(at_ms: int) -> int:
    """Return the end of a change's second. An Event's time is truncated, so it can precede the deciding scrape."""
    return at_ms // 1000 + 1


def add_values(changes: Sequence[ReplicaChange], metric: MetricDetails) -> None:
    """Take the values that the sync log lacks from the recent values of a metric's query."""
    if not metric.queries:
        return
    values = {at_s: format_number(value, metric.resource) for at_s, value in metric.queries[0].history}
    for change, following in zip_longest(changes, changes[1:]):
        if change.metric or change.at_ms is None:
            continue
        start_s = _get_instant_s(change.at_ms)
        change.before = values.get(start_s, "")

        # A next change without a time may have come at once.
        end_ms = (following.at_ms or 0) if following else math.inf
        for at_s, value in values.items():
            if start_s < at_s <= end_ms / 1000:
                _keep_better_effect(change, at_s * 1000, value)
        if change.before or change.after:
            change.metric = metric.name if metric.is_per_pod else f"the query result for {metric.name}"


def _keep_better_effect(change: ReplicaChange, at_ms: float, value: str) -> None:
    """Keep a value if it is the closest so far to `_EFFECT_S` after the change, and less than twice as late."""
    after_s = round((at_ms - _get_order(change)) / 1000)
    if abs(after_s - _EFFECT_S) < abs(change.after_s - _EFFECT_S):
        change.after = value
        change.after_s = after_s
