"""Build the manifest of a new HPA, or replace one metric in that of an existing HPA."""

import copy
from collections.abc import Mapping, Sequence
from itertools import count
from typing import Any

import yaml
from msgspec.structs import replace

from controller.api.annotations import ANNOTATION, get_queries
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.spec import ExternalMetric, ObjectMetric, PodsMetric
from controller.tools.errors import CommandError
from controller.tools.guards import build_guard_name, find_guards
from controller.tools.resolver.definition import DerivedMetric, build_metric_name
from controller.tools.resolver.model import WorkloadFacts

Manifest = dict[str, Any]
NamedMetric = PodsMetric | ObjectMetric | ExternalMetric


class _Dumper(yaml.SafeDumper):
    def represent_scalar(self, tag: str, value: Any, style: str | None = None) -> yaml.ScalarNode:
        return super().represent_scalar(tag, value, "|" if "\n" in value else style)

    def ignore_aliases(self, data: Any) -> bool:  # noqa: ARG002
        return True


def dump_yaml(value: object) -> str:
    """Format YAML without folding long queries, and with block scalars for those that have several lines."""
    return yaml.dump(value, Dumper=_Dumper, sort_keys=False, width=1_000_000)


def choose_name(
    metric: DerivedMetric,
    owner: str,
    hpas: Sequence[HorizontalPodAutoscaler],
    configured: Mapping[str, str],
    reserved: Sequence[str] = (),
) -> DerivedMetric:
    """Rename a metric if its name, or that of its guard, has another meaning in the namespace.

    A request to a metrics API does not name its HPA, so only equal queries may share a name.

    Args:
        metric: The metric with its preferred name.
        owner: The name of its HPA.
        hpas: The other HPAs of the namespace.
        configured: The namespace's queries in the chart value `prometheus.queries`.
        reserved: The names of the HPA's other metrics.
    """
    meanings: list[tuple[str, str | None]] = [*configured.items(), *((name, None) for name in reserved)]
    for hpa in hpas:
        annotated = get_queries(hpa.metadata).by_metric
        names = {item.metric.name for item in hpa.spec.metrics if isinstance(item, NamedMetric)}
        meanings += ((name, annotated.get(name)) for name in {*names, *annotated} if name not in configured)

    def is_free(candidate: DerivedMetric) -> bool:
        queries = candidate.queries
        guard_name = build_guard_name(candidate.name)
        for name, query in meanings:
            if name.lower() in (candidate.name, guard_name) and query != queries.get(name, ""):
                return False
        return True

    if is_free(metric):
        return metric
    stem = metric.name
    if not stem.startswith(build_metric_name(owner, is_rate=False)):
        stem = build_metric_name(stem, is_rate=False, prefix=owner)
    candidates = (replace(metric, name=f"{stem}_{number}" if number > 1 else stem) for number in count(1))
    return next(filter(is_free, candidates))


def build_manifest(
    name: str,
    workload: WorkloadFacts,
    limits: tuple[int, int],
    metrics: Sequence[Mapping[str, Any]],
    queries: Mapping[str, str],
) -> Manifest:
    """Build a new HPA. `limits` has its minimum and maximum, and `queries` the content of its annotation."""
    target = workload.target
    metadata: dict[str, Any] = {"name": name, "namespace": workload.namespace}
    if queries:
        metadata["annotations"] = {ANNOTATION: dump_yaml(dict(queries))}
    spec = {
        "scaleTargetRef": {"apiVersion": target.api_version, "kind": target.kind, "name": target.name},
        "minReplicas": limits[0],
        "maxReplicas": limits[1],
        "metrics": list(metrics),
    }
    return {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": metadata, "spec": spec}


def find_replaced(hpa: HorizontalPodAutoscaler, name: str) -> list[int]:
    """Return the index of the metric with this name, and then that of any guard. Raise CommandError without one."""
    guards = find_guards(hpa.spec.metrics)
    named = {
        index: metric.metric.name
        for index, metric in enumerate(hpa.spec.metrics)
        if isinstance(metric, NamedMetric) and index not in guards
    }
    indexes = [index for index, found in named.items() if found == name]
    if not indexes:
        others = f"; it has {', '.join(named.values())}" if named else ""
        raise CommandError(f"HPA {hpa.key} has no Pods, Object or External metric named {name}{others}")
    if len(indexes) > 1:
        raise CommandError(f"HPA {hpa.key} has {len(indexes)} metrics named {name}; rename all but one of them first")
    return [*indexes, *(index for index, guarded in guards.items() if guarded == name)]


def replace_metric(
    live: Manifest,
    hpa: HorizontalPodAutoscaler,
    name: str,
    metrics: Sequence[Mapping[str, Any]],
    queries: Mapping[str, str],
) -> Manifest:
    """Return the `live` object of an HPA with `metrics` and `queries` in place of one metric and its guard.

    Raises:
        CommandError: The HPA has no such metric, or its annotation cannot be changed without losing other queries.
    """
    annotated = get_queries(hpa.metadata)
    if annotated.problem:
        raise CommandError(f"correct or remove the annotation {ANNOTATION} of HPA {hpa.key} first: {annotated.problem}")
    replaced = find_replaced(hpa, name)
    manifest = copy.deepcopy(live)
    manifest.pop("status", None)

    entries: list[Mapping[str, Any]] = []
    for index, entry in enumerate(manifest["spec"]["metrics"]):
        if index == replaced[0]:
            entries += metrics
        elif index not in replaced:
            entries.append(entry)
    manifest["spec"]["metrics"] = entries

    kept = {key: query for key, query in annotated.by_metric.items() if key not in (name, build_guard_name(name))}
    metadata = manifest["metadata"]
    metadata.pop("managedFields", None)
    annotations = metadata.setdefault("annotations", {})
    annotations.pop(ANNOTATION, None)
    if kept or queries:
        annotations[ANNOTATION] = dump_yaml(kept | dict(queries))
    if not annotations:
        del metadata["annotations"]
    return manifest
