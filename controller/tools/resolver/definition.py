"""Turn a plan into an HPA's metric with its guard, and decide between the annotation and the chart value."""

import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from controller.metrics.options import Family, SourceSettings
from controller.metrics.prometheus.promql.selectors import Matcher, format_matchers
from controller.tools.guards import build_guard_metric, build_guard_name
from controller.tools.query_shape import QueryShape
from controller.tools.resolver.combination import infer_target_type
from controller.tools.resolver.model import (
    Overrides,
    Plan,
    Series,
    TargetType,
    UnresolvedError,
    WorkloadFacts,
    get_shared_labels,
    list_values,
    match_any,
)
from controller.tools.resolver.ownership import INFO, NAMESPACE_LABEL, get_scraped_namespace_label
from controller.tools.resolver.rendering import PlanRenderer, count_guard_scrapes, list_offsets_s, match_pods

_NAME_MAX: Final = 200


class DerivedMetric(msgspec.Struct, frozen=True):
    """A metric that an HPA can use.

    Attributes:
        target_type: The target type, or None if only the user can tell a total from a value per pod.
        guard: The query of the metric's guard, or "".
        guard_delay_s: The time for which the scrape targets must be complete before the guard has a value.
        value_reason: Why the queries need the chart value `prometheus.queries`, or "" if an annotation is enough.
        plans: The plan of each series that the query reads.
    """

    name: str
    query: str
    is_per_pod: bool
    target_type: TargetType | None = "AverageValue"
    guard: str = ""
    guard_delay_s: int = 0
    value_reason: str = ""
    plans: tuple[Plan, ...] = ()
    evidence: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()

    @property
    def family(self) -> Family:
        """The metrics API that serves the metric and its guard."""
        return "custom" if self.is_per_pod else "external"

    @property
    def queries(self) -> dict[str, str]:
        """The metric's query and its guard's, by metric name."""
        queries = {self.name: self.query}
        if self.guard:
            queries[build_guard_name(self.name)] = self.guard
        return queries

    def build_metrics(self, target: str) -> list[dict[str, Any]]:
        """Return the entries of `spec.metrics` for a target value per pod: the metric, and then any guard."""
        goal = {"type": "AverageValue", "averageValue": target}
        if self.target_type == "Value":
            goal = {"type": "Value", "value": target}
        kind = "Pods" if self.is_per_pod else "External"
        metrics = [{"type": kind, kind.lower(): {"metric": {"name": self.name}, "target": goal}}]
        if self.guard:
            metrics.append(build_guard_metric(self.name))
        return metrics

    def describe_access(self) -> str:
        """Say which namespaces the queries read, according to their own text."""
        selectors = [use.selector for query in self.queries.values() for use in QueryShape(query).uses]
        # Only a derived query is known to keep nothing but the series that its join selects.
        if any(plan.selection.is_joined and not plan.selection.is_written for plan in self.plans):
            selectors = [selector for selector in selectors if selector.name == INFO]

        namespaces: set[str] = set()
        for selector in selectors:
            values = [item.value for item in selector.matchers if _pins_namespace(item)]
            if not values:
                return f"the query is not limited to a namespace: it reads every series of {selector}"
            namespaces.update(values)
        noun = "namespace" if len(namespaces) == 1 else "namespaces"
        return f"the query reads series of the {noun} {', '.join(sorted(namespaces))}"


def _pins_namespace(matcher: Matcher) -> bool:
    return matcher.operator == "=" and bool(matcher.value) and bool(NAMESPACE_LABEL.search(matcher.label))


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


def format_guard(conditions: Iterable[str]) -> str:
    """Return the query that reads 0 while all the conditions hold, and has no value otherwise."""
    lines = "\nand ".join(dict.fromkeys(conditions))
    if "\n" not in lines:
        return f"0 * ({lines})"
    return "0 * (" + lines.replace("\n", "\n  ") + ")"


def explain_missing_guard(plan: Plan, *, has_partial_guard: bool) -> str:
    """Return the warning for a total whose series have no `up` series."""
    cause = f"no `up` series describes {plan.selection.given.name}, as is usual for pushed and recorded series"
    if has_partial_guard:
        return f"the guard covers only gaps in the data: {cause}, so a source that stays down can cause a scale-down"
    return f"no guard is possible: {cause}, so a source that fails can cause a scale-down"


def explain_value_need(plans: Iterable[Plan], namespace: str, settings: SourceSettings) -> str:
    """Return why an annotation cannot hold the queries of these plans, or ""."""
    forced = get_forced_labels(namespace, settings)
    restriction = f"an annotation can read only series with {format_matchers(build_matchers(forced))}"
    for plan in plans:
        if plan.selection.is_joined or not _all_have(plan.selection.series, forced):
            return restriction
        needs_targets = plan.is_absent_zero or not plan.selection.pod_label
        if needs_targets and plan.targets is not None and not _all_have(plan.targets.up, forced):
            return f"the exporter is scraped in another namespace, and {restriction}"
    if not settings.query_annotations:
        return "query annotations are turned off (chart value prometheus.queryAnnotations=true turns them on)"
    return ""


def _all_have(series: Iterable[Series], labels: Mapping[str, str]) -> bool:
    return all(labels.items() <= item.labels.items() for item in series)


def list_origin_matchers(plan: Plan) -> list[Matcher]:
    """Return the matchers that a selector lacks for the job and the namespace in which its series were scraped."""
    series = plan.selection.series
    labels = ("job", get_scraped_namespace_label(get_shared_labels(series)))
    return [
        match_any(label, list_values(series, label))
        for label in labels
        if label and all(item.get(label) for item in series) and not plan.selection.selector.mentions(label)
    ]


def define(plan: Plan, workload: WorkloadFacts, settings: SourceSettings, overrides: Overrides) -> DerivedMetric:
    """Render a plan as a metric. Raise UnresolvedError if the target type does not fit it."""
    selection = plan.selection
    is_per_pod = bool(selection.pod_label)
    if is_per_pod and overrides.target_type == "Value":
        problem = "the series belong to the pods, and a Pods metric compares their average with the target"
        raise UnresolvedError(problem, [("--target-type", "AverageValue")])

    value_reason = explain_value_need([plan], workload.namespace, settings)
    if value_reason:
        implied = build_matchers(dict(settings.query_policy.matchers))
        renderer = PlanRenderer(plan, implied=implied, pinned=_list_pins(plan, workload))
    else:
        renderer = PlanRenderer(plan, implied=build_matchers(get_forced_labels(workload.namespace, settings)))

    prefix = workload.target.name if value_reason else ""
    metric = DerivedMetric(
        build_metric_name(selection.given.name, is_rate=plan.is_counter, prefix=prefix),
        renderer.render(),
        is_per_pod,
        "AverageValue" if is_per_pod else overrides.target_type or infer_target_type(plan),
        value_reason=value_reason,
        plans=(plan,),
        evidence=tuple(selection.evidence),
        warnings=tuple(selection.warnings),
    )
    return metric if is_per_pod else add_guard(metric, [(plan, renderer, 0)])


def add_guard(metric: DerivedMetric, sources: Iterable[tuple[Plan, PlanRenderer, float]]) -> DerivedMetric:
    """Add the guard of a total, or a warning. `sources` has each plan with its renderer and its range in seconds."""
    conditions = []
    warnings = list(metric.warnings)
    delay_s = 0
    for plan, renderer, range_s in sources:
        condition = renderer.render_guard(range_s) if plan.interval_s else ""
        if condition:
            conditions.append(condition)
            span_s = (count_guard_scrapes(plan, range_s) - 1) * plan.interval_s
            delay_s = max(delay_s, span_s + max(list_offsets_s(plan)))
        if plan.targets is None or not condition:
            warnings.append(explain_missing_guard(plan, has_partial_guard=bool(condition)))
    guard = format_guard(conditions) if conditions else ""
    return replace(metric, guard=guard, guard_delay_s=delay_s, warnings=tuple(warnings))


def render_single_value(plan: Plan, workload: WorkloadFacts) -> str:
    """Render a plan as a query that needs no further matchers and returns one value, as a KEDA trigger requires."""
    pinned = _list_pins(plan, workload)
    if plan.selection.pod_label:
        pinned.append(match_pods(workload, plan.selection.pod_label))
    return " ".join(PlanRenderer(plan, pinned=pinned).render_total().split("\n"))


def _list_pins(plan: Plan, workload: WorkloadFacts) -> list[Matcher]:
    """Return the matchers that keep other tenants' series out of a query that the controller does not confine."""
    selection = plan.selection
    pins = list_origin_matchers(plan)
    if selection.is_joined and selection.namespace_label:
        pins.append(Matcher(selection.namespace_label, "=", workload.namespace))
    if selection.pod_label and not selection.namespace_label:
        pins.append(match_pods(workload, selection.pod_label))
    return pins
