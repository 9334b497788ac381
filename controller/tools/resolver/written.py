"""Check a written query against what the resolver infers about its series."""

from collections.abc import Iterator
from itertools import pairwise
from typing import Final

import msgspec

from controller.metrics.prometheus.promql.queries import parse_query
from controller.metrics.prometheus.promql.selectors import Matcher
from controller.tools.diagnosis.codes import Code
from controller.tools.resolver.combination import UNSHARED_NAME, is_named_average
from controller.tools.resolver.definition import (
    Definition,
    build_metric_name,
    build_rule,
    explain_rule_need,
    format_range,
    get_forced_labels,
    rename_pod_label,
)
from controller.tools.resolver.model import (
    Plan,
    Selection,
    Selector,
    UnresolvedError,
    Workload,
    list_labels,
    list_values,
    list_varying,
)
from controller.tools.resolver.resolver import Resolver
from controller.tools.resolver.samples import COUNTER_NAME, SCRAPES_PER_WINDOW, measure_age_s
from controller.tools.resolver.shape import RATES, Shape, Use

USES_MAX: Final = 4
_AGE_KNOWN_S: Final = 300
"""The resolver reads samples for longer than this, so fewer samples mean a younger series."""


class Check(msgspec.Struct):
    """The result of checking a written query against its series.

    Attributes:
        plans: The selectors that have series, each with the plan that the resolver would make for it.
        faults: The reasons that the value is wrong.
        is_average: Whether a single value is already an average over the pods, or None if that is unknown.
    """

    shape: Shape
    plans: list[tuple[Use, Plan]] = []
    faults: list[tuple[Code, str]] = []
    warnings: list[str] = []
    is_average: bool | None = None

    def describe_series(self) -> Iterator[str]:
        """Yield what the query combines."""
        for use, plan in self.plans:
            selection = plan.selection
            varying = ", ".join(list_varying(selection.series))
            kind = ("counter " if plan.is_counter else "gauge ") if plan.is_type_certain else "metric "
            text = f"{len(selection.series)} series of the {kind}{use.selector.name}"
            text += " in a sample of the pods" if selection.sampled_from else ""
            yield text + (varying and f", which differ in {varying}")


async def check_query(resolver: Resolver, workload: Workload, promql: str, *, is_per_pod: bool) -> Check:
    """Check a query as it is sent. Raise PromqlError if it is invalid."""
    check = Check(Shape(promql))
    for use in check.shape.main_uses[:USES_MAX]:
        try:
            plan = await resolver.infer(workload, use.selector, is_written=True)
        except UnresolvedError as error:
            check.warnings.append(f"not checked: {error}")
            continue
        check.plans.append((use, plan))
        check.faults += _find_faults(check.shape, use, plan, is_per_pod=is_per_pod)
        if use.find_merge("instance") in ("sum", "avg") or (is_per_pod and plan.selection.pod_label):
            check.warnings += plan.selection.warnings
        if use.reads_value and (doubt := plan.selection.type_doubt):
            check.warnings.append(f"{use.selector.name} needs rate() if it is a counter: {doubt}")
        if RATES & set(use.functions) and use.range_s < (SCRAPES_PER_WINDOW - 1) * plan.interval_s:
            needed = format_range(SCRAPES_PER_WINDOW * plan.interval_s)
            check.warnings.append(f"a late scrape can empty the range; four scrape intervals are {needed}")
    check.is_average = _is_average(check)
    return check


def _find_faults(shape: Shape, use: Use, plan: Plan, *, is_per_pod: bool) -> Iterator[tuple[Code, str]]:
    name = use.selector.name
    selection = plan.selection
    if plan.is_type_certain and plan.is_counter and use.reads_value and not shape.has_offset and shape.keeps_unit:
        yield Code.PROMETHEUS_RAW_COUNTER, f"it reads the counter {name} without rate(), so the value only grows"
    # Some exporters declare their counters as gauges.
    is_gauge = plan.is_type_certain and not plan.is_counter and not _may_be_counter(selection)
    if is_gauge and RATES.intersection(use.functions[:1]):
        yield Code.PROMETHEUS_RATE_OF_GAUGE, f"it applies {use.functions[0]}() to the gauge {name}"
    if shape.kind == "ratio":
        return  # Copies cancel out, and a quantile over more series can be intended.
    if copies := [label for label in plan.copy_labels if use.find_merge(label) == "sum"]:
        yield Code.METRIC_COUNTED_TWICE, f"it adds up copies of {name} that differ in the label {', '.join(copies)}"
    if use.find_merge("") == "sum":
        yield from ((Code.METRIC_COUNTED_TWICE, f"it also counts {reason}") for reason in selection.doubled)
    if not is_per_pod or not selection.pod_label:
        yield from ((Code.PROMETHEUS_FOREIGN_SERIES, f"it also counts {reason}") for reason in selection.foreign)


def _may_be_counter(selection: Selection) -> bool:
    steps = [new[1] - old[1] for item in selection.series for old, new in pairwise(item.samples)]
    return min(steps, default=0) >= 0 and (any(steps) or bool(COUNTER_NAME.search(selection.given.name)))


def _is_average(check: Check) -> bool | None:
    """Return whether the single value of a query is per pod already. An average over copies is still a total."""
    kind = check.shape.kind
    plans = [plan for _, plan in check.plans]
    if kind in ("ratio", "total", "count", "number", "unknown"):
        return {"ratio": True, "unknown": None}.get(kind, False)
    if len(check.shape.main_uses) > 1 and kind == "average" and not check.shape.keeps_unit:
        return True  # A division by the number of pods.
    if not plans:
        return None
    selection = plans[0].selection
    if not plans[0].is_counter and is_named_average(selection):
        return True
    if selection.owner_label and kind != "series":
        # The pods may also all report one shared queue. Its maximum is a total.
        return None if selection.may_be_shared and kind == "average" else not selection.may_be_shared
    if kind != "average" or set(list_varying(selection.series)) <= set(plans[0].copy_labels):
        return False
    return None


async def define_query(resolver: Resolver, workload: Workload, promql: str) -> Definition:
    """Turn a written query into a metric. Raise UnresolvedError if it has a fault, or PromqlError if it is invalid."""
    shape = Shape(promql)
    forced = get_forced_labels(workload, resolver.settings)
    local = [Matcher(label, "=", value) for label, value in forced.items()]
    existing = [use.selector for use in shape.uses if await resolver.exists(use.selector)]
    if not any(use.selector in existing for use in shape.main_uses):
        if not shape.main_uses:
            raise UnresolvedError("the query reads no series by name")
        await resolver.infer(workload, shape.main_uses[0].selector)  # Explains the absence.
    is_local = all([await resolver.exists(selector.add(*local)) for selector in existing])
    sent = parse_query(promql, tuple(forced.items())).text if is_local else promql
    result = await resolver.fetch(sent)
    pods = {pod.name for pod in workload.pods}
    labels = [label for label in list_labels(result) if pods.intersection(list_values(result, label))]
    pod_label = min(labels, key=lambda label: label != "pod", default="")
    check = await check_query(resolver, workload, sent, is_per_pod=bool(pod_label))
    if check.faults:
        written = [use.selector for use in shape.main_uses] if shape.keeps_unit else []
        problem = f"the query would give a wrong value: {'; '.join(text for _, text in check.faults)}"
        raise UnresolvedError(problem, (("--metric", selector) for selector in written))
    if not pod_label and len(result) > 1:
        problem = f"the query returns {len(result)} series that differ in {', '.join(list_varying(result))}"
        raise UnresolvedError(f"{problem}; aggregate them, or add a matcher")
    if not pod_label and result and check.is_average is None:
        raise UnresolvedError(
            "cannot tell whether the query returns a total or a value per pod; "
            "use sum() for a total, max() for copies of a total, or `by (pod)` for the pods' own values"
        )
    evidence = [f"it reads {text}" for text in check.describe_series()]
    warnings = check.warnings
    for use, plan in check.plans:
        age_s = measure_age_s(plan.selection.series) + 2 * plan.interval_s
        if RATES & set(use.functions) and age_s < min(use.range_s, _AGE_KNOWN_S):
            evidence.append(f"{use.selector.name} is younger than the range, so the rate is still too low")
    if not pod_label:
        evidence.append(
            f"it returns {'a value per pod' if check.is_average else 'a total, which is divided by the replicas'}"
        )
    if shape.kind == "ratio" or any(
        UNSHARED_NAME.search(use.selector.name) and use.reads_value for use in shape.main_uses
    ):
        warnings.append("this kind of metric often does not fall with more pods, so the HPA may run to --max")
    first = shape.main_uses[0]
    reason = explain_rule_need(resolver.settings, {} if is_local else forced)
    prefix = (workload.namespace, workload.target.name) if reason else (workload.target.name,)
    name = build_metric_name(first.selector.name, is_rate="rate" in first.functions and shape.keeps_unit, prefix=prefix)
    query = rename_pod_label(promql, pod_label) if pod_label else promql
    definition = Definition(
        name,
        query,
        bool(pod_label),
        bool(check.is_average),
        evidence=tuple(evidence),
        warnings=tuple(dict.fromkeys(warnings)),
    )
    if not reason:
        return definition
    # The rule's own series must have the label that it maps to pods.
    series = next(
        (use.selector for use, plan in check.plans if plan.selection.pod_label == pod_label),
        Selector(first.selector.name),
    )
    rule = build_rule(series.name, "", pod_label)
    return msgspec.structs.replace(definition, query=sent, rule=rule, rule_reason=reason, is_public=True)
