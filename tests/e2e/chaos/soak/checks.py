"""Detect leaks and lost HPAs in a soak test."""

from __future__ import annotations

import dataclasses
import statistics
from itertools import combinations
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence

KIB = 1024
MIB = 1024 * 1024
GROWTH_MAX_KIB = 64.0
"""The growth of the live heap per ten minutes after the warm-up. 200 bytes per replaced HPA are about 150 KiB."""
TEN_MINUTES_S = 600.0
POOLED_MAX = 64
"""The allowed variation in pooled connections. Leaking one socket per closed watch would add hundreds."""


@dataclasses.dataclass(frozen=True)
class Sample:
    """Resource usage `at_s` seconds into the run. `files` counts descriptors other than sockets."""

    at_s: float
    heap_bytes: float
    sockets: float
    files: float
    tasks: float
    resident_bytes: float = 0.0


def growth_kib(samples: Sequence[Sample]) -> float:
    """Return the growth of the live heap in KiB per ten minutes.

    The Theil-Sen estimator ignores the samples that caught a request in flight.
    """
    slopes = ((new.heap_bytes - old.heap_bytes) / (new.at_s - old.at_s) for old, new in combinations(samples, 2))
    return statistics.median(slopes) * TEN_MINUTES_S / KIB


def find_leaks(samples: Sequence[Sample]) -> list[str]:
    """Describe the leaks in idle samples taken after the warm-up.

    Counts are compared by their minimum in the first and last quarter, which ignores in-flight work.
    """
    if len(samples) < 8:  # two for each quarter
        return [f"need at least 8 samples after the warm-up, got {len(samples)}"]
    found = []
    growth = growth_kib(samples)
    if growth >= GROWTH_MAX_KIB:
        found.append(f"the live heap grows by {growth:.0f} KiB in ten minutes")
    quarter = len(samples) // 4
    for name, spread in (("sockets", POOLED_MAX), ("files", 0), ("tasks", 0)):
        first, last = (min(getattr(item, name) for item in part) for part in (samples[:quarter], samples[-quarter:]))
        if last > first + spread:
            found.append(f"{name} went from {first:.0f} to {last:.0f}")
    return found


def find_lost_hpas(rows: Sequence[Mapping[str, Any]], there: Collection[str], oldest_s: float) -> list[str]:
    """Describe HPAs that are missing from the /top rows, remain there after deletion or are overdue for a sync."""
    known = {str(row["name"]): row.get("syncAgeSeconds") for row in rows}
    found = [f"{name} is not known" for name in there if name not in known]
    found += [f"{name} is gone and still known" for name in known if name not in there]
    for name, synced_s in known.items():
        if name in there and (synced_s is None or synced_s > oldest_s):
            found.append(f"{name} was synced {'never' if synced_s is None else f'{synced_s:.1f} s ago'}")
    return found


async def retry_until_empty(
    look: Callable[[], Awaitable[list[str]]], pause: Callable[[], Awaitable[object]], pauses: int
) -> list[str]:
    """Retry a check until it finds nothing, and return the last result. New HPAs take a moment to appear."""
    for _ in range(pauses):
        if not await look():
            return []
        await pause()
    return await look()
