"""Isolation of hanging queries, in virtual time."""

import asyncio
from collections.abc import Hashable

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from controller.kube.concurrency import ConcurrencyLimiter, LimiterError
from controller.util.fairness import REQUESTER, Requester
from tests.support.control_loop.tasks import now_s, run_in_loop_time, running

pytestmark = pytest.mark.looptime

PERIOD_S = 15.0


class Source:
    """A source behind a limiter. Queries take `latency_s` unless their key is in `hanging`."""

    def __init__(self, limiter: ConcurrencyLimiter, hanging: int, group: Hashable = None) -> None:
        self.limiter = limiter
        self.hanging = set(range(hanging))
        self.group = group
        self.latency_s = 0.01
        self.requesters: dict[int, Requester] = {}
        self.in_flight = self.in_flight_max = 0
        self.last_disturbed_s: dict[int, float] = {}
        self.last_success_s: dict[int, float] = {}

    async def read(self, key: int) -> bool:
        try:
            async with self.limiter.permit(key, self.group):
                self.in_flight += 1
                self.in_flight_max = max(self.in_flight_max, self.in_flight)
                try:
                    await asyncio.sleep(3600 if key in self.hanging else self.latency_s)
                finally:
                    self.in_flight -= 1
        except LimiterError:
            return False
        self.last_success_s[key] = now_s()
        return True

    async def poll(self, key: int, spread_s: float = PERIOD_S) -> None:
        REQUESTER.set(self.requesters.get(key, Requester()))
        await asyncio.sleep(key * 0.618 % 1 * spread_s)
        while True:
            start_s = now_s()
            if not await self.read(key) or now_s() - start_s > 1:
                self.last_disturbed_s[key] = now_s()
            await asyncio.sleep(start_s + PERIOD_S - now_s())


@pytest.mark.parametrize("spread_s", [0, PERIOD_S], ids=["together", "spread"])
@pytest.mark.parametrize(("hanging", "recovery_s"), [(40, 60), (200, 240)])
@pytest.mark.parametrize(
    ("permits", "timeout_s", "group"), [(32, 30, None), (20, 10, "rule")], ids=["api", "prometheus"]
)
async def test_healthy_queries_recover(
    *, permits: int, timeout_s: float, group: Hashable, hanging: int, recovery_s: float, spread_s: float
) -> None:
    source = Source(ConcurrencyLimiter(permits, timeout_s), hanging, group)
    healthy = range(hanging, hanging + 10)
    async with running(*(source.poll(key, spread_s) for key in range(healthy.stop))):
        await asyncio.sleep(recovery_s + 3 * PERIOD_S)
    assert max(source.last_disturbed_s.get(key, 0) for key in healthy) <= recovery_s
    assert min(source.last_success_s[key] for key in healthy) > recovery_s + PERIOD_S
    assert source.in_flight_max <= permits


async def test_outage_fails_waiters_early_and_recovery_is_immediate() -> None:
    source = Source(ConcurrencyLimiter(8), hanging=100)
    assert not any(await asyncio.gather(*map(source.read, range(100))))
    assert now_s() == pytest.approx(30)
    source.hanging.clear()
    assert all(await asyncio.gather(*map(source.read, range(100))))
    assert now_s() < 31


async def test_repaired_query_leaves_a_crowded_backoff_queue() -> None:
    source = Source(ConcurrencyLimiter(32), hanging=20)
    async with running(*map(source.poll, range(20))):
        await asyncio.sleep(300)
        source.hanging -= {0, 7, 19}
        await asyncio.sleep(300)
    assert all(source.last_disturbed_s[key] < 500 < source.last_success_s[key] for key in (0, 7, 19))


async def test_slow_failures_are_in_backoff() -> None:
    source = Source(ConcurrencyLimiter(2), hanging=2)

    async def fail_slowly(key: int) -> None:
        async with source.limiter.permit(key):
            await asyncio.sleep(10)
            raise OSError("504")

    for key in range(2):
        with pytest.raises(OSError, match="504"):
            await fail_slowly(key)
    await asyncio.gather(*map(source.read, range(3)))
    assert source.last_success_s[2] < 21


@pytest.mark.parametrize("after_grant", [False, True])
async def test_cancelled_waiter_does_not_leak_permit(*, after_grant: bool) -> None:
    source = Source(ConcurrencyLimiter(1), hanging=0)
    async with source.limiter.permit(0):
        waiter = asyncio.create_task(source.read(1))
        await asyncio.sleep(1)
        if not after_grant:
            waiter.cancel()
    waiter.cancel()
    assert await asyncio.wait_for(source.read(2), 1)


async def test_new_hangs_do_not_starve_a_repaired_query() -> None:
    source = Source(ConcurrencyLimiter(32), hanging=1)
    async with running(*map(source.poll, range(10))):
        await asyncio.sleep(600)
        source.hanging = set(range(10))
        await asyncio.sleep(120)
        source.hanging.remove(0)
        await asyncio.sleep(360)
    assert source.last_success_s[0] >= now_s() - PERIOD_S


async def test_thousand_queries_recover_from_an_outage() -> None:
    source = Source(ConcurrencyLimiter(32), hanging=1000)
    async with running(*map(source.poll, range(1000))):
        await asyncio.sleep(120)
        source.hanging.clear()
        await asyncio.sleep(60)
    assert max(source.last_disturbed_s.values()) < 155 < min(source.last_success_s[key] for key in range(1000))


async def test_slow_queries_recover_from_an_outage() -> None:
    source = Source(ConcurrencyLimiter(32), hanging=200)
    source.latency_s = 3
    async with running(*map(source.poll, range(200))):
        await asyncio.sleep(600)
        source.hanging.clear()
        await asyncio.sleep(120)
    assert len(source.last_success_s) == 200


@settings(max_examples=10)
@given(
    limits=st.sampled_from([(32, 30), (20, 10)]),
    hanging=st.integers(0, 100),
    namespaces=st.integers(1, 40),
    queries_per_hpa=st.integers(1, 8),
    outage_s=st.integers(30, 600),
)
@example(limits=(32, 30), hanging=98, namespaces=3, queries_per_hpa=8, outage_s=161)
@example(limits=(32, 30), hanging=200, namespaces=1, queries_per_hpa=1, outage_s=600)
def test_repaired_query_recovers_within_two_minutes(
    limits: tuple[int, int], hanging: int, namespaces: int, queries_per_hpa: int, outage_s: int
) -> None:
    async def main() -> None:
        source = Source(ConcurrencyLimiter(*limits), hanging)
        for key in range(hanging + 1):
            hpa = key // queries_per_hpa
            source.requesters[key] = Requester(f"namespace-{hpa % namespaces}", f"hpa-{hpa}")
        async with running(*map(source.poll, range(hanging + 1))):
            await asyncio.sleep(100 + 2 * hanging)  # Each hanging query must time out once to enter backoff.
            source.hanging.add(hanging)
            await asyncio.sleep(outage_s)
            source.hanging.remove(hanging)
            await asyncio.sleep(120)
        assert source.last_success_s[hanging] > now_s() - 120
        assert source.in_flight_max <= limits[0]

    run_in_loop_time(main)


async def test_group_can_use_a_single_permit() -> None:
    source = Source(ConcurrencyLimiter(1), hanging=0, group="rule")
    assert await asyncio.wait_for(source.read(0), PERIOD_S)


@pytest.mark.parametrize(("failure_s", "is_limited"), [(4.9, False), (5.1, True)])
async def test_slow_failures_lose_the_regular_permits(failure_s: float, *, is_limited: bool) -> None:
    source = Source(ConcurrencyLimiter(16), hanging=0)

    async def fail(key: int) -> None:
        async with source.limiter.permit(key):
            await asyncio.sleep(failure_s)
            raise ConnectionError

    await asyncio.gather(*map(fail, range(12)), return_exceptions=True)
    await asyncio.gather(*map(source.read, range(12)))
    assert (source.in_flight_max < 12) == is_limited


async def test_slow_retry_that_succeeds_earns_two_more() -> None:
    source = Source(ConcurrencyLimiter(16, timeout_s=1000), hanging=7)
    await asyncio.gather(*map(source.read, range(7)))
    source.hanging.clear()
    source.latency_s = 400  # Longer than a shortened retry.
    assert await source.read(0)
    # One retry at a time gets the regular timeout in any case.
    assert sum(await asyncio.gather(*map(source.read, range(1, 7)))) == 1 + 2
