"""Derive a working metric from a written query that returns nothing, or a wrong value."""

import re
from collections.abc import Sequence
from typing import Final

from controller.metrics.prometheus.promql.literals import STRING
from controller.metrics.prometheus.promql.selectors import NAME, Matcher, format_matchers, parse_series_selector
from controller.tools.resolver.combination import list_parts
from controller.tools.resolver.definition import Definition, define, format_range
from controller.tools.resolver.model import Plan, Selector, UnresolvedError, Workload, list_labels
from controller.tools.resolver.ownership import NAMESPACE_LABEL
from controller.tools.resolver.resolver import Resolver
from controller.tools.resolver.samples import SCRAPES_PER_WINDOW
from controller.tools.resolver.shape import Shape
from controller.tools.resolver.written import USES_MAX, define_query

_LABELS_TRIED: Final = 30
_SELECTOR: Final = re.compile(
    rf"{STRING}|(?P<rate>rate\()?(?P<selector>[\w:]+\{{(?:{STRING}|[^}}])*+\}})(?:\[(?P<range>\w+)\])?"
)
"""A string or a selector in a normalized query, in which every selector has braces."""


async def repair_query(
    resolver: Resolver, workload: Workload, shape: Shape, missing: Sequence[Matcher] = ()
) -> tuple[Plan, Definition]:
    """Return the plan of the query's first series, and the repaired metric. Raise UnresolvedError if there is none.

    A query that only adds up one series or its rate is derived again. Any other query keeps its arithmetic, because
    the HPA's target has its unit, and gets new matchers, ranges and grouping labels. `missing` has the matchers of
    the metric's selector that the query lacks.
    """
    if not 0 < len(shape.main_uses) <= USES_MAX:
        raise UnresolvedError(f"the query must read between 1 and {USES_MAX} series by name")
    if len(shape.main_uses) == 1 and shape.keeps_unit:
        # Keep the fallback. A broken query may have left one busy pod, whose series show no need for it.
        selector = shape.main_uses[0].selector.add(*missing)
        plan = await _infer_again(resolver, workload, selector, is_written=False, may_be_absent=shape.has_fallback)
        for label in list_parts(plan):
            if (merge := shape.main_uses[0].find_merge(label)) in ("max", "min", "avg") and not plan.is_average:
                raise UnresolvedError(
                    f"the query takes the {merge} over {label}, and a derived query would add those up"
                )
        return plan, define(plan, workload, resolver.settings)
    selectors = dict.fromkeys(use.selector for use in shape.main_uses)
    if missing and len(selectors) > 1:
        raise UnresolvedError("the query reads several series, and the selector may be meant for only some of them")
    plans = {item: await _infer_again(resolver, workload, item.add(*missing), is_written=True) for item in selectors}
    first = next(iter(plans.values()))
    pods = {pod.name for pod in workload.pods}
    if (
        missing
        and first.selection.may_be_shared
        and shape.main_uses[0].find_merge(first.selection.owner_label) == "sum"
    ):
        raise UnresolvedError("the pods may all report one shared queue, which the query would count once per pod")

    def rewrite(found: re.Match[str]) -> str:
        name, *matchers = parse_series_selector(found["selector"]) if found["selector"] else [Matcher("", "", "")]
        if (plan := plans.get(Selector(name.value, tuple(dict.fromkeys(matchers))))) is None:
            return found[0]
        window = found["range"]
        needed_s = SCRAPES_PER_WINDOW * plan.interval_s
        if found["rate"] and window and (window.endswith("ms") or int(window[:-1]) < needed_s):
            window = format_range(needed_s or 60)
        return f"{found['rate'] or ''}{plan.selection.selector}{f'[{window}]' if window else ''}"

    query = _SELECTOR.sub(rewrite, shape.text)
    if label := first.selection.pod_label:
        mapped = {item.label for key in plans for item in key.matchers if pods.intersection(item.value.split("|"))}
        pattern = rf"(\b(?:by|on) \([^)]*?)\b(?:{'|'.join(sorted({'pod', *mapped}))})\b"
        query = re.sub(pattern, lambda found: found[1] + label, query)
    return first, await define_query(resolver, workload, query)


async def _infer_again(
    resolver: Resolver, workload: Workload, written: Selector, *, is_written: bool, may_be_absent: bool = False
) -> Plan:
    """Find the workload's series without the query's matchers for its pods and namespace, or those that fail."""
    kept = Selector(written.name)
    dropped = []
    notes = []
    pods = {pod.name for pod in workload.pods}
    for matcher in written.matchers:
        is_namespace = matcher.value == workload.namespace and NAMESPACE_LABEL.search(matcher.label)
        if is_namespace or pods.intersection(matcher.value.split("|")):
            continue
        if await resolver.exists(kept.add(matcher)):
            kept = kept.add(matcher)
        elif corrected := await _correct(resolver, workload, kept, matcher):
            kept = kept.add(corrected)
            notes.append(f"{format_matchers([matcher])} is probably meant to be {format_matchers([corrected])}")
        else:
            dropped.append(matcher)
    plan = await resolver.infer(workload, kept, is_written=is_written, may_be_absent=may_be_absent)
    selection = plan.selection
    selection.evidence[:0] = notes
    is_identified = bool(selection.owner_label or selection.name_label)
    is_identified |= any(item.operator == "=" and item.label not in selection.target_labels for item in kept.matchers)
    if is_written and not is_identified and not (kept.matchers or selection.namespace_label):
        raise UnresolvedError(f"no label of {written.name} names the workload or its namespace")
    for matcher in dropped:
        # The wanted queue may only be idle, and another queue is no replacement for it.
        is_harmless = matcher.label in (*selection.target_labels, selection.name_label) or matcher.operator[0] == "!"
        if not (is_harmless or (is_identified and matcher.label not in list_labels(selection.series))):
            raise UnresolvedError(f"no series has {format_matchers([matcher])}")
    return plan


async def _correct(resolver: Resolver, workload: Workload, selector: Selector, matcher: Matcher) -> Matcher | None:
    """Return the only matcher with series that differs from `matcher` by a typo, or by its label."""
    if matcher.operator != "=" or matcher.value in ("", workload.target.name, *workload.services):
        return None  # The inference finds the workload's own name.
    labels = await resolver.list_names(str(selector))
    if matcher.label in labels:
        values = await resolver.list_values(selector, matcher.label)
        found = [matcher._replace(value=value) for value in values if is_typo(matcher.value, value)]
    else:
        moved = (matcher._replace(label=label) for label in labels[:_LABELS_TRIED] if label != NAME)
        found = [item for item in moved if await resolver.exists(selector.add(item))]
    return found[0] if len(found) == 1 else None


def is_typo(one: str, other: str) -> bool:
    """Return whether two values differ only in case, punctuation or one missing letter. `eu1` is not `eu2`."""
    short, long = sorted((re.sub("[^a-z0-9]", "", text.lower()) for text in (one, other)), key=len)
    return short == long or any(
        letter.isalpha() and long[:index] + long[index + 1 :] == short for index, letter in enumerate(long)
    )
