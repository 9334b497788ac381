"""Find the scrape targets behind a selection, and decide whether an absent series means that there is no load."""

import os
import re
from collections.abc import Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from controller.metrics.prometheus.promql.selectors import Matcher
from controller.tools.resolver.model import (
    Doubt,
    DoubtKind,
    HealthSeries,
    Plan,
    ScrapeTargets,
    Selection,
    Series,
    UnresolvedError,
    escape,
    get_shared_labels,
    list_values,
    match_any,
    matches,
)
from controller.tools.resolver.ownership import VOLATILE_LABEL, get_scraped_namespace_label
from controller.tools.resolver.samples import has_gap, has_own_timestamps, measure_longest_interval_s

HEALTH_NAMES: Final = ".+_(up|last_scrape_error)"
"""The names under which exporters report whether they could read their backend."""

_APP_LABELS: Final = ("service", "kubernetes_name", "app_kubernetes_io_name", "app", "name")
"""Target labels that tell the programs of a shared job apart, as with scraping by annotation."""

_POD_LABELS: Final = ("pod", "kubernetes_pod_name")
_GENERATED_SUFFIX: Final = re.compile(r"(-[4-9bcdf]{6,10})?-[a-z0-9]{5}$|-[0-9]+$")
_DELAY_MAX_S: Final = 270
"""Prometheus looks back five minutes."""


def is_liveness(name: str) -> bool:
    """Return whether a series says that a target is scraped, or that it can read its backend."""
    return name == "up" or bool(re.fullmatch(HEALTH_NAMES, name))


def add_targets(plan: Plan, ups: Sequence[Series], health: Mapping[str, Sequence[Series]]) -> Plan:
    """Return a plan with its scrape targets. A total also gets their matchers.

    Args:
        plan: The plan so far.
        ups: The `up` series of the selected jobs. Those of the selected instances need their recent samples.
        health: The series of those jobs whose names match `HEALTH_NAMES`, by name.
    """
    selection = plan.selection
    sources = {item.source for item in selection.series}
    own = [up for up in ups if up.source in sources]
    if not own:
        return plan

    if all(has_own_timestamps(selection.series, up) for up in own):
        _check_delay(selection, own)
        interval_s = max(plan.interval_s, measure_longest_interval_s(selection.series))
        plan = replace(plan, has_own_timestamps=True, interval_s=interval_s)
        if not plan.is_counter and not selection.pod_label:  # The hold counts only scrapes.
            plan = replace(plan, interval_s=measure_longest_interval_s(own) or interval_s)

    targets = _find_targets(plan, own, ups)
    return replace(plan, targets=replace(targets, health=_find_health(selection.given.name, own, health)))


def _check_delay(selection: Selection, own: Sequence[Series]) -> None:
    scraped_s = max(up.samples[-1][0] for up in own)
    delay_s = scraped_s - max(item.samples[-1][0] for item in selection.series)
    if delay_s > _DELAY_MAX_S:
        problem = (
            f"the exporter dates its samples {delay_s / 60:.0f} minutes back, so a query soon finds none; "
            "turn its timestamps off, or use --query with an offset"
        )
        selection.doubts.append(Doubt(DoubtKind.SERIES, problem))


def _find_targets(plan: Plan, own: Sequence[Series], ups: Sequence[Series]) -> ScrapeTargets:
    """Return the targets, with matchers that also fit the exporter's future pods."""
    selection = plan.selection
    shared = get_shared_labels(own)
    matchers = [match_any("job", list_values(own, "job"))]
    if label := get_scraped_namespace_label(shared):
        matchers.append(Matcher(label, "=", shared[label]))
    matchers += (
        item for item in selection.matchers if item.label in shared and all(matches(item, up.labels) for up in own)
    )
    are_pods = selection.pod_label in selection.target_labels and all(up.get(selection.pod_label) for up in own)
    if are_pods and selection.pod_matcher:
        matchers.append(selection.pod_matcher)
    elif not selection.owner_label:
        matchers += _identify_program(shared, own)

    places = [match_any(label, list_values(own, label)) for label in plan.namespace_labels]
    found = [up for up in ups if up in own or all(matches(item, up.labels) for item in (*matchers, *places))]
    for label, value in shared.items():
        narrower = [up for up in found if up.get(label) == value]
        if len(narrower) < len(found) and not VOLATILE_LABEL.search(label):
            matchers.append(Matcher(label, "=", value))
            found = narrower

    if not selection.owner_label:
        _pin_exporter(selection, matchers)
    # Targets without Kubernetes labels may be different programs.
    is_one_program = bool(selection.owner_label) or any(label in shared for label in _APP_LABELS)
    is_one_program |= any(own[0].get(label) for label in _POD_LABELS)
    is_exclusive = is_one_program or len(found) == len(own)
    return ScrapeTargets(tuple(dict.fromkeys(matchers)), tuple(found), is_exclusive, are_pods)


def _identify_program(shared: Mapping[str, str], own: Sequence[Series]) -> list[Matcher]:
    """Return the matcher that separates an exporter from the other programs of its job, unless the job is its own."""
    job = shared.get("job", "")
    for label in _APP_LABELS:
        if label in shared:
            return [] if job.endswith(shared[label]) else [Matcher(label, "=", shared[label])]
    for label in _POD_LABELS:
        stems = {_GENERATED_SUFFIX.sub("", up.get(label)) for up in own}
        stem = os.path.commonprefix(sorted(stems)).rstrip("-")  # noqa: RUF071  # These are names, not paths.
        is_generated = stems.isdisjoint(list_values(own, label))
        if stem and is_generated and not job.endswith(stem):
            return [Matcher(label, "=~", f"{escape(stem)}-.+")]
    return []


def _pin_exporter(selection: Selection, matchers: Sequence[Matcher]) -> None:
    """Restrict a total to the targets of its hold, so that a neighbor that exports the same name does not count."""
    for matcher in matchers:
        is_satisfied = all(matches(matcher, item.labels) for item in selection.series)
        if is_satisfied and not selection.selector.mentions(matcher.label):
            selection.keep(matcher)


def _find_health(name: str, own: Sequence[Series], health: Mapping[str, Sequence[Series]]) -> tuple[HealthSeries, ...]:
    """Return the series with which all the exporters report on their backend."""
    sources = {up.source for up in own}
    target_labels = {label for up in own for label in up.labels}
    found = []
    for health_name, series in sorted(health.items()):
        reported = [item for item in series if item.source in sources]
        if {item.source for item in reported} != sources or health_name == name:
            continue
        if not health_name.endswith("_up"):
            # Some exporters always report an error for a collector that the metric does not need.
            if not any(item.value for item in reported):
                found.append(HealthSeries(health_name, 0))
            continue
        # A series with labels of its own, such as `haproxy_server_up`, describes one of many things.
        is_single = all(item.labels.keys() <= target_labels for item in reported)
        if is_single or health_name.removesuffix("_up") == name.partition("_")[0]:
            found.append(HealthSeries(health_name, 1))
    return tuple(found)


def decide_zero(plan: Plan, is_absent_zero: bool | None) -> Plan:  # noqa: FBT001
    """Decide whether an absent series reads as 0, unless the user said so. Raise UnresolvedError if it cannot."""
    selection = plan.selection
    if is_absent_zero is None:
        is_absent_zero = _infer_zero(plan)
    elif is_absent_zero and not plan.can_show_idle:
        if selection.pod_label:
            problem = "no `up` series lists the pods, so a query cannot give a pod without a series the value 0"
            raise UnresolvedError(problem, [("--absent-as-zero=false",)])
        selection.warnings.append("an absent series reads as 0 even while monitoring fails, because it has no `up`")
    if is_absent_zero and plan.targets is not None:
        source = "a pod" if selection.owner_label else "an exporter"
        selection.evidence.append(
            f"assumed: {source} that is scraped without this series has no load; if not, pass --absent-as-zero false"
        )
    return replace(plan, is_absent_zero=is_absent_zero)


def _infer_zero(plan: Plan) -> bool:
    selection = plan.selection
    targets = plan.targets if plan.can_show_idle else None
    ups = plan.sources if targets and not plan.has_own_timestamps else []
    was_absent = any(has_gap(selection.series, up) for up in ups)
    if selection.owner_label and not plan.is_counter:
        if was_absent:
            selection.warnings.append(
                f"{selection.given.name} is sometimes absent; that is not read as 0, because a silent pod may be "
                "saturated; add --cpu as a second metric, or pass --absent-as-zero=true if it means idle"
            )
        return False

    # A counter with labels does not exist until its first event, and many exporters omit an empty queue.
    can_be_absent = was_absent or bool(selection.dimensions)
    # A sum needs no zero for idle pods, and a counter that no pod has may have been renamed.
    is_sum_of_pods = bool(selection.owner_label) and not selection.pod_label
    needs_zero = can_be_absent and not is_sum_of_pods
    if plan.is_average or not needs_zero or plan.has_own_timestamps:
        return False
    if targets is None or not targets.is_exclusive:
        if not selection.pod_label:
            selection.warnings.append(
                "an absent series is not read as 0, because no `up` series shows that its exporter runs"
            )
        return False
    if plan.is_counter or was_absent or targets.health:
        return True

    # An exporter that lost its backend may omit every series, and this one has no series that would show that.
    reports_empty = any(value == 0 for item in selection.series for _, value in item.samples)
    if not reports_empty:
        selection.warnings.append(
            "this exporter does not report on its backend, so losing the backend would read as 0 too; "
            "pass --absent-as-zero=false if it exports an empty queue as 0"
        )
    return not reports_empty
