"""Assemble the explanation of one sync."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec

from controller.algorithm.decision import conclude
from controller.algorithm.record import SyncInputs, SyncRecord
from controller.algorithm.result import Decision, Effect, SyncResult, Write, WriteFailed, Written
from controller.api.quantity import Quantity
from controller.api.spec import Autoscaler, ContainerResourceMetric, MetricSpec, ResourceMetric, UnknownMetric
from controller.tools.diagnosis.codes import Code
from controller.tools.diagnosis.finding import Finding, ReportedFinding
from controller.tools.diagnosis.rules import diagnose_hpa
from controller.tools.diagnosis.snapshot import UNKNOWN_WORKLOAD, DecidedSync, Evidence, Workload
from controller.tools.explain.changes import (
    SetMaxReplicas,
    SetMetricTotal,
)
from controller.tools.explain.headline import build_headline, count_extra_pods, explain_effect
from controller.tools.explain.limits import (
    explain_limits,
)
from controller.tools.explain.metrics import explain_metrics
from controller.tools.explain.response import (
    AlternativeExplanation,
    EntryKind,
    Explanation,
    Headline,
    HistoryEntry,
    MetricExplanation,
    Reason,
    RequestCounts,
)
from controller.tools.explain.search import Alternative, Alternatives, find_alternatives
from controller.tools.formatting import format_replicas, plural, resource_name, to_wall_ns
from controller.tools.summary import (
    find_binding_effect,
    find_deciding_metric,
    find_error,
    find_limit,
    is_guarded,
)
from controller.util.timestamps import NANOSECONDS, Now, format_rfc3339_ms

_NOTE_CHARACTERS_MAX: Final = 500
_INCOMPLETE_NOTE = (
    "the search for alternatives stopped early because the HPA has too many pods, metrics or scale events"
)


def explain_sync(
    inputs: SyncInputs,
    write: Write | None,
    not_written: str = "",
    *,
    search: bool = True,
    workload: Workload = UNKNOWN_WORKLOAD,
    earlier: Sequence[DecidedSync] = (),
    older: Sequence[DecidedSync] = (),
) -> Explanation:
    """Explain a sync by rerunning the algorithm on its inputs.

    Args:
        inputs: The inputs of the sync.
        write: The result of the scale write, or None if there was none.
        not_written: The reason writes were blocked, or "".
        search: Whether to search for alternatives, which costs dozens of decisions.
        workload: The target's pod template and pod owners, for the diagnosis.
        earlier: The previous syncs, oldest first, for the diagnosis.
        older: Rescales from before those.
    """
    sync = DecidedSync(inputs)
    decision = sync.decision
    conclusion = conclude(inputs.autoscaler, inputs.observation.status, decision, write, inputs.now)
    causes = diagnose_hpa(
        Evidence(sync.hpa, status=conclusion.status, workload=workload, sync=sync, earlier=earlier, older=older)
    )
    metrics = explain_metrics(inputs, decision)
    # If this sync needed no write and was not blocked, assume that later writes succeed.
    written = isinstance(write, Written) or not (decision.rescales or not_written)
    found = find_alternatives(inputs, decision, written=written) if search else Alternatives((), complete=False)
    alternatives = found.found
    if any(cause.code.inflates for cause in causes):
        alternatives = tuple(
            item for item in alternatives if not any(isinstance(change, SetMaxReplicas) for change in item.changes)
        )
    if any(cause.code is Code.UTILIZATION_UNREACHABLE for cause in causes):
        alternatives = tuple(item for item in alternatives if not _needs_higher_usage(item, sync))
    headline = build_headline(inputs, decision, metrics, write, is_blocked=bool(not_written), causes=causes)
    return Explanation(
        summary=str(headline),
        reason=str(headline.reason),
        stated_extensions=_list_stated_extensions(inputs.autoscaler, decision, headline, causes),
        error=_find_error(inputs, decision, write),
        causes=tuple(dict.fromkeys(map(ReportedFinding.from_finding, causes))),
        not_written=not_written,
        alternatives=tuple(
            AlternativeExplanation(item.description, item.desired, to_json_value(item.changes, inputs.now))
            for item in alternatives
        ),
        alternatives_complete=found.complete,
        kubernetes_version=inputs.autoscaler.settings.gates.version,
        metrics=metrics,
        windows=explain_limits(inputs, decision),
        extensions=explain_extensions(inputs.autoscaler, decision),
        requests=_count_requests(inputs, conclusion, write, not_written),
        notes=(_INCOMPLETE_NOTE,) if search and not found.complete else (),
    )


def _needs_higher_usage(alternative: Alternative, sync: DecidedSync) -> bool:
    metrics = [sync.hpa.metrics[item.metric] for item in alternative.changes if isinstance(item, SetMetricTotal)]
    return any(map(resource_name, metrics)) and (alternative.desired or 0) > sync.replicas


def describe_sync(sync: SyncRecord) -> str:
    """Return a sync's decision and its reason as one sentence, which begins with the action and a colon.

    This is the summary of `explain_sync` without the diagnosis. It does not run the algorithm again.
    """
    inputs = sync.inputs
    metrics = explain_metrics(inputs, sync.decision)
    return str(build_headline(inputs, sync.decision, metrics, sync.write, is_blocked=sync.blocked is not None))


def build_entry(inputs: SyncInputs, decision: Decision, write: Write | None) -> HistoryEntry:
    """Reduce a sync whose writes were not blocked to an entry of the HPA's history."""
    metrics = explain_metrics(inputs, decision)
    index = find_deciding_metric(inputs.autoscaler.spec, decision)
    deciding = MetricExplanation("", "") if index is None else metrics[index]
    effect = find_binding_effect(decision)
    extra = count_extra_pods(inputs, decision)
    notes = (
        _find_error(inputs, decision, write),
        effect and effect.name,
        extra and f"{extra} more {plural('pod', extra)} than replicas",
    )
    kind = classify(decision, write)
    if kind == "failure" and not _find_error(inputs, decision, write):
        kind = "steady"
    headline = build_headline(inputs, decision, metrics, write, is_blocked=False)
    return HistoryEntry(
        time=format_rfc3339_ms(inputs.now.wall_ns),
        kind=kind,
        summary=str(headline),
        headline=headline,
        scaled_to=decision.desired if isinstance(write, Written) else None,
        replicas=decision.replicas,
        desired=decision.desired,
        metric=deciding.name[:_NOTE_CHARACTERS_MAX],
        value=deciding.name and f"{deciding.current}/{deciding.target}",
        current=deciding.current,
        limit=find_limit(inputs.autoscaler, decision),
        note=str(next(filter(None, notes), ""))[:_NOTE_CHARACTERS_MAX],
    )


def _find_error(inputs: SyncInputs, decision: Decision, write: Write | None) -> str:
    """Return the error of a sync. A guard that blocks a scale-down works as intended."""
    is_intended = not isinstance(write, WriteFailed) and is_guarded(inputs.autoscaler.spec, decision)
    return "" if is_intended else find_error(decision, write)


def classify(decision: Decision, write: Write | None) -> EntryKind:
    """Return the outcome of a sync. A rescale that proceeds despite a failed metric is not a failure."""
    if isinstance(write, Written):
        return "up" if (decision.desired or 0) > (decision.replicas or 0) else "down"
    return "failure" if write is not None or decision.error else "steady"


def _count_requests(inputs: SyncInputs, conclusion: SyncResult, write: Write | None, not_written: str) -> RequestCounts:
    is_blocked = bool(not_written)
    # If writes were blocked just after the scale write, its event is sent but the status is not.
    events = () if is_blocked and write is None else conclusion.events
    return RequestCounts(
        metrics=len({_query_key(metric) for metric in inputs.autoscaler.metrics[: len(inputs.observation.readings)]}),
        scale_writes=int(write is not None),
        status_writes=int(conclusion.status_changed and not is_blocked),
        events=len(events) + (0 if is_blocked else len(conclusion.events_after_status)),
    )


def _query_key(metric: MetricSpec) -> tuple[object, ...]:
    """Return a key that is equal for metrics that share one request."""
    match metric:
        case ResourceMetric() | ContainerResourceMetric():
            return ("resource",)
        case UnknownMetric(type=kind):
            return (kind,)
        case _:
            return (type(metric).__name__, metric.metric, getattr(metric, "described", None))


_DIVISORS: Final = {"milli": 10**3, "nano": 10**9, "ns": NANOSECONDS, "s": 1}
_WALL_FIELDS: Final = ("created_ns", "since_ns", "started_ns", "timestamp_ns", "changed_ns", "last_scale_ns")
_MONOTONIC_FIELDS: Final = ("at_ns", "scale_read_ns", "failing_since_ns", "synced_ns")
_API_NAMES: Final = {
    "replicas_min": "minReplicas",
    "replicas_max": "maxReplicas",
    "replicas_current": "currentReplicas",
    "replicas_desired": "desiredReplicas",
}


def to_json_value(value: Any, now: Now, divisor: int = 1) -> Any:
    """Convert a value recursively. Amounts become cores, bytes or seconds, and times become RFC 3339 strings."""
    match value:
        case Quantity():
            return str(value)
        case msgspec.Struct(__struct_config__=config):
            fields = dict(_convert_field(name, item, now) for name, item in msgspec.structs.asdict(value).items())
            return {config.tag_field: config.tag, **fields} if config.tag else fields
        case Mapping():
            return {key: to_json_value(item, now, divisor) for key, item in value.items()}
        case tuple() | list():
            return [to_json_value(item, now, divisor) for item in value]
        case int() if divisor > 1:
            return value / divisor if value % divisor else value // divisor
        case _:
            return value


def _convert_field(name: str, value: Any, now: Now) -> tuple[str, Any]:
    """Convert a field according to the unit at the end of its name."""
    stem, _, unit = name.rpartition("_")
    if name in _WALL_FIELDS or name in _MONOTONIC_FIELDS:
        try:
            time = (
                None if value is None else format_rfc3339_ms(value if name in _WALL_FIELDS else to_wall_ns(value, now))
            )
        except ValueError:  # Metrics adapters can report any timestamp.
            time = None
        return _to_camel_case(stem), time
    if unit in _DIVISORS:
        name = f"{stem}_seconds" if unit in ("ns", "s") else stem
    return _API_NAMES.get(name) or _to_camel_case(name), to_json_value(value, now, _DIVISORS.get(unit, 1))


def _to_camel_case(name: str) -> str:
    first, *others = name.split("_")
    return first + "".join(map(str.capitalize, others))


def _list_stated_extensions(
    autoscaler: Autoscaler, decision: Decision, headline: Headline, causes: Sequence[Finding]
) -> tuple[str, ...]:
    """Return the lines of `explain_extensions` that the headline or a cause already states."""
    reasons = {headline.reason, *(Reason(cause.text) for cause in causes)}
    effects = [effect for effect in decision.effects if explain_effect(autoscaler, effect) in reasons]
    stated = [_format_effect(autoscaler, effect) for effect in effects]
    if any(cause.code is Code.INVALID_ANNOTATION for cause in causes):
        stated += _list_ignored(autoscaler)
    return tuple(stated)


def _format_effect(autoscaler: Autoscaler, effect: Effect) -> str:
    return f"{effect.name}: {explain_effect(autoscaler, effect)}"


def _list_ignored(autoscaler: Autoscaler) -> list[str]:
    return [f"ignoring {key}: {problem}" for key, problem in autoscaler.spec.extensions.problems]


def describe_effects(autoscaler: Autoscaler, decision: Decision) -> tuple[str, ...]:
    """Return a clause for each active extension and one for the built-in controller, or nothing if none is active."""
    clauses = tuple(_format_effect(autoscaler, effect) for effect in decision.effects)
    # The legacy algorithm can skip metrics that the built-in controller reads, so the latter's decision is unknown.
    is_unknown = (
        decision.status_replicas is not None and decision.evaluation is None and decision.builtin_desired is None
    )
    if not clauses or decision.replicas is None or is_unknown:
        return clauses
    action = f"scaled to {format_replicas(decision.builtin_desired)}"
    if decision.builtin_desired in (None, decision.replicas):
        action = f"kept {format_replicas(decision.replicas)}"
    return (*clauses, f"the built-in controller would have {action}")


def explain_extensions(autoscaler: Autoscaler, decision: Decision) -> tuple[str, ...]:
    """List the enabled safeguards, the active extensions and the ignored annotations."""
    enabled = [f"enabled safeguards: {', '.join(autoscaler.safeguards)}"] if autoscaler.safeguards else []
    if autoscaler.is_legacy:
        enabled.insert(0, "algorithm: legacy (Kubernetes 1.5), which ignores spec.behavior and the rollout safeguard")
    return (*enabled, *describe_effects(autoscaler, decision), *_list_ignored(autoscaler))
