"""Helpers for background tasks, cancellation and callbacks."""

import asyncio
import contextvars
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, ParamSpec, TypeVar

import structlog


class BackgroundTasks(asyncio.TaskGroup):
    """An `asyncio.TaskGroup` whose tasks can be cancelled together and may be spawned during shutdown."""

    def __init__(self) -> None:
        super().__init__()
        self._running: set[asyncio.Task[None]] = set()

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None] | None:
        """Run a coroutine in a new task. During shutdown, discard it and return None."""
        try:
            # The task outlives its caller, so it must not inherit the caller's log context.
            task = self.create_task(coroutine, context=contextvars.Context())
        except RuntimeError:
            coroutine.close()
            return None
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        return task

    def cancel(self) -> None:
        """Cancel all running tasks."""
        for task in self._running:
            task.cancel()


T = TypeVar("T")


async def run_until_stopped(stop: asyncio.Event, coroutine: Coroutine[Any, Any, T]) -> T | None:
    """Return the coroutine's result. If `stop` is set first, cancel the coroutine and return None."""
    task = asyncio.create_task(coroutine)
    stopped = asyncio.create_task(stop.wait())
    try:
        await asyncio.wait((task, stopped), return_when=asyncio.FIRST_COMPLETED)
        return None if stop.is_set() else await task
    finally:
        task.cancel()
        stopped.cancel()
        await asyncio.gather(task, stopped, return_exceptions=True)


P = ParamSpec("P")

_log = structlog.get_logger(__name__)


def notify(observers: Iterable[Callable[P, None]], about: str, *args: P.args, **kwargs: P.kwargs) -> None:
    """Call every observer. Log an observer's exception, with the object name `about`, and continue."""
    for observer in observers:
        try:
            observer(*args, **kwargs)
        except Exception:  # noqa: BLE001 - an observer must not affect its caller
            _log.exception("an observer failed", about=about, observer=repr(observer))
