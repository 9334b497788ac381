"""The outage safeguard: missing metrics and unready pods do not lead to a scale-down.

Exporters often report -1 during an outage, so the safeguard also keeps a negative value from counting as an overflow.

The safeguard keeps its own copy of the recommendations and stops their clock during an outage. Changing the
originals would also extend the scale-up window.
"""

from typing import Final

from msgspec.structs import replace

from controller.algorithm.behavior import get_windows_ns
from controller.algorithm.details import SingleValueDetails
from controller.algorithm.history import History, Recommendation
from controller.algorithm.replica_calculator.arithmetic import is_mistaken_for_overflow
from controller.algorithm.replica_calculator.pods import get_ready_pods_count
from controller.algorithm.result import Decision, Effect, Path, Proposal
from controller.api.observed import Pod, Reading
from controller.api.spec import Autoscaler
from controller.util.timestamps import NANOSECONDS, Now

SYNC_GAP_MAX_NS: Final = 60 * NANOSECONDS
"""A gap between syncs that exceeds the `sync-period` annotation by more than this is time without metrics."""


def sum_negative_values(autoscaler: Autoscaler, readings: tuple[Reading, ...]) -> tuple[Autoscaler, Effect | None]:
    """Return the HPA with the summation of Kubernetes 1.33 and its effect, if the readings need that summation."""
    settings = autoscaler.settings
    pairs = zip(autoscaler.metrics, readings, strict=False)
    if not any(is_mistaken_for_overflow(metric, reading, settings.gates) for metric, reading in pairs):
        return autoscaler, None
    settings = replace(settings, gates=replace(settings.gates, negative_sum_overflows=False))
    effect = Effect("outage", "adding up the negative values of an External metric instead of assuming an overflow")
    return replace(autoscaler, settings=settings), effect


def hold_recommendations(
    autoscaler: Autoscaler, decision: Decision, pods: tuple[Pod, ...], before: History, now: Now
) -> tuple[Recommendation, ...]:
    """Return the recommendations that an outage keeps in the scale-down window, given the history before the sync."""
    held = before.extensions.held
    known = (*held, *(before.recommendations or ()))
    synced_ns = before.extensions.synced_ns or max((entry.at_ns for entry in known), default=now.monotonic_ns)

    gap_ns = now.monotonic_ns - synced_ns
    is_outage = decision.desired is None or _describe_unready(autoscaler, decision, pods) is not None
    normal_gap_ns = autoscaler.spec.extensions.sync_period_ns + SYNC_GAP_MAX_NS
    lost_ns = gap_ns if is_outage else gap_ns - normal_gap_ns
    if lost_ns > 0:
        latest = {entry.replicas: entry.at_ns for entry in sorted(known, key=lambda entry: entry.at_ns)}
        held = tuple(Recommendation(replicas, at_ns + lost_ns) for replicas, at_ns in latest.items())

    behavior = autoscaler.spec.behavior
    settings = autoscaler.settings
    window_ns = settings.downscale_stabilization_ns if behavior is None else get_windows_ns(behavior, settings)[1]
    return tuple(entry for entry in held if entry.at_ns > now.monotonic_ns - window_ns)


def get_effect(autoscaler: Autoscaler, decision: Decision, pods: tuple[Pod, ...]) -> Effect | None:
    """Return the minimum that prevents or limits this decision's scale-down, or None."""
    current = decision.replicas or 0
    desired = decision.desired or 0
    if decision.path is Path.BELOW_MIN and desired < current:  # The legacy algorithm counts existing pods.
        return Effect("outage", "not scaling down because pods are missing", floor=current, delays="down")
    if decision.path is not Path.METRICS or desired >= current:
        return None
    if cause := _describe_unready(autoscaler, decision, pods):
        return Effect("outage", f"not scaling down because {cause}", floor=current, delays="down")

    floor = min(current, max((entry.replicas for entry in decision.history.extensions.held), default=0))
    message = f"keeping {floor} replicas because the outage does not count towards the scale-down window"
    return Effect("outage", message, floor=floor, delays="down") if floor > desired else None


def _describe_unready(autoscaler: Autoscaler, decision: Decision, pods: tuple[Pod, ...]) -> str | None:
    """Return why pod readiness makes a low proposal meaningless, or None if it does not."""
    if pods and not get_ready_pods_count(pod for pod in pods if not pod.deleted):
        return "no pod is ready"

    current = decision.replicas or 0
    # A custom resource may never have pods or report status.replicas.
    expects_pods = current != 0 and autoscaler.spec.target.api_version.startswith("apps/")
    results = decision.evaluation.results if decision.evaluation else ()
    for result in results:
        if not isinstance(result, Proposal) or not isinstance(result.details, SingleValueDetails):
            continue
        if expects_pods and result.details.replicas == 0:
            return "the target has no pods"
        is_above_target = result.details.pods_ready is not None and result.details.ratio > 1
        if is_above_target and result.replicas < current:
            return "a metric is above its target and too few pods are ready"
    return None
