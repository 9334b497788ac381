"""Stand in for hpa-controller when none can be reached.

Each HPA gets one read-only sync with the user's credentials, as the built-in controller would run it.
"""

import asyncio
from collections.abc import Mapping
from http import HTTPStatus
from typing import Any, Final

import msgspec
from cachetools import TTLCache
from msgspec.structs import replace
from yarl import URL

from controller.algorithm.decision import conclude, decide
from controller.algorithm.history import History
from controller.algorithm.record import SyncRecord
from controller.algorithm.result import Decision
from controller.api import conditions, observed, selectors
from controller.api.gates import GateError, find_closest_version, parse_gates
from controller.api.objects import HorizontalPodAutoscaler, WatchedPod
from controller.api.observed import Observation, ReadFailure, Reading, Scale, ScaleFailure
from controller.api.selector_index import SelectorIndex
from controller.api.spec import Autoscaler, Gates, MetricSpec, Settings, metric_type
from controller.api.status import Status
from controller.informer.pods import PodStore
from controller.kube.discovery import ServerInfoReader
from controller.kube.rest.client import RestClient
from controller.kube.rest.connection import Connection
from controller.metrics.options import SourceSettings
from controller.metrics.registry import Dependencies, build_metrics_router
from controller.reconciler.fetch import MetricsReader
from controller.telemetry.monitor import PrometheusMonitor
from controller.tools.client.client import ControllerClient, FallbackReason
from controller.tools.diagnosis.reader import ClusterReader
from controller.tools.diagnosis.snapshot import Snapshot, get_target_key
from controller.tools.errors import UsageError
from controller.tools.explain.response import DETAIL_SUMMARY, ExplainResponse
from controller.tools.introspection.history import HistoryQuery, HpaHistory
from controller.tools.introspection.observers.sync_log import LoggedSync, SyncLog
from controller.tools.introspection.routes.common import Availability
from controller.tools.introspection.routes.explain import build_report
from controller.tools.introspection.routes.top import filter_by_labels
from controller.tools.summary import PATH as TOP_PATH
from controller.tools.summary import SummaryStore, TopResponse, build_rows
from controller.util.clock import SystemClock
from controller.util.errors import ErrorResponse
from controller.util.version import PROGRAM, __version__

PERIOD_S: Final = 15.0
_CONCURRENCY: Final = 16
_NO_HISTORY: Final = History(recommendations=())
"""Unlike `History()`, this does not invent a recommendation for the current count."""
_ESTIMATE: Final = "computed locally, without the stabilization history, and with the default of {other}flags"
STATUS_ORIGIN: Final = "the HPA's status"


class LocalSyncs(msgspec.Struct):
    """HPAs with their syncs and the limitations of those syncs, by key. An undecodable HPA has no sync."""

    hpas: dict[str, HorizontalPodAutoscaler]
    records: dict[str, SyncRecord] = {}
    notes: dict[str, list[str]] = {}
    gates: Gates | None = None


class LocalClient(ControllerClient):
    """Stands in for a controller. It only reads, and at most once per sync period."""

    def __init__(
        self, connection: Connection, client: RestClient, fallback: FallbackReason, flags: Mapping[str, Any]
    ) -> None:
        """Create the client. `flags` are those of `build_settings`."""
        super().__init__(f"API server {connection.config.server}", None, connection, None)
        self._client = client
        self.flags = flags
        self.fallback = fallback
        unused = [f"hpa-controller was not used: {fallback.reason}"] if fallback.reason else []
        self._notes = (_ESTIMATE.format(other="all other " if flags else "all "), *unused)
        self._responses: TTLCache[str, tuple[int, bytes]] = TTLCache(1, flags.get("sync_period_s", PERIOD_S))

    async def get(self, path: str) -> tuple[int, bytes]:
        """Return the status and body for `/top` or `/explain`. Raises ApiError if the HPAs cannot be read."""
        if cached := self._responses.get(path):
            return cached
        url = URL(path)
        response: TopResponse | ExplainResponse | ErrorResponse
        if url.path == TOP_PATH:
            reader = ClusterReader(self._client, url.query.get("namespace", ""))
            syncs = await sync_locally(reader, self.mark_unreached(await reader.read_snapshot()), self.flags)
            response = self.build_top(syncs, url.query.get("labelSelector", ""))
        elif not (query := msgspec.convert(dict(url.query), HistoryQuery, strict=False)).is_empty:
            response = await self._read_history(url.parts[2], url.parts[3], query)
        else:
            response = await self._explain(
                url.parts[2], url.parts[3], detailed=url.query.get("detail") != DETAIL_SUMMARY
            )
        status = HTTPStatus.NOT_FOUND if isinstance(response, ErrorResponse) else HTTPStatus.OK
        return self._responses.setdefault(path, (status, msgspec.json.encode(response)))

    def mark_unreached(self, snapshot: Snapshot) -> Snapshot:
        """Mark the HPAs whose status hpa-controller wrote last, because their metrics may need its sources."""
        keys = frozenset(key for key, (manager, _) in snapshot.status_writes.items() if manager == PROGRAM)
        return replace(snapshot, unreached=keys, may_run=bool(keys) and not self.fallback.is_absent)

    def build_top(self, syncs: LocalSyncs, selector: str = "") -> TopResponse:
        """Summarize the HPAs that match a label selector."""
        summaries = SummaryStore()
        for record in syncs.records.values():
            summaries(record)
        snapshot = [(hpa, summaries.get(key)) for key, hpa in syncs.hpas.items()]
        parsed = selectors.parse(selector) if selector else None
        rows = build_rows(filter_by_labels(snapshot, parsed), SystemClock().now().wall_ns, PERIOD_S, ())
        notes = dict.fromkeys(note for row in rows for note in syncs.notes.get(f"{row.namespace}/{row.name}", ()))
        return TopResponse(
            tuple(replace(row, lag_s=None) for row in rows),
            __version__,
            gates=syncs.gates,
            notes=(*self._notes, *notes),
        )

    async def _read_history(self, namespace: str, name: str, query: HistoryQuery) -> ExplainResponse | ErrorResponse:
        """Answer from the Events alone, which the built-in controller also writes."""
        reader = ClusterReader(self._client, namespace)
        key = f"{namespace}/{name}"
        history = HpaHistory(SyncLog(), key, *await reader.read_events(name))
        found = await reader.read_hpas(name)
        if not (found or history.notable):
            return ErrorResponse(f"HPA {key} not found")
        report = history.query(query, SystemClock().now().wall_ns)
        problem = "" if found else f"HPA {key} not found"
        return ExplainResponse(key, (), __version__, problem, self._notes[1:], report)

    async def _explain(self, namespace: str, name: str, *, detailed: bool) -> ExplainResponse | ErrorResponse:
        reader = ClusterReader(self._client, namespace)
        key = f"{namespace}/{name}"
        snapshot = self.mark_unreached(await reader.add_reports(await reader.read_snapshot()))
        syncs = await sync_locally(reader, snapshot, self.flags, name)
        if problem := Availability(syncs.hpas.get, None).check_hpa(key):
            return ErrorResponse(problem)
        sync = LoggedSync.from_record(syncs.records[key])
        workload = snapshot.workloads[get_target_key(syncs.hpas[key])]
        not_written = _describe_status(sync.inputs.observation.status, syncs.records[key].decision)
        report = build_report(sync, detailed=detailed, search=True, workload=workload, not_written=not_written)
        return ExplainResponse(key, (report,), __version__, notes=(*self._notes, *syncs.notes[key], *reader.skipped))


def _describe_status(status: Status, estimate: Decision) -> str:
    """Describe what the cluster's own controller decided with its history, unless the estimate says the same."""
    if not status.conditions:
        return "no HPA controller has written the status yet"
    essential = conditions.ABLE_TO_SCALE, conditions.SCALING_ACTIVE
    failures = [item.reason for item in status.conditions if item.status == "False" and item.type in essential]
    is_same = not failures and not estimate.rescales and estimate.desired == status.replicas_desired
    if is_same or (failures and estimate.error):
        return ""
    limits = [item.reason for item in status.conditions if item.reason.endswith(("Stabilized", "Limit"))]
    reasons = [f" ({reason})" for reason in (*failures, *limits)]
    return f"this is an estimate, and the HPA's status has desiredReplicas {status.replicas_desired}{''.join(reasons)}"


def build_settings(flags: Mapping[str, Any], server_version: str) -> Settings:
    """Return the built-in controller's settings, given its changed flags by field of `Options`.

    Raises:
        UsageError: The feature gates are invalid for the version.
    """
    version = flags.get("emulated_version") or find_closest_version(server_version)
    try:
        gates = parse_gates(flags.get("feature_gates", ""), version)
    except GateError as error:
        raise UsageError(f"--feature-gates: {error}") from error
    return Settings(gates=gates, **{name: value for name, value in flags.items() if name in Settings.__struct_fields__})


async def sync_locally(
    reader: ClusterReader, snapshot: Snapshot, flags: Mapping[str, Any], name: str = ""
) -> LocalSyncs:
    """Sync the HPAs in a snapshot from `reader`, or only those called `name`.

    Raises:
        ApiError: The pods or the server's version cannot be read.
        UsageError: The feature gates in `flags` are invalid.
    """
    syncs = LocalSyncs({hpa.key: hpa for hpa in snapshot.hpas if name in ("", hpa.name)})
    if not syncs.hpas:
        return syncs
    if reader.pods_error is not None:
        raise reader.pods_error
    settings = build_settings(flags, await ServerInfoReader(reader.client).version())
    syncs.gates = settings.gates
    pods = PodStore()
    index = SelectorIndex()
    clock = SystemClock()
    limit = asyncio.Semaphore(_CONCURRENCY)
    scales: dict[str, Scale | ScaleFailure] = {}
    # Detecting an ambiguous selector needs the scales of the other HPAs too.
    for hpa in snapshot.hpas:
        if hpa.problem is None and (workload := snapshot.workloads[get_target_key(hpa)]).scale is not None:
            scales[hpa.key] = workload.scale
            index.register(hpa.namespace, hpa.name)
            if isinstance(workload.scale, Scale) and workload.scale.replicas and workload.selector is not None:
                index.store(hpa.namespace, hpa.name, workload.selector)
            for item in workload.pods:
                pods.put(WatchedPod(hpa.namespace, item.pod))
    dependencies = Dependencies(
        client=reader.client,
        discovery=reader.discovery,
        clock=clock,
        pods=pods.matching,
        period_s=PERIOD_S,
        monitor=PrometheusMonitor(),
    )
    metrics = build_metrics_router(SourceSettings(), dependencies)

    async def sync(hpa: HorizontalPodAutoscaler) -> None:
        autoscaler = Autoscaler(hpa.namespace, hpa.name, hpa.spec, settings, hpa.generation).without_extensions()
        async with limit:
            observation, _ = await MetricsReader(pods, metrics, index).observe(autoscaler, hpa, scales[hpa.key])
        now = clock.now()
        observation, notes = _replace_failed_readings(
            autoscaler, observation, now.wall_ns, is_unreached=hpa.key in snapshot.unreached
        )
        if autoscaler.spec != hpa.spec:
            notes.append("hpa-controller.io annotations were ignored, as the built-in controller ignores them")
        decision = decide(autoscaler, observation, _NO_HISTORY, now)
        result = conclude(autoscaler, hpa.status, decision, None, now)
        plain = replace(hpa, spec=autoscaler.spec)
        syncs.records[hpa.key] = SyncRecord(
            plain, observation, _NO_HISTORY, now, decision, None, result, now, settings=settings
        )
        if is_denied(syncs.records[hpa.key]):
            notes.append("you lack an RBAC permission that the cluster's HPA controller may have")
        syncs.notes[hpa.key] = notes

    try:
        await asyncio.gather(*(sync(hpa) for hpa in syncs.hpas.values() if hpa.problem is None))
    finally:
        await metrics.close()
    return syncs


def is_denied(record: SyncRecord) -> bool:
    """Return whether a sync failed because of the user's permissions instead of the HPA."""
    inputs = record.observation.scale, *record.observation.readings
    return bool(record.decision.error) and any(
        isinstance(item, ScaleFailure | ReadFailure) and item.kind == "forbidden" for item in inputs
    )


def _replace_failed_readings(
    hpa: Autoscaler, observation: Observation, wall_ns: int, *, is_unreached: bool
) -> tuple[Observation, list[str]]:
    """Use `status.currentMetrics` for metrics that only the controller can read.

    The `view` role excludes custom and external metrics, and an hpa-controller that `is_unreached` has other sources.
    """
    readings = list(observation.readings)
    notes = []
    for index, reading in enumerate(readings):
        if (
            isinstance(reading, ReadFailure)
            and (is_unreached or reading.kind == "forbidden")
            and (reported := _read_status(hpa.metrics[index], index, observation, wall_ns))
        ):
            readings[index] = replace(reported, origin=STATUS_ORIGIN)
            notes.append(f"used the value in the HPA's status for a metric that you cannot read: {reading.message}")
    return replace(observation, readings=tuple(readings)), notes


def _read_status(metric: MetricSpec, index: int, observation: Observation, wall_ns: int) -> Reading | None:
    """Rebuild a reading from the HPA's status, giving every pod the average. Return None if there is no value."""
    status = observation.status
    if index >= len(status.metrics):
        return None
    entry = status.metrics[index]
    amount = entry.average_value or entry.value
    identity = metric_type(metric), getattr(metric, "metric", None), getattr(metric, "name", "")
    if amount is None or (entry.type, entry.metric, entry.resource) != identity:
        return None
    milli = amount.milli()
    names = tuple(pod.name for pod in observation.pods)
    total = milli * (status.replicas_current if entry.average_value else 1)
    if entry.average_value and total % 1000 < status.replicas_current:
        total -= total % 1000  # The status rounds the average up, and that excess could add a replica.
    match entry.type:
        case "Object":
            return observed.ObjectReading(total)
        case "External":
            return observed.ExternalReading((total,))
        case "Pods":
            return observed.PodsReading(dict.fromkeys(names, observed.Sample(milli, wall_ns, 0)), undated=names)
        case _:
            usage = (observed.ContainerUsage(entry.container, {entry.resource: milli}),)
            return observed.ResourceReading(
                tuple(observed.PodUsage(name, wall_ns, 0, usage) for name in names), undated=names
            )
