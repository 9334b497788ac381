"""Decide how a workload's series combine into one value: partitions add up, and copies and totals do not."""

import re
from collections import Counter
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from controller.algorithm.replica_calculator.pods import get_ready_pods_count
from controller.metrics.prometheus.promql.selectors import Matcher, format_matchers
from controller.tools.resolver.definition import render_total
from controller.tools.resolver.model import (
    Plan,
    Selection,
    Series,
    UnresolvedError,
    Workload,
    get_shared_labels,
    group_by,
    list_labels,
    list_values,
    list_varying,
    match_any,
    matches,
)
from controller.tools.resolver.ownership import NAMESPACE_LABEL, REPLICA_LABEL, VOLATILE_LABEL
from controller.tools.resolver.samples import (
    SCRAPES_PER_WINDOW,
    SeriesType,
    compare,
    has_gap,
    has_own_timestamps,
    measure_age_s,
    measure_interval_s,
    measure_level,
)

_AVERAGE_NAME: Final = re.compile(
    r"(?:^|[_:])(util\w*|ratio|percent\w*|perc|pct|avg|average|mean|median|latency|duration|age|quantile|p\d\d+|"
    r"per_(pod|replica)|seconds$|ms$|milliseconds$)(?:$|[_:\d])",
    re.IGNORECASE,
)
_STATISTIC: Final = re.compile(r"_(avg|average|mean|median)$", re.IGNORECASE)
UNSHARED_NAME: Final = re.compile(r"latency|duration|response_?time|memory|heap|(^|_)age(_|$)", re.IGNORECASE)
"""Metrics that usually do not fall when pods are added."""

_CLUSTER_LABEL: Final = re.compile(r"(k8s_|kube_|kubernetes_)?cluster(_name|_id)?|(deployment_)?env(ironment)?")
_PART_LABEL: Final = re.compile(
    r"(^|_)(partition|shard|code|status|method|verb|path|route|handler|uri|protocol|flags|outcome|result)(_|$)"
)
"""Labels that divide one thing into parts. Any other label may tell different things apart, such as two queues."""

_STATE_LABEL: Final = re.compile(r"(^|_)(state|status|type|mode|phase|kind|area|stat)$")
QUEUE_NAME: Final = re.compile(r"queue|topic|consumer_?group|subscription|backlog|(^|_)lag(_|$)")
_RECEIVER: Final = (Matcher("reporter", "=", "destination"), Matcher("direction", "=", "inbound"))
"""Istio and Linkerd report each request on both sides."""

_TOTAL_TOLERANCE: Final = 0.15
_GROUPS_MAX: Final = 50
_DELAY_MAX_S: Final = 270
"""Prometheus looks back five minutes."""


def combine(selection: Selection, kind: SeriesType, workload: Workload, targets: Sequence[Series]) -> Plan:
    """Narrow a selection until its series can be added up, and return the plan.

    Args:
        selection: The result of `select_series`.
        kind: The type of its series.
        workload: The workload.
        targets: The `up` series of the selected jobs. Those of the selected instances need their recent samples.

    Raises:
        UnresolvedError: The data allows several readings that give different values.
    """
    name = selection.given.name
    is_counter = bool(kind.is_counter)
    _keep_one_cluster(selection, workload)
    _drop_second_measurements(selection, is_counter=is_counter)
    if not selection.is_written:
        _check_dimensions(selection, is_counter=is_counter)
    is_average = not is_counter and (is_named_average(selection) or "quantile" in list_labels(selection.series))
    interval_s = measure_interval_s(selection.series) or measure_interval_s(targets)
    plan = Plan(selection, is_counter, interval_s, kind.is_certain and kind.is_counter is not None, is_average)
    if not selection.is_written:
        _check_owner(plan)
    plan = replace(plan, copy_labels=_find_copy_labels(plan))
    if not selection.is_written:
        if kind.is_counter is None:
            choices = (("--query", render_total(replace(plan, is_counter=flag))) for flag in (True, False))
            raise UnresolvedError(f"{name} may be a counter or a gauge: {kind.reason}; choose a query", choices)
        if is_counter and not interval_s:
            raise UnresolvedError(f"{name} has only one sample so far; try again after the next scrape")
        _pin_identity(selection)
    _check_shared_gauge(plan, workload)
    _describe(plan, kind)
    return plan if selection.is_written or is_average else _add_guard(plan, workload, targets)


def is_named_average(selection: Selection) -> bool:
    """Return whether the name shows a value that is no total. The average length of a shared queue is still a total."""
    name = selection.given.name
    is_queue = not selection.owner_label and _names_queue(selection)
    return bool(_AVERAGE_NAME.search(_STATISTIC.sub("", name) if is_queue else name))


def list_parts(plan: Plan) -> list[str]:
    """Return the labels over which a plan adds up the series of one pod, or the series without pods."""
    selection = plan.selection
    groups = group_by(selection.series, [selection.owner_label])
    return sorted({label for group in groups for label in list_varying(group)} - set(plan.copy_labels))


def _list_dimensions(selection: Selection) -> list[str]:
    """Return the exporter's own labels."""
    known = {*selection.target_labels, selection.owner_label}
    return [label for label in list_labels(selection.series) if label not in known]


def _names_queue(selection: Selection) -> bool:
    """Return whether the series name or one of the exporter's labels refers to a queue."""
    return any(map(QUEUE_NAME.search, (selection.given.name, *_list_dimensions(selection))))


def _keep_one_cluster(selection: Selection, workload: Workload) -> None:
    """Several clusters have the same namespaces and workloads. Only a pod's address tells which one is meant."""
    for label in list_varying(selection.series):
        if _CLUSTER_LABEL.fullmatch(label) and not selection.given.mentions(label):
            own = [item for item in selection.series if _get_host(item) in workload.addresses]
            problem = f"the series come from several values of {label}"
            if len(values := list_values(own, label)) == 1:
                selection.keep(Matcher(label, "=", values[0]))
            elif not selection.is_written:
                raise selection.ask_for(label, problem)
            selection.doubled.append(f"series of another {label}")


def _drop_second_measurements(selection: Selection, *, is_counter: bool) -> None:
    """Exclude totals that are listed beside their parts, and the caller's report of a request."""

    def keep(matcher: Matcher, excluded: str) -> None:
        selection.keep(matcher)
        selection.doubled.append(f"{excluded}, which {format_matchers([matcher])} excludes")

    for matcher in _RECEIVER:
        if matcher.label in list_varying(selection.series) and matcher.value in list_values(
            selection.series, matcher.label
        ):
            keep(matcher, "the other side's report of each request")
    for label in _list_dimensions(selection):
        for value in list_values(selection.series, label):
            if value.strip("_").lower() not in ("", "total", "all"):
                continue
            totals = [item for item in selection.series if item.get(label) == value]
            parts = [item for item in selection.series if item.get(label) != value]
            total, of_parts = (measure_level(side, is_counter=is_counter) for side in (totals, parts))
            # cAdvisor lists the pause container without a name too, so its sums differ.
            is_total = value or label == "container" or 0 < abs(total) >= abs(total - of_parts) / _TOTAL_TOLERANCE
            if totals and is_total and set(list_values(parts, label)) - {"POD"}:
                keep(Matcher(label, "!=", value), "a total beside its parts")


def _check_dimensions(selection: Selection, *, is_counter: bool) -> None:
    """Ask for a matcher if a label separates series that are not parts of one load."""
    series = selection.series
    is_own = bool(selection.owner_label)
    # A job with the workload's name may export many things. A proxy's `service` can look like a target label.
    is_named = bool(selection.name_label) and selection.name_label not in selection.target_labels - {"service"}
    chosen = [matcher.label for matcher in selection.selector.matchers]
    dimensions = _list_dimensions(selection)
    for label in list_varying(series):
        if selection.given.mentions(label) or label == selection.name_label:
            continue
        if label in ("le", "quantile"):
            count = re.sub("(_bucket)?$", "_count", selection.given.name, count=1)
            raise selection.ask_for(label, f"the series of a distribution do not add up ({count} counts its events)")
        is_state = "idle" in list_values(series, label) or (not is_counter and _STATE_LABEL.search(label))
        is_part = is_own or (is_named and is_counter) or bool(_PART_LABEL.search(label))
        is_part = is_part or (label == "topic" and any("group" in item for item in chosen))
        if (label in dimensions and (is_state or not is_part)) or (NAMESPACE_LABEL.search(label) and not is_part):
            problem = f"the label {label} has several values, which may measure different things"
            raise selection.ask_for(label, problem, may_add_up=True)


def _check_owner(plan: Plan) -> None:
    """Ask for a matcher if nothing links the series to the workload, and they look like another workload's own."""
    selection = plan.selection
    series = plan.selection.series
    if selection.owner_label or selection.name_label or selection.given.matchers:
        return
    subjects = [label for label in _list_dimensions(selection) if not _PART_LABEL.search(label)]
    sources = " ".join(item.get(label) for item in series for label in selection.target_labels)
    is_of_pod = any("pod" in label for label in list_labels(series)) and "export" not in sources
    is_shared = any(map(QUEUE_NAME.search, (selection.given.name, *subjects)))
    if plan.is_counter or (not is_shared and (is_of_pod or len(list_values(series, "instance")) > 1)):
        label = next(iter((*subjects, *sorted(selection.target_labels, key=lambda item: item != "job"))), "job")
        raise selection.ask_for(
            label, "no label names the workload or its pods, so these may be another workload's series"
        )


def _pin_identity(selection: Selection) -> None:
    """Fix the labels that identify an external series, so that a queue or exporter added later does not count."""
    if selection.owner_label:
        return
    is_chosen = bool(selection.name_label or selection.given.matchers)
    for label, value in get_shared_labels(selection.series).items():
        is_subject = not (is_chosen or label in selection.target_labels or _PART_LABEL.search(label))
        is_place = _CLUSTER_LABEL.fullmatch(label) or (label in ("job", "namespace") and not selection.namespace_label)
        if (is_place or is_subject) and not VOLATILE_LABEL.search(label) and not selection.selector.mentions(label):
            selection.keep(Matcher(label, "=", value))
    if not selection.name_label:
        selection.evidence.append("no label names the workload or its pods, so it is an External metric")


def _get_host(item: Series) -> str:
    return re.sub(r":\d+$", "", item.get("instance")).strip("[]")


def _find_copy_labels(plan: Plan) -> tuple[str, ...]:
    """Return the labels in which copies differ. Copies are series that differ only in how they were scraped."""
    selection = plan.selection
    copy_labels: set[str] = set()
    doubtful: set[str] = set()
    across: set[str] = set()
    verdicts: Counter[str] = Counter()
    groups = group_by(selection.series, (selection.owner_label, *_list_dimensions(selection)))
    for group in [group for group in groups if len(group) > 1][:_GROUPS_MAX]:
        # Without an instance, only a second Prometheus is known to scrape the same endpoint.
        keys = (
            ["instance"]
            if group[0].get("instance")
            else [key for key in list_labels(group) if not REPLICA_LABEL.search(key)]
        )
        endpoints = group_by(group, keys)
        for first, *others in endpoints:
            is_different = any(compare(first, item, is_counter=plan.is_counter) == "different" for item in others)
            (doubtful if is_different else copy_labels).update(list_varying([first, *others]))
        first, *others = (endpoint[0] for endpoint in endpoints)
        for other in others:
            verdicts[_judge_endpoints(first, other, plan)] += 1
            across.update(list_varying([first, other]))
    if verdicts["copy"] and not verdicts["part"] and not verdicts["conflict"]:
        copy_labels |= across
    elif across and 2 * verdicts["part"] <= verdicts.total() - verdicts["idle"]:
        doubtful |= across
    if doubtful:
        problem = f"series that differ only in {', '.join(sorted(doubtful))} may be copies or may add up"
        if not selection.is_written:
            both = (tuple(sorted(copy_labels | doubtful)), tuple(sorted(copy_labels)))
            choices = (("--query", render_total(replace(plan, copy_labels=labels))) for labels in both)
            raise UnresolvedError(f"{problem}; choose the first query for copies, or the second", choices)
        selection.warnings.append(problem)
    return tuple(sorted(copy_labels))


def _judge_endpoints(one: Series, other: Series, plan: Plan) -> str:
    """Return `copy`, `part`, `idle`, `unknown` or `conflict` for two series of different endpoints."""
    likeness = compare(one, other, is_counter=plan.is_counter)
    is_same_job = one.get("job") == other.get("job")
    if plan.selection.owner_label:
        if _get_host(one) == _get_host(other):  # Two processes of the pod.
            return "part" if is_same_job or likeness == "different" else "unknown"
        if likeness == "different":  # A pod has one address and one node.
            return "conflict"
        return "copy" if likeness == "same" or not is_same_job else "unknown"
    if likeness == "different":
        return "part"
    if not any(value for item in (one, other) for _, value in item.samples):
        return "idle"
    # Two servers can be in step as well. Copies also describe something outside of their exporters.
    return "copy" if likeness == "same" and _names_queue(plan.selection) else "unknown"


def _check_shared_gauge(plan: Plan, workload: Workload) -> None:
    """Ask whether each pod reports its own queue, or all pods report the length of one shared queue."""
    selection = plan.selection
    dimensions = _list_dimensions(selection)
    has_queue_label = any(map(QUEUE_NAME.search, dimensions))
    if plan.is_counter or not selection.owner_label or not _names_queue(selection):
        return
    pairs = [
        (group[0], item)
        for group in group_by(selection.series, dimensions)[:_GROUPS_MAX]
        for item in group[1:4]
        if item.get(selection.owner_label) != group[0].get(selection.owner_label)
    ]
    has_own_parts = not pairs and len(list_values(selection.series, selection.owner_label)) > 1
    if has_own_parts or any(compare(*pair, is_counter=False) == "different" for pair in pairs):
        return
    selection.may_be_shared = True
    problem = "the pods may all report one shared queue, whose length does not fall as pods are added"
    if selection.is_written or not (pairs or has_queue_label):
        selection.warnings.append(problem)
        return
    choices = (("--query", render_total(plan, operation, workload)) for operation in ("max", "sum"))
    raise UnresolvedError(f"{problem}; choose the first query for a shared queue, or the second", choices)


def _describe(plan: Plan, kind: SeriesType) -> None:
    selection = plan.selection
    evidence = selection.evidence
    name = selection.given.name
    if kind.is_counter is not None:
        scraped = f", scraped every {plan.interval_s}s" if plan.interval_s else ""
        evidence.append(f"{name} is a {'counter' if plan.is_counter else 'gauge'} ({kind.reason}){scraped}")
    else:
        selection.type_doubt = kind.reason
    if not kind.is_certain and not selection.is_written:
        selection.warnings.append(f"{name} is assumed to be a gauge; if it is a counter, use --query with rate()")
    if selection.is_written:
        return
    if plan.is_counter and (age_s := measure_age_s(selection.series)) < (SCRAPES_PER_WINDOW - 1) * plan.interval_s - 1:
        evidence.append(f"the series began only {age_s:.0f}s ago, so the rate is still too low")
    if parts := list_parts(plan):
        evidence.append(f"series that differ in {', '.join(parts)} are {'averaged' if plan.is_average else 'added up'}")
    if plan.copy_labels:
        evidence.append(f"series that differ only in {', '.join(plan.copy_labels)} are copies, and count once")
    evidence += (f"left out: {reason}" for reason in selection.doubled)
    if plan.is_average and not selection.pod_label:
        evidence.append("its name shows an average, so it is not divided by the replicas")
    if re.search("requests_waiting$", name):
        selection.warnings.append(
            "waiting requests are 0 until a server is saturated; use --query to add the running ones"
        )
    if not plan.is_counter and UNSHARED_NAME.search(name):
        selection.warnings.append("this kind of metric often does not fall with more pods, so the HPA may run to --max")


def _add_guard(plan: Plan, workload: Workload, targets: Sequence[Series]) -> Plan:
    """Read an absent series as 0 if it can be absent while idle, and `up` can tell that from a dead exporter."""
    selection = plan.selection
    series = plan.selection.series
    label = plan.selection.pod_label
    sources = {(item.get("job"), item.get("instance")) for item in series}
    own = [up for up in targets if (up.get("job"), up.get("instance")) in sources]
    if own and all(has_own_timestamps(series, up) for up in own):  # `up` says nothing about when such samples are due.
        delay_s = max(at_s for up in own for at_s, _ in up.samples) - max(item.samples[-1][0] for item in series)
        if delay_s > _DELAY_MAX_S:
            raise UnresolvedError(
                f"the exporter dates its samples {delay_s / 60:.0f} minutes back, so a query soon finds none; "
                "turn its timestamps off, or use --query with an offset"
            )
        return plan
    # A counter with labels does not exist until its first event.
    can_be_absent = selection.may_be_absent or any(has_gap(series, up) for up in own)
    is_needed = can_be_absent or (plan.is_counter and bool(_list_dimensions(selection)))
    if label:
        pods = {pod.name for pod in workload.pods}
        guard = [match_any("job", list_values(series, "job"))]
        guard += (item for item in selection.matchers if item.label in selection.target_labels)
        guarded = [up for up in targets if up.get(label) in pods and all(matches(item, up.labels) for item in guard)]
        is_valid = bool(guarded) and bool(own) and all(up.get(label) for up in own)
        can_be_absent |= (selection.sampled_from or len(list_values(series, label))) < get_ready_pods_count(
            workload.pods
        )
    else:
        guard, guarded = _find_exporter(selection, own, targets)
        is_valid = bool(guarded)
    if is_valid and (is_needed or can_be_absent):
        return replace(plan, guard=tuple(guard), guard_labels=get_shared_labels(guarded))
    if can_be_absent or (is_needed and any(map(_PART_LABEL.search, _list_dimensions(selection)))):
        selection.warnings.append(
            "an absent series is not read as 0, because no `up` series shows that its exporter runs"
        )
    return plan


def _find_exporter(
    selection: Selection, own: Sequence[Series], targets: Sequence[Series]
) -> tuple[list[Matcher], list[Series]]:
    """Return lasting matchers for the `up` series of an exporter, and those series. There may be none.

    Another target of the same job must not vouch for an exporter that is gone.
    """
    if not own:
        return [], []
    guard = [match_any("job", list_values(own, "job"))]
    guard += (item for item in selection.matchers if item.label in selection.target_labels and item.label != "job")
    found = [up for up in targets if all(matches(item, up.labels) for item in guard)]
    for label, value in get_shared_labels(own).items():
        narrower = [up for up in found if up.get(label) == value]
        if len(narrower) < len(found) and not VOLATILE_LABEL.search(label):
            guard = [*guard, Matcher(label, "=", value)]
            found = narrower
    return guard, found if len(found) == len(own) else []
