"""An injectable clock, like `k8s.io/utils/clock`."""

import time
from typing import Final, Protocol

from controller.util.timestamps import Now


class Clock(Protocol):
    """A source of the current time."""

    def now(self) -> Now:
        """Return the wall and monotonic time."""
        ...


# CLOCK_BOOTTIME includes time spent suspended, during which a Lease still expires.
_MONOTONIC: Final = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


class SystemClock:
    """The operating system's clock."""

    def now(self) -> Now:
        """Return the wall and monotonic time."""
        return Now(time.time_ns(), time.clock_gettime_ns(_MONOTONIC))
