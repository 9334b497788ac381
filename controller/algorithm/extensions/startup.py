"""Separate start-up usage from load, for the rollout safeguard.

While some pods are warm, they show the load and the samples of starting pods are left out. Once a rollout has
replaced every warm pod, leaving out all samples would hide real load. A sample is then left out only while it
continues a spike that the same pod showed earlier.
"""

from collections.abc import Mapping
from statistics import fmean
from typing import Final

import msgspec

from controller.api.observed import Pod, Sample
from controller.api.spec import Settings
from controller.util.timestamps import NANOSECONDS

_FIRST_READY_MAX_NS: Final = 300 * NANOSECONDS
"""A pod that became ready later than this after its start may be recovering from overload instead of starting."""


class SampledPod(msgspec.Struct, frozen=True):
    """A pod with its sample of one metric. `ratio` is the sample divided by the pod's target."""

    pod: Pod
    sample: Sample
    ratio: float
    is_starting: bool

    @property
    def was_ready_throughout(self) -> bool:
        """Whether the pod was ready during the whole window of the sample."""
        return get_ready_fraction(self.pod, self.sample) == 1


def is_ready(pod: Pod) -> bool:
    """Return whether the pod's Ready condition is True."""
    return pod.ready is not None and pod.ready.status == "True"


def is_starting(pod: Pod, sample: Sample, settings: Settings, warm_up_ns: int = 0) -> bool:
    """Return whether the sample's window began before the pod was ready and warm.

    A pod that lost its readiness is not starting: it may be overloaded, so its usage must count.
    """
    if pod.ready is None or pod.phase == "Pending":
        return True
    if is_ready(pod):
        return sample.timestamp_ns - sample.window_ns < pod.ready.since_ns + warm_up_ns
    return pod.started_ns is None or pod.ready.since_ns <= pod.started_ns + settings.initial_readiness_delay_ns


def get_ready_fraction(pod: Pod, sample: Sample) -> float:
    """Return the part of the sample's window in which the pod was ready, from 0 to 1."""
    if pod.ready is None or not is_ready(pod) or sample.timestamp_ns < pod.ready.since_ns:
        return 0
    return min(1, (sample.timestamp_ns - pod.ready.since_ns) / sample.window_ns) if sample.window_ns > 0 else 1


def find_spikes(
    pods: list[SampledPod], previous: Mapping[str, float], threshold: float, *, is_cpu: bool
) -> dict[str, float]:
    """Return the usage ratio of each starting pod's spike by pod name, or 0 for a pod without a spike.

    Args:
        pods: The target's sampled pods.
        previous: The result of the previous sync.
        threshold: The ratio above which usage would cause a scale-up.
        is_cpu: Whether the metric is CPU usage, which is expected to spike before a pod is ready.
    """
    warm = [entry.ratio for entry in pods if not entry.is_starting and is_ready(entry.pod)]
    warm_ratio = fmean(warm) if warm else None
    spikes = {entry.pod.name: 0.0 for entry in pods if entry.is_starting}
    for entry in pods:
        if not entry.is_starting or entry.ratio <= threshold:
            continue
        spike = previous.get(entry.pod.name, 0)
        if get_ready_fraction(entry.pod, entry.sample) == 0:
            is_spike = entry.sample.timestamp_ns >= (entry.pod.started_ns or 0)  # Else it is a predecessor's sample.
        elif warm_ratio is not None:
            is_spike = entry.ratio > warm_ratio * threshold
        elif entry.pod.name in previous:
            # Normal load adds at most one target to a spike. A drop by half means that the spike is over.
            is_spike = entry.ratio <= spike + threshold and (entry.ratio > spike / 2 or not entry.was_ready_throughout)
        else:
            is_spike = is_cpu and not entry.was_ready_throughout and _is_first_readiness(entry.pod)
        if is_spike and not entry.was_ready_throughout:
            spikes[entry.pod.name] = max(spike, entry.ratio)
        elif is_spike:
            spikes[entry.pod.name] = entry.ratio if warm else min(spike, entry.ratio)
    return spikes


def _is_first_readiness(pod: Pod) -> bool:
    return pod.ready is not None and pod.ready.since_ns - (pod.started_ns or 0) < _FIRST_READY_MAX_NS
