"""Hanging queries and rate limits, through the registry's clients and real sockets, in virtual time."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import msgspec
import pytest

from controller.api.selectors import parse
from controller.metrics import ExternalQuery, MetricIdentifier, MetricQuery, ReadFailure, ResourceQuery
from controller.metrics.options import SourceSettings
from controller.metrics.prometheus.server_settings import ServerSettings
from controller.metrics.registry import build_metrics_router
from controller.metrics.router import MetricsRouter
from tests.support.control_loop.tasks import running
from tests.support.kube_clients import connected_to
from tests.support.lab.clock import run_in_virtual_time
from tests.support.metrics_clients import build_dependencies, external_query, pods_query
from tests.support.raw_server import Received, http_response, serving

EMPTY = {
    "items": [],
    "versions": [{"version": "v1beta2"}],
    "status": "success",
    "data": {"resultType": "vector", "result": []},
}
"""A body that every source, and API discovery, accepts."""

QUERIES: dict[str, Callable[[str], MetricQuery]] = {
    "resource": lambda name: ResourceQuery(name, parse("app=web")),
    "custom": pods_query,
    "external": external_query,
    "http-json": external_query,
    "prometheus": lambda name: ExternalQuery("default", MetricIdentifier(name), promql=name),
}


@asynccontextmanager
async def open_router(source: str, qps: float = 0.0) -> AsyncIterator[MetricsRouter]:
    async def handle(request: Received, writer: asyncio.StreamWriter) -> None:
        if "hanging" in request.target:
            await asyncio.Event().wait()
        writer.write(http_response(msgspec.json.encode(EMPTY)))

    async with serving(handle) as server, connected_to(server.url, qps=qps, burst=1) as client:
        settings = SourceSettings(
            {"external": (source,)} if source == "http-json" else {},
            ServerSettings(server.url),
            options={"http-json": {"url": server.url + "/{metric}", "value": "$.value"}},
            query_annotations=True,
        )
        router = build_metrics_router(settings, build_dependencies(client))
        try:
            yield router
        finally:
            await router.close()


@pytest.mark.parametrize("source", QUERIES)
def test_healthy_query_recovers_beside_hanging_queries(source: str) -> None:
    async def poll(router: MetricsRouter, name: str) -> None:
        while True:
            await asyncio.gather(router.read(QUERIES[source](name)), asyncio.sleep(15))

    async def main() -> None:
        count = 70 if source == "resource" else 40
        async with open_router(source) as router, running(*(poll(router, f"hanging{i}") for i in range(count))):
            await asyncio.sleep(60)
            for _ in range(10):
                reading = await asyncio.wait_for(router.read(QUERIES[source]("healthy")), 2)
                assert not isinstance(reading, ReadFailure)
                await asyncio.sleep(3)

    run_in_virtual_time(main)


def test_rate_limiting_does_not_count_as_timeout() -> None:
    async def main() -> None:
        async with open_router("external", qps=0.25) as router:
            readings = await asyncio.gather(*(router.read(external_query(f"healthy{i}")) for i in range(12)))
        assert not any(isinstance(reading, ReadFailure) for reading in readings)

    run_in_virtual_time(main)
