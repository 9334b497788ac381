"""An in-memory time series store, and the collector that scrapes the lab cluster into it.

- `container_cpu_usage_seconds_total` and `container_memory_working_set_bytes`, by namespace, pod and container.
- `http_requests_total` for `service` loads, by namespace, pod and service (the Load's name).
- A gauge for each custom and external metric, with its own labels, the namespace and any described object.
"""

import re
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

import msgspec

from lab.apiserver.resources import Object
from lab.cluster import Cluster
from lab.metrics import ObjectKey
from lab.units import parse_quantity

NAME_LABEL: Final = "__name__"
RETENTION_S: Final = 900.0

LOOK_BACK_S: Final = 300.0
"""The maximum age of a sample in an instant query, like Prometheus's lookback delta."""

Labels = frozenset[tuple[str, str]]

CPU: Final = "container_cpu_usage_seconds_total"
MEMORY: Final = "container_memory_working_set_bytes"
REQUESTS: Final = "http_requests_total"
_NAME: Final = re.compile(r"[A-Za-z_:][A-Za-z0-9_:]*")
_LABEL: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_Sample = tuple[dict[str, str], float]


class SeriesSample(msgspec.Struct, frozen=True):
    """A value at a Unix time. None is a staleness marker."""

    at_s: float
    value: float | None


class StoredSeries(msgspec.Struct, frozen=True):
    """A series' labels, including `__name__`, and its samples, oldest first."""

    labels: Mapping[str, str]
    samples: deque[SeriesSample]


class SeriesStore:
    """Holds the samples of the last `RETENTION_S` seconds."""

    def __init__(self) -> None:
        self._series: dict[Labels, StoredSeries] = {}
        self._present: set[Labels] = set()

    def append_scrape(self, at_s: float, samples: Iterable[tuple[Mapping[str, str], float]]) -> None:
        """Append one scrape. Duplicate series are ignored, and series missing from the scrape are marked stale."""
        present: set[Labels] = set()
        for labels, value in samples:
            key = frozenset(labels.items())
            if key in present:
                continue
            series = self._series.get(key)
            if series is None:
                series = self._series[key] = StoredSeries(dict(labels), deque())
            series.samples.append(SeriesSample(at_s, value))
            present.add(key)
        for key in self._present - present:
            self._series[key].samples.append(SeriesSample(at_s, None))
        self._present = present
        self._expire(at_s - RETENTION_S)

    def __iter__(self) -> Iterator[StoredSeries]:
        return iter(self._series.values())

    def _expire(self, before_s: float) -> None:
        for key, series in list(self._series.items()):
            while series.samples and series.samples[0].at_s < before_s:
                series.samples.popleft()
            if not series.samples:
                del self._series[key]
                self._present.discard(key)


def find_sample_at(series: StoredSeries, at_s: float) -> tuple[float, float] | None:
    """Return the latest (time, value) up to `at_s`, or None if the series is stale or the sample is too old."""
    for sample in reversed(series.samples):
        if sample.at_s <= at_s:
            return (
                (sample.at_s, sample.value) if sample.value is not None and sample.at_s > at_s - LOOK_BACK_S else None
            )
    return None


def list_values_within(series: StoredSeries, start_s: float, end_s: float) -> list[tuple[float, float]]:
    """Return the (time, value) samples in (`start_s`, `end_s`], without staleness markers."""
    return [
        (sample.at_s, sample.value)
        for sample in series.samples
        if sample.value is not None and start_s < sample.at_s <= end_s
    ]


def has_samples_between(series: StoredSeries, start_s: float, end_s: float) -> bool:
    """Return whether a series has a value in the inclusive range."""
    return any(sample.value is not None and start_s <= sample.at_s <= end_s for sample in series.samples)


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
        elapsed_s = now_s - self._scraped_s
        self._scraped_s = now_s
        samples = [
            *self._collect_containers(running, elapsed_s),
            *_collect_requests(running, served),
            *self._collect_gauges(),
        ]
        self._store.append_scrape(self._cluster.clock.now().timestamp(), samples)

    def _collect_containers(self, running: Sequence[Object], elapsed_s: float) -> Iterator[_Sample]:
        before = self._cpu_s
        self._cpu_s = {}
        for pod in running:
            namespace = pod["metadata"]["namespace"]
            name = pod["metadata"]["name"]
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
        resource = self._cluster.registry.find(key.resource)
        singular = resource.singular if resource else key.resource.partition(".")[0].removesuffix("s")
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
