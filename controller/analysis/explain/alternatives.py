"""Alternative outcomes of a sync, their verification, and the cost limit for finding them."""

from typing import Final

import msgspec

from controller.analysis.explain.changes import Change, SyncInputs, apply_changes

PODS_MAX: Final = 60_000
"""The number of pod evaluations allowed for one explanation: about one second of CPU."""

DECISIONS_MAX: Final = 1500
DECISIONS_MIN: Final = 40


class Alternative(msgspec.Struct, frozen=True):
    """A change to a sync's inputs that leads to a different outcome.

    Attributes:
        description: The alternative as a sentence.
        changes: The changes, in the order they are applied.
        desired: The resulting replica count, or None if it depends on metrics that the sync did not read.
        unless: For a threshold, the changes that fall just short of it.
        unchanged: The replica count that results from `unless`.
    """

    description: str
    changes: tuple[Change, ...]
    desired: int | None
    unless: tuple[Change, ...] = ()
    unchanged: int | None = None


class Alternatives(msgspec.Struct, frozen=True):
    """The result of a search. `complete` is False if the search reached its cost limit."""

    found: tuple[Alternative, ...]
    complete: bool


def verify(inputs: SyncInputs, alternative: Alternative) -> bool:
    """Return whether rerunning the algorithm with the changes gives the stated result."""
    other = apply_changes(inputs, alternative.changes)
    if alternative.desired is None:
        return other.needs_metrics() and not inputs.needs_metrics()
    if alternative.unless and apply_changes(inputs, alternative.unless).decide().desired != alternative.unchanged:
        return False
    return other.decide().desired == alternative.desired


class BudgetExhausted(Exception):
    """The search has used all the decisions it is allowed."""


class DecisionBudget:
    """Limits the number of what-if decisions. An HPA with more pods gets fewer."""

    def __init__(self, pods: int) -> None:
        self._left = max(DECISIONS_MIN, min(DECISIONS_MAX, PODS_MAX // max(1, pods)))

    def desired(self, inputs: SyncInputs) -> int | None:
        """Return the desired replicas for these inputs, or None if undecided. May raise `BudgetExhausted`."""
        self._left -= 1
        if self._left < 0:
            raise BudgetExhausted
        return inputs.decide().desired
