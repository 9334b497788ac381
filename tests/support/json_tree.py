"""Walk decoded JSON."""

from typing import Any


def list_keys(value: object) -> list[Any]:
    """Return an object's keys, an array's indexes, or nothing for a scalar."""
    if isinstance(value, dict):
        return list(value)
    return list(range(len(value))) if isinstance(value, list) else []
