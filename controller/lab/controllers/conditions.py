"""Helpers for `status.conditions`."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from controller.lab.apiserver.objects.resources import Object


def find_condition(status: Object, kind: str) -> Object | None:
    """Return the condition of the given type, or None."""
    found: Object | None = next((item for item in status.get("conditions") or () if item["type"] == kind), None)
    return found


def is_true(status: Object, kind: str) -> bool:
    """Return whether the condition of the given type is True."""
    found = find_condition(status, kind)
    return found is not None and found["status"] == "True"


def since(previous: Object, kind: str, status: str, now: str) -> str:
    """Return a condition's `lastTransitionTime`: `now` if its status changes, otherwise the previous time."""
    found = find_condition(previous, kind)
    if found is not None and found["status"] == status and found.get("lastTransitionTime"):
        return str(found["lastTransitionTime"])
    return now
