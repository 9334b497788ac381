"""Load curves: demand as a function of time."""

from __future__ import annotations

import itertools
import math

import msgspec

from controller.lab.rng import jitter
from controller.lab.units import parse_duration_s


class Wave(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A sine wave that starts at `low`. `period` is a duration such as `10m`."""

    low: float
    high: float
    period: str


class Point(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A value at an offset from the start, such as `30s`."""

    at: str
    value: float


class Curve(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A wave, or linearly interpolated points. The last point's value continues unless `repeat` is set.

    `noise` is the maximum relative deviation from the curve, drawn once per second.
    """

    wave: Wave | None = None
    points: tuple[Point, ...] = ()
    repeat: bool = False
    noise: float = 0.0

    def __post_init__(self) -> None:
        if (self.wave is None) == (not self.points):
            raise ValueError("set exactly one of wave and points")
        if self.wave is not None and parse_duration_s(self.wave.period) <= 0:
            raise ValueError("wave.period must be greater than 0s")
        times = [parse_duration_s(point.at) for point in self.points]
        if times != sorted(times):
            raise ValueError("points must be sorted by time")
        if self.repeat and (not times or times[-1] <= 0):
            raise ValueError("repeat requires a last point after 0s")
        if not 0 <= self.noise < 1:
            raise ValueError("noise must be at least 0 and less than 1")

    def value(self, at_s: float, *keys: object) -> float:
        """Return the non-negative value `at_s` seconds after the start. `keys` seed the noise."""
        base = self._evaluate_wave(at_s, self.wave) if self.wave is not None else self._interpolate(at_s)
        return max(0.0, jitter(base, self.noise, *keys, int(at_s)) if self.noise else base)

    def _evaluate_wave(self, at_s: float, wave: Wave) -> float:
        share = (1 - math.cos(2 * math.pi * at_s / parse_duration_s(wave.period))) / 2
        return wave.low + (wave.high - wave.low) * share

    def _interpolate(self, at_s: float) -> float:
        points = [(parse_duration_s(point.at), point.value) for point in self.points]
        if self.repeat:
            at_s %= points[-1][0]
        if at_s <= points[0][0]:
            return points[0][1]
        for (start_s, low), (end_s, high) in itertools.pairwise(points):
            if start_s <= at_s < end_s:
                return low + (high - low) * (at_s - start_s) / (end_s - start_s)
        return points[-1][1]
