"""Rules and fixes for pods that are at their limit, and for HPAs that are at their maximum."""

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from controller.algorithm.details import PerPodDetails
from controller.algorithm.record import SyncInputs
from controller.algorithm.result import Proposal
from controller.api.observed import ResourceReading
from controller.api.spec import (
    ContainerResourceMetric,
    ResourceMetric,
    Target,
    get_effective_target,
    tolerances_for_hpa,
)
from controller.tools.diagnosis.codes import Code
from controller.tools.diagnosis.finding import Finding
from controller.tools.diagnosis.outcomes import HOW_TO_TELL, predict, with_metrics
from controller.tools.diagnosis.snapshot import DecidedSync, Workload
from controller.tools.formatting import format_amount, metric_name, resource_name
from controller.tools.summary import get_used_samples

SATURATED_FRACTION: Final = 0.9
RAISE_MAXIMUM: Final = "if more replicas lower the metric, raise maxReplicas"

_SHARE_MIN: Final = 0.2
"""A container with a smaller share of its pod's usage is a helper, on which no HPA should scale."""
_MARGIN: Final = 0.95
_MEBIBYTE_MILLI: Final = 1000 * 2**20


def check_held_at_max(sync: DecidedSync, findings: Sequence[Finding]) -> Iterator[Finding]:
    """Report an HPA at its maximum if its resource usage may have nothing to do with load."""
    hpa = sync.hpa
    is_at_max = hpa.replicas_min < hpa.spec.replicas_max == sync.replicas <= sync.proposed
    is_explained = any(item.code.inflates or item.severity == "problem" for item in findings)
    if not is_at_max or is_explained or sync.decision.evaluation is None:
        return

    others = [result for index, result in enumerate(sync.decision.evaluation.results) if index != sync.index]
    are_others_idle = all(isinstance(result, Proposal) and result.replicas <= hpa.replicas_min for result in others)
    if resource_name(sync.metric) == "memory" and others and are_others_idle:
        text = (
            f"{metric_name(sync.metric)} alone holds the HPA at maxReplicas {sync.replicas}, while its other metrics "
            f"ask for no more than minReplicas {hpa.replicas_min}"
        )
        yield Finding(Code.METRIC_NOT_FALLING, text, suggest_cure(sync), "advice")
    elif sync.proposed > sync.replicas and (usage := describe_excess_usage(sync)):
        text = f"maxReplicas {sync.replicas} allows no more, and {usage}"
        yield Finding(Code.PINNED_AT_MAX, text, suggest_at_max(sync), "advice")


def describe_excess_usage(sync: DecidedSync) -> str:
    """Describe the usage if every pod exceeds the request that a Utilization target is based on, or return ""."""
    request_milli = _get_request_milli(sync)
    samples = get_used_samples(sync.inputs, sync.decision, sync.index).values()
    if not request_milli or min(samples, default=0) <= request_milli:
        return ""
    resource = resource_name(sync.metric)
    used = ("" if min(samples) == max(samples) else "at least ") + format_amount(min(samples), resource)
    return f"every pod uses {used} of a {format_amount(request_milli, resource)} {resource} request"


def suggest_at_max(sync: DecidedSync) -> str:
    """Return the fixes for an HPA that asks for more than its maximum, each with its condition and its result."""
    raised = replace(sync.hpa, spec=replace(sync.hpa.spec, replicas_max=max(sync.proposed, sync.replicas)))
    outcomes = predict(replace(sync.inputs, autoscaler=raised))
    if outcomes is None or outcomes.shared.is_capped:
        return RAISE_MAXIMUM
    if outcomes.shared == outcomes.constant:
        return f"{RAISE_MAXIMUM} to {sync.proposed}: at the present value, {outcomes}"

    remedy = f"{RAISE_MAXIMUM} to {sync.proposed}: {outcomes}"
    if cure := suggest_cure(sync):
        return f"{remedy}. Or, {cure}"
    return f"{remedy}; {HOW_TO_TELL}"


def suggest_cure(sync: DecidedSync) -> str:
    """Return a change that takes the HPA off its maximum although its resource usage does not fall, or ""."""
    for change, inputs in _list_changes(sync):
        outcomes = predict(inputs)
        if outcomes is not None and outcomes.constant.replicas < sync.hpa.spec.replicas_max:
            return f"if that usage does not depend on load, {change}: {outcomes}; {HOW_TO_TELL}"
    return ""


def _list_changes(sync: DecidedSync) -> Iterator[tuple[str, SyncInputs]]:
    """Yield each change with the inputs that it leads to. A change that reserves no more resources comes first."""
    resource = resource_name(sync.metric)
    pairs = list(zip(sync.hpa.metrics, sync.inputs.observation.readings, strict=False))
    others = pairs[: sync.index] + pairs[sync.index + 1 :]
    if resource == "memory" and others:
        yield f"remove the metric for {metric_name(sync.metric)}", with_metrics(sync.inputs, others)

    request_milli = _get_request_milli(sync)
    if not request_milli or not isinstance(sync.metric, ResourceMetric | ContainerResourceMetric):
        return
    # The count is rounded up, so a constant usage must be this far below the target to release the last replica.
    minimum = max(sync.hpa.replicas_min, 1)
    ratio = _MARGIN * min(minimum / (minimum + 1), 1 - tolerances_for_hpa(sync.hpa).down)
    if not 0 < ratio < sync.ratio:
        return

    step_milli = _MEBIBYTE_MILLI if resource == "memory" else 1
    raised_milli = math.ceil(request_milli * sync.ratio / ratio / step_milli) * step_milli
    amount = f"{raised_milli // step_milli}Mi" if resource == "memory" else f"{raised_milli}m"
    # Utilization is usage divided by the request, so a higher request acts like a target that is as much higher.
    utilization = get_effective_target(sync.metric).amount * raised_milli // request_milli
    metric = replace(sync.metric, target=replace(sync.metric.target, average_utilization=utilization))
    scope = f"for container {metric.container}" if isinstance(metric, ContainerResourceMetric) else "per pod"
    changed = with_metrics(sync.inputs, [*others, (metric, pairs[sync.index][1])])
    yield f"raise the {resource} request, and any lower limit, to {amount} {scope}", changed


def _get_request_milli(sync: DecidedSync) -> int:
    """Return the average request behind the deciding metric, or 0 if it has no Utilization target."""
    if not isinstance(sync.details, PerPodDetails) or not sync.details.usage.requested_milli:
        return 0
    return sync.details.usage.requested_milli // sync.details.usage.counted


def check_container_limits(sync: DecidedSync, workload: Workload, findings: Sequence[Finding]) -> Iterator[Finding]:
    """Report a container that is throttled in every pod, while other containers keep the pods' average low."""
    evaluation = sync.decision.evaluation
    is_reported = any(item.code is Code.UTILIZATION_UNREACHABLE for item in findings)
    if evaluation is None or sync.proposed > sync.replicas or is_reported:
        return

    pairs = list(zip(sync.hpa.metrics, sync.inputs.observation.readings, strict=False))
    for (metric, reading), result in zip(pairs, evaluation.results, strict=False):
        is_pod_cpu = isinstance(metric, ResourceMetric) and metric.name == "cpu"
        seen = result.status.average_utilization if is_pod_cpu and isinstance(result, Proposal) else None
        if seen is None or not isinstance(reading, ResourceReading):
            continue
        target = get_effective_target(metric).amount
        for name in _list_throttled(reading, workload):
            own = ContainerResourceMetric("cpu", name, Target(type="Utilization", average_utilization=target))
            changed = with_metrics(sync.inputs, [*pairs, (own, reading)])
            if DecidedSync(changed).proposed <= sync.replicas:
                continue  # The other containers hide nothing.
            remedy = f"raise the CPU limit of container {name}"
            outcomes = predict(changed)
            if outcomes is not None and outcomes.shared.replicas > sync.replicas:
                remedy = (
                    f"add a ContainerResource metric for container {name} with a target of {target}%: at the present "
                    f"usage, which the limit may keep below the demand, {outcomes}; {HOW_TO_TELL}. Or {remedy}"
                )
            text = f"container {name} is at its CPU limit in every pod, while the HPA sees {seen}% (target {target}%)"
            yield Finding(Code.UTILIZATION_UNREACHABLE, text, remedy, container=name)


def _list_throttled(reading: ResourceReading, workload: Workload) -> list[str]:
    """Return the containers that use nearly all of their own CPU limit in every ready pod that has a sample."""
    limits = {item.pod.name: item.limits_nano for item in workload.pods if item.is_ready and not item.pod.deleted}
    measured = [item for item in reading.items if item.pod in limits and len(item.containers) > 1]
    counts: Counter[str] = Counter()
    for item in measured:
        used_nano = {container.name: container.usage_milli.get("cpu", 0) * 10**6 for container in item.containers}
        significant_nano = _SHARE_MIN * sum(used_nano.values())
        for name, nano in used_nano.items():
            limit_nano = limits[item.pod].get(name, {}).get("cpu") or math.inf
            counts[name] += nano >= max(SATURATED_FRACTION * limit_nano, significant_nano)
    return [name for name, count in counts.items() if count == len(measured)]
