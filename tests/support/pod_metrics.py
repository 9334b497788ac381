"""A fake metrics.k8s.io server with a resource metrics client."""

import asyncio
import json
from collections import Counter
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from typing import Any, Final
from urllib.parse import parse_qs

from controller.api import selectors
from controller.api.observed import Reading, ResourceReading
from controller.metrics.client import MetricResult, ResourceQuery
from controller.metrics.resource import ResourceMetricsClient
from tests.support.kube_clients import connected_to
from tests.support.raw_server import Received, http_response, serving

PERIOD_S: Final = 15.0
ALL: Final = "/apis/metrics.k8s.io/v1beta1/pods"


def kind(target: str) -> str:
    path, _, query = target.partition("?")
    if query:
        return "selected"
    return "cluster" if path == ALL else "namespace"


class Cluster:
    """A fake metrics API, pod counter and clock.

    `errors` overrides responses by request kind: cluster, namespace or selected. `pods_counted` overrides the pod
    count of each namespace without adding items.
    """

    def __init__(self, namespaces: int, hpas: int, pods_each: int) -> None:
        self.namespaces = [f"team-{number}" for number in range(namespaces)]
        self.names = [f"web-{number}" for number in range(hpas)]
        self.pods_each = pods_each
        self.pods_counted: int | None = None
        self.now_s = 0.0
        self.errors: dict[str, bytes] = {}
        self.requested: list[str] = []
        self.items_sent = 0
        self.labels = True
        self.unlabelled: set[str] = set()
        self.namespaced = True
        self.malformed: set[str] = set()
        self.nameless: set[str] = set()
        self.milli = 100

    def __len__(self) -> int:
        return len(self.namespaces) * self.count("")

    def count(self, namespace: str) -> int:
        del namespace
        return len(self.names) * self.pods_each if self.pods_counted is None else self.pods_counted

    def items(self, namespace: str) -> list[dict[str, Any]]:
        return [
            {
                "metadata": {
                    "name": "" if namespace in self.nameless else f"{name}-{index}",
                    **({"namespace": namespace} if self.namespaced else {}),
                    **({"labels": {"app": name}} if self.labels and namespace not in self.unlabelled else {}),
                },
                "timestamp": "yesterday" if {namespace, name} & self.malformed else "2026-01-01T00:00:00Z",
                "window": "15s",
                "containers": [{"name": "app", "usage": {"cpu": f"{self.milli}m"}}],
            }
            for name in self.names
            for index in range(self.pods_each)
        ]

    async def handle(self, received: Received, writer: asyncio.StreamWriter) -> None:
        path, _, query = received.target.partition("?")
        self.requested.append(received.target)
        error = self.errors.get(kind(received.target))
        if error is not None:
            writer.write(error)
            return
        namespaces = self.namespaces if path == ALL else [path.split("/")[-2]]
        items = [item for namespace in namespaces for item in self.items(namespace)]
        if query:
            requested = selectors.parse(parse_qs(query)["labelSelector"][0])
            items = [item for item in items if requested.matches({"app": item["metadata"]["name"].rpartition("-")[0]})]
        self.items_sent += len(items)
        writer.write(http_response(json.dumps({"kind": "PodMetricsList", "items": items}).encode()))

    def pop_requests(self) -> Counter[str]:
        """Count the requests since the last call, by kind."""
        requested = self.requested
        self.requested = []
        return Counter(map(kind, requested))


class Harness:
    """A client and its fake cluster."""

    def __init__(self, cluster: Cluster, source: ResourceMetricsClient) -> None:
        self.cluster = cluster
        self._source = source

    async def read(self, namespace: str, name: str) -> MetricResult:
        return await self._source.read(ResourceQuery(namespace, selectors.parse(f"app={name}")))

    async def round(self, namespaces: Iterable[str] | None = None) -> list[MetricResult]:
        """Query once for every HPA, then advance the clock by one period."""
        requested = self.cluster.namespaces if namespaces is None else namespaces
        results = await asyncio.gather(*(self.read(one, name) for one in requested for name in self.cluster.names))
        self.cluster.now_s += PERIOD_S
        return list(results)


@asynccontextmanager
async def open_harness(namespaces: int = 30, hpas: int = 2, pods_each: int = 2) -> AsyncIterator[Harness]:
    cluster = Cluster(namespaces, hpas, pods_each)

    def time_s() -> float:
        return cluster.now_s

    async with serving(cluster.handle) as server, connected_to(server.url) as client:
        yield Harness(cluster, ResourceMetricsClient(client, time_s, PERIOD_S, cluster, whole_cluster=True))


def cpu_by_pod(reading: Reading | MetricResult) -> list[tuple[str, int]]:
    assert isinstance(reading, ResourceReading), reading
    return [(usage.pod, container.usage_milli["cpu"]) for usage in reading.items for container in usage.containers]
