"""Combine the cluster's objects with the controller's records, or else with an estimate."""

import asyncio
import enum
from collections import defaultdict
from collections.abc import Mapping
from http import HTTPStatus
from typing import Final

import msgspec
from msgspec.structs import replace

from controller.algorithm.record import SyncInputs
from controller.api.objects import HorizontalPodAutoscaler
from controller.kube.errors import ApiError
from controller.recorder.records import SyncsQuery
from controller.recorder.routes.sources import SOURCES_PATH, Sources
from controller.recorder.rows import TopQuery, TopResponse
from controller.recorder.state import is_left_to_others
from controller.util.clock import SystemClock
from controller.util.version import PROGRAM
from kubectl_hpa.client.client import ControllerClient, ShardedClient
from kubectl_hpa.client.reader import ClusterReader, Targets
from kubectl_hpa.client.request import get_json
from kubectl_hpa.collect.liveness import add_liveness
from kubectl_hpa.collect.records import add_recorded, read_records, replay, select_own_syncs
from kubectl_hpa.collect.session import Reached, Session, StatusFallback
from kubectl_hpa.diagnosis.prometheus import has_failing_metric
from kubectl_hpa.diagnosis.snapshot import Snapshot, get_target_key
from kubectl_hpa.explain.model import LAST_MAX
from kubectl_hpa.explain.past import Records
from kubectl_hpa.text.errors import ResponseError, UnreachableError
from kubectl_hpa.text.names import HpaName

_CONCURRENCY: Final = 4
_RECORDED_MAX: Final = 100
"""The number of HPAs whose records are read. The others are described by their row."""

# The overview repeats itself while a page is open, so it reads less.
_OVERVIEW_REPLAYED_MAX: Final = 20
_OVERVIEW_NAMESPACES_MAX: Final = 30
_OVERVIEW_HPAS_MAX: Final = 200
"""More HPAs than this have too many pods to list in one request."""


class Effort(enum.IntEnum):
    """The amount of data to read. Each level includes the levels before it."""

    ROWS = enum.auto()
    """The HPAs, their targets and their last syncs."""
    OVERVIEW = enum.auto()
    """Events, other autoscalers and the metrics APIs. In a large cluster, only for the most suspect HPAs."""
    REPORT = enum.auto()
    """The series of the HPAs with a failing metric, from Prometheus."""
    CHECKUP = enum.auto()
    """The series of all HPAs, and whether some controller runs. That can take two sync periods."""


class SnapshotScope(msgspec.Struct, frozen=True):
    """The HPAs and the data that a snapshot covers.

    Attributes:
        namespace: The namespace, or "" for all.
        name: The only HPA to diagnose, or "".
        has_evidence: Whether the reviews also read the values that no finding needs.
    """

    namespace: str
    name: str = ""
    effort: Effort = Effort.REPORT
    has_evidence: bool = True


async def collect(session: Session, scope: SnapshotScope, source: Reached | StatusFallback | None = None) -> Snapshot:
    """Read the inputs of the diagnosis. An input that cannot be read becomes a note, except for the list of HPAs.

    Args:
        session: The connections.
        scope: The HPAs, and how much to read about them.
        source: The result of `Session.ask_controller` for this scope, if the caller already has it.

    Raises:
        ApiError: The HPAs cannot be listed.
        ResponseError: No HPA or ScaledObject has the name.
        UsageError: There is no kubeconfig.
    """
    snapshot = await _read_snapshot(session, scope, source)
    if scope.effort >= Effort.CHECKUP:
        snapshot = await add_liveness(session, scope.namespace, snapshot, lambda: _read_snapshot(session, scope, None))
    if scope.effort < Effort.REPORT:
        return snapshot

    namespaces = {hpa.namespace for hpa in snapshot.hpas} | {item.namespace for item in snapshot.without_hpa}
    snapshot = replace(snapshot, permissions=await session.permissions.read(namespaces))
    reviewed = [hpa for hpa in snapshot.selected if scope.effort >= Effort.CHECKUP or has_failing_metric(snapshot, hpa)]
    if not reviewed:
        return snapshot

    from kubectl_hpa.review.reviews import add_reviews  # noqa: PLC0415 - too slow for a healthy HPA

    return await add_reviews(
        snapshot, reviewed, session.cluster, session.location, session.prometheus, is_detailed=scope.has_evidence
    )


async def _read_snapshot(session: Session, scope: SnapshotScope, source: Reached | StatusFallback | None) -> Snapshot:
    reader = ClusterReader(session.cluster.client, scope.namespace)
    hpas = await reader.read_hpas()
    snapshot = Snapshot(hpas, scope.name, status_writes=reader.status_writes, now_ns=SystemClock().now().wall_ns)

    # The records come before the targets, because a sync's target may differ from that of an edited HPA.
    shadows: Mapping[str, SyncInputs] = {}
    if snapshot.selected:
        source = source or await session.ask_controller(TopQuery(scope.namespace, scope.name), is_optional=True)
        snapshot, shadows = await _add_controller(snapshot, source, scope)
    if isinstance(sharded := session.controller, ShardedClient):
        snapshot = replace(snapshot, leaderless=tuple(hpa.key for hpa in hpas if not sharded.has_leader(hpa.namespace)))

    snapshot = await _add_objects(snapshot, reader, scope)
    if scope.name and not (snapshot.selected or snapshot.without_hpa):
        raise ResponseError(f"HPA {scope.namespace}/{scope.name} not found", HTTPStatus.NOT_FOUND)
    keys = [hpa.key for hpa in snapshot.selected if _needs_estimate(snapshot, hpa)]
    if not keys:
        return snapshot

    from kubectl_hpa.collect.estimate import add_estimates  # noqa: PLC0415 - imports most of the controller

    try:
        return await add_estimates(session, snapshot, keys, shadows)
    except ApiError as error:
        if scope.effort is Effort.ROWS:  # The estimates are the only result.
            raise
        return replace(snapshot, skipped=(*snapshot.skipped, f"cannot read the recent syncs: {error}"))


def _needs_estimate(snapshot: Snapshot, hpa: HorizontalPodAutoscaler) -> bool:
    if hpa.problem is not None or get_target_key(hpa) not in snapshot.workloads:
        return False
    return hpa.key in snapshot.foreign or hpa.key in snapshot.unreached or hpa.key not in (snapshot.rows or {})


# --- the controller -------------------------------------------------------------------------------


async def _add_controller(
    snapshot: Snapshot, source: Reached | StatusFallback, scope: SnapshotScope
) -> tuple[Snapshot, Mapping[str, SyncInputs]]:
    """Add what hpa-controller knows. Also return its last sync of each HPA that it leaves to another controller."""
    if isinstance(source, StatusFallback):
        return _add_fallback(snapshot, source), {}
    if problem := source.top.partial:  # The records of a replica that does not lead are outdated.
        return _add_fallback(snapshot, StatusFallback(problem, is_gap=True)), {}

    known = _add_rows(snapshot, source.top)
    try:
        known, records = await asyncio.gather(
            _add_sources(known, source.client), _read_suspects(known, source.client, scope)
        )
    except (UnreachableError, ResponseError) as error:
        return _add_fallback(snapshot, StatusFallback(str(error), is_gap=True)), {}

    recorded = {}
    shadows = {}
    for key, item in records.items():
        if item.recent and is_left_to_others(item.recent[-1].blocked):
            shadows[key] = item.recent[-1].inputs
        elif item.recent:
            recorded[key] = replay(item)

    # A record is newer than its row, so it decides which controller scales the HPA.
    foreign = known.foreign.union(shadows).difference(recorded)
    unreached = frozenset(records.keys() - recorded.keys() - foreign)
    known = replace(known, foreign=foreign, unreached=unreached, may_run=bool(unreached))
    return add_recorded(known, recorded), shadows


def _add_fallback(snapshot: Snapshot, fallback: StatusFallback) -> Snapshot:
    """Mark the HPAs whose status hpa-controller wrote last, because their metrics may need its sources."""
    keys = frozenset(key for key, (manager, _) in snapshot.status_writes.items() if manager == PROGRAM)
    snapshot = replace(snapshot, unreached=keys, may_run=bool(keys) and not fallback.is_absent)
    if fallback.is_gap:
        return replace(snapshot, skipped=(fallback.note,))
    return replace(snapshot, notes=(fallback.note,))


def _add_rows(snapshot: Snapshot, top: TopResponse) -> Snapshot:
    rows = {row.key: row for row in top.rows}
    if top.has_shadow_flag:  # This includes the HPAs that it has not synced yet.
        rows = {key: replace(row, left_to_others="shadow") for key, row in rows.items()}
    return replace(
        snapshot,
        rows=rows,
        foreign=frozenset(key for key, row in rows.items() if row.left_to_others),
        now_ns=top.now_ns or snapshot.now_ns,
        gates=top.gates,
        kubernetes_version=top.gates.version if top.gates else "",
        from_apis=top.from_apis,
        serves_metrics_apis=top.serves_metrics_apis,
        notes=top.notes,
    )


async def _add_sources(snapshot: Snapshot, controller: ControllerClient) -> Snapshot:
    if isinstance(controller, ShardedClient):  # All shards have the same sources, but another shard may be down.
        controller = controller.get_shard(snapshot.selected[0].namespace)
    _, sources = await get_json(controller, SOURCES_PATH, Sources)
    return replace(snapshot, configured=sources.queries, query_policy=sources.query_policy)


async def _read_suspects(snapshot: Snapshot, controller: ControllerClient, scope: SnapshotScope) -> dict[str, Records]:
    """Return the records of the HPAs that most likely have a problem, by key."""
    rows = snapshot.rows or {}
    hpas = _sort_by_suspicion(snapshot)[:_RECORDED_MAX]
    keys = [hpa.key for hpa in hpas]
    replayed = keys[:_OVERVIEW_REPLAYED_MAX] if scope.effort <= Effort.OVERVIEW else keys
    limit = asyncio.Semaphore(_CONCURRENCY)

    async def read(hpa: HorizontalPodAutoscaler) -> Records:
        needs_history = hpa.key in replayed and hpa.key not in snapshot.foreign
        query = SyncsQuery(last=LAST_MAX if needs_history else 1)
        async with limit:
            records = await read_records(controller, HpaName.from_key(hpa.key), query)
        return select_own_syncs(records, hpa, rows[hpa.key])

    return dict(zip(keys, await asyncio.gather(*map(read, hpas)), strict=True))


def _sort_by_suspicion(snapshot: Snapshot) -> list[HorizontalPodAutoscaler]:
    """Return the decodable HPAs that have a row: failing ones, then those that are held, then by usage ratio."""
    rows = snapshot.rows or {}

    def rank(hpa: HorizontalPodAutoscaler) -> tuple[bool, bool, float]:
        row = rows[hpa.key]
        return not row.error, row.limited_by not in ("max", "hold"), -(row.ratio or 0)

    return sorted((hpa for hpa in snapshot.selected if hpa.key in rows and hpa.problem is None), key=rank)


# --- the cluster ----------------------------------------------------------------------------------


async def _add_objects(snapshot: Snapshot, reader: ClusterReader, scope: SnapshotScope) -> Snapshot:
    """Add the targets, their pods and Events, and the metrics APIs."""
    if scope.effort is Effort.ROWS:
        return replace(snapshot, workloads=await reader.read_targets(snapshot.hpas, scope.name))

    parts = {reader: snapshot.hpas}
    is_large_overview = scope.effort is Effort.OVERVIEW and len(snapshot.hpas) > _OVERVIEW_HPAS_MAX
    if is_large_overview and snapshot.rows is not None:  # Without rows, every HPA needs its target for an estimate.
        parts = {ClusterReader(reader.client, hpas[0].namespace): hpas for hpas in _list_suspect_namespaces(snapshot)}

    async def read_targets() -> list[Targets]:
        found = []
        for part, hpas in parts.items():
            workloads = await part.read_targets(hpas, scope.name)
            found.append(await part.add_reports(hpas, workloads, scope.name))
        return found

    apis, targets = await asyncio.gather(reader.read_apis(snapshot.selected), read_targets())
    skipped = dict.fromkeys(text for part in (reader, *parts) for text in part.skipped)
    return replace(
        snapshot,
        apis=apis,
        workloads={key: workload for part in targets for key, workload in part.workloads.items()},
        without_hpa=[item for part in targets for item in part.without_hpa],
        skipped=(*snapshot.skipped, *skipped),
    )


def _list_suspect_namespaces(snapshot: Snapshot) -> list[list[HorizontalPodAutoscaler]]:
    """Return the HPAs of each namespace whose targets the overview of a large cluster reads."""
    by_namespace = defaultdict(list)
    for hpa in _sort_by_suspicion(snapshot):
        by_namespace[hpa.namespace].append(hpa)
    small = [hpas for hpas in by_namespace.values() if len(hpas) <= _OVERVIEW_HPAS_MAX]
    return small[:_OVERVIEW_NAMESPACES_MAX]
