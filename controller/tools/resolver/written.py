"""Check a written query against what the resolver infers about its series."""

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final

import msgspec
from msgspec.structs import replace

from controller.metrics.options import SourceSettings
from controller.metrics.prometheus.promql.queries import parse_query, restrict_to_namespace
from controller.metrics.prometheus.promql.selectors import format_matchers
from controller.tools.query_shape import QueryShape, SelectorUse
from controller.tools.resolver.combination import (
    UNSHARED_NAME,
    UNSHARED_WARNING,
    has_parts_across_targets,
    infer_target_type,
)
from controller.tools.resolver.definition import (
    DerivedMetric,
    add_guard,
    build_matchers,
    build_metric_name,
    explain_value_need,
    get_forced_labels,
    list_origin_matchers,
)
from controller.tools.resolver.model import (
    Choice,
    Overrides,
    Plan,
    Selection,
    Series,
    TargetType,
    UnresolvedError,
    WorkloadFacts,
    choose_metric,
    choose_query,
    list_labels,
    list_values,
    list_varying,
)
from controller.tools.resolver.rendering import PlanRenderer, format_range, rename_pod_label
from controller.tools.resolver.resolver import NoSeriesError, Resolver
from controller.tools.resolver.samples import COUNTER_NAME, SCRAPES_PER_WINDOW

USES_MAX: Final = 4


class QueryCheck(msgspec.Struct):
    """The result of checking a written query against its series.

    Attributes:
        plans: The selectors that have series, each with the plan that the resolver would make for it.
        faults: The reasons that the value is wrong.
        warnings: The reasons that the value may be wrong.
        skipped: The reasons that a selector was not checked.
    """

    shape: QueryShape
    plans: list[tuple[SelectorUse, Plan]] = []
    faults: list[str] = []
    warnings: list[str] = []
    skipped: list[str] = []

    def describe_series(self) -> Iterator[str]:
        """Yield what the query combines."""
        for use, plan in self.plans:
            kind = "counter" if plan.is_counter else "gauge"
            text = f"series of the {kind if plan.is_type_certain else 'metric'} {use.selector.name}"
            varying = ", ".join(list_varying(plan.selection.series))
            yield f"{text}, which differ in {varying}" if varying else f"one {text}"

    def infer_target_type(self) -> TargetType | None:
        """Return `AverageValue` if the single value is a total, `Value` if it is per pod already, or None."""
        shape = self.shape
        plans = [plan for _, plan in self.plans]
        is_of_own_pods = bool(plans) and all(plan.selection.owner_label for plan in plans)
        if shape.kind == "ratio" or (shape.kind == "quotient" and is_of_own_pods):
            return "Value"
        if shape.kind in ("total", "count", "number"):
            return "AverageValue"
        if shape.kind == "average" and len(shape.main_uses) > 1 and not shape.keeps_unit:
            return "Value"  # A division by the number of pods.
        if shape.kind in ("quotient", "unknown") or not plans:
            return None
        return _infer_from_series(shape, plans[0])


def _infer_from_series(shape: QueryShape, plan: Plan) -> TargetType | None:
    """Infer the target type of an average, a maximum or a plain series. An average over copies is still a total."""
    selection = plan.selection
    if plan.is_average:
        return "Value"
    if selection.owner_label and shape.kind != "series":
        if not selection.may_be_shared:
            return "Value"
        return None if shape.kind == "average" else "AverageValue"
    is_over_copies = set(list_varying(selection.series)) <= set(plan.copy_labels)
    if shape.kind == "average" and not is_over_copies:
        return None
    return infer_target_type(plan)


async def check_query(resolver: Resolver, workload: WorkloadFacts, promql: str, *, is_per_pod: bool) -> QueryCheck:
    """Check a query as it is sent. Raise PromqlError if it is invalid."""
    check = QueryCheck(QueryShape(promql))
    uses = check.shape.main_uses
    if len(uses) > USES_MAX:
        check.skipped.append(f"only the first {USES_MAX} selectors were examined")
    for use in uses[:USES_MAX]:
        try:
            plan = await resolver.infer(workload, use.selector, is_written=True)
        except UnresolvedError as error:
            check.skipped.append(str(error))
            continue
        check.plans.append((use, plan))
        check.faults += _find_type_faults(check.shape, use, plan)
        # Copies cancel out in a ratio, and a quantile over more series can be intended.
        if check.shape.kind != "ratio":
            check.faults += _find_double_counts(use, plan)
            _check_ownership(check, plan, is_per_pod=is_per_pod)
        check.warnings += _find_doubts(use, plan)
    return check


def _find_type_faults(shape: QueryShape, use: SelectorUse, plan: Plan) -> Iterator[str]:
    name = use.selector.name
    if not plan.is_type_certain:
        return
    if plan.is_counter and use.reads_value and shape.keeps_unit and not shape.has_offset:
        yield f"it reads the counter {name} without rate(), so the value only grows"
    # Some exporters declare their counters as gauges.
    is_gauge = not plan.is_counter and not _may_be_counter(plan.selection)
    if is_gauge and replace(use, functions=use.functions[:1]).is_rate:
        yield f"it applies {use.functions[0]}() to the gauge {name}"


def _may_be_counter(selection: Selection) -> bool:
    steps = [new[1] - old[1] for item in selection.series for old, new in pairwise(item.samples)]
    return min(steps, default=0) >= 0 and (any(steps) or bool(COUNTER_NAME.search(selection.given.name)))


def _find_double_counts(use: SelectorUse, plan: Plan) -> Iterator[str]:
    name = use.selector.name
    selection = plan.selection
    if copies := [label for label in plan.copy_labels if use.find_merge(label) == "sum"]:
        yield f"it adds up copies of {name} that differ in the label {', '.join(copies)}"
    if repeated := [label for label in selection.repeated_labels if use.find_merge(label) == "sum"]:
        yield f"it counts the same events once for each value of {', '.join(repeated)}"
    if use.find_merge("") == "sum":
        yield from (f"it also counts {reason}" for reason in selection.doubled)


def _check_ownership(check: QueryCheck, plan: Plan, *, is_per_pod: bool) -> None:
    """Report series that are not the workload's load. A Pods metric ignores other pods by itself."""
    selection = plan.selection
    if is_per_pod and selection.pod_label:
        return
    reasons = [f"it also counts {reason}" for reason in selection.foreign]
    # A worker may well drain other queues than the one that has its name.
    if plan.is_counter or selection.owner_label:
        check.faults += reasons
    else:
        check.warnings += reasons
    if selection.deleted_pods and not plan.is_counter:
        check.faults.append(f"it also counts deleted pods, such as {selection.deleted_pods[0]}")


def _find_doubts(use: SelectorUse, plan: Plan) -> Iterator[str]:
    selection = plan.selection
    yield from selection.warnings
    if selection.sharing_doubt and use.find_merge(selection.owner_label) in ("sum", "avg"):
        yield selection.sharing_doubt
    if selection.copy_doubt and use.find_merge("instance") == "sum" and not plan.is_counter:
        yield selection.copy_doubt
    if _drops_parts(use, plan):
        yield f"the targets report different values of {use.selector.name}, but only the largest counts; use sum()"
    if selection.type_doubt and use.reads_value:
        yield f"{use.selector.name} needs rate() if it is a counter: {selection.type_doubt}"
    if use.is_rate and use.range_s < (SCRAPES_PER_WINDOW - 1) * plan.interval_s:
        needed = format_range(SCRAPES_PER_WINDOW * plan.interval_s)
        yield f"a late scrape can empty the range; four scrape intervals are {needed}"


def _drops_parts(use: SelectorUse, plan: Plan) -> bool:
    """Return whether a total treats the series of several exporters as copies, although they differ."""
    selection = plan.selection
    is_total = any(item.operation == "sum" for item in use.aggregations[1:])
    takes_largest = is_total and use.find_merge("instance") == "max"
    are_parts = has_parts_across_targets(plan) and not selection.copy_doubt
    return takes_largest and are_parts and not selection.owner_label


async def define_query(resolver: Resolver, workload: WorkloadFacts, promql: str, overrides: Overrides) -> DerivedMetric:
    """Turn a written query into a metric. Raise UnresolvedError if it has a fault, or PromqlError if it is invalid."""
    shape = QueryShape(promql)
    settings = resolver.settings
    forced = get_forced_labels(workload.namespace, settings)
    is_local = await _is_local(resolver, shape, forced)
    if is_local and settings.query_annotations:
        restrict_to_namespace(promql, workload.namespace, settings.query_policy)
    sent = parse_query(promql, tuple(forced.items()) if is_local else settings.query_policy.matchers).text

    result = await resolver.fetch(sent)
    pod_label = _find_pod_label(result, workload)
    is_per_pod = bool(pod_label)
    check = await check_query(resolver, workload, sent, is_per_pod=is_per_pod)
    if not is_per_pod and len(result) > 1:
        problem = f"the query returns {len(result)} series that differ in {', '.join(list_varying(result))}"
        raise UnresolvedError(f"{problem}; aggregate them, or add a matcher")
    if check.faults:
        problem = f"the query would give a wrong value: {'; '.join(check.faults)}"
        raise UnresolvedError(problem, _offer_derivation(shape))

    plans = [plan for _, plan in check.plans]
    guarded_plans = [replace(plan, targets=None) for plan in plans] if is_per_pod else plans
    value_reason = explain_value_need(guarded_plans, workload.namespace, settings)
    if not is_local:
        value_reason = f"an annotation can read only series with {format_matchers(build_matchers(forced))}"
        _require_origin(promql, plans)

    metric = DerivedMetric(
        _name_query(shape, workload),
        rename_pod_label(promql, pod_label) if is_per_pod else promql,
        is_per_pod,
        "AverageValue" if is_per_pod else overrides.target_type or check.infer_target_type(),
        value_reason=value_reason,
        plans=tuple(plans),
        evidence=tuple(f"it reads {text}" for text in check.describe_series()),
        warnings=tuple(dict.fromkeys(_list_warnings(check, is_per_pod=is_per_pod))),
    )
    if value_reason and is_local:
        metric = replace(metric, query=rename_pod_label(sent, pod_label) if is_per_pod else sent)
    if not is_per_pod:
        implied = [] if value_reason else build_matchers(forced)
        sources = [(plan, PlanRenderer(plan, implied=implied), use.range_s) for use, plan in check.plans]
        metric = add_guard(metric, sources)
    if shape.has_unchecked_zero and not metric.guard:
        problem = "the part after `or` would read as no load while monitoring fails, and no guard can prevent that"
        raise UnresolvedError(f"{problem}; remove it", _offer_derivation(shape))
    return metric


def force_query(
    workload: WorkloadFacts, promql: str, target_type: TargetType, settings: SourceSettings
) -> DerivedMetric:
    """Use a query as written, without Prometheus. Raise PromqlError if the controller would reject it."""
    shape = QueryShape(promql)
    forced = get_forced_labels(workload.namespace, settings)
    label = settings.query_policy.namespace_label
    names_other_namespace = any(
        (matcher.label, matcher.operator) == (label, "=") and matcher.value != workload.namespace
        for use in shape.uses
        for matcher in use.selector.matchers
    )
    confined = restrict_to_namespace(promql, workload.namespace, settings.query_policy).text
    value_reason = explain_value_need([], workload.namespace, settings)
    if names_other_namespace:
        value_reason = f"an annotation can read only series with {format_matchers(build_matchers(forced))}"
    elif value_reason:
        promql = confined

    is_per_pod = shape.is_grouped_by_pod and target_type == "AverageValue"
    reading = "a value for each pod, because it is grouped by pod" if is_per_pod else "one value for the workload"
    return DerivedMetric(
        _name_query(shape, workload),
        promql,
        is_per_pod,
        target_type,
        value_reason=value_reason,
        evidence=(f"the query was not run; it is taken to return {reading}",),
        warnings=("no guard was added, so incomplete data can cause a scale-down",),
    )


async def _is_local(resolver: Resolver, shape: QueryShape, forced: dict[str, str]) -> bool:
    """Return whether an annotation can read every series of a query. Raise UnresolvedError if it has no series."""
    if not shape.main_uses:
        raise UnresolvedError("the query reads no series by name")
    existing = [use.selector for use in shape.uses if await resolver.exists(use.selector)]
    if not any(use.selector in existing for use in shape.main_uses):
        raise NoSeriesError(shape.main_uses[0].selector)
    matchers = build_matchers(forced)
    return all([await resolver.exists(selector.add(*matchers)) for selector in existing])


def _find_pod_label(result: Sequence[Series], workload: WorkloadFacts) -> str:
    pods = {pod.name for pod in workload.pods}
    labels = [label for label in list_labels(result) if pods.intersection(list_values(result, label))]
    return min(labels, key=lambda label: label != "pod", default="")


def _offer_derivation(shape: QueryShape) -> list[Choice]:
    """Offer to derive a query from the series, if the result would have the same unit."""
    if len(shape.main_uses) == 1 and shape.keeps_unit:
        return [choose_metric(shape.main_uses[0].selector)]
    return []


def _require_origin(promql: str, plans: Sequence[Plan]) -> None:
    """Raise UnresolvedError unless a query that the controller does not confine names where its series come from."""
    written = [replace(plan, selection=replace(plan.selection, matchers=[])) for plan in plans]
    missing = {tuple(list_origin_matchers(plan)) for plan in written}
    if not any(missing):
        return
    matchers = max(missing, key=len)
    problem = (
        "any tenant could steer this query with series of the same name, because it does not say where they are "
        f"scraped; add {format_matchers(matchers)}"
    )
    is_uniform = len(missing) == 1 and all(matcher.operator == "=" for matcher in matchers)
    if not is_uniform:
        raise UnresolvedError(problem)
    pinned = parse_query(promql, tuple((matcher.label, matcher.value) for matcher in matchers)).text
    raise UnresolvedError(problem, [choose_query(pinned)])


def _name_query(shape: QueryShape, workload: WorkloadFacts) -> str:
    first = shape.main_uses[0] if shape.main_uses else SelectorUse()
    is_rate = "rate" in first.functions and shape.keeps_unit
    return build_metric_name(first.selector.name, is_rate=is_rate, prefix=workload.target.name)


def _list_warnings(check: QueryCheck, *, is_per_pod: bool) -> Iterator[str]:
    shape = check.shape
    yield from check.warnings
    yield from (f"not checked: {reason}" for reason in check.skipped)
    is_unshared = any(UNSHARED_NAME.search(use.selector.name) and use.reads_value for use in shape.main_uses)
    if shape.kind == "ratio" or is_unshared:
        yield UNSHARED_WARNING
    has_rate = any(use.is_rate for use in shape.main_uses)
    if is_per_pod and has_rate and not any(use.counts_scrapes for use in shape.uses):
        yield "rate() is too low for a moment after a gap in monitoring; --metric derives a query that skips such pods"
