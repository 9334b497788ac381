"""Scale to zero: decide whether a target at zero replicas is idle or was paused by a user.

Up to Kubernetes 1.35, a target is idle if minReplicas is 0. Later versions require the ScaledToZero condition, which
only a controller with the HPAScaleToZero gate writes. Unless that gate is set explicitly, two additions to upstream's
rules keep idle targets working: `minReplicas: 0` turns the gate on for its HPA, and a target that a controller left
idle without the condition is adopted.
"""

from typing import Final

from controller.api import conditions
from controller.api.conditions import ConditionUpdate
from controller.api.spec import Autoscaler
from controller.api.status import Status

UNCONFIRMED: Final = "the scale to zero was not confirmed"
"""Marks the message of a failed scale to zero. After a timeout or a server error, the write may have been applied."""


def is_idle(autoscaler: Autoscaler, status: Status) -> bool:
    """Return whether the HPA may scale its target up from zero.

    This corresponds to upstream's `shouldComputeMetricsForZeroReplicas`.
    """
    if not autoscaler.settings.gates.zero_needs_condition:
        return autoscaler.replicas_min == 0
    can_scale_up = autoscaler.replicas_min != 0 or autoscaler.has_object_or_external_metric()
    is_marked = _uses_condition(autoscaler, status) and has_condition(status)
    return can_scale_up and (is_marked or _should_adopt(autoscaler, status))


def update_at_zero(autoscaler: Autoscaler, status: Status) -> list[ConditionUpdate]:
    """Return the change to the ScaledToZero condition, if any, for a sync that finds the target at zero."""
    if _should_adopt(autoscaler, status):
        return [conditions.SET_SCALED_TO_ZERO]
    is_kept = _uses_condition(autoscaler, status) or is_idle(autoscaler, status)
    return [] if is_kept else [conditions.REMOVE_SCALED_TO_ZERO]


def update_after_rescale(autoscaler: Autoscaler, status: Status, desired: int) -> ConditionUpdate:
    """Return the change to the ScaledToZero condition after the target was scaled to `desired`."""
    if not _uses_condition(autoscaler, status):
        return conditions.REMOVE_SCALED_TO_ZERO
    if desired == 0 and autoscaler.replicas_min == 0 and autoscaler.has_object_or_external_metric():
        return conditions.SET_SCALED_TO_ZERO
    return conditions.NOT_SCALED_TO_ZERO


def has_condition(status: Status) -> bool:
    """Return whether the ScaledToZero condition is True."""
    condition = status.condition(conditions.SCALED_TO_ZERO)
    return condition is not None and condition.status == "True"


def _uses_condition(autoscaler: Autoscaler, status: Status) -> bool:
    gates = autoscaler.settings.gates
    # The API server stores minReplicas 0 only with its gate on. The condition covers a minimum that was raised since.
    is_inferred = gates.infers_scale_to_zero and (autoscaler.replicas_min == 0 or has_condition(status))
    return gates.zero_needs_condition and (gates.scale_to_zero or is_inferred)


def _should_adopt(autoscaler: Autoscaler, status: Status) -> bool:
    """Return whether the last sync wanted zero replicas or was active at zero, but did not set the condition."""
    gates = autoscaler.settings.gates
    is_adoption_enabled = gates.infers_scale_to_zero and gates.zero_needs_condition
    may_be_idle = autoscaler.replicas_min == 0 and autoscaler.has_object_or_external_metric()
    if not is_adoption_enabled or not may_be_idle:
        return False

    active = status.condition(conditions.SCALING_ACTIVE)
    if active is None or status.replicas_desired != 0 or has_condition(status):
        return False

    # A failed scale write leaves desiredReplicas as it was, which is 0 for a new HPA.
    able = status.condition(conditions.ABLE_TO_SCALE)
    is_outdated = able is not None and able.reason == "FailedUpdateScale" and UNCONFIRMED not in able.message
    wanted_zero = active.status == "True" and not is_outdated

    # A sync can fail on a metric or on the selector at zero only if it considers the target idle.
    failed_at_zero = status.replicas_current == 0 and active.reason not in ("ScalingDisabled", "LimitExceeded")
    return wanted_zero or failed_at_zero
