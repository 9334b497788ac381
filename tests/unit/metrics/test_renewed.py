"""Loading and background refresh of `RefreshingValue`."""

import asyncio

import pytest

from controller.metrics.cache import RefreshingValue

pytestmark = pytest.mark.looptime


class Slow:
    """A read that takes 5 s and has a TTL of 60 s. It raises `broken` if set."""

    def __init__(self) -> None:
        self.reads = 0
        self.broken: Exception | None = None
        self.failures: list[Exception] = []

    async def read(self) -> tuple[int, float]:
        self.reads += 1
        await asyncio.sleep(5)
        if self.broken is not None:
            raise self.broken
        return self.reads, 60.0

    def kept(self) -> RefreshingValue[int]:
        time_s = asyncio.get_running_loop().time
        return RefreshingValue(self.read, time_s=time_s, retry_s=10.0, failed=self.failures.append)


async def test_first_callers_share_one_read() -> None:
    slow = Slow()
    kept = slow.kept()
    assert await asyncio.gather(*(kept.value() for _ in range(5))) == [1] * 5
    assert slow.reads == 1


async def test_expired_value_refreshes_in_background() -> None:
    slow = Slow()
    kept = slow.kept()
    await kept.value()
    await asyncio.sleep(61)
    async with asyncio.timeout(1):
        assert [await kept.value() for _ in range(3)] == [1, 1, 1]
    assert await kept.settled() == 2
    await asyncio.sleep(59)
    assert await kept.value() == 2
    await asyncio.sleep(0)
    assert slow.reads == 2


@pytest.mark.parametrize("error", [OSError("away"), ZeroDivisionError()])
async def test_failed_refresh_is_reported_and_retried(error: Exception) -> None:
    slow = Slow()
    kept = slow.kept()
    await kept.value()
    slow.broken = error
    await asyncio.sleep(61)
    for _ in range(15):
        assert await kept.value() == 1
        await asyncio.sleep(1)
    assert (slow.reads, slow.failures) == (2, [error])
    slow.broken = None
    await asyncio.sleep(1)
    await kept.value()
    assert await kept.settled() == 3




async def test_failed_first_read_fails_all_waiters() -> None:
    slow = Slow()
    kept = slow.kept()
    slow.broken = OSError("away")
    async with asyncio.timeout(6):
        answers = await asyncio.gather(*(kept.value() for _ in range(100)), return_exceptions=True)
    assert [str(answer) for answer in answers] == ["away"] * 100
    slow.broken = None
    assert (await kept.value(), slow.reads) == (2, 2)


async def test_cancelled_caller_does_not_cancel_read() -> None:
    slow = Slow()
    kept = slow.kept()
    first, second = asyncio.create_task(kept.value()), asyncio.create_task(kept.value())
    await asyncio.sleep(1)
    first.cancel()
    async with asyncio.timeout(5):
        assert await second == 1


async def test_close_cancels_first_read() -> None:
    slow = Slow()
    kept = slow.kept()
    asked = asyncio.create_task(kept.value())
    await asyncio.sleep(1)
    asked.cancel()
    await kept.close()
    await asyncio.sleep(10)
    assert asyncio.all_tasks() == {asyncio.current_task()}
    assert await kept.value() == 2


async def test_close_cancels_refresh() -> None:
    slow = Slow()
    kept = slow.kept()
    await kept.value()
    await asyncio.sleep(61)
    await kept.value()
    await kept.close()
    await asyncio.sleep(10)
    assert await kept.value() == 1
    assert slow.failures == []
    await kept.close()
