"""Conversion of pod counters to rates, like metrics-server."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from controller.lab.load.models import IDLE_CPU, IDLE_MEMORY_BYTES, PodCounters
from controller.lab.metrics_feed import ObjectKey, Sample, Usage

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from controller.lab.apiserver.objects.resources import Object
    from controller.lab.cluster import Cluster

_NANO = 1_000_000_000
_MILLI = 1000


class CounterSample(msgspec.Struct, frozen=True):
    """A pod's counters at one scrape."""

    at_s: float
    cpu_s: float
    requests: float


class Meter:
    """Publishes pod and node usage to the metrics feed. A pod has no metrics until its second scrape."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._readings: dict[str, CounterSample] = {}
        self.rates: dict[str, float] = {}
        """Requests per second of each measured pod, by uid."""

    def read(self, pods: Iterable[Object], counters_by_uid: Mapping[str, PodCounters]) -> None:
        """Scrape the running pods, and drop the metrics of all other pods."""
        clock, feed = self._cluster.clock, self._cluster.metrics
        now_s, timestamp = clock.monotonic_s(), clock.timestamp()
        before, self._readings, self.rates = self._readings, {}, {}
        nodes: dict[str, dict[str, float]] = {}
        measured = {}
        for pod in pods:
            metadata, uid = pod["metadata"], pod["metadata"]["uid"]
            counters = counters_by_uid.get(uid) or PodCounters(cpu_s=IDLE_CPU * now_s)
            self._readings[uid] = CounterSample(now_s, counters.cpu_s, counters.requests)
            last = before.get(uid)
            if last is None or now_s <= last.at_s:
                continue
            window_s = now_s - last.at_s
            cores = (counters.cpu_s - last.cpu_s) / window_s
            self.rates[uid] = (counters.requests - last.requests) / window_s
            measured[metadata["namespace"], metadata["name"]] = Usage(
                _build_container_usage(pod, cores, counters.memory_bytes), f"{window_s:.3f}s", timestamp
            )
            total = nodes.setdefault(pod["spec"]["nodeName"], {"cpu": 0.0, "memory": 0.0})
            total["cpu"] += cores
            total["memory"] += counters.memory_bytes
        feed.pods.clear()
        feed.pods.update(measured)
        for node in self._cluster.view("nodes"):
            name = node["metadata"]["name"]
            feed.nodes[name] = Usage({"node": format_usage(nodes.get(name, {"cpu": 0.0, "memory": 0.0}))})

    def clear_pods_metrics(self) -> None:
        """Drop the custom metrics of all pods, before the loads publish their new values."""
        for described in self._cluster.metrics.custom.values():
            for key in [key for key in described if key.resource == "pods"]:
                del described[key]


def set_pods_metric(
    cluster: Cluster, namespace: str, pod: str, metric: str, value: float, window_s: float, labels: Mapping[str, str]
) -> None:
    """Set one series of a pod's custom metric."""
    sample = Sample(format_milli(value), labels, round(window_s), cluster.clock.timestamp())
    cluster.metrics.update_custom(metric, ObjectKey("pods", namespace, pod), sample)


def format_milli(value: float) -> str:
    """Format a number as a quantity in milli-units."""
    return f"{round(value * _MILLI)}m"


def format_usage(amounts: Mapping[str, float]) -> dict[str, str]:
    """Format cores and bytes as metrics-server does, in nanocores and kibibytes."""
    return {
        name: f"{round(value * _NANO)}n" if name == "cpu" else f"{round(value / 1024)}Ki"
        for name, value in amounts.items()
    }


def _build_container_usage(pod: Object, cores: float, memory_bytes: float) -> dict[str, dict[str, str]]:
    """Attribute all usage to the first container. The others report idle usage."""
    first, *others = pod["spec"]["containers"]
    idle = format_usage({"cpu": IDLE_CPU, "memory": IDLE_MEMORY_BYTES})
    return {
        first["name"]: format_usage({"cpu": cores, "memory": memory_bytes}),
        **{container["name"]: idle for container in others},
    }
