"""Measure the age of samples and enforce `--max-sample-age`."""

from collections.abc import Callable, Mapping
from typing import Final, Protocol

import msgspec

from controller.api.observed import PodsReading, ReadFailure, Reading, ResourceReading, known_sample_times, sample_times
from controller.util.duration import format_duration
from controller.util.timestamps import NANOSECONDS

FLAG: Final = "--max-sample-age"


class AgeMonitor(Protocol):
    """Receives sample age measurements."""

    def observe_sample_age(self, family: str, source: str, age_s: float) -> None:
        """Record the age of the oldest sample in a reading."""

    def count_undated_samples(self, family: str, source: str, count: int) -> None:
        """Count samples without a timestamp."""

    def count_dropped_samples(self, family: str, source: str, count: int) -> None:
        """Count samples dropped because of their age."""


class SampleAgeFilter:
    """Drops old samples from readings before the algorithm sees them."""

    def __init__(self, wall_ns: Callable[[], int], monitor: AgeMonitor, age_max_s: float) -> None:
        """Create a filter. With an `age_max_s` of 0 it only measures."""
        self._wall_ns = wall_ns
        self._monitor = monitor
        self._age_max_ns = round(age_max_s * NANOSECONDS)

    def apply(self, family: str, source: str, reading: Reading) -> Reading:
        """Drop samples that are too old or have no timestamp. Return a ReadFailure if none remain."""
        times, undated = known_sample_times(reading)
        now_ns = self._wall_ns()
        if times:
            self._monitor.observe_sample_age(family, source, max(0, now_ns - min(times)) / NANOSECONDS)
        if undated:
            self._monitor.count_undated_samples(family, source, undated)
        if not self._age_max_ns:
            return reading
        left_out = {
            name: reason
            for name, at_ns in dict(sample_times(reading)).items()
            if (reason := self._get_drop_reason(now_ns, at_ns)) is not None
        }
        if not left_out:
            return reading
        self._monitor.count_dropped_samples(family, source, len(left_out))
        return _drop_samples(reading, left_out)

    def _get_drop_reason(self, now_ns: int, at_ns: int | None) -> str | None:
        if at_ns is None:
            return f"its sample has no timestamp, and {FLAG} is {format_duration(self._age_max_ns)}"
        age_ns = now_ns - at_ns
        if age_ns <= self._age_max_ns:
            return None
        age = format_duration(age_ns // NANOSECONDS * NANOSECONDS)
        return f"its sample is {age} old, and {FLAG} is {format_duration(self._age_max_ns)}"


def _drop_samples(reading: Reading, left_out: Mapping[str, str]) -> Reading:
    match reading:
        case ResourceReading(items=items):
            remaining = tuple(item for item in items if item.pod not in left_out)
            if remaining:
                return msgspec.structs.replace(reading, items=remaining, left_out=left_out)
        case PodsReading(samples=samples):
            samples = {pod: sample for pod, sample in samples.items() if pod not in left_out}
            if samples:
                return msgspec.structs.replace(reading, samples=samples, left_out=left_out)
        case _:
            reason = left_out[""].replace("its sample", "the value", 1)
            return ReadFailure(reason, reading.origin, reading.queries)
    pod, reason = next(iter(left_out.items()))
    return ReadFailure(f"no pod has a recent sample: for pod {pod}, {reason}", reading.origin, reading.queries)
