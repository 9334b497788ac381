"""Helpers for `status.conditions`."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from controller.lab.apiserver.objects.resources import Object


def find_condition(status: Object, kind: str) -> Object | None:
    """Return the condition of the given type, or None."""
    condition: Object | None = next((item for item in status.get("conditions") or () if item["type"] == kind), None)
    return condition


def is_true(status: Object, kind: str) -> bool:
    """Return whether the condition of the given type is True."""
    condition = find_condition(status, kind)
    return condition is not None and condition["status"] == "True"


def get_transition_time(previous: Object, kind: str, status: str, now: str) -> str:
    """Return a condition's `lastTransitionTime`: `now` if its status changes, otherwise the previous time."""
    condition = find_condition(previous, kind)
    if condition is not None and condition["status"] == status and condition.get("lastTransitionTime"):
        return str(condition["lastTransitionTime"])
    return now
