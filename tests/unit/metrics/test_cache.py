"""Request sharing and expiry in the metrics caches."""

import asyncio
import weakref

import pytest

from controller.metrics.cache import SingleFlightCache, cache_ttl_s, stale_window_s


class Answers:
    """A cache with a 3 s TTL over reads that take 1 s."""

    def __init__(self, meanwhile_s: float = 0.0) -> None:
        self.asked = list[str]()
        self.failing = False
        self.shared = SingleFlightCache(self._read, asyncio.get_running_loop().time, 3.0, meanwhile_s=meanwhile_s)

    async def _read(self, question: str) -> str:
        self.asked.append(question)
        await asyncio.sleep(1)
        if self.failing:
            raise ValueError("no")
        return f"{question} {len(self.asked)}"


@pytest.mark.looptime
async def test_callers_share_one_read_until_ttl_expires() -> None:
    answers = Answers()
    assert await asyncio.gather(*(answers.shared.get("a") for _ in range(50))) == ["a 1"] * 50
    await asyncio.sleep(1.9)
    assert await answers.shared.get("a") == "a 1"
    await asyncio.sleep(0.2)
    assert await answers.shared.get("a") == "a 2"
    assert await answers.shared.get("b") == "b 3"


@pytest.mark.looptime
async def test_failure_is_shared_but_not_cached() -> None:
    answers = Answers()
    answers.failing = True
    got = await asyncio.gather(*(answers.shared.get("a") for _ in range(3)), return_exceptions=True)
    assert [type(found) for found in got] == [ValueError] * 3
    answers.failing = False
    assert await answers.shared.get("a") == "a 2"


@pytest.mark.looptime
async def test_cancelled_caller_does_not_cancel_read() -> None:
    answers = Answers()
    first, second = asyncio.create_task(answers.shared.get("a")), asyncio.create_task(answers.shared.get("a"))
    await asyncio.sleep(0.5)
    first.cancel()
    assert await second == "a 1"
    assert len(answers.asked) == 1


@pytest.mark.looptime
async def test_expired_entries_are_evicted() -> None:
    answers = Answers()
    for number in range(20):
        await answers.shared.get(f"q{number}")
    assert len(answers.shared._answers) < 10


@pytest.mark.looptime
async def test_stale_value_is_served_during_refresh() -> None:
    answers = Answers(meanwhile_s=2.0)
    assert await answers.shared.get("a") == "a 1"
    await asyncio.sleep(2.5)
    asked_s = asyncio.get_running_loop().time()
    assert [await answers.shared.get("a") for _ in range(3)] == ["a 1"] * 3
    assert asyncio.get_running_loop().time() == asked_s
    await asyncio.sleep(1.1)
    assert await answers.shared.get("a") == "a 2"
    assert answers.asked == ["a", "a"]
    await asyncio.sleep(4)
    assert await answers.shared.get("a") == "a 3", "too old to serve"


@pytest.mark.looptime
async def test_failed_refresh_drops_stale_value() -> None:
    answers = Answers(meanwhile_s=2.0)
    await answers.shared.get("a")
    await asyncio.sleep(2.5)
    answers.failing = True
    assert await answers.shared.get("a") == "a 1"
    await asyncio.sleep(1.1)
    with pytest.raises(ValueError, match="no"):
        await answers.shared.get("a")


class Large:
    """A value that supports weak references."""


@pytest.mark.looptime
async def test_expired_value_is_freed_before_next_read_completes() -> None:
    made = list[weakref.ref[Large]]()

    async def read(_: str) -> Large:
        await asyncio.sleep(1)
        large = Large()
        made.append(weakref.ref(large))
        return large

    shared = SingleFlightCache(read, asyncio.get_running_loop().time, 3.0)
    await shared.get("a")
    await asyncio.sleep(5)
    next_one = asyncio.create_task(shared.get("a"))
    await asyncio.sleep(0.5)
    assert [one() for one in made] == [None]
    assert isinstance(await next_one, Large)


@pytest.mark.parametrize(("period_s", "expected_s"), [(15, 3), (60, 3), (5, 1), (1, 0.2)])
def test_cache_lifetime_is_a_fraction_of_the_period(period_s: float, expected_s: float) -> None:
    assert cache_ttl_s(period_s) == pytest.approx(expected_s)
    assert cache_ttl_s(period_s) + stale_window_s(period_s) <= period_s / 3


@pytest.mark.looptime
async def test_fresh_value_is_not_refreshed() -> None:
    answers = Answers(meanwhile_s=2.0)
    for _ in range(2):
        await answers.shared.get("a")
        await asyncio.sleep(1.5)
    assert answers.asked == ["a"]


@pytest.mark.looptime
async def test_is_available_while_fresh_or_in_flight() -> None:
    answers = Answers()
    assert not answers.shared.shares("a")
    asking = asyncio.create_task(answers.shared.get("a"))
    await asyncio.sleep(0.5)
    assert answers.shared.shares("a")
    await asking
    assert answers.shared.shares("a"), "fresh"
    assert not answers.shared.shares("b")
    await asyncio.sleep(2.5)
    assert not answers.shared.shares("a")


@pytest.mark.looptime
async def test_eviction_keeps_entry_being_refreshed() -> None:
    answers = Answers(meanwhile_s=2.0)
    await answers.shared.get("a")
    await asyncio.sleep(1.5)
    other = asyncio.create_task(answers.shared.get("b"))
    await asyncio.sleep(0.7)
    assert await answers.shared.get("a") == "a 1"
    await other
    asked_s = asyncio.get_running_loop().time()
    assert await answers.shared.get("a") == "a 1"
    assert asyncio.get_running_loop().time() == asked_s
