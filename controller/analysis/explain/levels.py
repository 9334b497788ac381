"""Metric values in the unit of their target: a percentage, a per-pod average or a total."""

import msgspec

from controller.algorithm.details import PerPodDetails
from controller.algorithm.result import Decision, Proposal
from controller.analysis.explain.changes import SetMetricTotal, SyncInputs, get_used_samples, with_total
from controller.analysis.explain.formatting import format_amount, metric_name, resource_name
from controller.api.spec import MetricSpec, Target

_PERCENT = 100


class MetricLevel(msgspec.Struct, frozen=True):
    """The current value of one metric, with the data needed to simulate other values.

    Attributes:
        index: The position in `spec.metrics`.
        unit: `percent` of requests, or milli-units of a per-pod `average` or a `total`.
        level, target: The current and target values, in `unit`.
        shares: The samples of a per-pod metric, by pod.
        requested_milli: The total requests of those pods. None unless the unit is `percent`.
    """

    index: int
    unit: str
    level: int
    target: int
    shares: dict[str, int]
    requested_milli: int | None = None

    def at(self, level: int) -> SetMetricTotal:
        """Return the change with the smallest total that reaches `level`."""
        if self.unit == "percent":
            # Round up, because the algorithm truncates percentages.
            return SetMetricTotal(self.index, -(-level * (self.requested_milli or 0) // _PERCENT))
        if self.unit == "average":
            return SetMetricTotal(self.index, level * len(self.shares))
        return SetMetricTotal(self.index, level)

    def apply(self, inputs: SyncInputs, level: int) -> SyncInputs:
        """Apply `at(level)`, avoiding the extra decision that `apply_changes` would run."""
        change = self.at(level)
        return with_total(inputs, self.index, change.total_milli, self.shares)


def get_level(inputs: SyncInputs, decision: Decision, index: int) -> MetricLevel | None:
    """Return the value of the metric at `index`, or None if it was not computed."""
    if decision.evaluation is None:
        return None
    result, target = decision.evaluation.results[index], _get_target(inputs.autoscaler.metrics[index])
    if not isinstance(result, Proposal) or target is None:
        return None
    details = result.details
    if isinstance(details, PerPodDetails):
        shares, usage = get_used_samples(inputs, decision, index), details.usage
        if usage.utilization is not None and usage.requested_milli is not None:
            target_percent = target.average_utilization or 0
            return MetricLevel(index, "percent", usage.utilization, target_percent, shares, usage.requested_milli)
        return MetricLevel(index, "average", usage.average_milli, target.average_value_milli or 0, shares)
    return MetricLevel(index, "total", details.usage_milli, details.target_milli * (details.replicas or 1), {})


def format_level(level: MetricLevel, metric: MetricSpec, value: int) -> str:
    """Format a value of this metric, such as `74%`, `250m` or `33.001`."""
    return f"{value}%" if level.unit == "percent" else format_amount(value, resource_name(metric))


def format_level_name(level: MetricLevel, metric: MetricSpec) -> str:
    """Name the value, such as `average CPU` or `external backlog`."""
    name = metric_name(metric)
    if level.unit != "total":
        return f"average {name}"
    target = _get_target(metric)
    return f"the total of {name}" if target and target.average_value_milli is not None else name


def _get_target(metric: MetricSpec) -> Target | None:
    target = getattr(metric, "target", None)
    return target if isinstance(target, Target) else None
