"""Limit the time for which the requests of one namespace hold the workers of the built-in controller.

That controller has five workers for all HPAs, and each waits for its request. The charge is the time that a request
waits here, whatever the cause: its query, the queries before it, a lookup or a large response.
"""

import asyncio
from collections import deque
from http import HTTPStatus
from typing import Final
from weakref import WeakValueDictionary

from controller.server.metrics_api.requests import MetricsApiError
from controller.util.budget import BURST_S, TimeBudget
from controller.util.fairness import Requester

WORKERS_PER_NAMESPACE: Final = 0.5
"""The seconds of waiting that a namespace earns per second."""

FREE_S: Final = 0.5
"""The part of each request's wait that is not charged."""

FREE_IN_DEBT_S: Final = 0.2
"""The same while the budget is spent. Each request that used to be fast holds a worker this long before it fails."""

FREE_RESPONSES: Final = 16
FREE_RESPONSES_WINDOW_S: Final = 2.0
"""Waiting is free while a namespace gets this many responses in this time. Its queries only wait their turn."""

MOVING_CHARGE_MAX: Final = 1.5
"""The most seconds that a namespace is charged per second while it gets responses at all.

Without this limit, five workers that wait for two permits would spend the budget on a few healthy queries.
"""

_MOVING_GAP_MAX_S: Final = 0.75
_INTERVAL_S: Final = 0.1


class _Progress:
    """The state of a namespace while it has requests in flight. `overdue_count` of them have exceeded `FREE_S`."""

    def __init__(self) -> None:
        self.overdue_count = 0
        self.responded_s: deque[float] = deque(maxlen=FREE_RESPONSES)

    def compute_charged_fraction(self, now_s: float) -> float:
        """Return the fraction of an overdue request's wait that is charged, from 0 to 1."""
        ages_s = [now_s - at_s for at_s in self.responded_s]
        if len(ages_s) == FREE_RESPONSES and ages_s[0] <= FREE_RESPONSES_WINDOW_S:
            return 0
        is_moving = bool(ages_s) and ages_s[-1] <= _MOVING_GAP_MAX_S
        return min(1, MOVING_CHARGE_MAX / self.overdue_count) if is_moving else 1


class WaitingBudget:
    """Applies a `TimeBudget` to the requests of the served metrics APIs."""

    def __init__(self) -> None:
        self._time_s = asyncio.get_running_loop().time
        self._budget = TimeBudget(WORKERS_PER_NAMESPACE, self._time_s)
        self._progress: WeakValueDictionary[str, _Progress] = WeakValueDictionary()

    def admit(self, requester: Requester) -> None:
        """Raise MetricsApiError if a request may not start now."""
        if not self._budget.admit(*requester):
            raise _build_error()

    async def wait(self, requester: Requester, read: asyncio.Task[bytes]) -> bytes:
        """Return the result of `read`. Raise MetricsApiError, and leave it running, if the debt reaches its limit."""
        progress = self._progress.setdefault(requester.namespace, _Progress())
        is_fast = True
        is_in_debt = self._budget.is_spent(requester.namespace)
        await asyncio.wait([read], timeout=FREE_IN_DEBT_S if is_in_debt else FREE_S)
        progress.overdue_count += 1
        try:
            while not read.done():
                # Charge the interval and not the elapsed time, so that a pause of this process costs nothing.
                charge_s = _INTERVAL_S * progress.compute_charged_fraction(self._time_s())
                if charge_s:
                    is_fast = False
                    if self._budget.charge(*requester, charge_s) <= -BURST_S:
                        raise _build_error()
                await asyncio.wait([read], timeout=_INTERVAL_S)
        finally:
            progress.overdue_count -= 1

        progress.responded_s.append(self._time_s())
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
