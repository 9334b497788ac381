"""Predict upcoming resource metric queries: each query repeats one sync period later."""

from itertools import islice
from typing import Final

EXPIRY_PERIODS: Final = 3.0
"""Sync periods after which an overdue query is dropped. Overload delays syncs and must not reset the predictions."""


class DemandTracker:
    """The expected time of the next query, by namespace and selector string."""

    def __init__(self, period_s: float) -> None:
        self._period_s = period_s
        self._next_s: dict[str, dict[str, float]] = {}
        self._evicted_s = float("-inf")

    def has_namespace(self, namespace: str) -> bool:
        """Return whether the namespace was queried recently."""
        return namespace in self._next_s

    def has_selector(self, namespace: str, selector: str) -> bool:
        """Return whether the selector was queried recently."""
        return selector in self._next_s.get(namespace, ())

    def record(self, namespace: str, selector: str, start_s: float) -> None:
        """Record a query, and expect it again one period after `start_s`."""
        self._next_s.setdefault(namespace, {})[selector] = start_s + self._period_s
        if start_s - self._evicted_s >= self._period_s:
            self._evicted_s = start_s
            self._evict(start_s - EXPIRY_PERIODS * self._period_s)

    def namespaces(self) -> list[str]:
        """Return the recently queried namespaces."""
        return list(self._next_s)

    def namespaces_expected_by(self, at_s: float) -> frozenset[str]:
        """Return the namespaces with a query expected by `at_s`."""
        return frozenset(name for name, times in self._next_s.items() if min(times.values()) <= at_s)

    def expects_at_most(self, limit: int, namespace: str, at_s: float) -> bool:
        """Return whether at most `limit` queries for the namespace are expected by `at_s`."""
        upcoming = (1 for next_s in self._next_s.get(namespace, {}).values() if next_s <= at_s)
        return sum(islice(upcoming, limit + 1)) <= limit

    def _evict(self, since_s: float) -> None:
        self._next_s = {
            namespace: recent
            for namespace, times in self._next_s.items()
            if (recent := {selector: at_s for selector, at_s in times.items() if at_s >= since_s})
        }
