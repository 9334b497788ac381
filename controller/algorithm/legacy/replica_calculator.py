"""The `ReplicaCalculator` of Kubernetes 1.5. The current replica count is the scale's `status.replicas`."""

from collections.abc import Callable, Mapping
from functools import partial

from msgspec.structs import replace

from controller.algorithm.details import Grouping, GroupReason, PerPodDetails, Rule, Usage
from controller.algorithm.replica_calculator import metrics as standard
from controller.algorithm.replica_calculator.arithmetic import (
    NO_PODS,
    MetricContext,
    ceil_to_int32,
    get_resource_utilization_ratio,
    ieee_divide,
)
from controller.algorithm.replica_calculator.pods import (
    MetricError,
    calculate_requests,
    get_pod_metrics,
    get_ready_pods_count,
)
from controller.algorithm.result import MetricFailure, Proposal
from controller.api.observed import Pod, PodRequests, PodsReading, ReadFailure, Reading, ResourceReading, Sample
from controller.api.quantity import from_milli, saturate
from controller.api.spec import Gates, MetricSpec, PodsMetric, ResourceMetric, Target
from controller.api.status import MetricStatus


def is_cpu(metric: MetricSpec) -> bool:
    """Return whether 1.5 would report the metric as CPU rather than as a custom metric."""
    return isinstance(metric, ResourceMetric) and metric.name == "cpu"


def compute_replicas_for_metric(
    metric: MetricSpec, reading: Reading | None, context: MetricContext
) -> Proposal | MetricFailure:
    """Evaluate one metric. Types that 1.5 did not have use today's formulas; ignoring them could drop replicas.

    This covers `computeReplicasForCPUUtilization` and `computeReplicasForCustomMetrics` in Kubernetes 1.5.
    """
    try:
        match metric:
            case ResourceMetric("cpu", Target(average_utilization=int(percent))):
                return _get_resource_replicas(percent, reading, context)
            case PodsMetric(target=Target(average_value_milli=int(target_milli))):
                return _get_metric_replicas(metric, target_milli, reading, context)
            case _:
                scale = replace(context.scale, replicas=context.scale.status_replicas)
                return standard.compute_replicas_for_metric(metric, reading, replace(context, scale=scale))
    except MetricError as error:
        subject = f"custom metric {metric.metric.name}" if isinstance(metric, PodsMetric) else "CPU utilization"
        message = f"failed to get {subject}: {error}"
        reason = "FailedGetMetrics" if is_cpu(metric) else "FailedGetCustomMetrics"
        return MetricFailure(reason, message, message, grouping=error.grouping)


def _get_resource_replicas(target_percent: int, reading: Reading | None, context: MetricContext) -> Proposal:
    if not isinstance(reading, ResourceReading) or not reading.items:
        raise _build_read_error(reading)
    # Sidecar containers and pod-level resources did not exist yet.
    pods = [replace(pod, requests=PodRequests(pod.requests.containers)) for pod in context.pods]
    requests = calculate_requests(pods, "cpu", "", Gates(pod_level_resources=False))
    get_usage = partial(get_resource_utilization_ratio, requests_milli=requests, target_percent=target_percent)
    replicas, details = _calc_replicas(get_pod_metrics(reading.items, "cpu", ""), context, get_usage, requests)

    average = from_milli(details.usage.average_milli)
    percent = details.usage.utilization
    status = MetricStatus("Resource", "cpu", average_value=average, average_utilization=percent)
    return Proposal(replicas, "CPU utilization", status, details)


def _get_metric_replicas(
    metric: PodsMetric, target_milli: int, reading: Reading | None, context: MetricContext
) -> Proposal:
    if not isinstance(reading, PodsReading) or not reading.samples:
        raise _build_read_error(reading)

    def get_usage(values_milli: Mapping[str, int]) -> Usage:
        total_milli = sum(values_milli.values())
        count = len(values_milli)
        mean = total_milli / 1000 / count  # 1.5 divides whole units, and the rounding can change the replica count.
        average_milli = saturate(round(round(mean, 3) * 1000))
        return Usage(total_milli, count, average_milli, ieee_divide(mean, target_milli / 1000))

    fallbacks = {pod.name: target_milli for pod in context.pods}
    replicas, details = _calc_replicas(reading.samples, context, get_usage, fallbacks)
    status = MetricStatus("Pods", metric=metric.metric, average_value=from_milli(details.usage.average_milli))
    return Proposal(replicas, f"Custom metric {metric.metric.name}", status, details)


def _calc_replicas(
    samples: Mapping[str, Sample],
    context: MetricContext,
    get_usage: Callable[[Mapping[str, int]], Usage],
    fallbacks_milli: Mapping[str, int],
) -> tuple[int, PerPodDetails]:
    """Propose a count. `fallbacks_milli` holds the value to assume for each missing pod on a scale-down."""
    grouping = _group_pods(context.pods, samples)
    values = {name: samples[name].value_milli for name in samples.keys() - grouping.unready}
    if not context.pods or not values:
        error = MetricError("did not receive metrics for any ready pods" if context.pods else NO_PODS)
        error.grouping = grouping
        raise error

    current = context.scale.status_replicas
    usage = get_usage(values)
    tolerance = context.settings.tolerance
    scale_up_with_unready = grouping.unready and usage.ratio > 1.0
    if not grouping.missing and not scale_up_with_unready:
        if abs(1.0 - usage.ratio) <= tolerance:
            return current, PerPodDetails(grouping, usage, Rule.WITHIN_TOLERANCE)
        return ceil_to_int32(usage.ratio * grouping.ready), PerPodDetails(grouping, usage, Rule.RATIO_TIMES_READY)

    if usage.ratio < 1.0:
        filled = {name: fallbacks_milli[name] for name in grouping.missing}
    elif usage.ratio > 1.0:
        filled = dict.fromkeys((*grouping.missing, *grouping.unready), 0)
    elif usage.utilization is None:  # Exactly on target, only custom metrics count missing pods as idle.
        filled = dict.fromkeys(grouping.missing, 0)
    else:
        filled = {}

    values |= filled
    adjusted = get_usage(values)
    replicas = ceil_to_int32(adjusted.ratio * len(values))
    rule = Rule.FILLED_RATIO_TIMES_SAMPLES
    if abs(1.0 - adjusted.ratio) <= tolerance:
        replicas = current
        rule = Rule.FILLED_WITHIN_TOLERANCE
    elif usage.ratio < 1.0 < adjusted.ratio or usage.ratio > 1.0 > adjusted.ratio:
        replicas = current
        rule = Rule.FILLED_FLIPPED
    return replicas, PerPodDetails(grouping, usage, rule, filled, adjusted, len(values))


def _group_pods(pods: tuple[Pod, ...], samples: Mapping[str, Sample]) -> Grouping:
    """Group pods by phase and readiness. Their age and deletionTimestamp do not matter."""
    reasons = {pod.name: GroupReason.READY if pod.name in samples else GroupReason.NO_SAMPLE for pod in pods}
    unready = tuple(pod.name for pod in pods if not get_ready_pods_count([pod]))
    reasons |= dict.fromkeys(unready, GroupReason.NOT_READY)
    missing = tuple(name for name, reason in reasons.items() if reason is GroupReason.NO_SAMPLE)
    return Grouping(reasons, len(reasons) - len(unready) - len(missing), unready, missing)


def _build_read_error(reading: Reading | None) -> MetricError:
    return MetricError(reading.message if isinstance(reading, ReadFailure) else "no metrics returned")
