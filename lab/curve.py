"""Load curves. Load is the total over all pods, in the unit of its metric."""

import bisect
import math
from operator import itemgetter

import msgspec


class Wave(msgspec.Struct, frozen=True, gc=False):
    """A sine wave between `low` and `high` that starts at `low`."""

    low: float
    high: float
    period_ns: int

    def at(self, t_ns: int) -> float:
        """Return the load at `t_ns`."""
        share = (1 - math.cos(2 * math.pi * t_ns / self.period_ns)) / 2
        return self.low + (self.high - self.low) * share


class Line(msgspec.Struct, frozen=True, gc=False):
    """A piecewise linear curve, constant before its first point and after its last.

    Two points at the same time form a step.
    """

    points: tuple[tuple[int, float], ...]
    """At least one (time in nanoseconds, load) pair, sorted by time."""

    def at(self, t_ns: int) -> float:
        """Return the load at `t_ns`. At a step, return the new value."""
        after = bisect.bisect_right(self.points, t_ns, key=itemgetter(0))
        begin_ns, low = self.points[max(after - 1, 0)]
        if after in (0, len(self.points)):
            return low
        end_ns, high = self.points[after]
        return low + (high - low) * (t_ns - begin_ns) / (end_ns - begin_ns)
