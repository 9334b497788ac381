"""A minimal watch-driven reconcile loop for simulated controllers."""

from __future__ import annotations

import asyncio
from contextlib import aclosing, suppress
from typing import TYPE_CHECKING

from tests.support.cluster.api_client import CONNECTION_ERRORS, ApiClient, ApiError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

EXPECTED_ERRORS = (ApiError, *CONNECTION_ERRORS)
"""Errors that are retried, because tests restart the API server."""

_RETRY_PERIOD_S = 0.2
# Covers events missed while a watch reconnects.
_RESYNC_PERIOD_S = 10.0


class ReconcileLoop:
    """A loop that calls `reconcile` at startup and after watch events for objects that start with `name_prefix`.

    `watched` maps collection paths to query parameters. `last_failure` is the most recent retried error.
    """

    def __init__(
        self,
        client: ApiClient,
        watched: Mapping[str, Mapping[str, str]],
        reconcile: Callable[[], Awaitable[None]],
        name_prefix: str = "",
    ) -> None:
        self.last_failure: Exception | None = None
        self._client = client
        self._watched = watched
        self._name_prefix = name_prefix
        self._reconcile = reconcile
        self._wake = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Start the loop in a background task."""
        self._task = asyncio.create_task(self._run(), name=f"reconcile {', '.join(self._watched)}")

    async def stop(self) -> None:
        """Stop the loop. Re-raise its exception if it crashed."""
        task = self._task
        self._task = None
        if task is not None:
            task.cancel()
            await asyncio.wait([task])
            _raise_failure(task)

    def check(self) -> None:
        """Re-raise the loop's exception if it has crashed."""
        if self._task is not None and self._task.done():
            _raise_failure(self._task)

    async def _run(self) -> None:
        async with asyncio.TaskGroup() as group:
            for path, query in self._watched.items():
                group.create_task(self._watch(path, query))
            group.create_task(self._reconcile_forever())

    async def _watch(self, path: str, query: Mapping[str, str]) -> None:
        while True:
            with suppress(*EXPECTED_ERRORS):
                async with aclosing(self._client.watch(path, query)) as events:
                    async for event in events:
                        if event["object"]["metadata"]["name"].startswith(self._name_prefix):
                            self._wake.set()
            await asyncio.sleep(_RETRY_PERIOD_S)

    async def _reconcile_forever(self) -> None:
        while True:
            self._wake.clear()
            try:
                await self._reconcile()
            except EXPECTED_ERRORS as error:
                self.last_failure = error
                await asyncio.sleep(_RETRY_PERIOD_S)
                continue
            with suppress(TimeoutError):
                async with asyncio.timeout(_RESYNC_PERIOD_S):
                    await self._wake.wait()


def _raise_failure(task: asyncio.Task[None]) -> None:
    if not task.cancelled() and (failure := task.exception()) is not None:
        raise failure
