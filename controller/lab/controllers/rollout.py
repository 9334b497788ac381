"""ReplicaSet sizes during a rollout, as pure functions. See upstream's pkg/controller/deployment."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

if TYPE_CHECKING:
    from collections.abc import Sequence


class Bounds(msgspec.Struct, frozen=True):
    """The resolved `maxSurge` and `maxUnavailable`, in pods."""

    surge: int
    unavailable: int


class Part(msgspec.Struct, frozen=True):
    """A ReplicaSet during a rollout.

    Attributes:
        size: The desired replicas.
        available: The available replicas.
        revision: The Deployment revision; lower is older.
        max_replicas: The Deployment's replicas plus surge when this ReplicaSet was last scaled, or 0 if unknown.
    """

    name: str
    size: int
    available: int
    age: int
    most: int = 0


def share(value: int | str, whole: int, *, up: bool) -> int:
    """Resolve an integer or a percentage of `total`, rounding up or down. Raise `ValueError` if it is neither."""
    if isinstance(value, int):
        return value
    digits = value.removesuffix("%")
    if not value.endswith("%") or not digits.isdecimal():
        raise ValueError(f"{value!r} is neither a number nor a percentage")
    product = whole * int(digits)
    return -(-product // 100) if up else product // 100


def bounds(desired: int, surge: int | str, unavailable: int | str) -> Bounds:
    """Resolve `maxSurge` (rounded up) and `maxUnavailable` (rounded down), like upstream's `ResolveFenceposts`.

    If both are zero, one pod may be unavailable so that the rollout can progress.
    """
    more, fewer = share(surge, desired, up=True), share(unavailable, desired, up=False)
    if not more and not fewer:
        fewer = 1
    return Bounds(more, min(fewer, desired))


def new_size(desired: int, limits: Bounds, new: Part, everything: Sequence[Part]) -> int:
    """Return the next size of the new ReplicaSet, like upstream's `NewRSNewReplicas`."""
    if new.size >= desired:
        return desired
    room = desired + limits.surge - sum(part.size for part in everything)
    return new.size + max(0, min(room, desired - new.size))


def old_sizes(desired: int, limits: Bounds, new: Part, old: Sequence[Part]) -> dict[str, int]:
    """Return the next size of each old ReplicaSet that can shrink, by name. Unavailable pods are removed first."""
    minimum = desired - limits.unavailable
    total = new.size + sum(part.size for part in old)
    spare = total - minimum - (new.size - new.available)
    if spare <= 0:
        return {}
    sizes = {part.name: part.size for part in old}
    ordered = sorted(old, key=lambda part: part.age)
    for part in ordered:
        unhealthy = min(spare, max(0, part.size - part.available))
        sizes[part.name] -= unhealthy
        spare -= unhealthy
    surplus = new.available + sum(part.available for part in old) - minimum
    for part in ordered:
        removed = max(0, min(surplus, sizes[part.name]))
        sizes[part.name] -= removed
        surplus -= removed
    return {part.name: sizes[part.name] for part in old if sizes[part.name] != part.size}


def proportional_sizes(desired: int, limits: Bounds, parts: Sequence[Part]) -> dict[str, int]:
    """Distribute a change of replicas over several ReplicaSets in proportion to their sizes.

    The largest takes the rounding remainder. In a tie, newer ReplicaSets grow first and older ones shrink first.
    """
    allowed = desired + limits.surge if desired else 0
    change = allowed - sum(part.size for part in parts)
    sizes = {part.name: part.size for part in parts}
    if not change:
        return sizes
    ordered = sorted(parts, key=lambda part: (-part.size, -part.age if change > 0 else part.age))
    left = change
    for part in ordered:
        if part.size and left:
            wanted = _growth(part, desired, limits.surge)
            step = min(wanted, left) if change > 0 else max(wanted, left)
            sizes[part.name] += step
            left -= step
    largest = ordered[0].name
    sizes[largest] = max(0, sizes[largest] + left)
    return sizes


def _growth(part: Part, desired: int, surge: int) -> int:
    """Return the size change that preserves a ReplicaSet's proportion, like `getReplicaSetFraction`."""
    if not desired:
        return -part.size
    if not part.most:
        return 0
    return (2 * part.size * (desired + surge) + part.most) // (2 * part.most) - part.size
