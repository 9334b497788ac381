"""Measured load, and a short notation for the curves of the lab. Load is the total over all pods."""

import bisect
import re
import statistics
from collections.abc import Sequence
from itertools import pairwise
from operator import itemgetter
from typing import Final

import msgspec

from controller.util.duration import parse_duration
from controller.util.timestamps import NANOSECONDS
from lab.curve import Line, Wave

MINUTE_NS: Final = 60 * NANOSECONDS
DAY_NS: Final = 24 * 60 * MINUTE_NS


class Samples(msgspec.Struct, frozen=True, gc=False):
    """Measured load. Each value holds until the next sample, because interpolation would reveal that sample early.

    Attributes:
        times_ns: The sorted sample times, starting at 0.
        step_ns: The usual interval between samples.
    """

    times_ns: Sequence[int]
    values: Sequence[float]
    step_ns: int

    @classmethod
    def from_points(cls, points: Sequence[tuple[int, float]]) -> "Samples":
        """Build a curve from at least one sorted (time in nanoseconds, value) pair."""
        times_ns = [time_ns - points[0][0] for time_ns, _ in points]
        steps_ns = [after - before for before, after in pairwise(times_ns) if after > before]
        return cls(times_ns, [value for _, value in points], statistics.median_low(steps_ns or [MINUTE_NS]))

    def at(self, t_ns: int) -> float:
        """Return the load at `t_ns`."""
        return self.values[bisect.bisect_right(self.times_ns, t_ns, 1) - 1]

    def changes(self, begin_ns: int, end_ns: int) -> Sequence[int]:
        """Return the sample times strictly inside an interval."""
        return self.times_ns[bisect.bisect_right(self.times_ns, begin_ns) : bisect.bisect_left(self.times_ns, end_ns)]

    def mean(self, begin_ns: int, end_ns: int) -> float:
        """Return the mean load over a non-empty interval."""
        parts = pairwise((begin_ns, *self.changes(begin_ns, end_ns), end_ns))
        return sum(self.at(from_ns) * ((to_ns - from_ns) / (end_ns - begin_ns)) for from_ns, to_ns in parts)

    @property
    def end_ns(self) -> int:
        """The end of the last sample."""
        return self.times_ns[-1] + self.step_ns


Curve = Wave | Line | Samples


def parse_curve(text: str) -> Wave | Line:
    """Parse `VALUE`, `LOW~HIGH/PERIOD` or `VALUE@TIME,...`."""
    if "~" in text:
        low, high, period = re.split("[~/]", text)
        return Wave(float(low), float(high), parse_duration(period))
    if "@" in text:
        points = (part.strip().split("@") for part in text.split(","))
        return Line(tuple((parse_duration(time), float(value)) for value, time in points))
    return Line(((0, float(text)),))


def parse_history(text: str) -> Samples:
    """Parse lines of `SECONDS,VALUE`, after an optional header line, into a curve that starts at time 0.

    Raises:
        ValueError: A line is malformed or out of order, or there is no data.
    """
    rows = [line.split(",") for line in text.splitlines() if line and not line.startswith("#")]
    if rows and not rows[0][0][:1].isdigit():
        del rows[0]
    points = [(round(float(time_s) * NANOSECONDS), float(value)) for time_s, value in rows]
    if not points or points != sorted(points, key=itemgetter(0)):
        raise ValueError("expected lines of SECONDS,VALUE, sorted by time")
    return Samples.from_points(points)
