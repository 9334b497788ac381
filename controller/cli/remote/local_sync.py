"""Run one read-only sync of each HPA with the user's credentials, as the built-in controller would."""

import asyncio
from contextlib import suppress
from typing import Final

import msgspec
from msgspec.structs import replace

from controller.algorithm.decision import conclude, decide
from controller.algorithm.history import History
from controller.algorithm.record import SyncRecord
from controller.api import observed, selectors
from controller.api.codec.watched import decode_watched_autoscaler, decode_watched_pod
from controller.api.gates import find_closest_version, resolve_gates
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.observed import Observation, ReadFailure, Reading, Scale, ScaleFailure
from controller.api.selector_index import SelectorIndex
from controller.api.spec import Autoscaler, MetricSpec, Settings, metric_type
from controller.informer.pods import PodStore
from controller.kube.discovery import Discovery, ServerInfoReader
from controller.kube.list_watch import Collection, list_objects
from controller.kube.rest.client import RestClient
from controller.kube.scale import ScaleClient
from controller.metrics.options import SourceSettings
from controller.metrics.registry import Dependencies, build_metrics_router
from controller.reconciler.fetch import MetricsReader
from controller.telemetry.monitor import PrometheusMonitor
from controller.util.clock import SystemClock

PERIOD_S: Final = 15.0
_CONCURRENCY: Final = 16
_NO_HISTORY: Final = History(recommendations=())
"""Unlike `History()`, this does not invent a recommendation for the current count."""


class LocalSyncs(msgspec.Struct):
    """HPAs with their syncs and the limitations of those syncs, by key. An undecodable HPA has no sync."""

    hpas: dict[str, HorizontalPodAutoscaler]
    records: dict[str, SyncRecord] = {}
    notes: dict[str, list[str]] = {}


async def sync_locally(client: RestClient, namespace: str, name: str = "") -> LocalSyncs:
    """Sync one HPA, one namespace or the whole cluster.

    Raises:
        ApiError, DecodeError: The HPAs or pods cannot be listed.
    """
    bodies = list_objects(client, Collection("horizontalpodautoscalers", namespace))
    listed = [decode_watched_autoscaler(body)[0] async for body in bodies]
    syncs = LocalSyncs({hpa.key: hpa for hpa in listed if name in ("", hpa.name)})
    if not syncs.hpas:
        return syncs
    settings = Settings(gates=resolve_gates(find_closest_version(await ServerInfoReader(client).version())))
    pods, index, clock, limit = PodStore(), SelectorIndex(), SystemClock(), asyncio.Semaphore(_CONCURRENCY)
    discovery = Discovery(client, asyncio.get_running_loop().time)
    scales: dict[str, Scale | ScaleFailure] = {}

    async def read_scale(hpa: HorizontalPodAutoscaler) -> None:
        async with limit:
            scale = scales[hpa.key] = await ScaleClient(client, discovery).get(hpa.namespace, hpa.spec.target)
        index.register(hpa.namespace, hpa.name)
        if isinstance(scale, Scale) and scale.selector and scale.replicas:
            with suppress(selectors.SelectorError):
                index.store(hpa.namespace, hpa.name, selectors.parse(scale.selector))

    # Detecting an ambiguous selector needs the scales of the other HPAs too.
    await asyncio.gather(*(read_scale(hpa) for hpa in listed if hpa.problem is None))
    async for body in list_objects(client, Collection("pods", namespace)):
        pods.put(decode_watched_pod(body)[0])
    dependencies = Dependencies(
        client=client,
        discovery=discovery,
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
        observation, notes = _replace_failed_readings(autoscaler, observation, now.wall_ns)
        if autoscaler.spec != hpa.spec:
            notes.append("hpa-controller.io annotations were ignored, as the built-in controller ignores them")
        decision = decide(autoscaler, observation, _NO_HISTORY, now)
        result = conclude(autoscaler, hpa.status, decision, None, now)
        plain = replace(hpa, spec=autoscaler.spec)
        syncs.records[hpa.key] = SyncRecord(
            plain, observation, _NO_HISTORY, now, decision, None, result, now, settings=settings
        )
        if is_permission_error(decision.error or ""):
            notes.append("you lack an RBAC permission that the cluster's HPA controller may have")
        syncs.notes[hpa.key] = notes

    try:
        await asyncio.gather(*(sync(hpa) for hpa in syncs.hpas.values() if hpa.problem is None))
    finally:
        await metrics.close()
    return syncs


def is_permission_error(message: str) -> bool:
    """Return whether a sync's error is about the user's permissions instead of the HPA."""
    return "forbidden" in message.lower()


def _replace_failed_readings(hpa: Autoscaler, observation: Observation, wall_ns: int) -> tuple[Observation, list[str]]:
    """Use `status.currentMetrics` for unreadable metrics. The `view` role excludes custom and external metrics."""
    readings, notes = list(observation.readings), []
    for index, reading in enumerate(readings):
        if isinstance(reading, ReadFailure) and (
            reported := _read_status(hpa.metrics[index], index, observation, wall_ns)
        ):
            readings[index] = replace(reported, origin="the HPA's status")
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
    milli, names = amount.milli(), tuple(pod.name for pod in observation.pods)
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
