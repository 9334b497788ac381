"""The formulas of upstream's replica_calculator.go.

Integer and float64 operations happen in upstream's order, because rounding can change the replica count.
"""

import math
from collections.abc import Callable, Iterable, Mapping
from itertools import accumulate
from typing import Final

import msgspec

from controller.algorithm.details import Grouping, PerPodDetails, Rule, SingleValueDetails, Usage
from controller.algorithm.replica_calculator.pods import MetricError, get_ready_pods_count
from controller.api.observed import ExternalReading, Pod, Reading, Scale
from controller.api.quantity import INT64_MAX, INT64_MIN, saturate
from controller.api.spec import Gates, MetricSpec, Settings, Tolerance, has_value_target
from controller.util.timestamps import Now

REPLICAS_MAX: Final = 2**31 - 1
_INT32_MIN: Final = -(2**31)
NO_PODS: Final = "no pods returned by selector of the scale target"


class MetricContext(msgspec.Struct, frozen=True, gc=False):
    """The inputs shared by all metrics of one sync."""

    namespace: str
    scale: Scale
    pods: tuple[Pod, ...]
    settings: Settings
    tolerance: Tolerance
    now: Now


def get_resource_replicas(
    values_milli: Mapping[str, int],
    requests_milli: Mapping[str, int],
    target_percent: int,
    grouping: Grouping,
    context: MetricContext,
) -> tuple[int, PerPodDetails]:
    """Compute the replicas for a Utilization target from usage and requests by pod name.

    This corresponds to upstream's `GetResourceReplicas`.

    Raises:
        MetricError: The requests of the sampled pods add up to zero.
    """
    return _calc_per_pod_replicas(
        values_milli,
        grouping,
        context,
        get_usage=lambda values: get_resource_utilization_ratio(values, requests_milli, target_percent),
        get_fallback_milli=lambda name: requests_milli[name] * max(100, target_percent) // 100,
    )


def calc_plain_metric_replicas(
    values_milli: Mapping[str, int], target_milli: int, grouping: Grouping, context: MetricContext
) -> tuple[int, PerPodDetails]:
    """Compute the replicas for an AverageValue target from values by pod name, which must not be empty.

    This corresponds to upstream's `calcPlainMetricReplicas`.
    """
    return _calc_per_pod_replicas(
        values_milli,
        grouping,
        context,
        get_usage=lambda values: get_metric_usage_ratio(values, target_milli),
        get_fallback_milli=lambda _: target_milli,
    )


def _calc_per_pod_replicas(
    values_milli: Mapping[str, int],
    grouping: Grouping,
    context: MetricContext,
    get_usage: Callable[[Mapping[str, int]], Usage],
    get_fallback_milli: Callable[[str], int],
) -> tuple[int, PerPodDetails]:
    current = context.scale.replicas
    usage = get_usage(values_milli)
    scale_up_with_unready = grouping.unready and usage.ratio > 1.0
    if not scale_up_with_unready and not grouping.missing:
        if context.tolerance.is_within(usage.ratio):
            return current, PerPodDetails(grouping, usage, Rule.WITHIN_TOLERANCE)
        return ceil_to_int32(usage.ratio * grouping.ready), PerPodDetails(grouping, usage, Rule.RATIO_TIMES_READY)

    filled_milli = _fill_missing(grouping, usage.ratio, get_fallback_milli)
    samples = {**values_milli, **filled_milli}
    adjusted = get_usage(samples)
    replicas = ceil_to_int32(adjusted.ratio * len(samples))
    rule = Rule.FILLED_RATIO_TIMES_SAMPLES

    # Assumed values may dampen a change but must never reverse it.
    has_flipped = usage.ratio < 1.0 < adjusted.ratio or usage.ratio > 1.0 > adjusted.ratio
    is_against_ratio = (adjusted.ratio < 1.0 and replicas > current) or (adjusted.ratio > 1.0 and replicas < current)
    if context.tolerance.is_within(adjusted.ratio):
        replicas = current
        rule = Rule.FILLED_WITHIN_TOLERANCE
    elif has_flipped:
        replicas = current
        rule = Rule.FILLED_FLIPPED
    elif is_against_ratio:
        replicas = current
        rule = Rule.FILLED_AGAINST_DIRECTION
    return replicas, PerPodDetails(grouping, usage, rule, filled_milli, adjusted, len(samples))


def _fill_missing(grouping: Grouping, ratio: float, get_fallback_milli: Callable[[str], int]) -> dict[str, int]:
    """Assume that missing pods are busy on a scale-down, and that missing and unready pods are idle on a scale-up."""
    if ratio < 1.0:
        return {name: get_fallback_milli(name) for name in grouping.missing}
    if ratio > 1.0:
        return dict.fromkeys((*grouping.missing, *grouping.unready), 0)
    return {}


def get_usage_ratio_replica_count(
    usage_milli: int, target_milli: int, context: MetricContext
) -> tuple[int, SingleValueDetails]:
    """Compute the replicas for an Object or External metric with a Value target.

    This corresponds to upstream's `getUsageRatioReplicaCount`.

    Raises:
        MetricError: The ready pods must be counted, but the selector matches no pods.
    """
    ratio = ieee_divide(float(usage_milli), float(target_milli))
    ready = None
    if context.scale.replicas == 0:
        replicas = ceil_to_int32(ratio)
        rule = Rule.RATIO_FROM_ZERO
    elif context.tolerance.is_within(ratio):
        replicas = context.scale.replicas
        rule = Rule.WITHIN_TOLERANCE
    elif context.pods:
        ready = get_ready_pods_count(context.pods)
        replicas = ceil_to_int32(ratio * ready)
        rule = Rule.RATIO_TIMES_READY
    else:
        raise MetricError(f"unable to calculate ready pods: {NO_PODS}")
    return replicas, SingleValueDetails(usage_milli, target_milli, ratio, rule, pods_ready=ready)


def get_per_pod_metric_replicas(
    usage_milli: int, target_milli: int, context: MetricContext
) -> tuple[int, SingleValueDetails]:
    """Compute the replicas for an Object or External metric with an AverageValue target.

    This covers upstream's `GetObjectPerPodMetricReplicas` and `GetExternalPerPodMetricReplicas`.
    """
    current = context.scale.status_replicas
    ratio = ieee_divide(float(usage_milli), float(target_milli) * float(current))
    if context.tolerance.is_within(ratio):
        replicas = current
        rule = Rule.WITHIN_TOLERANCE
    else:
        replicas = ceil_to_int32(ieee_divide(float(usage_milli), float(target_milli)))
        rule = Rule.USAGE_PER_REPLICA
    return replicas, SingleValueDetails(usage_milli, target_milli, ratio, rule, replicas=current)


def average_per_replica(usage_milli: int, replicas: int, *, saturates: bool) -> int:
    """Return the average for the status, rounded up, or 0 for no replicas. This is upstream's `getPerPodUsage`.

    If `saturates` is set, the largest int64 is not divided.
    """
    if saturates and float(usage_milli) >= float(INT64_MAX):
        return INT64_MAX
    if replicas == 0:
        return 0
    return min(math.ceil(float(usage_milli) / float(replicas)), INT64_MAX)


def get_resource_utilization_ratio(
    values_milli: Mapping[str, int], requests_milli: Mapping[str, int], target_percent: int
) -> Usage:
    """Compare the pods' total usage with their total requests. Samples of unknown pods are skipped.

    This corresponds to upstream's `GetResourceUtilizationRatio`.

    Raises:
        MetricError: The requests of the sampled pods add up to zero.
    """
    names = values_milli.keys() & requests_milli.keys()
    total_milli = sum(values_milli[name] for name in names)
    requested_milli = sum(requests_milli[name] for name in names)
    if requested_milli == 0:
        raise MetricError("no metrics returned matched known pods")

    percent = truncating_divide(total_milli * 100, requested_milli)
    percent = max(_INT32_MIN, min(percent, REPLICAS_MAX))
    average_milli = truncating_divide(total_milli, len(names))
    ratio = ieee_divide(float(percent), float(target_percent))
    return Usage(total_milli, len(names), average_milli, ratio, requested_milli, percent)


def get_metric_usage_ratio(values_milli: Mapping[str, int], target_milli: int) -> Usage:
    """Compare the average of at least one value with the target.

    This corresponds to upstream's `GetMetricUsageRatio`.
    """
    total_milli = sum(values_milli.values())
    average_milli = truncating_divide(total_milli, len(values_milli))
    return Usage(total_milli, len(values_milli), average_milli, ieee_divide(float(average_milli), float(target_milli)))


def sum_series(values_milli: Iterable[int]) -> int:
    """Sum the series of an External metric, saturating at the first int64 overflow.

    This is the sum in upstream's `GetExternalMetricReplicas` and `GetExternalPerPodMetricReplicas`.
    """
    total = 0
    for total in accumulate(values_milli):
        if not INT64_MIN <= total <= INT64_MAX:
            break
    return saturate(total)


def is_mistaken_for_overflow(metric: MetricSpec, reading: Reading, gates: Gates) -> bool:
    """Return whether upstream's `GetExternalPerPodMetricReplicas` takes a negative running sum for an overflow."""
    return (
        gates.negative_sum_overflows
        and isinstance(reading, ExternalReading)
        and any(total < 0 for total in accumulate(reading.values_milli))
        and not has_value_target(metric)
    )


def ieee_divide(dividend: float, divisor: float) -> float:
    """Divide like Go's float64: a zero divisor gives an infinity or NaN."""
    if divisor != 0:
        return dividend / divisor
    if dividend == 0 or math.isnan(dividend):
        return math.nan
    return math.copysign(math.inf, dividend)


def truncating_divide(dividend: int, divisor: int) -> int:
    """Divide like Go's integers, rounding towards zero."""
    quotient = abs(dividend) // abs(divisor)
    return quotient if (dividend < 0) == (divisor < 0) else -quotient


def ceil_to_int32(count: float) -> int:
    """Round up and clamp to the int32 range. NaN becomes 0."""
    return 0 if math.isnan(count) else math.ceil(max(_INT32_MIN, min(count, REPLICAS_MAX)))
