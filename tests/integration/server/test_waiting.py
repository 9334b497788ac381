"""The budget of the served metrics APIs, against a model of the built-in controller's workers, in virtual time."""

import asyncio
from contextlib import suppress

import pytest

from controller.server.metrics_api.requests import MetricsApiError
from controller.server.metrics_api.waiting import WaitingBudget
from controller.util.fairness import Requester
from tests.support.control_loop.tasks import now_s, running

pytestmark = pytest.mark.looptime


class Server:
    """Serves requests from a source that runs two queries at a time."""

    def __init__(self) -> None:
        self._budget = WaitingBudget()
        self._source = asyncio.Semaphore(2)

    async def get(self, url: str, latency_s: float) -> None:
        requester = Requester("tenant", url)
        self._budget.admit(requester)
        read = asyncio.create_task(self._query(latency_s))
        try:
            await self._budget.wait(requester, read)
        finally:
            read.cancel()

    async def _query(self, latency_s: float) -> bytes:
        async with self._source:
            return await asyncio.sleep(latency_s, b"")


@pytest.mark.parametrize(("latency_s", "delay_max_s"), [(0.3, 8), (0.9, 5), (4, 5), (3600, 5)])
async def test_slow_namespace_delays_another_hpa_only_briefly(latency_s: float, delay_max_s: float) -> None:
    server = Server()
    workers = asyncio.Semaphore(5)

    async def sync(hpa: int) -> None:
        while True:
            async with workers:
                for metric in range(10):
                    with suppress(MetricsApiError):
                        await server.get(f"{hpa}/{metric}", latency_s)
            await asyncio.sleep(15)

    async with running(*map(sync, range(20))):
        for _ in range(200):
            await asyncio.sleep(1)
            due_s = now_s()
            async with workers:
                assert now_s() - due_s <= delay_max_s


@pytest.mark.parametrize(("hpa_count", "latency_s"), [(50, 0.15), (30, 0.2), (15, 0.3), (7, 0.6)])
async def test_healthy_namespace_is_not_rejected_while_the_source_is_somewhat_slow(
    hpa_count: int, latency_s: float
) -> None:
    server = Server()
    workers = asyncio.Semaphore(5)

    async def sync(hpa: int) -> None:
        for _ in range(4):
            async with workers:
                await server.get(f"{hpa}/load", latency_s)
                await server.get(f"{hpa}/hold", latency_s)
            await asyncio.sleep(15)

    await asyncio.gather(*map(sync, range(hpa_count)))


async def test_fast_queries_wait_their_turn_however_long() -> None:
    server = Server()
    start_s = now_s()
    await asyncio.gather(*(server.get(str(number), 0.1) for number in range(100)))
    assert now_s() - start_s == pytest.approx(5)


async def test_spent_budget_rejects_at_once_but_not_fast_queries_and_refills() -> None:
    server = Server()
    await server.get("fast", 0.01)
    await asyncio.gather(*(server.get("slow", 4) for _ in range(5)), return_exceptions=True)
    with pytest.raises(MetricsApiError, match="budget"):
        await server.get("slow", 0)
    await server.get("fast", 0.01)
    await asyncio.sleep(11)
    await server.get("slow", 4)
