"""An in-memory time series store."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

import msgspec

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping


NAME_LABEL: Final = "__name__"
RETENTION_S: Final = 900.0

LOOK_BACK_S: Final = 300.0
"""The maximum age of a sample in an instant query, like Prometheus's lookback delta."""

Labels = frozenset[tuple[str, str]]


class Sample(msgspec.Struct, frozen=True):
    """A value at a Unix time. None is a staleness marker."""

    at_s: float
    value: float | None


class Series(msgspec.Struct, frozen=True):
    """A series' labels, including `__name__`, and its samples, oldest first."""

    labels: Mapping[str, str]
    samples: deque[Sample]


class SeriesStore:
    """Holds the samples of the last `RETENTION_S` seconds."""

    def __init__(self) -> None:
        self._series: dict[Labels, Series] = {}
        self._present: set[Labels] = set()

    def append_scrape(self, at_s: float, samples: Iterable[tuple[Mapping[str, str], float]]) -> None:
        """Append one scrape. Duplicate series are ignored, and series missing from the scrape are marked stale."""
        present: set[Labels] = set()
        for labels, value in samples:
            key = frozenset(labels.items())
            if key in present:
                continue
            series = self._series.get(key)
            if series is None:
                series = self._series[key] = Series(dict(labels), deque())
            series.samples.append(Sample(at_s, value))
            present.add(key)
        for key in self._present - present:
            self._series[key].samples.append(Sample(at_s, None))
        self._present = present
        self._expire(at_s - RETENTION_S)

    def __iter__(self) -> Iterator[Series]:
        return iter(self._series.values())

    def _expire(self, before_s: float) -> None:
        for key, series in list(self._series.items()):
            while series.samples and series.samples[0].at_s < before_s:
                series.samples.popleft()
            if not series.samples:
                del self._series[key]
                self._present.discard(key)


def find_sample_at(series: Series, at_s: float) -> tuple[float, float] | None:
    """Return the latest (time, value) up to `at_s`, or None if the series is stale or the sample is too old."""
    for sample in reversed(series.samples):
        if sample.at_s <= at_s:
            return (
                (sample.at_s, sample.value) if sample.value is not None and sample.at_s > at_s - LOOK_BACK_S else None
            )
    return None


def list_values_within(series: Series, start_s: float, end_s: float) -> list[tuple[float, float]]:
    """Return the (time, value) samples in (`start_s`, `end_s`], without staleness markers."""
    return [
        (sample.at_s, sample.value)
        for sample in series.samples
        if sample.value is not None and start_s < sample.at_s <= end_s
    ]


def has_samples_between(series: Series, start_s: float, end_s: float) -> bool:
    """Return whether a series has a value in the inclusive range."""
    return any(sample.value is not None and start_s <= sample.at_s <= end_s for sample in series.samples)
