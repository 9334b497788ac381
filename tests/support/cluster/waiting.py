"""Helpers for polling a condition and running background tasks."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any, TypeVar

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine

_Value = TypeVar("_Value")


@asynccontextmanager
async def in_background(work: Coroutine[Any, Any, None]) -> AsyncIterator[None]:
    """Run a coroutine for the duration of the context. Re-raise its exception on exit."""
    task = asyncio.create_task(work)
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait([task])
    if not task.cancelled():
        task.result()


async def wait_until(
    check: Callable[[], Awaitable[_Value]],
    what: str,
    *,
    timeout_s: float = 60.0,
    poll_s: float = 0.1,
    ignoring: tuple[type[Exception], ...] = (),
) -> _Value:
    """Poll `check` and return its first truthy result. Exceptions in `ignoring` are retried.

    Raises:
        TimeoutError: The deadline passed. The message includes `what` and the last result or exception.
    """
    clock = asyncio.get_running_loop().time
    deadline = clock() + timeout_s
    last: object = None
    while True:
        try:
            async with asyncio.timeout_at(deadline):
                value = await check()
        except TimeoutError as error:
            if clock() < deadline and not isinstance(error, ignoring):
                raise
            last = last or error
        except ignoring as error:
            last = error
        else:
            if value:
                return value
            last = value
        if clock() + poll_s > deadline:
            raise TimeoutError(f"waited {timeout_s:.0f} s for {what}; last seen: {last!r}")
        await asyncio.sleep(poll_s)
