"""Find out why a query has no value, from the series in Prometheus.

`doctor`, `rules` and `create` call `explain_empty` with the user's own access, so it may show any series. The number of
requests is bounded, and each can raise PrometheusError.
"""

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from controller.api.observed import Pod
from controller.metrics.prometheus.promql.selectors import Matcher
from controller.tools.diagnosis.codes import Code
from controller.tools.formatting import format_amount, format_duration, format_names
from controller.tools.query_shape import MetricSelector, QueryShape, SelectorUse
from controller.tools.resolver.absence import explain_absence
from controller.tools.resolver.model import Choice, Series, WorkloadFacts, list_values, match_any
from controller.tools.resolver.ownership import NAMESPACE_LABEL, get_host
from controller.tools.resolver.rendering import format_range
from controller.tools.resolver.resolver import HISTORY_S, Resolver
from controller.tools.resolver.samples import measure_longest_interval_s
from controller.tools.resolver.written import USES_MAX
from controller.tools.scrape_targets import describe_failing
from controller.util.timestamps import NANOSECONDS

_DAY_S: Final = 86_400
_SERIES_MAX: Final = 20
_NAMES_MAX: Final = 50
_LABELS_TRIED: Final = 10


class Cause(NamedTuple):
    """The reason for a missing value.

    Attributes:
        is_idle: Whether the series existed within a day and their exporter works, so that there may just be no load.
        is_of_own_pods: Whether those series were the workload's pods' own.
        may_derive: Whether another query could find series.
        choices: The arguments of `create` for similar selectors that have series.
        remedy: The fix, if the cause has one of its own.
    """

    code: Code
    text: str
    is_idle: bool = False
    is_of_own_pods: bool = False
    may_derive: bool = False
    choices: tuple[Choice, ...] = ()
    remedy: str = ""


class MappedLabel(NamedTuple):
    """The label in which a rule expects the HPA's namespace, its pods or its described object.

    Attributes:
        resource: The singular name of the resource, such as `pod`.
        label: The label, or "" if the rule maps none.
        names: The names of the objects.
    """

    resource: str
    label: str
    names: Sequence[str]

    def match(self, label: str) -> Matcher:
        """Return a matcher for some of the names in a label."""
        return match_any(label, self.names[:_NAMES_MAX])


async def explain_empty(
    resolver: Resolver, workload: WorkloadFacts, shape: QueryShape, mapping: Sequence[MappedLabel] = ()
) -> Cause:
    """Explain a query that returns nothing, or only its fallback. Only the query of a rule has a `mapping`."""
    has_unmapped = not all(item.label for item in mapping)
    absent = shape.main_uses if has_unmapped else await find_absent(resolver, shape)
    if absent:
        selector = absent[0].selector
        used = [item for item in mapping if not item.label or selector.mentions(item.label)]
        return await _explain_mapping(resolver, selector.name, used) or await _explain_absent(
            resolver, workload, selector
        )

    uses = shape.uses[:USES_MAX]
    for use in uses:
        if cause := await check_range(resolver, use):
            return cause

    text = "its series exist, but a comparison, a join or an offset removes them all"
    for use in uses:
        if use.is_auxiliary and not await resolver.exists(use.selector):
            return Cause(Code.PROMETHEUS_NO_DATA, f"{text}; {await explain_absence(resolver, use.selector)}")
    return Cause(Code.PROMETHEUS_NO_DATA, text)


async def find_absent(resolver: Resolver, shape: QueryShape) -> list[SelectorUse]:
    """Return the main selectors that match no series now, or none within a day if the query reads the past."""
    uses = shape.main_uses[:USES_MAX]
    if shape.has_offset:
        return [use for use in uses if not await resolver.exists(use.selector, _DAY_S)]
    return [use for use in uses if not await resolver.fetch(f"count({use.selector})")]


async def _explain_mapping(resolver: Resolver, name: str, mapping: Sequence[MappedLabel]) -> Cause | None:
    """Explain series that do not have the HPA's namespace or objects in the labels that a rule maps."""
    kept = MetricSelector(name)
    if not mapping or not await resolver.exists(kept):
        return None

    labels = await resolver.list_labels(kept)
    faults = {}
    for item in mapping:
        label = await _find_label(resolver, kept, item, labels)
        if not label:
            faults[item.resource] = await _describe_unmatched(resolver, kept, item)
            break
        if label != item.label:
            faults[item.resource] = (
                f"the {item.resource} is in the label {label}, but the rule maps {item.label or 'no label'}"
            )
        kept = kept.add(item.match(label))

    # A rule provides no metric to a namespace in which it finds no series.
    code = Code.PROMETHEUS_NO_RULE if "namespace" in faults else Code.PROMETHEUS_NO_DATA
    return Cause(code, ", and ".join(faults.values()), may_derive=True) if faults else None


async def _find_label(resolver: Resolver, selector: MetricSelector, item: MappedLabel, labels: Sequence[str]) -> str:
    """Return the label that holds the names of the objects, or ""."""
    if item.resource == "namespace":  # A job or a Service often has the name of a namespace.
        labels = [label for label in labels if label == item.label or NAMESPACE_LABEL.search(label)]
    ranked = sorted(labels, key=lambda label: (label != item.label, item.resource not in label))
    for label in ranked[:_LABELS_TRIED]:
        if await resolver.exists(selector.add(item.match(label)), _DAY_S):
            return label
    return ""


async def _describe_unmatched(resolver: Resolver, selector: MetricSelector, item: MappedLabel) -> str:
    if not item.label:
        return f"the rule maps no label to the {item.resource}"

    mapped = f"the rule maps the label {item.label} to the {item.resource}"
    values = list(filter(None, list_values(await resolver.count_by(selector, item.label), item.label)))
    if not values:
        return f"{mapped}, but {selector} has no such label"
    return f"{mapped}, but in {selector} it holds {format_names(values)} instead of {format_names(item.names)}"


async def _explain_absent(resolver: Resolver, workload: WorkloadFacts, selector: MetricSelector) -> Cause:
    """Explain a selector that matches no series now."""
    past = await resolver.fetch_optional(f"{selector}[{HISTORY_S}s]")
    when = "has had no sample for more than an hour"
    if past:
        last = max(past, key=lambda item: item.samples[-1][0])
        age_ns = round(await resolver.get_now_s() - last.samples[-1][0]) * NANOSECONDS
        when = f"vanished {format_duration(max(0, age_ns))} ago at the value {format_amount(round(last.value * 1000))}"
    elif await resolver.exists(selector, _DAY_S):
        past = await resolver.fetch(f"topk({_SERIES_MAX}, count_over_time({selector}[{_DAY_S}s]))")
    if not past:
        absence = await explain_absence(resolver, selector)
        return Cause(Code.PROMETHEUS_NO_DATA, str(absence), may_derive=bool(absence.choices), choices=absence.choices)

    text = f"{selector} {when}"
    if problem := await _find_exporter_problem(resolver, workload, past):
        return Cause(Code.PROMETHEUS_TARGET_DOWN, f"{text}, because {problem}")
    if not any(item.get("instance") for item in past):
        text += "; it has no label instance, so check whether a recording rule has stopped producing it"
    pods = {pod.name for pod in workload.pods}
    is_of_own_pods = any(not pods.isdisjoint(item.labels.values()) for item in past)
    return Cause(Code.PROMETHEUS_NO_DATA, text, is_idle=True, is_of_own_pods=is_of_own_pods, may_derive=True)


def list_down(workload: WorkloadFacts, ups: Iterable[Series]) -> list[Series]:
    """Return the targets that are down, except for the workload's pods that are starting or stopping."""
    unready = {pod.name for pod in workload.pods if not is_serving(pod)}

    def is_expected(up: Series) -> bool:
        return not unready.isdisjoint((*up.labels.values(), workload.addresses.get(get_host(up))))

    return [up for up in ups if not up.value and not is_expected(up)]


async def _find_exporter_problem(resolver: Resolver, workload: WorkloadFacts, past: Sequence[Series]) -> str:
    """Return why the exporter of vanished series does not work, or ""."""
    scope = [match_any(label, list_values(past, label)) for label in ("job", "namespace")]
    instances = match_any("instance", list_values(past, "instance")[:_SERIES_MAX])
    cluster = resolver.match_cluster(past[0])
    own = MetricSelector("up", (scope[0], instances, *cluster))
    if not await resolver.exists(own, _DAY_S):
        return ""  # The series were pushed.
    ups = await resolver.fetch(str(own)) or await resolver.fetch_optional(str(MetricSelector("up", (*scope, *cluster))))
    if not ups:
        return f"Prometheus no longer has a target of the job {format_names(list_values(past, 'job'))}"
    if down := list_down(workload, ups):
        return describe_failing(own, (up.labels for up in down))
    for name, series in (await resolver.read_health(ups)).items():
        if name.endswith("_up") and series and not any(item.value for item in series):
            return describe_failing(MetricSelector(name), (item.labels for item in series))
    return ""


async def check_range(resolver: Resolver, use: SelectorUse) -> Cause | None:
    """Report a range that is too short for its function at the present scrape interval."""
    if not use.range_s:
        return None
    series = await resolver.fetch_optional(f"{use.selector}[{max(600, 2 * round(use.range_s))}s]")
    interval_s = measure_longest_interval_s(series)
    needed = 2 if use.is_rate else 1
    if use.minimum:
        needed = round(use.minimum)
    if use.range_s < needed * interval_s:
        window = format_range(round(use.range_s)) if use.range_s >= 1 else f"{use.range_s:g}s"
        text = f"the range [{window}] holds too few samples of {use.selector.name}, which has one every {interval_s}s"
        return Cause(Code.PROMETHEUS_NO_DATA, text, may_derive=True)
    if use.minimum:
        return Cause(Code.PROMETHEUS_NO_DATA, f"{use.selector.name} has not had {needed} scrapes in a row yet")
    return None


def is_serving(pod: Pod) -> bool:
    """Return whether a pod is ready and not terminating."""
    return not pod.deleted and pod.ready is not None and pod.ready.status == "True"
