"""Log each cause of metric failures once a minute, however many HPAs it affects."""

from collections.abc import Callable
from typing import Final

import structlog
from cachetools import TTLCache

from controller.api.observed import ReadFailure
from controller.metrics.client import MetricQuery, MetricResult, MetricsClient

PERIOD_S: Final = 60.0
CAUSES_MAX: Final = 1_000
UNREADABLE: Final = "a metric cannot be read"

_log = structlog.get_logger(__name__)


class ThrottledLogger:
    """Logs warnings about one source, at most once a minute per cause."""

    def __init__(self, place: str, time_s: Callable[[], float]) -> None:
        self._place = place
        self._recent: TTLCache[str, bool] = TTLCache(CAUSES_MAX, PERIOD_S, time_s)

    def say(self, message: str, error: str, cause: str, *, place: str = "", **values: str) -> None:
        """Log a warning unless `cause` was logged recently. `name` overrides the source name."""
        if cause not in self._recent:
            self._recent[cause] = True
            _log.warning(message, source=place or self._place, error=error, **values)


class Complaining:
    """A `MetricsClient` wrapper that logs failures, throttled by message."""

    def __init__(self, source: MetricsClient, complaints: ThrottledLogger) -> None:
        self._source = source
        self._complaints = complaints

    async def read(self, question: MetricQuery) -> MetricResult:
        """Read from the wrapped client."""
        answer = await self._source.read(question)
        if isinstance(answer, ReadFailure):
            self._complaints.say(UNREADABLE, answer.message, answer.message, namespace=question.namespace)
        return answer

    async def close(self) -> None:
        """Close the wrapped client."""
        await self._source.close()
