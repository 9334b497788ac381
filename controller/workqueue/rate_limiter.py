"""The rate limiter that schedules every HPA once per sync period."""

import math
import zlib
from collections.abc import Callable
from typing import Final

SLEW: Final = 0.02
"""The fraction of the period by which an interval may deviate while an HPA moves to its slot."""

SLOTS_MIN: Final = 10
HPAS_PER_SLOT_MAX: Final = 200
"""The number of slots doubles above this average, which is about 0.2 s of work."""

HPAS_PER_SLOT_MIN: Final = 50
"""The number of slots halves below this average. The gap to the maximum prevents flapping."""

DELAY_MIN_S: Final = 1.0
DELAY_MIN_PERIODS: Final = 0.1
"""The next sync waits for the shorter of these two, so that the informer sees the last status write first."""

_FIBONACCI_MULTIPLIER: Final = 2_654_435_769
"""2**32 divided by the golden ratio. It spreads similar names, such as team-1 and team-2, evenly over the slots."""


class SyncPeriodRateLimiter:
    """A fixed interval without error backoff, like upstream's `FixedItemIntervalRateLimiter`.

    Unlike upstream, it divides the period into slots and moves each HPA gradually to the slot of its namespace. This
    spreads the load and lets the HPAs of a namespace share one metrics request. Times are event loop times.
    """

    def __init__(
        self,
        period_s: float,
        count_hpas: Callable[[], int],
        epoch_s: float = 0.0,
        get_period_s: Callable[[str], float] | None = None,
    ) -> None:
        """Create the rate limiter.

        Args:
            period_s: The default sync period. Must be positive.
            count_hpas: Returns the number of HPAs, which determines the number of slots.
            epoch_s: The loop time of the Unix epoch. It gives all replicas the same slots, so HPAs keep their
                schedule across a failover.
            get_period_s: Returns the sync period of a key, if keys can override the default.
        """
        self.period_s = period_s
        self.get_period_s = get_period_s or (lambda _: period_s)
        self._count_hpas = count_hpas
        self._epoch_s = epoch_s
        self._slot_count = SLOTS_MIN
        self._started_s: dict[str, float] = {}

    def record_start(self, key: str, now_s: float) -> None:
        """Record that a sync of `key` starts. The next interval is measured from here."""
        self._started_s[key] = now_s

    def when(self, key: str, now_s: float) -> float:
        """Return the time of the next sync: one period after the last start, moved up to `SLEW` towards the slot.

        Syncs that were missed during a slow sync are skipped.
        """
        period_s = self.get_period_s(key)
        due_s = self._started_s.get(key, now_s) + period_s
        slew_s = SLEW * period_s
        offset_s = self._get_slot_offset_s(key)
        # All keys of a slot get exactly the same float, so the queue orders them the same way in every period.
        slot_s = offset_s + math.floor((due_s + slew_s - offset_s) / period_s) * period_s
        return max(slot_s, due_s - slew_s, now_s + min(DELAY_MIN_S, DELAY_MIN_PERIODS * period_s))

    def overdue_s(self, key: str, now_s: float) -> float:
        """Return by how much the time since the last start of `key` exceeds the longest regular interval, or 0."""
        return max(0.0, now_s - self._started_s.get(key, now_s) - (1 + SLEW) * self.get_period_s(key))

    def delay_until_slot_s(self, key: str, now_s: float) -> float:
        """Return the delay until the next slot of the key's namespace, at most one period."""
        return (self._get_slot_offset_s(key) - now_s) % min(self.period_s, self.get_period_s(key))

    def forget(self, key: str) -> None:
        """Drop the last start time of `key`."""
        self._started_s.pop(key, None)

    def _get_slot_offset_s(self, key: str) -> float:
        self._resize()
        namespace, _, _ = key.partition("/")
        position = zlib.adler32(namespace.encode()) * _FIBONACCI_MULTIPLIER % 2**32 / 2**32
        # HPAs drift to earlier times. Rounding up keeps that drift short when the number of slots doubles.
        slot = math.floor(position * self._slot_count) + 1
        return (self._epoch_s + slot * self.period_s / self._slot_count) % self.period_s

    def _resize(self) -> None:
        hpa_count = self._count_hpas()
        while hpa_count > self._slot_count * HPAS_PER_SLOT_MAX:
            self._slot_count *= 2
        while self._slot_count > SLOTS_MIN and hpa_count < self._slot_count * HPAS_PER_SLOT_MIN:
            self._slot_count //= 2
