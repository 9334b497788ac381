"""Decide how a workload's series combine into one value: partitions add up, and copies and totals do not."""

import re
from collections import Counter
from collections.abc import Sequence
from itertools import combinations
from typing import Final, Literal

from msgspec.structs import replace

from controller.metrics.prometheus.promql.selectors import Matcher, format_matchers
from controller.tools.resolver.model import (
    Doubt,
    DoubtKind,
    Plan,
    Selection,
    Series,
    TargetType,
    WorkloadFacts,
    get_shared_labels,
    group_by,
    list_labels,
    list_values,
    list_varying,
    match_any,
)
from controller.tools.resolver.ownership import (
    NAMESPACE_LABEL,
    REPLICA_LABEL,
    VOLATILE_LABEL,
    check_origin,
    get_host,
    get_scraped_namespace,
)
from controller.tools.resolver.samples import (
    SeriesType,
    compare,
    count_same_events,
    measure_interval_s,
    measure_level,
    measure_longest_interval_s,
)

_AVERAGE_NAME: Final = re.compile(
    r"(?:^|[_:])(util\w*|ratio|percent\w*|perc|pct|avg|average|mean|median|latency|duration|age|quantile|p\d\d+|"
    r"per_(pod|replica)|seconds$|ms$|milliseconds$)(?:$|[_:\d])",
    re.IGNORECASE,
)
_STATISTIC: Final = re.compile(r"_(avg|average|mean|median)$", re.IGNORECASE)
UNSHARED_NAME: Final = re.compile(r"latency|duration|response_?time|memory|heap|(^|_)age(_|$)", re.IGNORECASE)
"""Metrics that usually do not fall when pods are added."""

UNSHARED_WARNING: Final = "this kind of metric often does not fall with more pods, so the HPA may run to --max"
QUEUE_NAME: Final = re.compile(r"queue|topic|consumer_?group|subscription|backlog|(^|_)lag(_|$)")
_WORK_NAME: Final = re.compile(r"pending|waiting|message|jobs|tasks|items|depth|length|key_size")
_TRAFFIC_NAME: Final = re.compile(r"request|connection|session|flight|response|(^|_)rq(_|$)")
"""The series of proxies. Each replica of a proxy sees only its own share."""

_CLUSTER_LABEL: Final = re.compile(r"(k8s_|kube_|kubernetes_)?cluster(_name|_id)?|(deployment_)?env(ironment)?")
_TENANT_LABEL: Final = re.compile(r"(^|_)(vhost|db|database|datname|tenant|account)(_name|_id)?$")
"""Labels that divide a shared server, so that two of its users can have a queue of the same name."""

_PART_LABEL: Final = re.compile(
    r"(^|[_.])(partition|shard|code|status|method|verb|path|route|handler|uri|protocol|flags|outcome|result)([_.]|$)"
)
"""Labels that divide one thing into parts. Any other label may tell different things apart, such as two queues."""

QUEUE_PART_LABEL: Final = re.compile(r"(partition|shard|topic|queue)(_id|_name)?")
_STATE_LABEL: Final = re.compile(r"(^|_)(state|status|type|mode|phase|kind|area|stat)$")
_RECEIVER: Final = (Matcher("reporter", "=", "destination"), Matcher("direction", "=", "inbound"))
"""Istio and Linkerd report each request on both sides."""

_ADDRESS: Final = re.compile(r"\d+\.\d+\.\d+\.\d+")
_MONITORING_PATH: Final = re.compile(
    r"(/[-\w]+)*/(_?(healthz?|healthy|health-?check|readyz?|livez?|liveness|readiness|metrics|prometheus))/?"
    r"|grpc\.health\.v1\.Health"
)
_PROBE_RATE_MAX_PER_S: Final = 2
"""A path with more requests per pod has real clients."""

_TOTAL_TOLERANCE: Final = 0.15
_GROUPS_MAX: Final = 50

_Verdict = Literal["copy", "part", "idle", "unknown", "conflict"]


def combine(selection: Selection, kind: SeriesType, workload: WorkloadFacts, ups: Sequence[Series]) -> Plan:
    """Narrow a selection until its series can be added up, and return the plan without its scrape targets.

    Args:
        selection: The result of `select_series`. It gets a doubt wherever the data allows several readings.
        kind: The type of its series.
        workload: The workload.
        ups: The `up` series of the selected jobs, for the scrape interval of a new series.
    """
    is_counter = bool(kind.is_counter)
    _keep_one_cluster(selection, workload)
    _drop_second_measurements(selection, is_counter=is_counter)
    check_origin(selection, workload)

    interval_s = measure_longest_interval_s(selection.series) or measure_interval_s(ups)
    is_certain = kind.is_certain and kind.is_counter is not None
    is_average = not is_counter and (is_named_average(selection) or "quantile" in list_labels(selection.series))
    plan = Plan(selection, is_counter, interval_s, is_certain, is_average)
    name = selection.given.name
    _check_dimensions(selection, is_counter=is_counter)
    _check_owner(plan, workload)
    _pin_identity(selection)
    if not interval_s:
        problem = f"{name} has only one sample so far; try again after the next scrape"
        selection.doubts.append(Doubt(DoubtKind.SERIES, problem))
    _drop_probes(plan, workload)

    _check_repeated_events(plan)
    plan = replace(plan, copy_labels=_find_copy_labels(plan))
    plan = replace(plan, is_queue=_is_queue(plan))
    _check_shared_gauge(plan)
    if kind.is_counter is None:
        selection.doubts.append(Doubt(DoubtKind.TYPE, f"{name} may be a counter or a gauge: {kind.reason}"))
    _describe(plan, kind)
    return plan


def is_named_average(selection: Selection) -> bool:
    """Return whether the name shows a value that is no total. The average length of a shared queue is still a total."""
    name = selection.given.name
    is_queue = not selection.owner_label and _names_queue(selection)
    return bool(_AVERAGE_NAME.search(_STATISTIC.sub("", name) if is_queue else name))


def infer_target_type(plan: Plan) -> TargetType | None:
    """Return the target type for the single value of a plan, or None if it may be a total or a value per pod."""
    selection = plan.selection
    if plan.is_average:
        return "Value"
    name = selection.given.name
    counts_work = _names_queue(selection) or _WORK_NAME.search(name) or _TRAFFIC_NAME.search(name)
    if plan.is_counter or selection.owner_label or counts_work:
        return "AverageValue"
    return None


def list_parts(plan: Plan) -> list[str]:
    """Return the labels over which a plan adds up the series of one pod, or the series without pods."""
    selection = plan.selection
    groups = group_by(selection.series, [selection.owner_label])
    return sorted({label for group in groups for label in list_varying(group)} - set(plan.copy_labels))


def list_queue_parts(plan: Plan) -> list[str]:
    """Return the labels that are known to tell a queue's parts apart. Any other label may change in a failover."""
    selection = plan.selection
    operators = {item.label: item.operator for item in selection.selector.matchers}
    open_labels = [label for label in selection.dimensions if operators.get(label) != "="]

    def may_get_parts(label: str) -> bool:
        is_listed = label in operators and not VOLATILE_LABEL.search(label)
        divides_events = plan.is_counter and _PART_LABEL.search(label)
        return bool(is_listed or divides_events or QUEUE_PART_LABEL.fullmatch(label))

    parts = list(filter(may_get_parts, open_labels))
    open_labels.sort(key=lambda label: bool(VOLATILE_LABEL.search(label)))
    for label in (*open_labels, "instance", *list_parts(plan)):
        separates_more = len(group_by(selection.series, [*parts, label])) > len(group_by(selection.series, parts))
        if separates_more and label not in plan.copy_labels:
            parts.append(label)
    return parts


def is_sampled_load(plan: Plan) -> bool:
    """Return whether each scrape sees the load of one moment, such as the requests in flight, and needs averaging."""
    selection = plan.selection
    if plan.is_counter or plan.is_queue or selection.is_recorded:
        return False
    return bool(selection.owner_label) or _reports_traffic(selection)


def _names_queue(selection: Selection) -> bool:
    """Return whether the series name or one of the exporter's labels refers to a queue."""
    return any(map(QUEUE_NAME.search, (selection.given.name, *selection.dimensions)))


def _keep_one_cluster(selection: Selection, workload: WorkloadFacts) -> None:
    """Several clusters have the same namespaces and workloads. Only a pod's address tells which one is meant."""
    for label in list_varying(selection.series):
        if not _CLUSTER_LABEL.fullmatch(label) or selection.given.mentions(label):
            continue
        values = list_values((item for item in selection.series if get_host(item) in workload.addresses), label)
        if len(values) == 1:
            selection.keep(Matcher(label, "=", values[0]))
        else:
            selection.doubt_label(label, f"the series come from several values of {label}")
        selection.doubled.append(f"series of another {label}")


def _drop_second_measurements(selection: Selection, *, is_counter: bool) -> None:
    """Exclude totals that are listed beside their parts, and the caller's report of a request."""

    def keep(matcher: Matcher, excluded: str) -> None:
        selection.keep(matcher)
        selection.doubled.append(f"{excluded}, which {format_matchers([matcher])} excludes")

    for matcher in _RECEIVER:
        values = list_values(selection.series, matcher.label)
        if len(values) > 1 and matcher.value in values:
            keep(matcher, "the other side's report of each request")
    for label in selection.dimensions:
        for value in list_values(selection.series, label):
            if _is_total_of_parts(selection.series, label, value, is_counter=is_counter):
                keep(Matcher(label, "!=", value), "a total beside its parts")


def _is_total_of_parts(series: Sequence[Series], label: str, value: str, *, is_counter: bool) -> bool:
    """Return whether the series with this value of a label are the sum of the others."""
    if value.strip("_").lower() not in ("", "total", "all"):
        return False
    totals = [item for item in series if item.get(label) == value]
    parts = [item for item in series if item.get(label) != value]
    # cAdvisor lists the pause container without a name too, so its sums differ.
    if not totals or set(list_values(parts, label)) <= {"POD"}:
        return False
    if value or label == "container":
        return True
    total = measure_level(totals, is_counter=is_counter)
    difference = total - measure_level(parts, is_counter=is_counter)
    return total != 0 and abs(difference) <= _TOTAL_TOLERANCE * abs(total)


def _check_dimensions(selection: Selection, *, is_counter: bool) -> None:
    """Add a doubt if a label separates series that are not parts of one load."""
    for label in list_varying(selection.series):
        if selection.given.mentions(label) or label == selection.name_label:
            continue
        if label in ("le", "quantile"):
            count = re.sub("(_bucket)?$", "_count", selection.given.name, count=1)
            selection.doubt_label(label, f"the series of a distribution do not add up ({count} counts its events)")

        problem = f"the label {label} has several values, which may measure different things"
        if label in selection.dimensions and _holds_states(selection, label, is_counter=is_counter):
            selection.doubt_label(label, problem, may_add_up=True)
        tells_things_apart = label in selection.dimensions or NAMESPACE_LABEL.search(label)
        if tells_things_apart and not _holds_parts(selection, label, is_counter=is_counter):
            selection.doubt_label(label, problem, may_add_up=True)


def _holds_states(selection: Selection, label: str, *, is_counter: bool) -> bool:
    """Return whether a label separates states, such as busy and idle, whose sum is the capacity."""
    return "idle" in list_values(selection.series, label) or (not is_counter and bool(_STATE_LABEL.search(label)))


def _holds_parts(selection: Selection, label: str, *, is_counter: bool) -> bool:
    """Return whether all values of a label belong to the workload's load."""
    if selection.owner_label or _PART_LABEL.search(label):
        return True
    if label == "topic":
        return any("group" in matcher.label for matcher in selection.selector.matchers)
    # A job with the workload's name may export many things. A proxy's `service` can look like a target label.
    is_named_by_exporter = selection.name_label == "service" or selection.name_label not in selection.target_labels
    return is_counter and bool(selection.name_label) and is_named_by_exporter


def _check_owner(plan: Plan, workload: WorkloadFacts) -> None:
    """Add a doubt if nothing links the series to the workload, and they look like another workload's own."""
    selection = plan.selection
    series = selection.series
    if selection.owner_label or selection.name_label or selection.given.matchers:
        return
    subjects = [label for label in selection.dimensions if not _PART_LABEL.search(label)]
    is_queue = any(map(QUEUE_NAME.search, (selection.given.name, *subjects)))
    is_reported_by_each_pod = any(len(list_values(series, label)) > 1 for label in ("instance", "pod"))
    is_elsewhere = get_scraped_namespace(series[0]) not in ("", workload.namespace)
    has_pod_label = any("pod" in name for name in list_labels(series))
    # Only the name tells the load of a single pod from the backlog that an exporter reports.
    is_pod_traffic = has_pod_label and _reports_traffic(selection) and not _WORK_NAME.search(selection.given.name)
    looks_foreign = is_reported_by_each_pod or is_elsewhere or is_pod_traffic
    if plan.is_counter or (looks_foreign and not is_queue):
        label = subjects[0] if subjects else "job"
        problem = "no label names the workload or its pods, so these may be another workload's series"
        is_from_pods = has_pod_label and not is_queue
        selection.doubt_label(label, problem, kind=DoubtKind.OTHER_WORKLOAD if is_from_pods else DoubtKind.SERIES)


def _pin_identity(selection: Selection) -> None:
    """Fix the labels that identify an external series, so that a queue or exporter added later does not count."""
    if selection.owner_label:
        return
    is_chosen = bool(selection.name_label or selection.given.matchers)
    for label, value in get_shared_labels(selection.series).items():
        is_subject = not (is_chosen or label in selection.target_labels or _PART_LABEL.search(label))
        is_place = label in ("job", "namespace") or _CLUSTER_LABEL.fullmatch(label)
        is_tenant = not selection.name_label and _TENANT_LABEL.search(label)
        is_volatile = VOLATILE_LABEL.search(label) and not is_tenant
        can_change = is_volatile or _ADDRESS.search(value)
        if (is_place or is_subject or is_tenant) and not can_change and not selection.selector.mentions(label):
            selection.keep(Matcher(label, "=", value))
    if not selection.name_label:
        selection.evidence.append("no label names the workload or its pods, so the series give one value")


def _drop_probes(plan: Plan, workload: WorkloadFacts) -> None:
    """Leave out the requests of probes and scrapes, which every new pod brings with it."""
    selection = plan.selection
    counts_requests = plan.is_counter and re.search("request|response|http|grpc", selection.given.name)
    if not selection.owner_label or not counts_requests:
        return
    pod_count = len(list_values(selection.series, selection.owner_label))
    has_paths = False
    excluded: list[str] = []
    for label in selection.dimensions:
        has_paths |= any(value.startswith("/") for value in list_values(selection.series, label))
        paths = [
            group[0].get(label)
            for group in group_by(selection.series, [label])
            if _MONITORING_PATH.fullmatch(group[0].get(label)) or _is_probe_only(group[0].get(label), workload)
            if measure_level(group, is_counter=True) <= _PROBE_RATE_MAX_PER_S * pod_count
        ]
        if paths and not selection.given.mentions(label):
            matcher = match_any(label, paths)
            selection.probe_matchers.append(matcher._replace(operator="!=" if matcher.operator == "=" else "!~"))
            excluded += paths

    if excluded:
        selection.evidence.append(f"left out: probes and scrapes ({', '.join(sorted(excluded))})")
    counted = {value for label in selection.dimensions for value in list_values(selection.series, label)}
    for path, rate_per_s in workload.probes.items():
        if path not in excluded and (path in counted or not has_paths):
            selection.probe_rate_per_s += rate_per_s


def _is_probe_only(path: str, workload: WorkloadFacts) -> bool:
    """Return whether a probe uses a path that clients do not. Many probes simply request `/` or a login page."""
    return path in workload.probes and bool(re.search("health|ready|live|ping|status|probe|^/up$", path))


def _check_repeated_events(plan: Plan) -> None:
    """Add a doubt if the counters of one process count the same events, as each handler of a chain does."""
    selection = plan.selection
    if not plan.is_counter:
        return
    for label in selection.dimensions:
        if selection.given.mentions(label):
            continue
        others = [other for other in list_labels(selection.series) if other != label]
        rising = [item for item in selection.series if item.value > item.samples[0][1]]
        for group in group_by(rising, others)[:_GROUPS_MAX]:
            pairs = combinations(group[:_GROUPS_MAX], 2)
            same = [item for pair in pairs if count_same_events(*pair) for item in pair]
            # Two probes with the same period are equal too, but they are not the load.
            level = measure_level(same[:1], is_counter=True)
            if not same or level < max(measure_level([item], is_counter=True) for item in group):
                continue
            if _is_monitoring(same[0]):
                continue
            problem = f"series that differ in {label} are equal at every scrape, so they seem to count the same events"
            selection.doubt_label(label, problem, same, kind=DoubtKind.REPEATED_EVENTS)
            break


def _is_monitoring(series: Series) -> bool:
    return any(map(_MONITORING_PATH.fullmatch, series.labels.values()))


def _find_copy_labels(plan: Plan) -> tuple[str, ...]:
    """Return the labels in which copies differ. Copies are series that differ only in how they were scraped."""
    selection = plan.selection
    copy_labels: set[str] = set()
    doubtful: set[str] = set()
    across: set[str] = set()
    verdicts: Counter[_Verdict] = Counter()
    groups = group_by(selection.series, (selection.owner_label, *selection.dimensions))
    for group in [group for group in groups if len(group) > 1][:_GROUPS_MAX]:
        endpoints = _group_by_endpoint(group)
        for first, *others in endpoints:
            is_different = any(compare(first, item, is_counter=plan.is_counter) == "different" for item in others)
            labels = doubtful if is_different else copy_labels
            labels.update(list_varying([first, *others]))
        first, *others = (endpoint[0] for endpoint in endpoints)
        for other in others:
            verdicts[_judge_endpoints(first, other, plan)] += 1
            across.update(list_varying([first, other]))

    are_copies = verdicts["copy"] and not verdicts["part"] and not verdicts["conflict"]
    are_parts = 2 * verdicts["part"] > verdicts.total() - verdicts["idle"]
    if are_copies:
        copy_labels |= across
    elif not are_parts:
        doubtful |= across
    if doubtful:
        problem = f"series that differ only in {', '.join(sorted(doubtful))} may be copies or may add up"
        selection.doubts.append(Doubt(DoubtKind.COPIES, problem, labels=tuple(sorted(doubtful))))
    return tuple(sorted(copy_labels))


def _group_by_endpoint(series: Sequence[Series]) -> list[list[Series]]:
    if series[0].get("instance"):
        return group_by(series, ["instance"])
    # Without an instance, only a second Prometheus is known to scrape the same endpoint.
    return group_by(series, [label for label in list_labels(series) if not REPLICA_LABEL.search(label)])


def _judge_endpoints(one: Series, other: Series, plan: Plan) -> _Verdict:
    """Tell how two series of different endpoints relate."""
    likeness = compare(one, other, is_counter=plan.is_counter)
    is_same_job = one.get("job") == other.get("job")
    if plan.selection.owner_label:
        if get_host(one) == get_host(other):  # Two processes of the pod.
            return "part" if is_same_job or likeness == "different" else "unknown"
        if likeness == "different":  # A pod has one address and one node.
            return "conflict"
        return "copy" if likeness == "same" or not is_same_job else "unknown"
    if likeness == "different":
        return "part"
    if _reports_traffic(plan.selection) and plan.is_counter and is_same_job and plan.selection.name_label:
        return "part"  # Evenly loaded proxies.
    if not any(value for item in (one, other) for _, value in item.samples):
        return "idle"
    # Two servers can be in step as well. Copies also describe something outside of their exporters.
    return "copy" if likeness == "same" and _names_queue(plan.selection) else "unknown"


def _reports_traffic(selection: Selection) -> bool:
    return bool(_TRAFFIC_NAME.search(selection.given.name)) and not _names_queue(selection)


def _is_queue(plan: Plan) -> bool:
    """Return whether the series describe something outside their exporter, which a second pod would report again."""
    selection = plan.selection
    if selection.owner_label or plan.is_average or _reports_traffic(selection):
        return False
    if not plan.is_counter:
        return True
    if not _names_queue(selection):
        return False

    # A producer counts its own messages, whereas a broker's exporter repeats the broker's count.
    groups = group_by(selection.series, selection.dimensions)
    has_several_targets = any(len(list_values(group, "instance")) > 1 for group in groups)
    if not has_several_targets and selection.series[0].get("instance"):
        problem = f"a second pod with {selection.given.name} may repeat its count or may have its own share"
        selection.doubts.append(Doubt(DoubtKind.FUTURE_COPIES, problem))
    return "instance" in plan.copy_labels


def _check_shared_gauge(plan: Plan) -> None:
    """Add a doubt if all pods may report the length of one shared queue."""
    selection = plan.selection
    owner = selection.owner_label
    if plan.is_counter or not owner:
        return
    pairs = [
        (group[0], item)
        for group in group_by(selection.series, selection.dimensions)[:_GROUPS_MAX]
        for item in group[1:4]
        if item.get(owner) != group[0].get(owner)
    ]
    has_own_parts = not pairs and len(list_values(selection.series, owner)) > 1
    likenesses = {compare(*pair, is_counter=False) for pair in pairs}
    is_work_in_step = likenesses == {"same"} and bool(_WORK_NAME.search(selection.given.name))
    if has_own_parts or "different" in likenesses or not (is_work_in_step or _names_queue(selection)):
        return

    problem = "the pods may all report one shared queue, whose length does not fall as pods are added"
    has_queue_label = any(map(QUEUE_NAME.search, selection.dimensions))
    selection.doubts.append(Doubt(DoubtKind.SHARED_QUEUE, problem, is_slight=not (pairs or has_queue_label)))


def _describe(plan: Plan, kind: SeriesType) -> None:
    selection = plan.selection
    evidence = selection.evidence
    name = selection.given.name
    type_name = "counter" if plan.is_counter else "gauge"
    evidence.append(f"{name} is a {type_name} ({kind.reason}), with a sample every {plan.interval_s}s")
    if parts := list_parts(plan):
        evidence.append(f"series that differ in {', '.join(parts)} are {'averaged' if plan.is_average else 'added up'}")
    if plan.copy_labels:
        evidence.append(f"series that differ only in {', '.join(plan.copy_labels)} are copies, and count once")
    elif plan.is_queue and "instance" not in list_queue_parts(plan):
        evidence.append(
            "assumed: a second pod of the exporter would repeat this value, so only the larger counts; "
            "if each pod would have its own share, use --query with sum()"
        )
    if is_sampled_load(plan):
        evidence.append("it is averaged over four samples, so that one high sample adds no pods")
    evidence += (f"left out: {reason}" for reason in selection.doubled)

    if not kind.is_certain:
        selection.warnings.append(f"{name} is assumed to be a gauge; if it is a counter, use --query with rate()")
    if name.endswith("requests_waiting"):
        selection.warnings.append(
            "waiting requests are 0 until a server is saturated; use --query to add the running ones"
        )
    if not plan.is_counter and UNSHARED_NAME.search(name):
        selection.warnings.append(UNSHARED_WARNING)
