"""Predict upcoming resource metric queries: each query repeats one sync period later."""

from itertools import islice
from typing import Final

FORGOTTEN_PERIODS: Final = 3.0
"""Sync periods after which an overdue query is dropped. Overload delays syncs and must not reset the predictions."""


class DemandTracker:
    """The expected time of the next query, by namespace and selector string."""

    def __init__(self, period_s: float) -> None:
        self._period_s = period_s
        self._next_s: dict[str, dict[str, float]] = {}
        self._swept_s = float("-inf")

    def knows(self, namespace: str) -> bool:
        """Return whether the namespace was queried recently."""
        return namespace in self._next_s

    def expects(self, namespace: str, selector: str) -> bool:
        """Return whether the selector was queried recently."""
        return selector in self._next_s.get(namespace, ())

    def answered(self, namespace: str, selector: str, asked_s: float) -> None:
        """Record a query, and expect it again one period after `start_s`."""
        self._next_s.setdefault(namespace, {})[selector] = asked_s + self._period_s
        if asked_s - self._swept_s >= self._period_s:
            self._swept_s = asked_s
            self._forget(asked_s - FORGOTTEN_PERIODS * self._period_s)

    def namespaces(self) -> list[str]:
        """Return the recently queried namespaces."""
        return list(self._next_s)

    def until(self, at_s: float) -> frozenset[str]:
        """Return the namespaces with a query expected by `at_s`."""
        return frozenset(name for name, times in self._next_s.items() if min(times.values()) <= at_s)

    def at_most(self, most: int, namespace: str, at_s: float) -> bool:
        """Return whether at most `limit` queries for the namespace are expected by `at_s`."""
        asking = (1 for next_s in self._next_s.get(namespace, {}).values() if next_s <= at_s)
        return sum(islice(asking, most + 1)) <= most

    def _forget(self, since_s: float) -> None:
        self._next_s = {
            namespace: alive
            for namespace, times in self._next_s.items()
            if (alive := {selector: at_s for selector, at_s in times.items() if at_s >= since_s})
        }
