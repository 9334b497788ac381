"""Separate start-up usage from load, for the rollout safeguard.

While some pods are warm, they show the load and the samples of starting pods are left out. Once a rollout has
replaced every warm pod, leaving out all samples would hide real load. A sample is then left out only while it
continues a spike that the same pod showed earlier.
"""

from statistics import fmean
from typing import Final

import msgspec
from msgspec.structs import replace

from controller.algorithm.history import RolloutState
from controller.api.observed import Pod, Sample
from controller.api.spec import Settings
from controller.util.timestamps import NANOSECONDS

_FIRST_READY_MAX_NS: Final = 900 * NANOSECONDS
"""A pod that became ready later than this after its start may be recovering from overload instead of starting."""

_FADING_READY_MIN: Final = 0.5
"""If a pod was ready for less than this part of a window, noise can look like the end of its spike."""


class SampledPod(msgspec.Struct, frozen=True):
    """A pod with its sample of one metric. `ratio` is the sample divided by the pod's target."""

    pod: Pod
    sample: Sample
    ratio: float
    is_starting: bool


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


def track_spikes(
    pods: list[SampledPod], state: RolloutState, threshold: float, resource: str, terminating_ratio: float
) -> RolloutState:
    """Return the state with updated `spikes` and `fading`.

    Args:
        pods: The target's sampled pods.
        state: The result of the previous sync.
        threshold: The ratio above which usage would cause a scale-up.
        resource: The resource name, or empty for a Pods metric.
        terminating_ratio: The mean ratio of the warm pods that are now terminating, or 0.
    """
    warm = [entry.ratio for entry in pods if not entry.is_starting and is_ready(entry.pod)]
    warm_ratio = fmean(warm) if warm else None
    spikes, fading = {entry.pod.name: 0.0 for entry in pods if entry.is_starting}, []
    # The CPU load per ready pod if the total has not changed. Only CPU is known to be near zero without traffic.
    serving = max(1, sum(get_ready_fraction(entry.pod, entry.sample) for entry in pods))
    usual = state.ratio * state.replicas / serving if resource == "cpu" else 0
    for entry in pods:
        if not entry.is_starting or (entry.ratio <= threshold and not usual):
            continue
        name, ready = entry.pod.name, get_ready_fraction(entry.pod, entry.sample)
        if resource == "memory" and ready > 0:
            ready = 1  # Memory is measured at the end of the window, not averaged over it.
        spike = state.spikes.get(name, 0)
        headroom = max(usual * ready * threshold, threshold if spike > threshold else 0)
        if ready == 0:
            is_own_sample = entry.sample.timestamp_ns >= (entry.pod.started_ns or 0)  # StatefulSets reuse names.
            is_spike = is_own_sample and (name in state.spikes or _is_first_readiness(entry.pod))
        elif warm_ratio is not None:
            is_spike = entry.ratio > warm_ratio * threshold * (ready if usual else 1)
        elif name not in state.spikes:
            is_spike = resource == "cpu" and ready < 1 and _is_first_readiness(entry.pod)
        elif ready < 1:
            # Start-up usage is uneven, and often peaks just before the pod is ready.
            is_spike = entry.ratio <= spike * (2 - ready) + headroom
        else:
            # A drop by half means that the spike is over. Usage that the replaced pods also showed is load.
            lowest = max(spike / 2, max(terminating_ratio, min(usual, state.ratio)) * threshold)
            is_spike = name not in state.fading and lowest < entry.ratio <= spike + headroom
        if not is_spike:
            continue
        if ready == 1:
            spikes[name] = entry.ratio if warm else min(spike, entry.ratio)
        else:
            spikes[name] = max(spike, entry.ratio) if warm or ready == 0 else state.spikes.get(name, entry.ratio)
            if ready >= _FADING_READY_MIN and entry.ratio <= spike * (1 - ready / 2):
                fading.append(name)
    return replace(state, spikes=spikes, fading=tuple(fading))


def _is_first_readiness(pod: Pod) -> bool:
    return pod.ready is None or pod.started_ns is None or pod.ready.since_ns - pod.started_ns < _FIRST_READY_MAX_NS
