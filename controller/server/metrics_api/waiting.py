"""Limit the time for which the requests of one namespace hold the workers of the built-in controller.

That controller has five workers for all HPAs, and each waits for its request. The charge is the time that a request
waits here, whatever the cause: its query, the queries before it, a lookup or a large response.
"""

import asyncio
from dataclasses import dataclass
from http import HTTPStatus
from typing import Final
from weakref import WeakValueDictionary

from controller.server.metrics_api.requests import MetricsApiError
from controller.util.budget import BURST_S, TimeBudget
from controller.util.fairness import Requester

WORKERS_PER_NAMESPACE: Final = 1.0
"""The seconds of waiting that a namespace earns per second."""

INTERVAL_S: Final = 0.25
RESPONSES_PER_INTERVAL: Final = 4
"""Waiting is free while a namespace gets this many responses. That is about the built-in controller's rate limit."""


@dataclass
class _Progress:
    """Counts the responses for a namespace while it has requests in flight."""

    response_count: int = 0


class WaitingBudget:
    """Applies a `TimeBudget` to the requests of the served metrics APIs."""

    def __init__(self) -> None:
        self._budget = TimeBudget(WORKERS_PER_NAMESPACE, asyncio.get_running_loop().time)
        self._progress: WeakValueDictionary[str, _Progress] = WeakValueDictionary()

    def admit(self, requester: Requester) -> None:
        """Raise MetricsApiError if a request may not start now."""
        if not self._budget.admit(*requester):
            raise _build_error()

    async def wait(self, requester: Requester, read: asyncio.Task[bytes]) -> bytes:
        """Return the result of `read`. Raise MetricsApiError, and leave it running, if the debt reaches its limit."""
        progress = self._progress.setdefault(requester.namespace, _Progress())
        is_fast = True
        while not read.done():
            expected_count = progress.response_count + RESPONSES_PER_INTERVAL
            await asyncio.wait([read], timeout=INTERVAL_S)
            is_stalled = not read.done() and progress.response_count < expected_count
            if is_stalled:
                is_fast = False
                balance_s = self._budget.charge(*requester, INTERVAL_S)
                if balance_s <= -BURST_S:
                    raise _build_error()

        progress.response_count += 1
        body = read.result()
        if is_fast:
            self._budget.record_fast(*requester)
        return body


def _build_error() -> MetricsApiError:
    return MetricsApiError(
        HTTPStatus.SERVICE_UNAVAILABLE,
        f"the namespace has spent its budget for waiting on slow metrics ({WORKERS_PER_NAMESPACE:g} s per second); "
        "make its queries cheaper, or check whether Prometheus is overloaded",
    )
