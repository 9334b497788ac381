"""Scrapes the lab cluster into Prometheus series.

- `container_cpu_usage_seconds_total` and `container_memory_working_set_bytes`, by namespace, pod and container.
- `http_requests_total` for `service` loads, by namespace, pod and service (the Load's name).
- A gauge for each custom and external metric, with its own labels, the namespace and any described object.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from controller.lab.prometheus.series import NAME_LABEL
from controller.lab.units import parse_quantity

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from controller.lab.apiserver.objects.resources import Object
    from controller.lab.cluster import Cluster
    from controller.lab.metrics_feed import ObjectKey
    from controller.lab.prometheus.series import SeriesStore

CPU: Final = "container_cpu_usage_seconds_total"
MEMORY: Final = "container_memory_working_set_bytes"
REQUESTS: Final = "http_requests_total"
_NAME: Final = re.compile(r"[A-Za-z_:][A-Za-z0-9_:]*")
_LABEL: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_Sample = tuple[dict[str, str], float]


class Collector:
    """Copies the cluster's metrics into a `SeriesStore`."""

    def __init__(self, cluster: Cluster, store: SeriesStore) -> None:
        self._cluster = cluster
        self._store = store
        self._cpu_s: dict[tuple[str, str, str], float] = {}
        """Cumulative CPU seconds by namespace, pod and container."""
        self._scraped_s = cluster.clock.monotonic_s()

    def scrape(self, running: Sequence[Object], served: Mapping[str, tuple[str, float]]) -> None:
        """Record one scrape. `served` maps pod UIDs to (Load name, total requests)."""
        now_s = self._cluster.clock.monotonic_s()
        elapsed_s, self._scraped_s = now_s - self._scraped_s, now_s
        samples = [
            *self._collect_containers(running, elapsed_s),
            *_collect_requests(running, served),
            *self._collect_gauges(),
        ]
        self._store.append_scrape(self._cluster.clock.now().timestamp(), samples)

    def _collect_containers(self, running: Sequence[Object], elapsed_s: float) -> Iterator[_Sample]:
        before, self._cpu_s = self._cpu_s, {}
        for pod in running:
            namespace, name = pod["metadata"]["namespace"], pod["metadata"]["name"]
            usage = self._cluster.metrics.pods.get((namespace, name))
            for container in (item["name"] for item in pod["spec"]["containers"]):
                key = namespace, name, container
                labels = {"namespace": namespace, "pod": name, "container": container}
                used = {} if usage is None else usage.containers.get(container, {})
                # The feed holds a rate, so integrate it to get a counter.
                total_s = before.get(key, 0.0) + elapsed_s * parse_quantity(used.get("cpu", "0"))
                self._cpu_s[key] = total_s
                yield {NAME_LABEL: CPU, **labels}, total_s
                if "memory" in used:
                    yield {NAME_LABEL: MEMORY, **labels}, parse_quantity(used["memory"])

    def _collect_gauges(self) -> Iterator[_Sample]:
        feed = self._cluster.metrics
        for metric, described in feed.custom.items():
            for key, samples in described.items():
                for sample in samples:
                    yield from _collect_gauge(metric, {**self._build_labels(key), **sample.series}, sample.value)
        for (namespace, metric), samples in feed.external.items():
            for sample in samples:
                yield from _collect_gauge(metric, {"namespace": namespace, **sample.series}, sample.value)

    def _build_labels(self, key: ObjectKey) -> dict[str, str]:
        try:
            singular = self._cluster.backend.registry.get_preferred(key.resource).singular
        except KeyError:
            singular = key.resource.partition(".")[0].removesuffix("s")
        labels = {singular: key.name}
        return {"namespace": key.namespace, **labels} if key.namespace else labels


def _collect_requests(running: Sequence[Object], served: Mapping[str, tuple[str, float]]) -> Iterator[_Sample]:
    for pod in running:
        metadata = pod["metadata"]
        if metadata["uid"] in served:
            load, requests = served[metadata["uid"]]
            labels = {"namespace": metadata["namespace"], "pod": metadata["name"], "service": load}
            yield {NAME_LABEL: REQUESTS, **labels}, requests


def _collect_gauge(metric: str, labels: dict[str, str], value: str) -> Iterator[_Sample]:
    """Yield a gauge unless its name is reserved or invalid in Prometheus. Invalid label names are dropped."""
    if metric in (CPU, MEMORY, REQUESTS) or not _NAME.fullmatch(metric):
        return
    valid = {label: text for label, text in labels.items() if _LABEL.fullmatch(label)}
    yield {NAME_LABEL: metric, **valid}, parse_quantity(value)
