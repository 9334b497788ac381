"""Helpers for background tasks and virtual time."""

import asyncio
import gc
from collections import Counter
from collections.abc import AsyncIterator, Coroutine, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any, Final

MOMENT_S: Final = 1e-4
"""A virtual delay that is shorter than any timer in the code under test."""


@asynccontextmanager
async def running(*coroutines: Coroutine[Any, Any, None]) -> AsyncIterator[list[asyncio.Task[None]]]:
    """Run coroutines during the block, then cancel them and re-raise their first error."""
    tasks = [asyncio.create_task(coroutine) for coroutine in coroutines]
    try:
        yield tasks
    finally:
        for task in tasks:
            task.cancel()
        endings = await asyncio.gather(*tasks, return_exceptions=True)
    for ending in endings:
        if isinstance(ending, Exception):
            raise ending


@contextmanager
def leaving_none(*kinds: type) -> Iterator[None]:
    """Assert that the block leaks no objects of these types while the garbage collector is disabled."""
    gc.collect()
    before = _there_are(kinds)
    gc.disable()
    try:
        yield
        after = _there_are(kinds)
        assert after == before, (before, after)
    finally:
        gc.enable()


def _there_are(kinds: tuple[type, ...]) -> Counter[str]:
    return Counter(type(found).__name__ for found in gc.get_objects() if isinstance(found, kinds))


async def settle() -> None:
    """Run all tasks until they block."""
    await asyncio.sleep(MOMENT_S)


def now_s() -> float:
    """Return the event loop's time."""
    return asyncio.get_running_loop().time()


def others() -> set[asyncio.Task[Any]]:
    """Return all tasks except the current one."""
    return asyncio.all_tasks() - {asyncio.current_task()}


class LoopIterations:
    """Counts event loop iterations until it is stopped."""

    def __init__(self) -> None:
        self.number = 0
        self._counting = asyncio.create_task(self._count())

    async def _count(self) -> None:
        while True:
            self.number += 1
            await asyncio.sleep(0)

    async def stop(self) -> None:
        self._counting.cancel()
        await asyncio.wait([self._counting])
