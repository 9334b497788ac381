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


class ReplicaSetState(msgspec.Struct, frozen=True):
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
    revision: int
    max_replicas: int = 0


def resolve_int_or_percent(value: int | str, total: int, *, up: bool) -> int:
    """Resolve an integer or a percentage of `total`, rounding up or down. Raise `ValueError` if it is neither."""
    if isinstance(value, int):
        return value
    digits = value.removesuffix("%")
    if not value.endswith("%") or not digits.isdecimal():
        raise ValueError(f"{value!r} is neither a number nor a percentage")
    product = total * int(digits)
    return -(-product // 100) if up else product // 100


def resolve_bounds(desired: int, surge: int | str, unavailable: int | str) -> Bounds:
    """Resolve `maxSurge` (rounded up) and `maxUnavailable` (rounded down), like upstream's `ResolveFenceposts`.

    If both are zero, one pod may be unavailable so that the rollout can progress.
    """
    max_surge, max_unavailable = (
        resolve_int_or_percent(surge, desired, up=True),
        resolve_int_or_percent(unavailable, desired, up=False),
    )
    if not max_surge and not max_unavailable:
        max_unavailable = 1
    return Bounds(max_surge, min(max_unavailable, desired))


def compute_new_size(
    desired: int, limits: Bounds, new: ReplicaSetState, replica_sets: Sequence[ReplicaSetState]
) -> int:
    """Return the next size of the new ReplicaSet, like upstream's `NewRSNewReplicas`."""
    if new.size >= desired:
        return desired
    room = desired + limits.surge - sum(replica_set.size for replica_set in replica_sets)
    return new.size + max(0, min(room, desired - new.size))


def compute_old_sizes(
    desired: int, limits: Bounds, new: ReplicaSetState, old: Sequence[ReplicaSetState]
) -> dict[str, int]:
    """Return the next size of each old ReplicaSet that can shrink, by name. Unavailable pods are removed first."""
    minimum = desired - limits.unavailable
    total = new.size + sum(replica_set.size for replica_set in old)
    spare = total - minimum - (new.size - new.available)
    if spare <= 0:
        return {}
    sizes = {replica_set.name: replica_set.size for replica_set in old}
    ordered = sorted(old, key=lambda replica_set: replica_set.revision)
    for replica_set in ordered:
        unhealthy = min(spare, max(0, replica_set.size - replica_set.available))
        sizes[replica_set.name] -= unhealthy
        spare -= unhealthy
    surplus = new.available + sum(replica_set.available for replica_set in old) - minimum
    for replica_set in ordered:
        removed = max(0, min(surplus, sizes[replica_set.name]))
        sizes[replica_set.name] -= removed
        surplus -= removed
    return {
        replica_set.name: sizes[replica_set.name] for replica_set in old if sizes[replica_set.name] != replica_set.size
    }


def compute_proportional_sizes(desired: int, limits: Bounds, replica_sets: Sequence[ReplicaSetState]) -> dict[str, int]:
    """Distribute a change of replicas over several ReplicaSets in proportion to their sizes.

    The largest takes the rounding remainder. In a tie, newer ReplicaSets grow first and older ones shrink first.
    """
    allowed = desired + limits.surge if desired else 0
    change = allowed - sum(replica_set.size for replica_set in replica_sets)
    sizes = {replica_set.name: replica_set.size for replica_set in replica_sets}
    if not change:
        return sizes
    ordered = sorted(
        replica_sets,
        key=lambda replica_set: (-replica_set.size, -replica_set.revision if change > 0 else replica_set.revision),
    )
    left = change
    for replica_set in ordered:
        if replica_set.size and left:
            delta = _compute_proportional_delta(replica_set, desired, limits.surge)
            step = min(delta, left) if change > 0 else max(delta, left)
            sizes[replica_set.name] += step
            left -= step
    largest = ordered[0].name
    sizes[largest] = max(0, sizes[largest] + left)
    return sizes


def _compute_proportional_delta(replica_set: ReplicaSetState, desired: int, surge: int) -> int:
    """Return the size change that preserves a ReplicaSet's proportion, like `getReplicaSetFraction`."""
    if not desired:
        return -replica_set.size
    if not replica_set.max_replicas:
        return 0
    return (2 * replica_set.size * (desired + surge) + replica_set.max_replicas) // (
        2 * replica_set.max_replicas
    ) - replica_set.size
