"""The fallback control: a higher minimum after metrics have failed for some time."""

from controller.algorithm.result import Decision, Effect, Evaluation, Path, Proposal
from controller.api.conditions import SCALING_ACTIVE
from controller.api.extensions import Fallback
from controller.api.spec import Autoscaler, ExternalMetric, ObjectMetric
from controller.api.status import Status
from controller.util.duration import parse_duration
from controller.util.timestamps import Now


def track_failure(autoscaler: Autoscaler, decision: Decision, status: Status, now: Now) -> int | None:
    """Return the monotonic time since which at least one metric has failed in every sync, or None."""
    since_ns = decision.history.extensions.failing_since_ns
    if decision.evaluation is None:
        return None if decision.path is Path.PAUSED else since_ns
    if decision.evaluation.error is None:
        return None
    if decision.replicas == 0 and _can_wake_target(autoscaler, decision.evaluation):
        return None
    if since_ns is not None:
        return since_ns

    # The failure may have begun before this controller started, or before the annotation was added.
    active = status.condition(SCALING_ACTIVE)
    if active is not None and active.status == "False" and active.reason.startswith("FailedGet"):
        return now.monotonic_ns - max(0, now.wall_ns - active.changed_ns)
    return now.monotonic_ns


def _can_wake_target(autoscaler: Autoscaler, evaluation: Evaluation) -> bool:
    """Return whether the metrics that can scale up from zero work. Per-pod metrics always fail without pods."""
    results = zip(autoscaler.metrics, evaluation.results, strict=True)
    waking = [result for metric, result in results if isinstance(metric, ObjectMetric | ExternalMetric)]
    return evaluation.replicas is not None and all(isinstance(result, Proposal) for result in waking)


def get_effect(fallback: Fallback | None, failing_since_ns: int | None, now: Now) -> Effect | None:
    """Return the fallback minimum, or None unless metrics have failed for long enough."""
    if fallback is None or failing_since_ns is None:
        return None
    if now.monotonic_ns - failing_since_ns < parse_duration(fallback.after):
        return None
    message = f"the minimum is {fallback.replicas} because metrics have failed for at least {fallback.after}"
    return Effect("fallback", message, floor=fallback.replicas)
