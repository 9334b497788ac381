"""Recognize the holds that `create` adds to an HPA.

A hold is a second metric, `NAME_hold`, that asks for the current replica count while the data of the metric `NAME` is
incomplete, and for nothing otherwise. The largest proposal wins (`computeReplicasForMetrics`), so a hold blocks only a
scale-down, under every HPA controller.

A guard, `NAME_guard`, is a hold that has no value instead. That blocks a scale-down too, but with Warning events. An
HPA with minReplicas 0 needs one, and version 0.5 gave one to every total.
"""

from collections.abc import Collection, Sequence
from typing import Final

from controller.api.observed import Reading
from controller.api.spec import ExternalMetric, MetricSpec, ObjectMetric, PodsMetric, Spec, get_effective_target

HOLD_SUFFIX: Final = "_hold"
GUARD_SUFFIX: Final = "_guard"
HELD: Final = "scale-down is blocked because the data is incomplete"
_TARGET_MILLI: Final = 1000


def find_holds(metrics: Sequence[MetricSpec]) -> dict[int, str]:
    """Map the index of each hold or guard in `spec.metrics` to the name of the metric whose data it checks."""
    names = {
        index: metric.metric.name
        for index, metric in enumerate(metrics)
        if isinstance(metric, PodsMetric | ObjectMetric | ExternalMetric)
    }
    held = {name + suffix: name for name in names.values() for suffix in (HOLD_SUFFIX, GUARD_SUFFIX)}
    return {
        index: held[name]
        for index, name in names.items()
        # A load can have such a name too, such as `calls_hold` beside `calls`.
        if name in held
        and (name.endswith(GUARD_SUFFIX) or get_effective_target(metrics[index]).amount == _TARGET_MILLI)
    }


def list_loads(metrics: Sequence[MetricSpec]) -> list[MetricSpec]:
    """Return the metrics that are no holds."""
    holds = find_holds(metrics)
    return [metric for index, metric in enumerate(metrics) if index not in holds]


def have_only_holds_failed(metrics: Sequence[MetricSpec], failed: Collection[int]) -> bool:
    """Return whether some metrics have no value, and all of them are holds. That is how a guard works."""
    return bool(failed) and find_holds(metrics).keys() >= set(failed)


def describe_hold(spec: Spec, proposals: Sequence[int | None]) -> str:
    """Say that a hold blocks a scale-down, or return "". `proposals` has each metric's count, or None if it failed."""
    holds = find_holds(spec.metrics)
    counts = {index: count for index, count in enumerate(proposals) if count is not None}
    failed = [index for index in range(len(proposals)) if index not in counts]
    loads = [count for index, count in counts.items() if index not in holds]
    needed = max(*loads, spec.replicas_min or 1) if loads else 0

    blocking = [index for index in holds if counts.get(index, 0) > needed]
    if have_only_holds_failed(spec.metrics, failed):
        blocking = failed
    return f"scale-down is blocked because the data of {holds[blocking[0]]} is incomplete" if blocking else ""


def is_empty(reading: Reading) -> bool:
    """Return whether a query ran and returned no series. For an Object metric, that is a failed read."""
    return bool(reading.queries) and all(trace.series_count == 0 for trace in reading.queries)
