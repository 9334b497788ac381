"""Render a plan or a written query as an HPA's metric, with its annotation or its rule."""

import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

import msgspec
import yaml

from controller.api.annotations import ANNOTATION
from controller.metrics.options import Family, SourceSettings
from controller.metrics.prometheus.history import build_pod_name_pattern
from controller.metrics.prometheus.promql.selectors import Matcher, format_label, format_matchers
from controller.tools.resolver.model import Plan, Selector, Workload, get_shared_labels
from controller.tools.resolver.ownership import INFO
from controller.tools.resolver.samples import SCRAPES_PER_WINDOW

_LABEL_MATCHERS: Final = "<<.LabelMatchers>>"
_NAME_MAX: Final = 200


class Definition(msgspec.Struct, frozen=True):
    """A metric that an HPA can use.

    Attributes:
        query: The PromQL of the annotation, or the `metricsQuery` of the rule.
        is_average: Whether an External value is already an average over the pods.
        rule: The rule without its name, or None if an annotation is enough.
        rule_reason: Why an annotation is not enough.
        is_public: Whether the rule gives the value to the HPAs of every namespace.
    """

    name: str
    query: str
    is_per_pod: bool
    is_average: bool = False
    rule: Mapping[str, Any] | None = None
    rule_reason: str = ""
    is_public: bool = False
    evidence: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()

    @property
    def family(self) -> Family:
        """The metrics API that serves the metric."""
        return "custom" if self.is_per_pod else "external"

    def build_metric(self, target: str) -> dict[str, Any]:
        """Return the entry of `spec.metrics` for a target value per pod."""
        goal = {"type": "AverageValue", "averageValue": target}
        if self.is_average and not self.is_per_pod:
            goal = {"type": "Value", "value": target}
        kind = "Pods" if self.is_per_pod else "External"
        return {"type": kind, kind.lower(): {"metric": {"name": self.name}, "target": goal}}

    def build_annotations(self) -> dict[str, str]:
        """Return the HPA's annotation with this query, or nothing if there is a rule."""
        return {} if self.rule else {ANNOTATION: dump_yaml({self.name: self.query}) + "\n"}

    def build_rules(self) -> dict[str, Any]:
        """Return the rule as the chart's `rules` value."""
        return {self.family: [{**(self.rule or {}), "name": {"as": self.name}, "metricsQuery": self.query}]}

    def describe_readers(self) -> str:
        """Say which tenants the rule lets read the series."""
        if not self.is_public:
            return "each namespace can read only its own series through this rule"
        scope = " for pods of the same name" if self.is_per_pod else ""
        return f"this rule lets the HPAs of every namespace read this value{scope}"


class _Dumper(yaml.SafeDumper):
    def represent_scalar(self, tag: str, value: Any, style: str | None = None) -> yaml.ScalarNode:
        return super().represent_scalar(tag, value, "|" if "\n" in value else style)


def dump_yaml(value: object) -> str:
    """Format YAML without folding long queries, and with block scalars for annotations."""
    return yaml.dump(value, Dumper=_Dumper, sort_keys=False, width=1_000_000).rstrip()


def format_range(seconds: int) -> str:
    """Format a PromQL duration."""
    return f"{seconds}s" if seconds % 60 else f"{seconds // 60}m"


def build_metric_name(series: str, *, is_rate: bool, prefix: Iterable[str] = ()) -> str:
    """Return a readable metric name that is valid in a URL."""
    name = f"{re.sub('_(total|count)$', '', series)}_per_second" if is_rate else series
    return re.sub("[^a-z0-9]+", "_", "_".join((*prefix, name)).lower()).strip("_")[-_NAME_MAX:]


def get_forced_labels(workload: Workload, settings: SourceSettings) -> dict[str, str]:
    """Return the labels that the controller requires of every series that an annotation reads."""
    return {settings.query_policy.namespace_label: workload.namespace, **dict(settings.query_policy.matchers)}


def explain_rule_need(settings: SourceSettings, missing: Mapping[str, str]) -> str:
    """Say why an annotation cannot read series that lack some of the forced labels, or return ""."""
    if not settings.query_annotations:
        return "query annotations are turned off"
    text = format_matchers(Matcher(label, "=", value) for label, value in missing.items())
    return text and f"an annotation can read only series with {text}"


def define(plan: Plan, workload: Workload, settings: SourceSettings) -> Definition:
    """Render a plan as an annotation if the controller allows that, and otherwise as a rule."""
    selection = plan.selection
    forced = get_forced_labels(workload, settings)
    shared = get_shared_labels(selection.series)
    pod_label = selection.pod_label
    name = selection.given.name
    missing = {label: value for label, value in forced.items() if shared.get(label) != value}
    reason = explain_rule_need(settings, missing) or ("it needs a join" if selection.is_joined else "")
    if not reason and not re.fullmatch(r"[\w:]+", "".join((name, pod_label, *plan.copy_labels))):
        reason = "an annotation cannot use names with dots"
    evidence = list(selection.evidence)
    warnings = list(selection.warnings)
    if not reason and plan.guard is not None and not forced.items() <= plan.guard_labels.items():
        plan = msgspec.structs.replace(plan, guard=None)
        warnings.append(
            "an absent series is not read as 0, because the exporter's `up` series is outside the namespace"
        )
    if plan.guard is not None:
        evidence.append("an absent series reads as 0 while its scrape target is up")
    common: dict[str, Any] = {"evidence": tuple(evidence), "warnings": tuple(warnings), "is_average": plan.is_average}
    if not reason:
        query = _render(plan, implied=[Matcher(label, "=", value) for label, value in forced.items()])
        query = rename_pod_label(query, pod_label) if pod_label else query
        return Definition(build_metric_name(name, is_rate=plan.is_counter), query, bool(pod_label), **common)
    label = selection.namespace_label
    fixed = [Matcher(key, "=", value) for key, value in settings.query_policy.matchers if shared.get(key) == value]
    if pod_label and not label:
        fixed.append(_match_pods(plan, workload))
    query = _render(plan, templated=Matcher(label, "=", workload.namespace) if label else None, fixed=fixed)
    # The controller finds a rule only while the series of its seriesQuery exist.
    series = INFO if selection.is_joined else "up" if pod_label and plan.guard is not None else name
    return Definition(
        build_metric_name(name, is_rate=plan.is_counter, prefix=(workload.namespace, workload.target.name)),
        query,
        bool(pod_label),
        rule=build_rule(series, label, pod_label),
        rule_reason=reason,
        is_public=not label,
        **common,
    )


def build_rule(series: str, namespace_label: str, pod_label: str) -> dict[str, Any]:
    """Return a rule's `seriesQuery` and `resources`. Without `namespace_label`, it does not isolate namespaces."""
    overrides = {namespace_label or "namespace": {"resource": "namespace"}}
    overrides |= {pod_label: {"resource": "pod"}} if pod_label else {}
    resources = {"overrides": overrides} if namespace_label or pod_label else {"namespaced": False}
    return {"seriesQuery": str(Selector(series)), "resources": resources}


def rename_pod_label(query: str, label: str) -> str:
    """Make a query return the pod in the label that annotations use."""
    return query if label == "pod" else f'label_replace({query}, "pod", "$1", "{label}", "(.+)")'


def render_total(plan: Plan, across_pods: str = "", workload: Workload | None = None) -> str:
    """Render a plan as a query that needs no further matchers, for `--query` or a KEDA trigger.

    With `across_pods`, that aggregation reduces the pods to one value. It needs the `workload` to select future pods.
    """
    if not across_pods or not plan.selection.owner_label:
        return _render(plan)
    if not plan.selection.pod_label:
        return _render(plan, operation=across_pods)
    return f"{across_pods}({_render(plan, fixed=[_match_pods(plan, workload)] if workload else [])})"


def _match_pods(plan: Plan, workload: Workload) -> Matcher:
    label = plan.selection.pod_label
    pattern = build_pod_name_pattern(workload.target)
    is_usual = all(re.fullmatch(pattern, pod.name) for pod in workload.pods)
    return Matcher(label, "=~", pattern if is_usual else f"{workload.target.name}-.+")


def _render(
    plan: Plan,
    *,
    implied: Iterable[Matcher] = (),
    templated: Matcher | None = None,
    fixed: Iterable[Matcher] = (),
    operation: str = "",
) -> str:
    """Render a plan. Leave out the `implied` matchers, let the controller supply `templated`, and add `fixed`."""
    selection = plan.selection
    omitted = {*implied, templated}
    added = tuple(fixed)

    def select(name: str, matchers: Iterable[Matcher], *, is_scoped: bool) -> str:
        kept = tuple(item for item in dict.fromkeys(matchers) if item not in omitted or not is_scoped)
        return Selector(name, kept).format(_LABEL_MATCHERS if templated and is_scoped else "")

    own = (*selection.selector.matchers, *(() if selection.is_joined else added))
    query = select(selection.given.name, own, is_scoped=not selection.is_joined)
    if plan.is_counter:
        query = f"rate({query}[{format_range(SCRAPES_PER_WINDOW * (plan.interval_s or 15))}])"
    pod = format_label(selection.pod_label) if selection.pod_label else ""
    if selection.is_joined:
        info = select(INFO, added, is_scoped=True)
        query = f"{query} * on (job, instance) group_left ({pod}) max by (job, instance, {pod}) ({info})"
    if plan.copy_labels:
        query = f"max without ({', '.join(map(format_label, plan.copy_labels))}) ({query})"
    by = f" by ({pod}) " if pod else ""
    total = "avg" if plan.is_average else "sum"
    query = f"max(sum by (instance) ({query}))" if operation == "max" else f"{total}{by}({query})"
    if plan.guard is None:
        return query
    is_scoped = templated is None or plan.guard_labels.get(templated.label) == templated.value
    up = select(
        "up",
        (
            *plan.guard,
            *(item for item in added if item.label == selection.pod_label or item.label in plan.guard_labels),
        ),
        is_scoped=is_scoped,
    )
    return f"{query} or 0 * (min{by}({up}) == 1)" if pod else f"{query} or (vector(0) and on () min({up}) == 1)"
