"""Turn a plan into an HPA's metric with its hold, and decide between the annotation and the chart value."""

import hashlib
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from controller.api.holds import GUARD_SUFFIX, HOLD_SUFFIX
from controller.api.spec import Reference
from controller.metrics.options import SourceSettings
from controller.metrics.prometheus.promql.selectors import Matcher, format_matchers
from controller.tools.query_shape import QueryShape
from controller.tools.resolver.combination import infer_target_type, is_sampled_load, list_queue_parts
from controller.tools.resolver.model import (
    Choice,
    Doubt,
    DoubtKind,
    Overrides,
    Plan,
    Series,
    TargetType,
    UnresolvedError,
    WorkloadFacts,
    choose_query,
)
from controller.tools.resolver.ownership import NAMESPACE_LABEL
from controller.tools.resolver.rendering import PlanRenderer
from controller.tools.resolver.samples import SCRAPES_PER_WINDOW
from controller.tools.resolver.scraping import decide_zero

_NAME_MAX: Final = 200
_DIGEST_LENGTH: Final = 8
_POD_RATE_WINDOW_INTERVALS: Final = 12
_POD_GAUGE_WINDOW_INTERVALS: Final = 20
_WINDOW_MAX_S: Final = 3600
"""The longest stabilization window that the API server accepts."""


class DerivedMetric(msgspec.Struct, frozen=True):
    """A metric that an HPA can use.

    Attributes:
        stem: The readable part of the name.
        workload: The object that a single value describes.
        target_type: The target type, or None if only the user can tell a total from a value per pod.
        hold: The query of the metric's hold, or "".
        is_hold_guard: Whether the hold is a guard, which fails instead of asking for the current count.
        is_total: Whether the data shows that the single value is a total, whatever the target type.
        can_add_zero: Whether `--absent-as-zero=true` would give absent series a value.
        value_reason: Why the queries need the chart value `prometheus.queries`, or "" if an annotation is enough.
        plans: The plan of each series that the query reads.
    """

    stem: str
    query: str
    workload: Reference
    is_per_pod: bool
    target_type: TargetType | None = "AverageValue"
    hold: str = ""
    is_hold_guard: bool = False
    is_total: bool = False
    can_add_zero: bool = False
    value_reason: str = ""
    plans: tuple[Plan, ...] = ()
    evidence: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()

    @property
    def name(self) -> str:
        """The name. A request to a metrics API does not name its HPA, so only equal queries may share a name."""
        digest = hashlib.sha256(f"{self.query}\0{self.hold}".encode(errors="replace")).hexdigest()
        return f"{self.stem}_{digest[:_DIGEST_LENGTH]}"

    @property
    def hold_name(self) -> str:
        """The name of the hold."""
        return self.name + (GUARD_SUFFIX if self.is_hold_guard else HOLD_SUFFIX)

    @property
    def kind(self) -> str:
        """The metric's type. Both types use the custom metrics API, which leaves the external one to KEDA."""
        return "Pods" if self.is_per_pod else "Object"

    @property
    def queries(self) -> dict[str, str]:
        """The metric's query and its hold's, by metric name."""
        queries = {self.name: self.query}
        if self.hold:
            queries[self.hold_name] = self.hold
        return queries

    @property
    def window_min_s(self) -> int:
        """The shortest scale-down stabilization window that the hold needs, or 0 without a hold."""
        return get_window_min_s(self.plans, is_per_pod=self.is_per_pod) if self.hold else 0

    @property
    def multiplies_replicas(self) -> bool:
        """Whether a total has a Value target. More pods do not lower it, so every sync applies the same factor."""
        return self.is_total and self.target_type == "Value"

    def build_metrics(self, target: str) -> list[dict[str, Any]]:
        """Return the entries of `spec.metrics` for a target value per pod: the metric, and then any hold."""
        metrics = [self._build_entry(self.name, self.target_type or "AverageValue", target)]
        if self.hold:
            is_average = self.is_per_pod or self.is_hold_guard
            metrics.append(self._build_entry(self.hold_name, "AverageValue" if is_average else "Value", "1"))
        return metrics

    def _build_entry(self, name: str, target_type: TargetType, amount: str) -> dict[str, Any]:
        field = "value" if target_type == "Value" else "averageValue"
        source = {"metric": {"name": name}, "target": {"type": target_type, field: amount}}
        if not self.is_per_pod:
            source = {"describedObject": format_reference(self.workload), **source}
        return {"type": self.kind, self.kind.lower(): source}

    def describe_access(self) -> str:
        """Say which namespaces the queries read, according to their own text."""
        selectors = [use.selector for query in self.queries.values() for use in QueryShape(query).uses]
        namespaces: set[str] = set()
        for selector in selectors:
            pins = [item for item in selector.matchers if item.operator == "=" and NAMESPACE_LABEL.search(item.label)]
            if not pins:
                return f"the query is not limited to a namespace: it reads every series of {selector}"
            namespaces.update([item.value for item in pins if item.value] or [""])

        named = sorted(filter(None, namespaces))
        noun = "namespace" if len(named) == 1 else "namespaces"
        places = [f"of the {noun} {', '.join(named)}"] if named else []
        if "" in namespaces:
            places.append("without a namespace")
        return f"the query reads series {' and '.join(places)}"


def format_reference(target: Reference) -> dict[str, str]:
    """Return a reference as it appears in a manifest."""
    return {"apiVersion": target.api_version, "kind": target.kind, "name": target.name}


def get_window_min_s(plans: Iterable[Plan], *, is_per_pod: bool) -> int:
    """Return the shortest scale-down stabilization window that bridges the low values that no hold covers.

    For a total, that is the start of a fault. A Pods metric is also low throughout a rolling update, while the old
    pods release the hold: each new pod lacks about 1.2 intervals of its load in a rate, and 2 in an averaged gauge.
    In a window ten times as long, some sync is at most about 10% too low, which is the default tolerance.
    """

    def count_intervals(plan: Plan) -> int:
        if not is_per_pod:
            return SCRAPES_PER_WINDOW
        return _POD_GAUGE_WINDOW_INTERVALS if is_sampled_load(plan) else _POD_RATE_WINDOW_INTERVALS

    needed_s = max((count_intervals(plan) * plan.interval_s for plan in plans), default=0)
    return min(needed_s, _WINDOW_MAX_S)


def build_metric_name(series: str, *, is_rate: bool, prefix: str = "") -> str:
    """Return a readable metric name that is valid in a URL."""
    name = series
    if is_rate:
        name = re.sub("_(total|count)$", "", series) + "_per_second"
    name = re.sub("[^a-z0-9]+", "_", f"{prefix}_{name}".lower())
    return name[-_NAME_MAX:].strip("_") or "metric"


def get_forced_labels(namespace: str, settings: SourceSettings) -> dict[str, str]:
    """Return the labels that the controller requires of every series that an annotation reads."""
    return {settings.query_policy.namespace_label: namespace, **dict(settings.query_policy.matchers)}


def build_matchers(labels: Mapping[str, str]) -> list[Matcher]:
    """Return a matcher for each label."""
    return [Matcher(label, "=", value) for label, value in labels.items()]


def explain_value_need(
    plans: Iterable[Plan], namespace: str, settings: SourceSettings, *, is_per_pod: bool = False
) -> str:
    """Return why an annotation cannot hold the queries of these plans, or ""."""
    forced = get_forced_labels(namespace, settings)
    restriction = f"an annotation can read only series with {format_matchers(build_matchers(forced))}"
    for plan in plans:
        if plan.selection.is_joined or not _all_have(plan.selection.series, forced):
            return restriction
        needs_targets = plan.is_absent_zero or not is_per_pod
        if needs_targets and plan.targets is not None and not _all_have(plan.targets.up, forced):
            return f"the exporter is scraped in another namespace, and {restriction}"
    if not settings.query_annotations:
        return "query annotations are turned off (chart value prometheus.queryAnnotations=true turns them on)"
    return ""


def _all_have(series: Iterable[Series], labels: Mapping[str, str]) -> bool:
    return all(labels.items() <= item.labels.items() for item in series)


def build_renderer(
    plan: Plan, namespace: str, settings: SourceSettings, *, is_configured: bool, range_s: float = 0
) -> PlanRenderer:
    """Build the renderer for an annotation, or for the chart value, which the controller does not confine."""
    implied = dict(settings.query_policy.matchers) if is_configured else get_forced_labels(namespace, settings)
    return PlanRenderer(plan, build_matchers(implied), pins_origin=is_configured, range_s=range_s)


def define(plan: Plan, workload: WorkloadFacts, settings: SourceSettings, overrides: Overrides) -> DerivedMetric:
    """Render a plan as a metric. Raise UnresolvedError if it has a doubt, or if an override does not fit it."""
    selection = plan.selection
    for doubt in selection.doubts:
        if not doubt.is_slight:
            raise _ask(doubt, plan, workload.namespace, settings)
    is_per_pod = bool(selection.pod_label)
    if is_per_pod and overrides.target_type == "Value":
        problem = "the series belong to the pods, and a Pods metric compares their average with the target"
        raise UnresolvedError(problem, [("--target-type", "AverageValue")])

    plan = decide_zero(plan, overrides.is_absent_zero)
    value_reason = explain_value_need([plan], workload.namespace, settings, is_per_pod=is_per_pod)
    renderer = build_renderer(plan, workload.namespace, settings, is_configured=bool(value_reason))
    inferred = infer_target_type(plan)
    prefix = workload.target.name if value_reason else ""
    sharing = (doubt.text for doubt in selection.doubts if doubt.kind is DoubtKind.SHARED_QUEUE)
    metric = DerivedMetric(
        build_metric_name(selection.given.name, is_rate=plan.is_counter, prefix=prefix),
        renderer.render(),
        workload.target,
        is_per_pod,
        "AverageValue" if is_per_pod else overrides.target_type or inferred,
        is_total=not is_per_pod and inferred == "AverageValue",
        can_add_zero=plan.can_show_idle and not plan.is_absent_zero,
        value_reason=value_reason,
        plans=(plan,),
        evidence=tuple(selection.evidence),
        warnings=(*selection.warnings, *sharing),
    )
    if is_per_pod:
        return replace(metric, hold=renderer.render_pod_hold())
    return metric if _is_right_or_absent(plan) else add_total_hold(metric, [(plan, renderer)], overrides)


def _is_right_or_absent(plan: Plan) -> bool:
    """Return whether a value cannot be incomplete, because it is one sample that nothing replaces."""
    is_sample = plan.is_queue and not plan.is_counter and not plan.selection.is_recorded
    has_backend = plan.targets is not None and bool(plan.targets.health)
    may_read_zero = plan.is_absent_zero or has_backend
    return is_sample and not may_read_zero and not list_queue_parts(plan)


def add_total_hold(
    metric: DerivedMetric, sources: Sequence[tuple[Plan, PlanRenderer]], overrides: Overrides
) -> DerivedMetric:
    """Add the hold of a single value, and a warning for each plan that it does not cover."""
    is_guard = overrides.may_reach_zero  # At zero replicas, a hold of 1 would ask for one replica.
    conditions = []
    warnings = list(metric.warnings)
    for plan, renderer in sources:
        condition = renderer.render_completeness(ignores_young=not is_guard)
        conditions.append(condition)
        if plan.targets is None:
            effect = "the hold covers only gaps in the data" if condition else "no hold is possible"
            cause = f"no `up` series describes {plan.selection.given.name}, as is usual for pushed and recorded series"
            warnings.append(f"{effect}: {cause}, so a source that stays down can cause a scale-down")

    metric = replace(metric, warnings=tuple(warnings))
    if not any(conditions):
        return metric
    complete = " and ".join(filter(None, dict.fromkeys(conditions)))
    hold = f"0 * ({complete})" if is_guard else f"0 * ({complete}) or vector(1)"
    return replace(metric, hold=hold, is_hold_guard=is_guard)


def _ask(doubt: Doubt, plan: Plan, namespace: str, settings: SourceSettings) -> UnresolvedError:
    """Turn a doubt into a question. If no selector can answer it, the choices are the query of each reading."""
    is_configured = bool(explain_value_need([plan], namespace, settings, is_per_pod=bool(plan.selection.pod_label)))

    def choose(reading: Plan) -> Choice:
        renderer = build_renderer(decide_zero(reading, None), namespace, settings, is_configured=is_configured)
        return choose_query(renderer.render(), infer_target_type(reading))

    match doubt.kind:
        case DoubtKind.TYPE:
            meaning = "a counter"
            first = choose(replace(plan, is_counter=True, is_queue=False, is_average=False))
        case DoubtKind.COPIES:
            meaning = "copies"
            first = choose(replace(plan, copy_labels=(*plan.copy_labels, *doubt.labels)))
        case DoubtKind.FUTURE_COPIES:
            meaning = "a broker's exporter"
            first = choose(replace(plan, is_queue=True))
        case DoubtKind.SHARED_QUEUE:
            meaning = "a shared queue"
            renderer = build_renderer(replace(plan, is_queue=True), namespace, settings, is_configured=is_configured)
            first = choose_query(renderer.render_single_value("max"), "AverageValue")
        case _:
            return UnresolvedError(doubt.text, doubt.choices, plan.selection.doubts)
    return UnresolvedError(f"{doubt.text}; choose the first query for {meaning}, or the second", [first, choose(plan)])
