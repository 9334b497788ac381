"""Find the scrape times behind a query result, which itself carries only the evaluation time."""

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Mapping, Sequence
from typing import Final

import msgspec

from controller.api.promql.literals import PromqlError
from controller.api.promql.queries import Query, parse_query
from controller.api.promql.rendering import Selector
from controller.metrics.prometheus.responses import PrometheusError, Vector
from controller.metrics.prometheus.server import QueryRequest
from controller.metrics.throttled_log import ThrottledLogger
from controller.util.timestamps import NANOSECONDS

SELECTORS_MAX: Final = 8
"""Skip the lookup for queries with more series selectors, because each selector costs one request."""

_NS_PER_MILLI: Final = NANOSECONDS // 1000


class Times(msgspec.Struct, frozen=True):
    """The oldest scrape time for each series selector, by the values of `labels`. `oldest_ns` is None if unknown."""

    labels: tuple[str, ...] = ()
    oldest_ns: tuple[tuple[Selector, Mapping[tuple[str, ...], int]], ...] | None = None

    def lookup(self, labels: Mapping[str, str], evaluated_ns: int) -> int | None:
        """Return the oldest scrape time behind the result with these labels, or None if unknown.

        A query without selectors has its evaluation time. An instant selector without series is ignored. A range
        selector without current series makes the time unknown, because the range may contain older samples.
        """
        if self.oldest_ns is None:
            return None
        if not self.oldest_ns:
            return evaluated_ns
        key = tuple(labels.get(label, "") for label in self.labels)
        found: list[int] = []
        for selector, oldest_ns in self.oldest_ns:
            # Series without the grouping labels may contribute to every result.
            at_ns = [oldest_ns[item] for item in {key, ("",) * len(key)} if item in oldest_ns]
            if not at_ns and selector.ranged:
                return None
            found += at_ns
        return min(found, default=None)


def oldest(times_ns: Sequence[int | None]) -> int | None:
    """Return the earliest time, or None if there are no times or any is unknown."""
    known = [at_ns for at_ns in times_ns if at_ns is not None]
    return min(known) if known and len(known) == len(times_ns) else None


class SampleTimes:
    """Looks up scrape times with one `timestamp()` query per series selector."""

    def __init__(
        self, run_query: Callable[[QueryRequest], Awaitable[Vector]], logger: ThrottledLogger, *, enabled: bool
    ) -> None:
        self._run_query = run_query
        self._logger = logger
        self._enabled = enabled

    async def lookup(self, query: Query | str, labels: Sequence[str], group: Hashable) -> Times:
        """Return the scrape times of a query, grouped by `labels`. Failures are logged and give unknown times.

        Call it after the query has succeeded, so that a hanging metric takes only one permit of its bulkhead `group`.
        """
        if not self._enabled:
            return Times()
        try:
            selectors = (parse_query(query) if isinstance(query, str) else query).selectors
        except PromqlError as error:
            self._logger.report("cannot determine sample age", str(error), "age parser")
            return Times()
        if selectors is None or len(selectors) > SELECTORS_MAX:
            return Times()
        grouping = f" by ({', '.join(labels)}) " if labels else ""
        try:
            vectors = await asyncio.gather(
                *(self._run_query((f"min{grouping}(timestamp({selector.text}))", group)) for selector in selectors)
            )
        except PrometheusError as error:
            self._logger.report("cannot determine sample age", str(error), f"age {error.cause}")
            return Times()
        names = tuple(labels)
        return Times(names, tuple(zip(selectors, (_by_labels(item, names) for item in vectors), strict=True)))


def _by_labels(vector: Vector, labels: tuple[str, ...]) -> dict[tuple[str, ...], int]:
    return {
        tuple(point.labels.get(label, "") for label in labels): point.value_milli * _NS_PER_MILLI
        for point in vector.points
        if point.value_milli is not None
    }
