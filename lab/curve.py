"""Load curves. Load is the total over all pods, in the unit of its metric."""

import bisect
import math
from itertools import pairwise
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

    def mean(self, begin_ns: int, end_ns: int) -> float:
        """Return the mean load over a non-empty interval."""
        angular_frequency = 2 * math.pi / self.period_ns
        mean_cosine = (
            (math.sin(angular_frequency * end_ns) - math.sin(angular_frequency * begin_ns))
            / angular_frequency
            / (end_ns - begin_ns)
        )
        return self.low + (self.high - self.low) * (1 - mean_cosine) / 2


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

    def mean(self, begin_ns: int, end_ns: int) -> float:
        """Return the mean load over a non-empty interval."""
        first = bisect.bisect_right(self.points, begin_ns, key=itemgetter(0))
        last = bisect.bisect_left(self.points, end_ns, key=itemgetter(0))
        # If the interval ends at a step, use the value before the step.
        before_end = (
            self.points[last][1] if last < len(self.points) and self.points[last][0] == end_ns else self.at(end_ns)
        )
        corners = [(begin_ns, self.at(begin_ns)), *self.points[first:last], (end_ns, before_end)]
        area = sum((low + high) / 2 * (to_ns - from_ns) for (from_ns, low), (to_ns, high) in pairwise(corners))
        return area / (end_ns - begin_ns)
