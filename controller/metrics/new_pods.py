"""Keep a Pods metric with a hold from failing while all of its pods are too new to have a value.

A rollout of one replica removes the old pod before Prometheus has a rate for the new one. No query can cover that time,
because Prometheus may not know the pod yet. The hold then reads 1, and its metric reads 0. That keeps the count, as a
failure would, but causes no Warning event. Syncs and the served APIs share these rules.
"""

from collections.abc import Sequence
from typing import Final, TypeGuard

from msgspec.structs import replace

from controller.api.holds import HOLDING_MILLI, pair_pod_holds
from controller.api.observed import Observation, Pod, PodsReading, Reading, Sample
from controller.api.spec import Spec
from controller.util.timestamps import NANOSECONDS

STARTUP_MAX_NS: Final = 600 * NANOSECONDS
"""A pod whose readiness changes later than this after its start is not new. It may be saturated or crashing."""


def cover_new_pods(spec: Spec, observation: Observation, now_ns: int) -> Observation:
    """Apply `cover_hold` and `cover_load` to the readings of an HPA with this spec. `now_ns` is the wall time."""
    pods = observation.pods
    if not any(lacks_values(reading, pods) for reading in observation.readings):
        return observation

    readings = list(observation.readings)
    for load, hold in pair_pod_holds(spec).items():
        readings[hold] = cover_hold(readings[hold], pods, now_ns)
        readings[load] = cover_load(readings[load], readings[hold], pods, now_ns)
    return replace(observation, readings=tuple(readings))


def cover_hold(hold: Reading, pods: Sequence[Pod], now_ns: int) -> Reading:
    """Return a hold's reading, with 1 for each pod if all pods are new and none has a value."""
    if lacks_values(hold, pods) and _holds_new_pods(hold, pods, now_ns):
        return _assume(hold, HOLDING_MILLI, pods, now_ns)
    return hold


def cover_load(load: Reading, hold: Reading, pods: Sequence[Pod], now_ns: int) -> Reading:
    """Return a metric's reading, with 0 for each pod if all pods are new, none has a value and the hold is active."""
    if lacks_values(load, pods) and _holds_new_pods(hold, pods, now_ns):
        return _assume(load, 0, pods, now_ns)
    return load


def lacks_values(reading: Reading, pods: Sequence[Pod]) -> TypeGuard[PodsReading]:
    """Return whether a Pods metric was read, but has no value for any pod that the algorithm would count."""
    if not isinstance(reading, PodsReading):
        return False
    return not any(pod.name in reading.samples for pod in pods if _is_counted(pod))


def is_assumed(reading: Reading) -> bool:
    """Return whether the values of a reading come from this module."""
    return isinstance(reading, PodsReading) and reading.is_assumed


def _holds_new_pods(hold: Reading, pods: Sequence[Pod], now_ns: int) -> bool:
    """Return whether every pod is younger than the hold's range, and no pod has released the hold."""
    counted = list(filter(_is_counted, pods))
    if not (counted and isinstance(hold, PodsReading) and hold.hold_range_s):
        return False
    values_milli = {hold.samples[pod.name].value_milli for pod in counted if pod.name in hold.samples}
    return values_milli <= {HOLDING_MILLI} and all(_is_new(pod, hold.hold_range_s, now_ns) for pod in counted)


def _is_counted(pod: Pod) -> bool:
    """Return whether upstream's `groupPods` would use a value of this pod."""
    return not pod.deleted and pod.phase not in ("Pending", "Failed")


def _is_new(pod: Pod, range_s: float, now_ns: int) -> bool:
    """Return whether a pod is younger than `range_s`.

    A ready pod's age counts from its readiness, because a slowly starting application cannot be scraped earlier.
    """
    if pod.ready is None or pod.started_ns is None:
        return False
    if pod.ready.status != "True":  # A crash does not make a pod new again.
        return now_ns - pod.started_ns < range_s * NANOSECONDS
    is_from_startup = pod.ready.since_ns - pod.started_ns <= STARTUP_MAX_NS
    return is_from_startup and now_ns - pod.ready.since_ns < range_s * NANOSECONDS


def _assume(reading: PodsReading, value_milli: int, pods: Sequence[Pod], now_ns: int) -> PodsReading:
    # The other values stay, because the built-in controller may not know yet that their pods are terminating.
    assumed = {pod.name: Sample(value_milli, now_ns, 0) for pod in pods if _is_counted(pod)}
    return replace(
        reading, samples={**reading.samples, **assumed}, undated=(*reading.undated, *assumed), is_assumed=True
    )
