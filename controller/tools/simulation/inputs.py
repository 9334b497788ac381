"""Build a workload model from its pods and its load, and list the model's assumptions."""

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from controller.api.spec import (
    DEFAULT_TOLERANCE,
    Autoscaler,
    ContainerResourceMetric,
    MetricSpec,
    ResourceMetric,
    Target,
    get_effective_target,
    get_target_per_pod,
    is_cpu,
    load_key,
)
from controller.tools.errors import UsageError
from controller.tools.formatting import plural
from controller.tools.simulation.curve import Curve, Samples, parse_amount, parse_curve
from controller.tools.simulation.model import START_NS, Demand, WorkloadModel
from controller.util.duration import format_duration
from controller.util.timestamps import NANOSECONDS

_ASSUMED_CAPACITY: Final = 1.5
"""A pod's capacity as a multiple of the target, if neither a limit nor a request is usable."""


_ASSUMED_START_UP_NS: Final = 30 * NANOSECONDS


_POD: Final = ""
"""The key of pod-level resources among the names of containers."""


_Curves = dict[str, tuple[Curve, str]]
"""The curve and its origin, by metric."""


class RecordedUsage(msgspec.Struct, frozen=True):
    """The load by metric. Prometheus may also provide the replicas and the peak CPU usage by container."""

    curves: _Curves
    replicas: Samples | None = None
    peaks: Mapping[str, float] = {}


class ModelOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The user's settings for a workload. Amounts are by metric, in the metric's unit.

    Attributes:
        start_up_ns: None to use the start-up time of the running pods.
        history_ns: The period that was requested from Prometheus, or None if the load has another source.
    """

    requests: Mapping[str, float]
    capacities: Mapping[str, float]
    load_scale: float
    start_up_ns: int | None
    sync_period_ns: int
    resolution_ns: int
    history_ns: int | None


class ObservedPods(msgspec.Struct, frozen=True):
    """The spec of a running pod or else of the pod template, which may be empty, and the median start-up time."""

    spec: Mapping[str, Any]
    are_running: bool
    start_up_ns: int | None


def build_model(
    variants: Sequence[Autoscaler], usage: RecordedUsage, pods: ObservedPods, options: ModelOptions
) -> tuple[WorkloadModel, list[str]]:
    """Return the model that all variants share, and its assumptions. Raises `UsageError`."""
    baseline = variants[0]
    metrics = index_metrics(variants)
    curves, start_ns, notes = _align(usage.curves, options.history_ns)
    by_utilization = {
        load_key(item)
        for hpa in variants
        for item in hpa.metrics
        if get_effective_target(item).field == "averageUtilization"
    }
    loads = {}
    for key, metric in metrics.items():
        resources = PodResources(pods.spec, metric)
        request = options.requests.get(key) or resources.request
        if not request and key in by_utilization:
            if pods.spec or options.history_ns:
                raise UsageError(
                    f"no {key} request found for every container of {baseline.spec.target.name}; "
                    f"add the workload with its requests, or use --request {key}=QUANTITY"
                )
            request = 1.0 if is_cpu(metric) else 2.0**30
            notes.append(f"{key}: the request is a guess; add the workload to the manifest, or use --request")
        target = get_target_per_pod(metric, request)
        limit, doubt = resources.find_limit(target, usage.peaks)
        if key in options.capacities:
            limit = options.capacities[key]
            doubt = ""
        assumed = request if request > target else _ASSUMED_CAPACITY * target
        if not doubt and key not in options.capacities and not pods.are_running:
            doubt = "running pods may have injected containers"
        curve, origin = curves.get(key) or _build_default_load(baseline, target)
        loads[key] = Demand(
            curve=curve,
            scale=options.load_scale,
            request=request,
            target=target,
            capacity=limit if limit < math.inf else assumed,
            limit=limit,
        )
        notes += _describe_demand(metric, loads[key], origin, doubt)
    start_ups_ns = options.start_up_ns, pods.start_up_ns, _ASSUMED_START_UP_NS
    model = WorkloadModel(
        loads=loads,
        start_ns=max(start_ns, START_NS),
        sync_period_ns=baseline.spec.extensions.sync_period_ns or options.sync_period_ns,
        start_up_ns=next(item for item in start_ups_ns if item is not None),
        replicas=None if usage.replicas is None else _shift(usage.replicas, start_ns),
        resolution_ns=options.resolution_ns,
    )
    if options.start_up_ns is None:
        origin = "a guess; use --start-up" if pods.start_up_ns is None else "the median of the running pods"
        notes.append(f"the start-up time is {origin}")
    return model, [*notes, *_describe_model(model)]


class PodResources:
    """The requests and limits that concern one metric. They are empty unless it is a resource metric.

    Attributes:
        containers: The names of the pod's containers, including sidecars.
        request: The request that utilization refers to, or 0 unless every container has one.
    """

    def __init__(self, pod_spec: Mapping[str, Any], metric: MetricSpec) -> None:
        """Read a pod's spec, or raise `UsageError` if it is malformed."""
        self._metric = metric
        self._requests, self._limits = (_read_amounts(pod_spec, metric, field) for field in ("requests", "limits"))
        self.containers = [name for name in self._requests if name != _POD]
        self._counted = [metric.container] if isinstance(metric, ContainerResourceMetric) else self.containers
        self.request = self._sum(self._requests)

    def find_limit(self, target: float, peaks: Mapping[str, float]) -> tuple[float, str]:
        """Return the metric's value for a saturated pod, which may be infinite, and why it is a guess, if it is one.

        Args:
            target: The metric's target for one pod.
            peaks: The highest sustained CPU usage of each container in one pod, if it is known.
        """
        limits = self._limits
        no_limit = "it has no limit"
        if not is_cpu(self._metric) or len(self.containers) <= 1:
            total = self._sum(limits)
            return (total, "") if total else (math.inf, no_limit)
        if used := sum(peaks.get(name, 0) for name in self._counted):
            # All containers get busier together, until the first one reaches its limit.
            usage = {**peaks, _POD: sum(peaks.values())}
            headrooms = [limits[name] / amount for name, amount in usage.items() if amount and limits[name]]
            is_limited = limits[_POD] or limits[max(peaks, key=peaks.__getitem__)]
            # Without a limit on the busiest container, a generous limit on another one says nothing about capacity.
            limit = used * min(headrooms, default=math.inf)
            if is_limited:
                return limit, ""
            return limit if limit < max(self.request, target) else math.inf, "its busiest container has no limit"
        largest = max(self._counted, key=lambda name: self._requests.get(name, 0))
        if not (limit := limits.get(largest) or limits[_POD]):
            return math.inf, no_limit
        if limit <= target * (1 + DEFAULT_TOLERANCE):  # For the HPA to work, the others must carry load too.
            limit += sum(self._requests[name] for name in self._counted if name != largest)
        return limit, f"container {largest} is assumed to saturate first"

    def _sum(self, amounts: Mapping[str, float]) -> float:
        parts = [amounts.get(name, 0) for name in self._counted]
        pod_level = amounts[_POD] if isinstance(self._metric, ResourceMetric) else 0
        return pod_level or (sum(parts) if all(parts) else 0)


def _read_amounts(pod_spec: Mapping[str, Any], metric: MetricSpec, field: str) -> dict[str, float]:
    """Return the `requests` or `limits` of the pod and of each container, with 0 where there is no value."""
    if not isinstance(metric, ResourceMetric | ContainerResourceMetric):
        return {}

    def get(holder: Mapping[str, Any]) -> float:
        resources = holder.get("resources") or {}
        # A request defaults to the limit.
        amounts = {**(resources.get("limits") or {}), **(resources.get(field) or {})}
        return parse_amount(str(amounts.get(metric.name, 0)))

    try:
        sidecars = [item for item in pod_spec.get("initContainers") or () if item.get("restartPolicy") == "Always"]
        containers = enumerate((*(pod_spec.get("containers") or ()), *sidecars), 1)
        return {_POD: get(pod_spec)} | {str(item.get("name") or number): get(item) for number, item in containers}
    except (AttributeError, TypeError, ValueError) as error:
        raise UsageError(f"the workload's pod template has invalid containers or resources: {error}") from error


def index_metrics(variants: Sequence[Autoscaler]) -> dict[str, MetricSpec]:
    """Return the metrics of all variants by `load_key`. Raises `UsageError` if two different metrics share a key."""
    metrics: dict[str, MetricSpec] = {}
    for variant in variants:
        for metric in variant.metrics:
            first = metrics.setdefault(load_key(metric), metric)
            if replace(first, target=Target()) != replace(metric, target=Target()):
                raise UsageError(
                    f"two different metrics are named {load_key(metric)}; rename one in a copy of the manifest"
                )
    return metrics


def _align(curves: _Curves, requested_ns: int | None) -> tuple[_Curves, int, list[str]]:
    """Start all histories when each has a sample. Return them, their wall-clock start, and notes about missing data."""
    histories = {key: curve for key, (curve, _) in curves.items() if isinstance(curve, Samples)}
    start_ns = max((curve.start_ns + curve.times_ns[0] for curve in histories.values()), default=0)
    end_ns = max((curve.start_ns + curve.end_ns for curve in histories.values()), default=0)
    aligned = dict(curves)
    notes = []
    for key, curve in histories.items():
        shifted = _shift(curve, start_ns)
        if shifted.end_ns <= 0:
            raise UsageError(f"the history of {key} ends before that of another metric starts; use the same period")
        aligned[key] = shifted, curves[key][1]
        if gaps := shifted.gaps(end_ns - start_ns):
            at_ns, longest_ns = max(gaps, key=lambda gap: gap[1])
            total = format_duration(sum(length_ns for _, length_ns in gaps))
            notes.append(
                f"{key}: {len(gaps)} {plural('gap', len(gaps))} in the history ({total} in all; the longest is "
                f"{format_duration(longest_ns)} from {format_duration(at_ns)}), filled with the previous sample"
            )
    if requested_ns and end_ns - start_ns < requested_ns:
        notes.append(f"the history covers only {format_duration(end_ns - start_ns)} of {format_duration(requested_ns)}")
    return aligned, start_ns, notes


def _shift(curve: Samples, start_ns: int) -> Samples:
    return replace(curve, times_ns=[t_ns + curve.start_ns - start_ns for t_ns in curve.times_ns], start_ns=start_ns)


def _build_default_load(autoscaler: Autoscaler, target: float) -> tuple[Curve, str]:
    """Return a wave that covers most of the HPA's replica range."""
    low = max(autoscaler.replicas_min, 1)
    text = f"{low * target:g}~{max(low, 0.9 * autoscaler.spec.replicas_max) * target:g}/30m"
    return parse_curve(text), f"{text} (an example; use --load or --prometheus-url)"


def _describe_demand(metric: MetricSpec, demand: Demand, origin: str, doubt: str) -> Iterator[str]:
    key = load_key(metric)
    is_memory = isinstance(metric, ResourceMetric | ContainerResourceMetric) and metric.name == "memory"

    def show(amount: float) -> str:
        return f"{amount / 2**20:g}Mi" if is_memory else f"{amount:g}"

    unit = " in cores" if is_cpu(metric) else " in bytes" if is_memory else ""
    yield f"{key}: the total load{unit} is {origin}" + ("" if demand.scale == 1 else f" × {demand.scale:g}")
    request = f"requests {show(demand.request)} and " if demand.request else ""
    guess = f" (a guess, because {doubt}; use --capacity)" if doubt else ""
    yield f"{key}: a pod {request}serves at most {show(demand.capacity)}{guess}"
    if is_memory:
        yield f"{key}: usage per pod falls as pods are added, which is not true for many applications"


def _describe_model(model: WorkloadModel) -> Iterator[str]:
    start_up, resolution, period = map(format_duration, (model.start_up_ns, model.resolution_ns, model.sync_period_ns))
    yield f"pods are ready after {start_up}, metrics are measured every {resolution}, and the HPA syncs every {period}"
    yield "load is spread evenly over ready pods; load above their capacity is unserved, not queued"
    if any(isinstance(demand.curve, Samples) for demand in model.loads.values()):
        yield "each sample holds until the next; recorded usage omits load that was throttled or dropped at the time"
