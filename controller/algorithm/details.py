"""Intermediate results of a decision, which `explain` displays."""

import enum
from collections.abc import Mapping
from typing import Final, Literal

import msgspec

from controller.algorithm.history import Recommendation
from controller.api.conditions import ConditionUpdate
from controller.api.spec import Policy


class PodGroup(enum.Enum):
    """The role of a pod in the calculation of one metric."""

    READY = "ready"
    UNREADY = "unready"
    MISSING = "missing"
    IGNORED = "ignored"


class GroupReason(enum.Enum):
    """The reason for a pod's group. The first reason that applies wins."""

    DELETED = "terminating"
    FAILED = "phase is Failed"
    SUCCEEDED = "phase is Succeeded"
    PENDING = "phase is Pending"
    NO_SAMPLE = "no metric sample"
    NO_READY_CONDITION = "no Ready condition"
    NOT_STARTED = "no start time"
    INITIALIZING_UNREADY = "not ready during the CPU initialization period"
    SAMPLE_TOO_EARLY = "sampled before it became ready, during the CPU initialization period"
    NEVER_READY = "never ready after the initial readiness delay"
    NOT_READY = "not running or not ready"
    READY = "ready"


GROUPS: Final[dict[GroupReason, PodGroup]] = {
    GroupReason.DELETED: PodGroup.IGNORED,
    GroupReason.FAILED: PodGroup.IGNORED,
    GroupReason.SUCCEEDED: PodGroup.IGNORED,
    GroupReason.PENDING: PodGroup.UNREADY,
    GroupReason.NO_SAMPLE: PodGroup.MISSING,
    GroupReason.NO_READY_CONDITION: PodGroup.UNREADY,
    GroupReason.NOT_STARTED: PodGroup.UNREADY,
    GroupReason.INITIALIZING_UNREADY: PodGroup.UNREADY,
    GroupReason.SAMPLE_TOO_EARLY: PodGroup.UNREADY,
    GroupReason.NEVER_READY: PodGroup.UNREADY,
    GroupReason.NOT_READY: PodGroup.UNREADY,
    GroupReason.READY: PodGroup.READY,
}


class Grouping(msgspec.Struct, frozen=True, gc=False):
    """The result of `group_pods`: the reason for each pod, the ready count, and the other pods' names by group."""

    reasons: Mapping[str, GroupReason]
    ready: int
    unready: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    ignored: tuple[str, ...] = ()


class Usage(msgspec.Struct, frozen=True, gc=False):
    """The aggregated usage of `counted` pods, and its `ratio` to the target.

    `requested_milli` and `utilization` (percent, truncated) are set only for Utilization targets.
    """

    total_milli: int
    counted: int
    average_milli: int
    ratio: float
    requested_milli: int | None = None
    utilization: int | None = None


class Rule(enum.Enum):
    """The formula or guard that produced a proposal."""

    WITHIN_TOLERANCE = "the usage ratio is within tolerance"
    RATIO_TIMES_READY = "usage ratio × ready pods, rounded up"
    FILLED_WITHIN_TOLERANCE = "after adjusting for missing and unready pods, the ratio is within tolerance"
    FILLED_FLIPPED = "adjusting for missing and unready pods reverses the scaling direction"
    FILLED_AGAINST_DIRECTION = "after adjusting for missing and unready pods, the new count contradicts the ratio"
    FILLED_RATIO_TIMES_SAMPLES = "ratio adjusted for missing and unready pods × counted pods, rounded up"
    RATIO_FROM_ZERO = "scaling from zero: usage ratio, rounded up"
    USAGE_PER_REPLICA = "metric value / target per replica, rounded up"


class PerPodDetails(msgspec.Struct, frozen=True, gc=False):
    """The calculation for a Resource, ContainerResource or Pods metric.

    Attributes:
        filled_milli: The values assumed for missing and unready pods, by pod name.
        refilled: The usage including assumed values, or None if no adjustment was needed.
        samples: The number of real and assumed values after an adjustment.
    """

    grouping: Grouping
    usage: Usage
    rule: Rule
    filled_milli: Mapping[str, int] = {}
    refilled: Usage | None = None
    samples: int = 0


class SingleValueDetails(msgspec.Struct, frozen=True, gc=False):
    """The calculation for an Object or External metric.

    Attributes:
        pods_ready: The ready pods that the ratio was multiplied by, or None if pods were not counted.
        replicas: The scale's `status.replicas` for an AverageValue target, otherwise None.
    """

    usage_milli: int
    target_milli: int
    ratio: float
    rule: Rule
    pods_ready: int | None = None
    replicas: int | None = None
    misread_milli: tuple[int, ...] = ()
    """The series of an External metric if their negative running sum was taken for an overflow. Otherwise empty."""


class Stabilization(msgspec.Struct, frozen=True, gc=False):
    """The effect of the stabilization windows on the proposed count.

    `highest` and `lowest` are the extreme recommendations in the scale-down and scale-up windows, or None if
    `desired` is the extreme. `change` updates the AbleToScale condition.
    """

    desired: int
    stabilized: int
    change: ConditionUpdate
    down_window_ns: int
    up_window_ns: int | None = None
    highest: Recommendation | None = None
    lowest: Recommendation | None = None


class ForbiddenWindow(msgspec.Struct, frozen=True, gc=False):
    """A legacy window that prevents a rescale until `timestamp_ns`, the metric's time, is past `end_ns`."""

    direction: Literal["up", "down"]
    window_ns: int
    last_scale_ns: int
    timestamp_ns: int

    @property
    def end_ns(self) -> int:
        """The wall-clock time at which the window ends."""
        return self.last_scale_ns + self.window_ns


class PolicyLimit(msgspec.Struct, frozen=True, gc=False):
    """The replica count that one scaling policy currently allows."""

    policy: Policy
    period_start_replicas: int
    bound: int


class Limit(msgspec.Struct, frozen=True, gc=False):
    """The effect of rate limits, minReplicas and maxReplicas on the stabilized count.

    `limited` is the result and `reason` is the ScalingLimited reason. `rate_limit` is the count that the rate limit
    allows, or None if it was not needed.
    """

    stabilized: int
    limited: int
    reason: str
    rate_limit: int | None = None
    policies: tuple[PolicyLimit, ...] = ()
