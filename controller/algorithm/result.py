"""The results of `decide` and `conclude`."""

import enum

import msgspec

from controller.algorithm.details import (
    ForbiddenWindow,
    Grouping,
    Limit,
    PerPodDetails,
    SingleValueDetails,
    Stabilization,
)
from controller.algorithm.history import Direction, History
from controller.api.conditions import ConditionUpdate
from controller.api.events import Action, Cause, Event
from controller.api.spec import Tolerance
from controller.api.status import Condition, MetricStatus, Status


class Proposal(msgspec.Struct, frozen=True, gc=False):
    """The replica count proposed by one metric. `name` describes the metric in events and conditions."""

    replicas: int
    name: str
    status: MetricStatus
    details: PerPodDetails | SingleValueDetails


class MetricFailure(msgspec.Struct, frozen=True, gc=False):
    """A metric that could not be evaluated.

    Attributes:
        reason: The reason of the event and the ScalingActive condition.
        error: The message of that event.
        wrapped: `error` prefixed with the metric, for the FailedComputeMetricsReplicas event.
        cause: The `error` label of the controller's Prometheus metrics.
        grouping: The pod groups, if the calculation got that far.
    """

    reason: str
    error: str
    wrapped: str
    cause: Cause = "internal"
    grouping: Grouping | None = None


class SelectorProblem(msgspec.Struct, frozen=True, gc=False):
    """A missing, invalid or ambiguous pod selector, which prevents all metrics from being evaluated."""

    error: str
    change: ConditionUpdate
    event: Event


class Evaluation(msgspec.Struct, frozen=True, gc=False):
    """The combined result of all metrics.

    Attributes:
        results: One result per metric, in spec order.
        replicas: The largest proposal, or None if failed metrics prevent a decision.
        name: The description of the metric with the largest proposal.
        error: A summary of the failures, or None.
        change: The update to the ScalingActive condition.
    """

    results: tuple[Proposal | MetricFailure, ...]
    tolerance: Tolerance
    replicas: int | None
    name: str
    error: str | None
    change: ConditionUpdate


class Path(enum.Enum):
    """The branch of the algorithm that a sync took."""

    SCALE_UNREADABLE = "unable to get the target's scale"
    PAUSED = "scaling is disabled because the target has zero replicas"
    ABOVE_MAX = "the replica count is above maxReplicas"
    BELOW_MIN = "the replica count is below minReplicas"
    SELECTOR_REFUSED = "the target's selector is invalid or ambiguous"
    UNDECIDED = "failed metrics prevent scaling"
    METRICS = "the replica count was calculated from metrics"


class Effect(msgspec.Struct, frozen=True, gc=False):
    """The contribution of an active extension to a decision.

    Attributes:
        name: The extension, such as `owned-pods`. It becomes a metric label and a condition reason.
        message: A description for users. Every change of the message causes a status write.
        floor, ceiling: Bounds on the desired replica count, or None.
        delays: The direction of the change that a safeguard holds back, or None.
    """

    name: str
    message: str
    floor: int | None = None
    ceiling: int | None = None
    delays: Direction | None = None


class Decision(msgspec.Struct, frozen=True, gc=False):
    """The desired replica count and the reasons for it, before anything is written.

    Attributes:
        replicas: The scale's `spec.replicas`, or None if the scale could not be read.
        desired: The desired replicas, or None if they could not be computed.
        conditions: The HPA's conditions before the scale write.
        history: The history including this sync's recommendation.
        events: Events to emit before the status write; `events_after_status` follow it.
        metrics: The new `status.currentMetrics`.
        rescale_reason: The reason in the rescale event. It describes the proposal before stabilization.
        selector_problem, evaluation, stabilization, limit: Intermediate results, or None if not reached.
        status_replicas: The scale's `status.replicas` under the legacy algorithm, which counts from it; else None.
        forbidden_window: The legacy window that prevented a rescale, or None.
        lifted_to_min: Whether a target at zero is scaled up only because minReplicas was raised.
        error: The sync's error, or None. A scale-up can proceed despite an error.
        effects: The active extensions, in order of increasing precedence.
        builtin_desired: The built-in controller's `desired`, from its own recommendations. Set only with `effects`.
    """

    path: Path
    replicas: int | None
    desired: int | None
    conditions: tuple[Condition, ...]
    history: History
    events: tuple[Event, ...] = ()
    events_after_status: tuple[Event, ...] = ()
    metrics: tuple[MetricStatus, ...] = ()
    rescale_reason: str = ""
    selector_problem: SelectorProblem | None = None
    evaluation: Evaluation | None = None
    stabilization: Stabilization | None = None
    limit: Limit | None = None
    lifted_to_min: bool = False
    error: str | None = None
    cause: Cause = "none"
    effects: tuple[Effect, ...] = ()
    builtin_desired: int | None = None
    status_replicas: int | None = None
    forbidden_window: ForbiddenWindow | None = None

    @property
    def rescales(self) -> bool:
        """Whether the scale must be updated."""
        return self.desired is not None and self.desired != self.replicas


class Written(msgspec.Struct, frozen=True, tag="Written", gc=False):
    """A successful scale write."""


class WriteFailed(msgspec.Struct, frozen=True, tag="WriteFailed", gc=False):
    """A failed scale write, with the error of its last attempt."""

    message: str


Write = Written | WriteFailed


class SyncResult(msgspec.Struct, frozen=True, gc=False):
    """The result of a sync after its scale write.

    Attributes:
        status: The new status, which must be written if `status_changed`.
        history: The history for the next sync.
        events: Events to emit before the status write; `events_after_status` follow it.
        scaled_to: The replica count written to the scale, or None.
        replicas_desired: The value of the `desired_replicas` gauge, or None to leave it unchanged.
        action, cause: The `action` and `error` labels of the reconciliation metrics.
        error: The sync's error, or None.
        status_failure_counts: Whether a failed status write becomes the sync's error instead of only being logged.
    """

    status: Status
    status_changed: bool
    history: History
    events: tuple[Event, ...]
    events_after_status: tuple[Event, ...]
    scaled_to: int | None
    replicas_desired: int | None
    action: Action
    cause: Cause
    error: str | None
    status_failure_counts: bool


def direction(replicas: int, compared_with: int) -> Action:
    """Return the action that changes `compared_with` replicas to `replicas`."""
    if replicas == compared_with:
        return "none"
    return "scale_up" if replicas > compared_with else "scale_down"
