"""Assemble the explanation of one sync."""

from controller.algorithm.decision import conclude
from controller.algorithm.result import Decision, Path, SyncResult, Write, WriteFailed, Written
from controller.analysis.explain.alternatives import Alternatives
from controller.analysis.explain.changes import Moment
from controller.analysis.explain.limits import held, limited, windows_told
from controller.analysis.explain.metrics import binding_index, metrics_told
from controller.analysis.explain.search import alternatives
from controller.analysis.explain.sections import Explained, MetricTold, Requests
from controller.analysis.explain.wording import replicas
from controller.api.conditions import SCALED_TO_ZERO
from controller.api.spec import ContainerResourceMetric, MetricSpec, ResourceMetric, UnknownMetric

_COSTLY = "the search for alternatives stopped early because the HPA has too many pods, metrics or scale events"


def explained(moment: Moment, write: Write | None, not_written: str = "", *, search: bool = True) -> Explained:
    """Explain a sync by rerunning the algorithm on its inputs.

    Args:
        inputs: The inputs of the sync.
        write: The result of the scale write, or None if there was none.
        not_written: The reason writes were blocked, or "".
        search: Whether to search for alternatives, which costs dozens of decisions.
    """
    decision = moment.decided()
    conclusion = conclude(moment.autoscaler, moment.observation.status, decision, write, moment.now)
    metrics = metrics_told(moment, decision)
    # If this sync needed no write and was not blocked, assume that later writes succeed.
    written = isinstance(write, Written) or not (decision.rescales or not_written)
    found = alternatives(moment, decision, written=written) if search else Alternatives((), complete=False)
    return Explained(
        summary=_summary(moment, decision, metrics, write, not_written),
        not_written=not_written,
        alternatives=found.found,
        alternatives_complete=found.complete,
        metrics=metrics,
        windows=windows_told(moment, decision),
        requests=_requests(moment, conclusion, write, not_written),
        notes=(_COSTLY,) if search and not found.complete else (),
    )


def _summary(
    moment: Moment, decision: Decision, metrics: tuple[MetricTold, ...], write: Write | None, not_written: str
) -> str:
    reasons = [
        reason for reason in (*_asked(decision, metrics), held(moment, decision), limited(moment, decision)) if reason
    ]
    if decision.path is not Path.METRICS:
        reasons = [_of_path(moment, decision, metrics)]
    if decision.lifted_to_min:
        reasons.append(f"raised from zero to minReplicas {decision.desired}")
    return f"{_done(decision, write, not_written)}: {'; '.join(reasons)}."


def _done(decision: Decision, write: Write | None, not_written: str) -> str:
    """Return the opening of the summary, such as `Scaled from 2 to 4 replicas`."""
    before, after = decision.replicas, decision.desired
    if not decision.rescales:
        return f"Kept {replicas(before)}" if before is not None else "No decision"
    change = f"from {before} to {replicas(after)}"
    if isinstance(write, WriteFailed):
        return f"Failed to scale {change} ({write.message})"
    if write is None:
        return f"Would scale {change}" if not_written else f"Decided to scale {change}, but did not update the target"
    return f"Scaled {change}"


def _asked(decision: Decision, metrics: tuple[MetricTold, ...]) -> tuple[str, ...]:
    """Describe the deciding metric and any failed metrics."""
    index, evaluation = binding_index(decision), decision.evaluation
    failed = tuple(f"{metric.name} failed: {metric.error}" for metric in metrics if metric.error)
    if index is None or evaluation is None:
        return failed
    metric = metrics[index]
    average = "average " if metric.pods_used is not None else ""
    asks = f"so the recommendation is {evaluation.replicas}"
    if "within the tolerance" in metric.arithmetic[-1]:
        # Within tolerance, Object and External AverageValue targets recommend status.replicas, not spec.replicas.
        same = evaluation.replicas == decision.replicas
        asks = "which is within tolerance" + ("" if same else f" for status.replicas {evaluation.replicas}")
    assumed = f"; {metric.assumed} adjusted for missing or unready pods" if metric.assumed else ""
    return (f"{average}{metric.name} is {metric.current} (target {metric.target}{assumed}), {asks}", *failed)


def _of_path(moment: Moment, decision: Decision, metrics: tuple[MetricTold, ...]) -> str:
    spec, count = moment.autoscaler.spec, decision.replicas
    match decision.path:
        case Path.ABOVE_MAX:
            return f"{count} is above maxReplicas {spec.replicas_max}; metrics were not evaluated"
        case Path.BELOW_MIN:
            return f"{count} is below minReplicas {moment.autoscaler.replicas_min}; metrics were not evaluated"
        case Path.PAUSED:
            return _paused(moment)
        case Path.UNDECIDED if any(metric.replicas is not None for metric in metrics):
            return _not_fewer(metrics)
        case _:
            return f"{decision.path.value}: {decision.error}" if decision.error else decision.path.value


def _paused(moment: Moment) -> str:
    """Explain why a target stays at zero. The ScaledToZero condition shows whether the HPA scaled it there."""
    marked = moment.observation.status.condition(SCALED_TO_ZERO)
    zero, by_us = "autoscaling is paused at zero replicas", marked is not None and marked.status == "True"
    if (by_us or moment.autoscaler.replicas_min == 0) and not moment.autoscaler.settings.gates.scale_to_zero:
        return f"{zero} because the HPAScaleToZero feature gate is disabled in this controller"
    if by_us:
        return f"{zero} because the HPA has no Object or External metric"
    return f"{zero} because the HPA did not scale the target to zero (ScaledToZero is not True)"


def _not_fewer(metrics: tuple[MetricTold, ...]) -> str:
    """Explain a scale-down that `computeReplicasForMetrics` blocks because another metric failed."""
    asked = [f"{metric.name} recommends {metric.replicas}" for metric in metrics if metric.replicas is not None]
    failed = [f"{metric.name} failed: {metric.error}" for metric in metrics if metric.error]
    return f"{', '.join(asked)}, but scale-down is blocked while a metric fails; {'; '.join(failed)}"


def _requests(moment: Moment, conclusion: SyncResult, write: Write | None, not_written: str) -> Requests:
    withheld = bool(not_written)
    # If writes were blocked just after the scale write, its event is sent but the status is not.
    events = () if withheld and write is None else conclusion.events
    return Requests(
        metrics=len({_question(metric) for metric in moment.autoscaler.metrics[: len(moment.observation.readings)]}),
        scale_writes=int(write is not None),
        status_writes=int(conclusion.status_changed and not withheld),
        events=len(events) + (0 if withheld else len(conclusion.events_after_status)),
    )


def _question(metric: MetricSpec) -> tuple[object, ...]:
    """Return a key that is equal for metrics that share one request."""
    match metric:
        case ResourceMetric() | ContainerResourceMetric():
            return ("resource",)
        case UnknownMetric(type=kind):
            return (kind,)
        case _:
            return (type(metric).__name__, metric.metric, getattr(metric, "described", None))
