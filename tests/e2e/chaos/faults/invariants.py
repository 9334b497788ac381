"""Safety and liveness invariants, checked against the API server's audit log.

fenced: A former leader does not write after its successor's first write. Earlier writes are harmless, because the
successor reads each scale from the API server before updating it.

fresh: A leader updates a scale only after reading it from the API server in its current term. Each process has a
unique holderIdentity, which distinguishes restarts under the same username.

watched: The controller writes only while its HPA and pod watches are open, with a grace period for in-flight syncs.

held: No HPA scales down while one of its metrics fails. Metric names are unique per HPA, which links reads to
writes.

resumed: After a fault, a leader is elected once the Lease expires and syncs every HPA within two periods.

flat: Memory, file descriptors and asyncio tasks do not grow across faults.
"""

from __future__ import annotations

import dataclasses
import datetime as dt
import itertools
from bisect import bisect_left
from http import HTTPStatus
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from tests.support.cluster.audit_rules import AuditedRequest

SCALED = "statefulsets/scale"
STATUS = "horizontalpodautoscalers/status"
LEASES = "leases"
GRACE_S = 2.0
"""The grace period for in-flight writes after a watch has closed."""


@dataclasses.dataclass(frozen=True)
class UserRequest:
    """A request and the user that sent it."""

    user: str
    request: AuditedRequest


@dataclasses.dataclass(frozen=True)
class WatchSpan:
    """The lifetime of a watch. `until` is None while it is open."""

    user: str
    resource: str
    since: dt.datetime
    until: dt.datetime | None


@dataclasses.dataclass(frozen=True)
class ResourceUsage:
    """A sample of a controller's resource usage.

    `descriptors` excludes `pooled`, the idle connections in the controller's pool. An outage makes many requests
    concurrent, and the pool keeps their connections. A leaked connection is not in the pool, so it still counts.
    """

    memory_bytes: float
    descriptors: float
    tasks: float
    pooled: float = 0


@dataclasses.dataclass(frozen=True)
class Violation:
    """A violated invariant and the evidence."""

    rule: str
    evidence: str

    def __str__(self) -> str:
        return f"{self.rule}: {self.evidence}"


def decided_writes(seen: Iterable[UserRequest]) -> list[UserRequest]:
    """Return the accepted scale and status updates, oldest first."""
    selected = (item for item in seen if item.request.accepted and item.request.verb == "update")
    return sorted(
        (item for item in selected if item.request.resource in (SCALED, STATUS)), key=lambda item: item.request.received
    )


def check_fencing(seen: Sequence[UserRequest]) -> list[Violation]:
    """Find writes by a former leader after its successor's first write."""
    terms = _terms(seen)
    starts = [since for since, _ in terms]
    first_write: dict[int, dt.datetime] = {}
    found = []
    for item in decided_writes(seen):
        index = bisect_left(starts, item.request.received) - 1
        if index < 0:
            found.append(Violation("fenced", f"{_describe(item)} before the Lease was acquired"))
            continue
        since, holder = terms[index]
        if holder == item.user:
            first_write.setdefault(index, item.request.completed)
        elif index in first_write and first_write[index] < item.request.received:
            found.append(
                Violation(
                    "fenced", f"{_describe(item)}, but {holder} has led since {since:%X.%f} and has written since then"
                )
            )
    return found


def check_fresh_reads(seen: Sequence[UserRequest]) -> list[Violation]:
    """Find scale updates without a live read in the same leader term."""
    read: set[tuple[str, str]] = set()
    identity = ""
    found = []
    for item in sorted(seen, key=lambda item: item.request.received):
        request = item.request
        if not request.accepted:
            continue
        if request.resource == LEASES and request.is_write:
            new = str(request.request_object.get("spec", {}).get("holderIdentity") or "")
            if new != identity:
                identity = new
                # Keep the former leader's reads. `check_fencing` covers its late writes.
                read = {(user, name) for user, name in read if user != item.user}
        elif request.resource == SCALED and request.verb == "get":
            read.add((item.user, request.name))
        elif request.resource == SCALED and request.verb == "update" and (item.user, request.name) not in read:
            found.append(Violation("fresh", f"{_describe(item)}, which it has not read as leader"))
    return found


def check_watches(seen: Sequence[UserRequest], watches: Sequence[WatchSpan]) -> list[Violation]:
    """Find writes made without an open HPA or pod watch."""
    found = []
    for item, resource in itertools.product(decided_writes(seen), ("horizontalpodautoscalers", "pods")):
        at = item.request.received
        own = [watch for watch in watches if (watch.user, watch.resource) == (item.user, resource)]
        if not any(_open_at(watch, at) for watch in own):
            found.append(Violation("watched", f"{_describe(item)} without a watch of {resource}"))
    return found


def check_scale_downs(
    seen: Sequence[UserRequest],
    replicas: Mapping[str, int],
    corrupt_intervals: Sequence[tuple[dt.datetime, dt.datetime]],
) -> list[Violation]:
    """Find scale-downs after a failed read of the target's `guard-<name>` metric.

    Args:
        seen: The controllers' requests.
        replicas: The initial replica count by target name.
        corrupt_intervals: When guard metrics returned unusable bodies with status 200.
    """
    known = dict(replicas)
    unconfirmed: dict[str, set[int]] = {}
    reads: dict[tuple[str, str], AuditedRequest] = {}
    found = []
    for item in sorted(seen, key=lambda item: item.request.received):
        request = item.request
        metric = _metric(request)
        if metric is not None:
            reads[item.user, metric] = request
        if (request.verb, request.resource) != ("update", SCALED):
            continue
        expected = int(request.request_object.get("spec", {}).get("replicas", 0))
        if request.code >= HTTPStatus.INTERNAL_SERVER_ERROR:
            unconfirmed.setdefault(request.name, set()).add(expected)
        if not request.accepted:
            continue

        # A write can be stored although it timed out, as when its sender is killed. The target's status then shows it.
        running = request.response_object.get("status", {}).get("replicas")
        if running in unconfirmed.pop(request.name, ()):
            known[request.name] = running
        read = reads.get((item.user, f"guard-{request.name}"))
        if expected < known.get(request.name, expected) and (read is None or _has_failed(read, corrupt_intervals)):
            why = "guard metric was not read" if read is None else f"guard metric failed (HTTP {read.code})"
            found.append(Violation("held", f"{_describe(item)} from {known[request.name]} to {expected}: {why}"))
        known[request.name] = expected
    return found


def check_recovery(
    seen: Sequence[UserRequest], targets: Iterable[str], since: dt.datetime, within_s: float
) -> list[Violation]:
    """Find HPAs whose metric was not read within `within_s` seconds after `since`."""
    until = since + dt.timedelta(seconds=within_s)
    read = {_metric(item.request) for item in seen if since <= item.request.received <= until}
    late = [target for target in targets if f"load-{target}" not in read]
    if not late:
        return []
    return [Violation("resumed", f"{len(late)} HPAs were not synced within {within_s:.1f} s: {', '.join(late[:5])}")]


def check_leaks(taken: Sequence[Mapping[str, ResourceUsage]]) -> list[Violation]:
    """Find resource growth in chronological samples, keyed by process.

    The minimum of the first third is compared with the minimum of the last third, which ignores in-flight work.
    Memory may grow by 25% plus 32 MB, because histories fill up and the allocator retains freed memory.
    """
    processes = dict.fromkeys(process for moment in taken for process in moment)
    return [
        violation
        for process in processes
        for violation in _find_growth(process, [moment[process] for moment in taken if process in moment])
    ]


def min_usage(usage: Sequence[ResourceUsage]) -> ResourceUsage:
    """Return the minimum of each field."""
    return ResourceUsage(
        min(item.memory_bytes for item in usage),
        min(item.descriptors for item in usage),
        min(item.tasks for item in usage),
        min(item.pooled for item in usage),
    )


def _find_growth(process: str, usage: Sequence[ResourceUsage]) -> list[Violation]:
    third = -(-len(usage) // 3)
    first = min_usage(usage[:third])
    last = min_usage(usage[-third:])
    bounds = (
        ("memory_bytes", first.memory_bytes, last.memory_bytes, 1.25 * first.memory_bytes + 32e6),
        ("descriptors", first.descriptors, last.descriptors, first.descriptors + 32),
        ("tasks", first.tasks, last.tasks, first.tasks + 32),
    )
    return [
        Violation("flat", f"{name} of {process} went from {before:.0f} to {after:.0f}, over {bound:.0f}")
        for name, before, after, bound in bounds
        if after > bound
    ]


def intervals_s(seen: Sequence[UserRequest]) -> list[float]:
    """Return the sorted intervals between consecutive syncs of the same HPA."""
    moments: dict[str, list[dt.datetime]] = {}
    for item in seen:
        metric = _metric(item.request)
        if metric is not None and metric.startswith("load-"):
            moments.setdefault(metric, []).append(item.request.received)
    return sorted(
        (later - earlier).total_seconds()
        for times in moments.values()
        for earlier, later in itertools.pairwise(sorted(times))
    )


def _terms(seen: Sequence[UserRequest]) -> list[tuple[dt.datetime, str]]:
    """Return (start time, user) for each Lease term. The user is empty after a release."""
    terms: list[tuple[dt.datetime, str]] = []
    writes = (
        item for item in seen if item.request.resource == LEASES and item.request.is_write and item.request.accepted
    )
    for item in sorted(writes, key=lambda item: item.request.received):
        holder = item.user if item.request.request_object.get("spec", {}).get("holderIdentity") else ""
        if not terms or terms[-1][1] != holder:
            terms.append((item.request.received, holder))
    return terms


def _open_at(watch: WatchSpan, at: dt.datetime) -> bool:
    return watch.since <= at and (watch.until is None or at <= watch.until + dt.timedelta(seconds=GRACE_S))


def _metric(request: AuditedRequest) -> str | None:
    """Return the name of the requested custom or external metric, if any."""
    if request.group not in ("external.metrics.k8s.io", "custom.metrics.k8s.io"):
        return None
    return request.resource.rpartition("/")[2]


def _has_failed(read: AuditedRequest, corrupt_intervals: Sequence[tuple[dt.datetime, dt.datetime]]) -> bool:
    # A response that completed after the interval may be valid.
    return not read.accepted or any(
        since <= read.received and read.completed <= until for since, until in corrupt_intervals
    )


def _describe(item: UserRequest) -> str:
    request = item.request
    return f"{item.user} wrote {request.resource} of {request.name} at {request.received:%X.%f}"
