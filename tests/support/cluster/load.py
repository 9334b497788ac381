"""Publish a workload's total load through the fake metrics APIs as its pods change."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypeAlias

from tests.support.cluster.metrics_values import DescribedObject, MetricsValues, PodUsage, Series, pod_object

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    Publish: TypeAlias = Callable[[Sequence[Mapping[str, Any]], int], None]
    """Sets metric values, given the current pods and the total load in milli-units."""


class Load:
    """A load shared by a workload's pods. Pass `set_pods` as the WorkloadSimulator's `on_pods`."""

    def __init__(self, publish: Publish, total_milli: int) -> None:
        self._publish = publish
        self._total_milli = total_milli
        self._pods: Sequence[Mapping[str, Any]] = ()

    def set_pods(self, pods: Sequence[Mapping[str, Any]]) -> None:
        """Redistribute the load over the current pods."""
        self._pods = pods
        self._publish(pods, self._total_milli)

    def set_total(self, total_milli: int) -> None:
        """Set the total load."""
        self._total_milli = total_milli
        self.set_pods(self._pods)


def usage(values: MetricsValues, namespace: str, resource: str, idle: Mapping[str, str] | None = None) -> Publish:
    """Publish each pod's share as usage of its `app` container. `idle` gives other containers' fixed usage."""
    known: set[str] = set()

    def publish(pods: Sequence[Mapping[str, Any]], total_milli: int) -> None:
        names = {pod["metadata"]["name"] for pod in pods}
        for gone in known - names:
            values.remove_pod(namespace, gone)
        known.clear()
        known.update(names)
        for pod in pods:
            containers = {"app": {resource: f"{total_milli // len(pods)}m"}}
            containers |= {name: {resource: amount} for name, amount in (idle or {}).items()}
            values.set_pod(namespace, pod["metadata"]["name"], PodUsage(containers, pod["metadata"]["labels"]))

    return publish


def per_pod(values: MetricsValues, namespace: str, metric: str, labels: Mapping[str, str], *others: Series) -> Publish:
    """Publish each pod's share as a Pods metric, alongside the constant series in `others`."""
    known: dict[str, Mapping[str, str]] = {}

    def publish(pods: Sequence[Mapping[str, Any]], total_milli: int) -> None:
        present = {pod["metadata"]["name"]: pod["metadata"]["labels"] for pod in pods}
        for name, gone in known.items():
            if name not in present:
                values.set_custom(pod_object(namespace, name, gone), metric)
        known.clear()
        known.update(present)
        for name, own in present.items():
            share = Series(f"{total_milli // len(present)}m", labels)
            values.set_custom(pod_object(namespace, name, own), metric, share, *others)

    return publish


def object_share(values: MetricsValues, described: DescribedObject, metric: str) -> Publish:
    """Publish the load per pod as an Object metric."""

    def publish(pods: Sequence[Mapping[str, Any]], total_milli: int) -> None:
        values.set_custom(described, metric, Series(f"{total_milli // max(len(pods), 1)}m"))

    return publish


def object_total(values: MetricsValues, described: DescribedObject, metric: str) -> Publish:
    """Publish the total load as an Object metric."""

    def publish(_pods: Sequence[Mapping[str, Any]], total_milli: int) -> None:
        values.set_custom(described, metric, Series(f"{total_milli}m"))

    return publish


def external_share(values: MetricsValues, namespace: str, metric: str) -> Publish:
    """Publish the load per pod as an External metric."""

    def publish(pods: Sequence[Mapping[str, Any]], total_milli: int) -> None:
        values.set_external(namespace, metric, Series(f"{total_milli // max(len(pods), 1)}m"))

    return publish


def external_total(values: MetricsValues, namespace: str, metric: str, labels: Mapping[str, str]) -> Publish:
    """Publish the total load as two External series with `labels`, plus a large series that must not match."""

    def publish(_pods: Sequence[Mapping[str, Any]], total_milli: int) -> None:
        first = total_milli // 4
        second = total_milli - total_milli // 4
        series = [Series(f"{part}m", {**labels, "part": str(part)}) for part in (first, second)]
        values.set_external(namespace, metric, *series, Series("1M", {"part": "other"}))

    return publish


def all_of(*publishers: Publish) -> Publish:
    """Publish the same load through several metrics."""

    def publish(pods: Sequence[Mapping[str, Any]], total_milli: int) -> None:
        for item in publishers:
            item(pods, total_milli)

    return publish
