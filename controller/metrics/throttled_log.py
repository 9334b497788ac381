"""Log each cause of metric failures once a minute, however many HPAs it affects."""

from collections.abc import Callable
from typing import Final

import structlog
from cachetools import TTLCache

from controller.api.observed import ReadFailure
from controller.metrics.client import MetricQuery, MetricResult, MetricsClient

PERIOD_S: Final = 60.0
CAUSES_MAX: Final = 1_000
READ_FAILED: Final = "failed to read metric"

_log = structlog.get_logger(__name__)


class ThrottledLogger:
    """Logs warnings about one source, at most once a minute per cause."""

    def __init__(self, name: str, time_s: Callable[[], float]) -> None:
        self._name = name
        self._recent: TTLCache[str, bool] = TTLCache(CAUSES_MAX, PERIOD_S, time_s)

    def report(self, message: str, error: str, cause: str, *, name: str = "", **values: str) -> None:
        """Log a warning unless `cause` was logged recently. `name` overrides the source name."""
        if cause not in self._recent:
            self._recent[cause] = True
            _log.warning(message, source=name or self._name, error=error, **values)


class LoggingClient:
    """A `MetricsClient` wrapper that logs failures, throttled by message."""

    def __init__(self, source: MetricsClient, logger: ThrottledLogger) -> None:
        self._source = source
        self._logger = logger

    async def read(self, query: MetricQuery) -> MetricResult:
        """Read from the wrapped client."""
        result = await self._source.read(query)
        if isinstance(result, ReadFailure):
            self._logger.report(READ_FAILED, result.message, result.message, namespace=query.namespace)
        return result

    async def close(self) -> None:
        """Close the wrapped client."""
        await self._source.close()
