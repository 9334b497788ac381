"""Gather the inputs that `doctor` reads from the cluster and the sync log, so that the dashboard finds the same."""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from controller.api.objects import HorizontalPodAutoscaler
from controller.kube.rest.client import RestClient
from controller.tools.diagnosis.finding import Finding
from controller.tools.diagnosis.reader import ClusterReader
from controller.tools.diagnosis.rules import diagnose_hpa
from controller.tools.diagnosis.snapshot import ServedApis, Snapshot, TargetKey, Workload
from controller.tools.explain.response import LAST_MAX
from controller.tools.introspection.observers.sync_log import CompressedSync, SyncLog
from controller.tools.introspection.routes.explain import replay_history
from controller.tools.summary import is_left_to_others
from controller.util.timestamps import NANOSECONDS, Now

_REPLAYED_MAX: Final = 20
_NAMESPACES_MAX: Final = 30
_CONCURRENT_NAMESPACES: Final = 4
"""The informers need the same permits for their list requests."""
_NAMESPACE_HPAS_MAX: Final = 200
"""A namespace with more HPAs has too many pods to list for a page that refreshes itself."""
_TIMEOUT_S: Final = 20.0
_WAIT_S: Final = 1.0
"""The page must also load while the API server is slow."""
_REFRESH_AGE_NS: Final = 15 * NANOSECONDS
_AGE_MAX_NS: Final = 90 * NANOSECONDS
"""Older evidence, such as from an earlier visit, could show problems that no longer exist."""


class EvidenceCache:
    """Gathers evidence on request and in the background, so that a page never waits long for it."""

    def __init__(self, sync_log: SyncLog, client: RestClient | None, now: Callable[[], Now]) -> None:
        self._sync_log = sync_log
        self._client = client
        self._now = now
        self._snapshot: Snapshot | None = None
        self._gathered_ns = 0
        self._task: asyncio.Task[None] | None = None

    async def get(self, hpas: Sequence[HorizontalPodAutoscaler]) -> Snapshot | None:
        """Return recent evidence, or None until there is some. Only the call that starts a refresh waits for it.

        The work is bounded, so `hpas` must start with the HPAs that most likely have a problem.
        """
        if self._task is not None and self._task.done():
            task = self._task
            self._task = None
            task.result()  # An unexpected error must not go unnoticed.
        age_ns = self._now().monotonic_ns - self._gathered_ns
        if age_ns > _AGE_MAX_NS:
            self._snapshot = None
        if self._task is None and (self._snapshot is None or age_ns >= _REFRESH_AGE_NS):
            self._task = asyncio.create_task(self._refresh(hpas))
            # Without a client, there is no API server that could be slow.
            await asyncio.wait([self._task], timeout=_WAIT_S if self._client else None)
        return self._snapshot

    async def _refresh(self, hpas: Sequence[HorizontalPodAutoscaler]) -> None:
        self._snapshot = await _gather_evidence(hpas, self._sync_log, self._client, self._now)
        self._gathered_ns = self._now().monotonic_ns


async def _gather_evidence(
    hpas: Sequence[HorizontalPodAutoscaler], sync_log: SyncLog, client: RestClient | None, now: Callable[[], Now]
) -> Snapshot:
    """Return a snapshot with the targets, the metrics APIs and the findings from recent syncs."""
    by_namespace: defaultdict[str, list[HorizontalPodAutoscaler]] = defaultdict(list)
    for hpa in hpas:
        by_namespace[hpa.namespace].append(hpa)
    workloads: dict[TargetKey, Workload] = {}
    apis: ServedApis | None = None
    limit = asyncio.Semaphore(_CONCURRENT_NAMESPACES)

    async def read_apis() -> None:
        nonlocal apis
        if client is not None:
            apis = await ClusterReader(client, "", is_controller=True).read_apis(hpas)

    async def read(reader: ClusterReader, members: Sequence[HorizontalPodAutoscaler]) -> None:
        async with limit:
            workloads.update((await reader.add_reports(await reader.read_targets(members))).workloads)

    recent = {hpa.key: sync_log.get_recent(hpa.key, LAST_MAX) for hpa in hpas[:_REPLAYED_MAX]}
    small = [item for item in by_namespace.items() if len(item[1]) <= _NAMESPACE_HPAS_MAX][:_NAMESPACES_MAX]
    with suppress(TimeoutError):
        async with asyncio.timeout(_TIMEOUT_S):
            await asyncio.gather(
                *(read(ClusterReader(client, name, is_controller=True), members) for name, members in small if client),
                read_apis(),
            )
    snapshot = Snapshot(hpas, workloads=workloads, apis=apis, now_ns=now().wall_ns)
    reported = {}
    for hpa in hpas[:_REPLAYED_MAX]:
        syncs = recent[hpa.key]
        if hpa.problem is None and syncs and not is_left_to_others(syncs[-1].decode().blocked):
            older = sync_log.get_older(hpa.key, syncs[0])
            reported[hpa.key] = await asyncio.to_thread(_diagnose, snapshot, hpa, syncs, older)
    return replace(snapshot, reported=reported)


def _diagnose(
    snapshot: Snapshot, hpa: HorizontalPodAutoscaler, syncs: Sequence[CompressedSync], older: Sequence[CompressedSync]
) -> list[Finding]:
    *earlier, sync = replay_history(syncs)
    # The manifest may be newer than the sync. The index applies the rules that need it.
    return diagnose_hpa(
        replace(
            snapshot.get_evidence(hpa),
            hpa=sync.hpa,
            manifest=None,
            sync=sync,
            earlier=earlier,
            older=replay_history(older),
        )
    )
