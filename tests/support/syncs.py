"""Run one metric calculation or one whole sync at `builders.now()`."""

from dataclasses import dataclass
from typing import Final

from controller.algorithm.decision import conclude, decide
from controller.algorithm.history import History
from controller.algorithm.replica_calculator.arithmetic import MetricContext
from controller.algorithm.replica_calculator.metrics import compute_replicas_for_metric
from controller.algorithm.result import Decision, MetricFailure, Proposal, SyncResult, Write, Written
from controller.api.observed import Observation, Pod, Reading
from controller.api.spec import Autoscaler, MetricSpec, Settings, Tolerance
from controller.api.status import Status
from tests.support.builders import history, now, pods, scale, settings

SHORT_STARTUP: Final = settings(cpu_initialization_period_s=120, initial_readiness_delay_s=10)
"""Short startup periods that differ from the defaults."""

DEFAULT_TOLERANCE: Final = (0.1, 0.1)
EMPTY_HISTORY: Final = history()


def evaluate_metric(
    metric: MetricSpec,
    reading: Reading | None,
    *,
    replicas: int = 3,
    status_replicas: int | None = None,
    pod_list: tuple[Pod, ...] | None = None,
    tolerance: tuple[float, float] = DEFAULT_TOLERANCE,
    settings: Settings = SHORT_STARTUP,
) -> Proposal | MetricFailure:
    """Evaluate one metric. `tolerance` is (down, up). The default is one ready pod per replica."""
    pod_list = pods(replicas) if pod_list is None else pod_list
    observed = scale(replicas, status=status_replicas)
    return compute_replicas_for_metric(
        metric, reading, MetricContext("default", observed, pod_list, settings, Tolerance(*tolerance), now())
    )


def proposal(
    metric: MetricSpec,
    reading: Reading | None,
    *,
    replicas: int = 3,
    status_replicas: int | None = None,
    pod_list: tuple[Pod, ...] | None = None,
    tolerance: tuple[float, float] = DEFAULT_TOLERANCE,
    settings: Settings = SHORT_STARTUP,
) -> Proposal:
    """Evaluate a metric that must succeed."""
    result = evaluate_metric(
        metric,
        reading,
        replicas=replicas,
        status_replicas=status_replicas,
        pod_list=pod_list,
        tolerance=tolerance,
        settings=settings,
    )
    assert isinstance(result, Proposal), result
    return result


def failure(
    metric: MetricSpec,
    reading: Reading | None,
    *,
    replicas: int = 3,
    pod_list: tuple[Pod, ...] | None = None,
    settings: Settings = SHORT_STARTUP,
) -> MetricFailure:
    """Evaluate a metric that must fail."""
    result = evaluate_metric(metric, reading, replicas=replicas, pod_list=pod_list, settings=settings)
    assert isinstance(result, MetricFailure), result
    return result


@dataclass(frozen=True)
class Sync:
    """The results of `decide` and `conclude`."""

    decision: Decision
    result: SyncResult

    @property
    def status(self) -> Status:
        return self.result.status

    def reasons(self) -> dict[str, tuple[str, str]]:
        """Return each condition's (status, reason) by type."""
        return {entry.type: (entry.status, entry.reason) for entry in self.status.conditions}

    def events(self) -> list[str]:
        """Return the event reasons in order."""
        return [event.reason for event in (*self.result.events, *self.result.events_after_status)]


def sync(
    autoscaler: Autoscaler, observation: Observation, past: History = EMPTY_HISTORY, *, write: Write | None = None
) -> Sync:
    """Run `decide` and `conclude`. The scale write succeeds by default."""
    decision = decide(autoscaler, observation, past, now())
    write_result = (write or Written()) if decision.rescales else None
    return Sync(decision, conclude(autoscaler, observation.status, decision, write_result, now()))
