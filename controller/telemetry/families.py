"""Builders for metric families whose values are computed at scrape time."""

from collections.abc import Iterable

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

Samples = Iterable[tuple[tuple[str, ...], float]] | float
"""One `(label values, sample value)` pair per series, or only the value of a family without labels."""


def gauge(name: str, documentation: str, samples: Samples, labels: tuple[str, ...] = ()) -> Metric:
    """Build a gauge family with the given label names."""
    return _add_samples(GaugeMetricFamily(name, documentation, labels=labels), samples)


def counter(name: str, documentation: str, samples: Samples, labels: tuple[str, ...] = ()) -> Metric:
    """Build a counter family with the given label names. `_total` is appended to `name`."""
    return _add_samples(CounterMetricFamily(name, documentation, labels=labels), samples)


def _add_samples(family: GaugeMetricFamily | CounterMetricFamily, samples: Samples) -> Metric:
    for label_values, value in samples if isinstance(samples, Iterable) else [((), samples)]:
        family.add_metric(label_values, value)
    return family
