"""Recognize the guard metrics that `create` adds to an HPA.

A guard is an External metric named after another metric of the same HPA. It reads 0 while that metric's scrape targets
are complete, and has no value otherwise. While a metric has no value, Kubernetes scales up on the other metrics but
never down (`computeReplicasForMetrics`), so a guard works under every HPA controller.
"""

from collections.abc import Collection, Sequence
from typing import Any, Final

from controller.api.spec import ExternalMetric, MetricSpec, ObjectMetric, PodsMetric

_SUFFIX: Final = "_guard"


def build_guard_name(metric_name: str) -> str:
    """Return the name of a metric's guard."""
    return metric_name + _SUFFIX


def build_guard_metric(metric_name: str) -> dict[str, Any]:
    """Return the entry of `spec.metrics` for a metric's guard. With the value 0, it asks for no replicas."""
    target = {"type": "AverageValue", "averageValue": "1"}
    return {"type": "External", "external": {"metric": {"name": build_guard_name(metric_name)}, "target": target}}


def find_guards(metrics: Sequence[MetricSpec]) -> dict[int, str]:
    """Map the index of each guard in `spec.metrics` to the name of the metric that it guards."""
    names = [metric.metric.name for metric in metrics if isinstance(metric, PodsMetric | ObjectMetric | ExternalMetric)]
    guarded_by_guard = {build_guard_name(name): name for name in names}
    return {
        index: guarded_by_guard[metric.metric.name]
        for index, metric in enumerate(metrics)
        if isinstance(metric, ExternalMetric) and metric.metric.name in guarded_by_guard
    }


def describe_closed_guard(metrics: Sequence[MetricSpec], failed: Collection[int]) -> str:
    """Say why a scale-down is blocked if only guards are among the indexes of the `failed` metrics, or return ""."""
    guards = find_guards(metrics)
    if not failed or not guards.keys() >= set(failed):
        return ""
    return f"scale-down is blocked because the data of {guards[min(failed)]} is incomplete"
