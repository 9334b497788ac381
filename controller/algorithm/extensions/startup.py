"""Separate start-up usage from load, for the rollout safeguard.

While some pods are warm, they show the load. Once a rollout has replaced every warm pod, a starting pod proves only
the load beyond its spike, which is the usage that it had before it received traffic.
"""

from collections.abc import Mapping
from typing import Final

import msgspec

from controller.algorithm.extensions.owned_pods import FINISHED_PHASES
from controller.algorithm.replica_calculator.pods import MetricError, calculate_requests, get_pod_metrics
from controller.api.observed import Pod, PodsReading, Reading, ResourceReading, Sample
from controller.api.spec import ContainerResourceMetric, MetricSpec, PodsMetric, ResourceMetric, Settings, Target
from controller.util.timestamps import NANOSECONDS

_FIRST_READY_MAX_NS: Final = 900 * NANOSECONDS
"""A pod that became ready later than this after its start may be recovering from overload instead of starting."""

_HALF: Final = 0.5


class SampledPod(msgspec.Struct, frozen=True):
    """A pod with its sample of one metric.

    Attributes:
        ratio: The sample divided by the pod's target.
        ready_fraction: The result of `get_ready_fraction` for the sample.
    """

    pod: Pod
    sample: Sample
    ratio: float
    ready_fraction: float
    is_starting: bool


def is_ready(pod: Pod) -> bool:
    """Return whether the pod's Ready condition is True."""
    return pod.ready is not None and pod.ready.status == "True"


def _is_starting(pod: Pod, sample: Sample, settings: Settings, warm_up_ns: int) -> bool:
    """Return whether the sample's window began before the pod was ready and warm.

    A pod that lost its readiness is not starting: it may be overloaded, so its usage must count.
    """
    if pod.ready is None or pod.phase == "Pending":
        return True
    if is_ready(pod):
        is_first = pod.started_ns is None or pod.ready.since_ns - pod.started_ns < _FIRST_READY_MAX_NS
        return is_first and sample.timestamp_ns - sample.window_ns < pod.ready.since_ns + warm_up_ns
    return pod.started_ns is None or pod.ready.since_ns <= pod.started_ns + settings.initial_readiness_delay_ns


def get_ready_fraction(pod: Pod, sample: Sample, resource: str) -> float:
    """Return the part of the sample's window in which the pod was ready, from 0 to 1."""
    if pod.ready is None or not is_ready(pod) or sample.timestamp_ns < pod.ready.since_ns:
        return 0
    if resource == "memory" or sample.window_ns <= 0:
        return 1  # Memory is measured at the end of the window, not averaged over it.
    return min(1, (sample.timestamp_ns - pod.ready.since_ns) / sample.window_ns)


def track_spikes(pods: list[SampledPod], previous: Mapping[str, float], normal_ratio: float) -> dict[str, float]:
    """Return the spike of each starting pod as a usage ratio, by pod name.

    A spike is over, and 0, once the ready pod's usage has halved or does not exceed `normal_ratio`.
    """
    spikes = {}
    for entry in pods:
        # StatefulSets reuse names, so a sample can belong to the pod's predecessor.
        if entry.is_starting and entry.sample.timestamp_ns >= (entry.pod.started_ns or 0):
            spike = previous.get(entry.pod.name, 0)
            is_normal = entry.ready_fraction == 1 and entry.ratio <= normal_ratio
            if entry.ready_fraction < _HALF:
                spike = max(spike, entry.ratio)
            elif entry.ratio < spike * _HALF or is_normal:
                spike = 0
            spikes[entry.pod.name] = spike
    return spikes


def get_proven_load(entry: SampledPod, spikes: Mapping[str, float]) -> float:
    """Return the part of a starting pod's usage ratio that its start-up cannot explain."""
    return max(0, entry.ratio - spikes.get(entry.pod.name, 0)) if entry.ready_fraction == 1 else 0


def sample_pods(
    metric: MetricSpec, reading: Reading | None, selected: tuple[Pod, ...], settings: Settings, warm_up_ns: int
) -> list[SampledPod]:
    """Return the unfinished pods that have a sample and a positive target."""
    match metric, reading:
        case PodsMetric(), PodsReading(samples=samples):
            resource = ""
            container = ""
        case ResourceMetric() | ContainerResourceMetric(), ResourceReading(items=items):
            resource = metric.name
            container = metric.container if isinstance(metric, ContainerResourceMetric) else ""
            samples = get_pod_metrics(items, resource, container)
        case _:
            return []

    pods = [pod for pod in selected if pod.phase not in FINISHED_PHASES]
    targets_milli = _get_targets_milli(pods, metric.target, resource, container, settings)
    return [
        SampledPod(
            pod,
            sample,
            sample.value_milli / target_milli,
            get_ready_fraction(pod, sample, resource),
            _is_starting(pod, sample, settings, warm_up_ns),
        )
        for pod in pods
        if (sample := samples.get(pod.name)) and (target_milli := targets_milli.get(pod.name, 0)) > 0
    ]


def _get_targets_milli(
    pods: list[Pod], target: Target, resource: str, container: str, settings: Settings
) -> dict[str, float]:
    if target.average_value_milli is not None:
        return {pod.name: target.average_value_milli for pod in pods}
    try:
        requests = calculate_requests(pods, resource, container, settings.gates)
    except MetricError:
        return {}
    return {name: request * (target.average_utilization or 0) / 100 for name, request in requests.items()}
