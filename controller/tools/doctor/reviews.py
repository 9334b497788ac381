"""Add the reviews of Prometheus metrics to the snapshot of `doctor`."""

import asyncio
from contextlib import suppress
from typing import Final

import msgspec
from msgspec.structs import replace

from controller.api.annotations import get_queries
from controller.api.objects import HorizontalPodAutoscaler
from controller.kube.errors import ApiError
from controller.metrics.options import ServerSettings
from controller.metrics.prometheus.responses import PrometheusError
from controller.metrics.prometheus.rules import RulesError
from controller.tools.client.options import ControllerLocation
from controller.tools.client.prometheus import ClusterAccess, read_installation
from controller.tools.diagnosis.ecosystem import KEDA
from controller.tools.diagnosis.reports import get_field
from controller.tools.diagnosis.snapshot import Review, Snapshot
from controller.tools.doctor.review import Context, NamedMetric, review_hpa
from controller.tools.errors import CommandError
from controller.tools.resolver.workload import open_resolver, read_workload

REVIEWED_MAX: Final = 50
_CONCURRENCY: Final = 4
_TIMEOUT_S: Final = 60.0


async def add_reviews(
    snapshot: Snapshot, cluster: ClusterAccess, location: ControllerLocation, server: ServerSettings | None, name: str
) -> Snapshot:
    """Review the HPAs whose metrics may come from Prometheus, or only the one called `name`. Failures become notes."""
    hpas = [
        hpa
        for hpa in snapshot.hpas
        if name in ("", hpa.name) and any(isinstance(item, NamedMetric) for item in hpa.spec.metrics)
    ]
    if not hpas:
        return snapshot
    cluster = await read_installation(location, cluster.connection, cluster.client)
    sources = cluster.sources
    rows = snapshot.rows or {}
    rules = (sources.rules if sources else "") or await _read_adapter_rules(cluster, snapshot)
    triggers = {hpa.key: await _read_triggers(cluster, hpa) for hpa in hpas}
    if not (server or rules or (sources and sources.prometheus_url)):
        hpas = [hpa for hpa in hpas if any(triggers[hpa.key]) or get_queries(hpa.metadata).by_metric]
    hpas.sort(key=lambda hpa: not (hpa.key in rows and rows[hpa.key].error))
    reviews: dict[str, Review] = {}
    problems = [f"the limit is {REVIEWED_MAX} per run"] * (len(hpas) > REVIEWED_MAX)
    limit = asyncio.Semaphore(_CONCURRENCY)

    async def review(context: Context, hpa: HorizontalPodAutoscaler) -> None:
        try:
            async with limit:
                workload = await read_workload(cluster, hpa.namespace, hpa.spec.target)
                reviews[hpa.key] = await review_hpa(context, hpa, workload, triggers[hpa.key])
        except CommandError:
            reviews[hpa.key] = Review()  # Other rules report a target that cannot be scaled.
        except (PrometheusError, RulesError, ApiError) as error:
            problems.append(str(error))

    is_other_active = any(row.not_written in ("shadow", "foreign-writer") for row in rows.values())
    try:
        if hpas:
            async with (
                asyncio.timeout(_TIMEOUT_S),
                open_resolver(cluster, server, lambda _: None, has_annotations=False) as resolver,
            ):
                context = Context(resolver, rules, sources, snapshot.hpas, is_other_active)
                await asyncio.gather(*(review(context, hpa) for hpa in hpas[:REVIEWED_MAX]))
    except (CommandError, ApiError, TimeoutError) as error:
        problems.append(str(error) or f"no result within {_TIMEOUT_S:g}s")
    skipped = [hpa.key for hpa in hpas if hpa.key not in reviews]
    for key in skipped:
        queries = [f"KEDA's query is {' '.join(query.split())}" for query in triggers[key] if query]
        reviews[key] = Review(queries=queries, skipped=f"its series were not examined: {problems[0]}")
    return replace(snapshot, reviews=reviews)


async def _read_triggers(cluster: ClusterAccess, hpa: HorizontalPodAutoscaler) -> list[str]:
    """Return the Prometheus query of each trigger of an HPA's ScaledObject, or "". Other fields can be credentials."""
    labels = get_field(msgspec.json.decode(hpa.metadata), "labels", dict)
    if name := labels.get(KEDA.source_keys[0]):
        with suppress(ApiError):
            found = await cluster.get("apis", "keda.sh", "v1alpha1", "namespaces", hpa.namespace, "scaledobjects", name)
            triggers = get_field(found, "spec.triggers", list)
            return [
                get_field(item, "metadata.query", str) * (get_field(item, "type", str) == "prometheus")
                for item in triggers
            ]
    return []


async def _read_adapter_rules(cluster: ClusterAccess, snapshot: Snapshot) -> str:
    """Return the configuration of a prometheus-adapter that its chart or kube-prometheus installed, or ""."""
    for version, provider in snapshot.apis.providers.items() if snapshot.apis else ():
        for name in (provider.name, "adapter-config") if not version.startswith("metrics.") else ():
            with suppress(ApiError):
                data = get_field(
                    await cluster.get("api", "v1", "namespaces", provider.namespace, "configmaps", name), "data", dict
                )
                if "seriesQuery" in (text := data.get("config.yaml", "")):
                    return str(text)
    return ""
