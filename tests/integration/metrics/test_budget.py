"""The budget of a namespace's queries, through the production router and real sockets, in virtual time."""

import asyncio
import re
from collections import Counter, defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import NamedTuple

import pytest
from msgspec.structs import replace

from controller.metrics import ExternalQuery, MetricIdentifier, ReadFailure
from controller.metrics.cache import IS_SERVED
from controller.metrics.options import ServerSettings, SourceSettings
from controller.metrics.prometheus.responses import PrometheusError
from controller.metrics.prometheus.scope import Scope, ScopedQuery
from controller.metrics.prometheus.server import PrometheusServer
from controller.metrics.registry import build_metrics_router
from controller.metrics.router import MetricsRouter
from controller.util.fairness import REQUESTER, Requester
from tests.support.control_loop.tasks import now_s, running
from tests.support.kube_clients import connected_to
from tests.support.lab.clock import run_in_virtual_time
from tests.support.metrics_clients import build_dependencies
from tests.support.raw_server import Received, http_response, serving

PERIOD_S = 15
HANGING_S = 3600
RESULT = b'{"status": "success", "data": {"resultType": "scalar", "result": [1, "1"]}}'


class Read(NamedTuple):
    duration_s: float
    error: str


class World:
    """HPAs, and a Prometheus that never cancels a query. The letters of a series' name select its latency."""

    router: MetricsRouter

    def __init__(self, latencies_s: dict[str, float]) -> None:
        self.latencies_s = latencies_s
        self.response = http_response(RESULT)
        self.sent: Counter[str] = Counter()
        self.running_count = 0
        self.running_max = 0
        self.reads: dict[str, list[Read]] = defaultdict(list)

    async def handle(self, request: Received, writer: asyncio.StreamWriter) -> None:
        [kind] = re.findall("query=([a-z]+)", request.target)
        self.sent[kind] += 1
        self.running_count += 1
        self.running_max = max(self.running_max, self.running_count)
        await asyncio.sleep(self.latencies_s[kind])
        self.running_count -= 1
        writer.write(self.response)

    async def read(self, name: str, requester: Requester | None = None, namespace: str = "shop") -> Read:
        REQUESTER.set(requester or Requester(namespace, name))
        start_s = now_s()
        reading = await self.router.read(ExternalQuery(namespace, MetricIdentifier(name), name))
        return Read(now_s() - start_s, reading.message if isinstance(reading, ReadFailure) else "")

    async def poll(self, name: str, namespace: str = "shop", phase_s: float = 0) -> None:
        await asyncio.sleep(phase_s)
        while True:
            read = await self.read(name, namespace=namespace)
            self.reads[name].append(read)
            await asyncio.sleep(PERIOD_S - read.duration_s)

    def list_reads(self, kind: str) -> list[Read]:
        return [read for name, reads in self.reads.items() if name.startswith(kind) for read in reads]


@asynccontextmanager
async def open_world(**latencies_s: float) -> AsyncIterator[World]:
    world = World(latencies_s)
    async with serving(world.handle) as server, connected_to(server.url) as client:
        settings = SourceSettings({}, ServerSettings(server.url), query_annotations=True)
        world.router = build_metrics_router(settings, replace(build_dependencies(client), period_s=PERIOD_S))
        try:
            yield world
        finally:
            await asyncio.sleep(2 * PERIOD_S)  # Let the shared reads end.
            await world.router.close()


def test_thousand_fast_queries_keep_their_period_with_two_in_flight() -> None:
    async def main() -> None:
        async with open_world(fast=0.02) as world:
            for _ in range(2):
                reads = await asyncio.gather(*(world.read(f"fast{number}") for number in range(1000)))
                assert {read.error for read in reads} == {""}
                assert max(read.duration_s for read in reads) < PERIOD_S
                await asyncio.sleep(5)
        assert world.running_max == 2

    run_in_virtual_time(main)


@pytest.mark.parametrize("latency_s", [0.3, 0.6, 0.9])
def test_somewhat_slow_prometheus_causes_no_rejection(latency_s: float) -> None:
    async def main() -> None:
        async with open_world(any=latency_s) as world, running(*(world.poll(f"any{number}") for number in range(25))):
            await asyncio.sleep(60)
        assert {read.error for read in world.list_reads("any")} == {""}
        assert max(read.duration_s for read in world.list_reads("any")) < PERIOD_S

    run_in_virtual_time(main)


@pytest.mark.parametrize(("count", "latency_s"), [(2, 5), (8, 5), (1, HANGING_S), (3, HANGING_S)])
def test_fast_queries_are_not_rejected_when_others_turn_slow(count: int, latency_s: float) -> None:
    async def main() -> None:
        async with open_world(fast=0.01, turning=0.01) as world:
            polls = [world.poll(f"turning{number}") for number in range(count)]
            polls += [world.poll(f"fast{number}", phase_s=0.5) for number in range(5)]
            async with running(*polls, world.poll("fast9", "bank", phase_s=3)):
                await asyncio.sleep(10)
                world.latencies_s["turning"] = latency_s
                await asyncio.sleep(120)
        assert {read.error for read in world.list_reads("fast")} == {""}

    run_in_virtual_time(main)


@pytest.mark.parametrize(("count", "latency_s", "fits"), [(30, 2, True), (50, 4, False)])
def test_slow_queries_of_a_rule_use_the_budget(count: int, latency_s: float, *, fits: bool) -> None:
    async def send(server: PrometheusServer, name: str) -> bool:
        REQUESTER.set(Requester("shop", name))
        try:
            await server.query(ScopedQuery(name, Scope("shop", rule_line=1)))
        except PrometheusError:
            return False
        return True

    async def main() -> None:
        world = World({"slow": latency_s, "fast": 0.01})
        async with serving(world.handle) as prometheus:
            server = PrometheusServer(ServerSettings(prometheus.url))
            start_s = now_s()
            for period in range(1, 11):
                results = await asyncio.gather(*(send(server, f"slow{number}") for number in range(count)))
                assert await send(server, f"fast{period}")
                await asyncio.sleep(start_s + period * PERIOD_S - now_s())
            await server.close()
        assert all(results) == fits
        assert (world.sent["slow"] - count) * latency_s <= 5 * 10 * PERIOD_S + 100

    run_in_virtual_time(main)


def test_hpas_share_queries_that_wait_for_a_permit() -> None:
    async def main() -> None:
        async with open_world(fast=0.05) as world, asyncio.TaskGroup() as group:
            for hpa in range(20):
                for number in range(4):
                    group.create_task(world.read(f"fast{number}", Requester("shop", str(hpa))))
                await asyncio.sleep(0.01)
        assert world.sent["fast"] == 4

    run_in_virtual_time(main)


def test_served_read_overtakes_the_syncs_of_a_shadow() -> None:
    async def main() -> None:
        IS_SERVED.set(True)  # A shadow uses the cache of the served APIs.
        async with open_world(fast=0.05) as world, running(*(world.poll(f"fast{number}") for number in range(100))):
            await asyncio.sleep(0.1)
            read = await world.read("fast99", Requester("shop/built-in", "/path"))
        assert not read.error
        assert read.duration_s < 0.25

    run_in_virtual_time(main)


@pytest.mark.parametrize("latency_s", [1.1, 4, HANGING_S])
def test_slow_queries_are_limited_and_delay_no_fast_query(latency_s: float) -> None:
    async def main() -> None:
        async with open_world(fast=0.01, slow=latency_s) as world:
            slow = [world.poll(f"slow{number}", phase_s=10) for number in range(40)]
            async with running(world.poll("fast0"), world.poll("fast1", "bank", phase_s=42), *slow):
                await asyncio.sleep(300)

        assert all(not read.error and read.duration_s < 0.1 for read in world.list_reads("fast"))
        assert world.sent["slow"] * min(latency_s, 12.5) <= 0.5 * 300 + 10
        assert max(read.duration_s for read in world.list_reads("slow")) < PERIOD_S
        assert any("shop has spent its query budget" in read.error for read in world.list_reads("slow"))

    run_in_virtual_time(main)


@pytest.mark.parametrize("spacing_s", [0, 0.1, 0.7])
def test_slow_queries_take_turns(spacing_s: float) -> None:
    async def main() -> None:
        async with open_world(slow=1.05) as world:
            polls = [world.poll(f"slow{number}", phase_s=number * spacing_s) for number in range(20)]
            async with running(*polls):
                await asyncio.sleep(300)
        for reads in world.reads.values():
            assert any(not read.error for read in reads[-5:])

    run_in_virtual_time(main)


@pytest.mark.parametrize("latency_s", [2, HANGING_S], ids=["proxy timeout", "own timeout"])
def test_abandoned_query_keeps_its_permit_for_a_while(latency_s: float) -> None:
    async def main() -> None:
        async with open_world(slow=latency_s, fast=0.01) as world:
            world.response = http_response(b"", status="504 Gateway Timeout")
            await world.read("slow")
            world.response = http_response(RESULT)
            await asyncio.sleep(14)
            assert "budget" in (await world.read("fast")).error
            await asyncio.sleep(2)
            assert not (await world.read("fast")).error

    run_in_virtual_time(main)


@pytest.mark.parametrize("count", [1, 3, 50])
@pytest.mark.parametrize("latency_s", [1.1, 4, 9, 12])
@pytest.mark.parametrize("outage_s", [40, 295])
def test_namespace_recovers_after_prometheus_was_slow(count: int, latency_s: float, outage_s: float) -> None:
    async def main() -> None:
        async with open_world(any=0.01) as world, running(*(world.poll(f"any{number}") for number in range(count))):
            await asyncio.sleep(20)
            world.latencies_s["any"] = latency_s
            await asyncio.sleep(outage_s)
            assert max(read.duration_s for read in world.list_reads("any")) < PERIOD_S

            world.latencies_s["any"] = 0.01
            await asyncio.sleep(2 * PERIOD_S + 1)
            world.reads.clear()
            await asyncio.sleep(PERIOD_S)
            assert [read.error for read in world.list_reads("any")] == [""] * count

    run_in_virtual_time(main)
