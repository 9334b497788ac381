"""Find the series that belong to a workload.

Labels are recognized by their values. A label's name only chooses between labels whose values fit equally well, or
stops a match that would otherwise be accepted.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from controller.metrics.prometheus.promql.patterns import is_allowed_pattern
from controller.metrics.prometheus.promql.selectors import Matcher, format_matchers
from controller.tools.query_shape import MetricSelector
from controller.tools.resolver.model import (
    Doubt,
    DoubtKind,
    Selection,
    Series,
    UnresolvedError,
    WorkloadFacts,
    choose_metric,
    escape,
    group_by,
    list_labels,
    list_values,
    list_varying,
    match_any,
)
from controller.tools.resolver.pod_names import build_pod_name_pattern, match_pods
from controller.tools.resolver.samples import SCRAPES_PER_WINDOW, drop_ended, measure_interval_s

INFO: Final = "target_info"
"""The series in which OpenTelemetry stores the pod and namespace of a `job` and `instance`."""

NAMESPACE_LABEL: Final = re.compile(r"namespace|(^|_)ns$", re.IGNORECASE)
USUAL_NAMESPACE_LABELS: Final = ("namespace", "kubernetes_namespace", "k8s_namespace_name", "k8s.namespace.name")
REPLICA_LABEL: Final = re.compile(r"(^|_)replica_*$|^prometheus$")
VOLATILE_LABEL: Final = re.compile(
    r"pod|^instance$|node|host|hash|revision|version|leader|zone|replica|chart|generation|(^|[_.])(u?id|ip)$"
)
"""Labels that can change when a pod is replaced, so no matcher may fix their value."""

_CALLER_LABEL: Final = re.compile(r"(^|_)(source|src|client|caller|from|downstream|peer)(_|$)")
_OBJECT_LABEL: Final = re.compile(
    r"pod|ingress|service|workload|deployment|statefulset|container|(^|_)(app|job|svc)(_|$)"
)
"""Labels whose values are unique only within a namespace."""

_USUAL_TARGET_LABEL: Final = re.compile(
    r"service|endpoint|metrics_path|(kubernetes_)?(pod|node|namespace)(_name)?|kubernetes_name"
)
_SAMPLED_PODS: Final = 3
_MENTIONS_MAX: Final = 10


def build_name_pattern(workload: WorkloadFacts, *, is_qualified: bool = False) -> str:
    """Return a regular expression for the name of a workload or its Services, alone or with the namespace and port."""
    name = f"({'|'.join(map(escape, sorted({workload.target.name, *workload.services})))})"
    port = "([-_:]([0-9]+|https?|grpc|web))?"
    qualified = (
        rf"{workload.namespace}[-_/.](svc_)?{name}{port}(@\w+)?|(.*[|])?{name}[.]{workload.namespace}([.]svc.*)?{port}"
    )
    return qualified if is_qualified else f"{name}|{qualified}"


def build_mention_pattern(workload: WorkloadFacts) -> str:
    """Return a pattern that Prometheus can match cheaply, for the label values that may mention a workload.

    It also matches other values, which the caller must drop. Further pods and Services are left out until it fits.
    """
    names = list(dict.fromkeys((workload.target.name, *workload.services)))
    parts = [workload.namespace]
    for pod in workload.pods[:_SAMPLED_PODS]:
        parts += (pod.name, *(address for address, name in workload.addresses.items() if name == pod.name))
    for count in range(_MENTIONS_MAX, 0, -1):
        exact = "|".join(map(escape, names[:count]))
        pattern = f"{exact}|.*({'|'.join(map(escape, parts[:count]))}).*"
        if is_allowed_pattern(pattern):
            return pattern
    return f".*{workload.namespace}.*"


def choose_narrowing(workload: WorkloadFacts, mentions: Sequence[Series]) -> tuple[Matcher | None, bool]:
    """Choose a matcher for a name with too many series to read, given the label values that mention the workload.

    Returns:
        The matcher, if any, and whether it selects a sample of the pods. Otherwise, it must become part of the query.
    """
    pods = {pod.name for pod in workload.pods}
    name = re.compile(build_name_pattern(workload))
    labels = sorted(list_labels(mentions), key=_rank)
    for label in labels:
        if found := sorted(pods.intersection(list_values(mentions, label))):
            return match_any(label, found[:_SAMPLED_PODS]), True
    for label in labels:
        found = list(filter(name.fullmatch, list_values(mentions, label)))
        if found and not NAMESPACE_LABEL.search(label) and not _CALLER_LABEL.search(label):
            return match_any(label, found), False
    for label in labels:
        if workload.namespace in list_values(mentions, label) and not _CALLER_LABEL.search(label):
            return Matcher(label, "=", workload.namespace), False
    return None, False


def select_series(
    workload: WorkloadFacts,
    given: MetricSelector,
    series: Sequence[Series],
    targets: Sequence[Series] = (),
    infos: Sequence[Series] = (),
) -> Selection:
    """Select the series of a workload's pods, or else those that name it, or else all.

    Args:
        workload: The workload.
        given: The user's selector.
        series: All series of `given`, or those of some pods.
        targets: The `up` series of their jobs.
        infos: The `target_info` series of their jobs.

    Raises:
        UnresolvedError: The series cannot be separated from another workload's, or mention this one in several roles.
    """
    selection = Selection(given, list(series), find_target_labels(series, targets))
    is_own = _select_by_pod(selection, workload) or _select_by_info(selection, workload, infos)
    if not (is_own or _select_by_address(selection, workload)):
        _select_by_name(selection, workload)
    selection.series = drop_ended(selection.series)
    selection.local = [item for item in drop_ended(series) if get_scraped_namespace(item) == workload.namespace]
    # Other targets may be scraped in another way.
    sources = {item.source for item in selection.series}
    scraped = [item for item in series if item.source in sources]
    selection.target_labels = find_target_labels(scraped, targets)
    return selection


def get_host(series: Series) -> str:
    """Return the instance of a series without its port."""
    return re.sub(r":\d+$", "", series.get("instance")).strip("[]")


def get_scraped_namespace_label(labels: Mapping[str, str]) -> str:
    """Return the label in which Prometheus records the namespace of a scrape target, or ""."""
    return next((label for label in USUAL_NAMESPACE_LABELS if label in labels), "")


def get_scraped_namespace(series: Series) -> str:
    """Return the namespace in which a series was scraped, or "". Prometheus renames an exporter's own label."""
    return series.get(get_scraped_namespace_label(series.labels))


def check_origin(selection: Selection, workload: WorkloadFacts) -> None:
    """Name where series from another namespace were scraped.

    Any pod can export labels that name any workload, so such series never replace or join the others silently.
    """
    elsewhere = [item for item in selection.series if get_scraped_namespace(item) not in ("", workload.namespace)]
    if not elsewhere:
        return
    label = get_scraped_namespace_label(elsewhere[0].labels)
    candidates = [*selection.local, *selection.series]
    namespaces = list_values(candidates, label)
    if len(namespaces) > 1 and not selection.given.mentions(label):
        problem = f"series of this name were scraped in the namespaces {', '.join(filter(None, namespaces))}"
        selection.doubt_label(label, problem, candidates)
    jobs = ", ".join(list_values(elsewhere, "job"))
    places = ", ".join(list_values(elsewhere, label))
    selection.evidence.append(f"the series were scraped in the namespace {places}, by the job {jobs}")


def list_origin_matchers(
    selector: MetricSelector, series: Sequence[Series], namespace_labels: Iterable[str]
) -> list[Matcher]:
    """Return the matchers that a selector lacks for the job and the namespace in which its series were scraped.

    A tenant can choose a job's name, and export any label that its target lacks. It cannot remove its target's
    namespace label, so each of the `namespace_labels` is fixed, even if the series do not have it.
    """
    fixed = {item.label for item in selector.matchers if item.operator == "="}
    labels = [label for label in namespace_labels if label not in fixed]
    if all(item.get("job") for item in series) and not selector.mentions("job"):
        labels.insert(0, "job")
    matchers = (match_any(label, list_values(series, label)) for label in labels)
    return [item for item in matchers if item not in selector.matchers]


def find_target_labels(series: Sequence[Series], targets: Sequence[Series]) -> frozenset[str]:
    """Return the labels that Prometheus attached, as opposed to those of the exporter. `up` has exactly these."""
    ups = {group[0].source: group for group in group_by(targets, ("job", "instance"))}
    labels = list_labels(series)
    found = {label for label in labels if label in ("job", "instance") or REPLICA_LABEL.search(label)}
    sources = group_by(series, found)
    for label in set(labels) - found:
        is_on_up = all(
            any(up.get(label) == item.get(label) for up in ups.get(item.source, ()))
            for item in series
            if item.get(label)
        )
        # Federation and recording rules drop `up`. A target label still has one value in each scrape.
        values = [list_values(source, label) for source in sources]
        is_constant = all(len(of_source) == 1 for of_source in values)
        if is_on_up or (is_constant and (_USUAL_TARGET_LABEL.fullmatch(label) or [""] in values)):
            found.add(label)
    return frozenset(found)


def _rank(label: str) -> tuple[bool, bool, bool, bool, int, str]:
    """Order labels that hold the same workload: the callee before the caller, and the usual spelling first."""
    is_precise = re.search("workload|deployment|service", label)
    return bool(_CALLER_LABEL.search(label)), label != "pod", not is_precise, label == "job", len(label), label


def _find_namespace_label(labels: Iterable[str], anchor: str) -> str:
    """Return the label that holds the namespace of the object in the label `anchor`, or "" if none is named so."""
    # Prometheus renames an exporter's label to exported_* if the target has it too.
    wants_exported = "pod" not in anchor or anchor.startswith("exported_")
    return min(
        (label for label in labels if NAMESPACE_LABEL.search(label) and not _CALLER_LABEL.search(label)),
        key=lambda label: (
            label.split("_")[:-1][:1] != anchor.split("_")[:1],
            not label.startswith(anchor),
            label.startswith("exported_") != wants_exported,
            len(label),
            label,
        ),
        default="",
    )


def _is_elsewhere(item: Series, anchor: str, workload: WorkloadFacts) -> bool:
    """Return whether a series describes an object with the same name in another namespace."""
    label = _find_namespace_label(item.labels, anchor)
    return bool(label) and item.get(label) != workload.namespace


def _keep_namespace(selection: Selection, workload: WorkloadFacts, anchor: str, own: Sequence[Series]) -> None:
    """Add a matcher for the label that holds the namespace in the series `own`, if there is one."""
    labels = [label for label in list_labels(own) if workload.namespace in list_values(own, label) and label != anchor]
    label = _find_namespace_label(list_labels(own), anchor)
    if label not in labels:
        # A workload often has the name of its namespace, so an unusual label must also hold another namespace.
        usable = labels if workload.namespace != workload.target.name else set(labels) & set(list_varying(own))
        label = min((item for item in usable if not _CALLER_LABEL.search(item)), default="")
    if label:
        selection.namespace_label = label
        if selection.keep(Matcher(label, "=", workload.namespace)) and not selection.given.mentions(label):
            selection.foreign.append(f"other namespaces in the label {label}")


def _select_by_pod(selection: Selection, workload: WorkloadFacts) -> bool:
    names = {pod.name for pod in workload.pods}
    pattern = re.compile(build_pod_name_pattern(workload.target))
    found: dict[str, list[Series]] = {}
    for label in list_labels(selection.series):
        here = [
            item
            for item in selection.series
            if item.get(label) and not _is_elsewhere(item, "pod" if label == "instance" else label, workload)
        ]
        # A labelled counter may exist only for the pods before the last rollout.
        former = [item for item in here if "pod" in label and pattern.fullmatch(item.get(label))]
        if own := [item for item in here if item.get(label) in names] or former:
            found[label] = own
    if not found:
        return False
    label = min(
        found,
        key=lambda item: (
            not selection.given.mentions(item),
            _rank(item)[0],
            -len(list_values(found[item], item)),
            _rank(item),
        ),
    )
    for other, own in found.items():
        disagree = not _CALLER_LABEL.search(other) and any(item.get(label) not in ("", item.get(other)) for item in own)
        if disagree and not selection.given.mentions(label) and not any(item in found[label] for item in own):
            choices = (choose_metric(selection.given.add(Matcher(item, "!=", ""))) for item in (label, other))
            raise UnresolvedError(f"the pods appear in both {label} and {other}; add a matcher", choices)
    _keep_namespace(selection, workload, "pod" if label == "instance" else label, found[label])
    pods = set(list_values(found[label], label))
    live = list_values(drop_ended(selection.series), label)
    others = [name for name in live if name not in names and not pattern.fullmatch(name)]
    selection.pod_matcher = match_pods(workload, label, others)
    if others:
        # A list of names is deliberate. A prefix, such as api-.*, also matches api-v2 by accident.
        values = [item.value for item in selection.given.matchers if item.label == label]
        is_chosen = any(value and ("|" in value or not value.endswith((".*", ".+"))) for value in values)
        if not is_chosen:
            selection.foreign.append("the pods of other workloads")
        else:
            problem = f"the matcher for {label} also selects the pods of other workloads"
            selection.doubts.append(Doubt(DoubtKind.OTHER_PODS, problem, is_slight=True))
    selection.deleted_pods = _list_deleted_pods(selection.series, label, workload)
    selection.series = [item for item in selection.series if item.get(label) in pods]
    selection.owner_label = label
    selection.pod_label = label
    selection.evidence.append(f"the label {label} holds the workload's pods")
    _keep_inbound(selection, workload)
    return True


def _list_deleted_pods(series: Sequence[Series], label: str, workload: WorkloadFacts) -> list[str]:
    """Return the former pods whose series go on, as in a Pushgateway. A pod's own series end with its last scrape."""
    names = {pod.name for pod in workload.pods}
    pattern = re.compile(build_pod_name_pattern(workload.target))
    newest_s = max(item.samples[-1][0] for item in series)
    is_relayed = len(list_values(series, "instance")) < len(list_values(series, label)) or not series[0].get("instance")
    current = [item for item in series if item.samples[-1][0] == newest_s] if is_relayed else []
    return [pod for pod in list_values(current, label) if pod not in names and pattern.fullmatch(pod)]


def _keep_inbound(selection: Selection, workload: WorkloadFacts) -> None:
    """Exclude the requests that the workload sends. A service mesh reports them on the same pods."""
    name = re.compile(build_name_pattern(workload))
    series = selection.series
    naming = [label for label in list_labels(series) if any(map(name.fullmatch, list_values(series, label)))]
    naming = sorted((label for label in naming if not NAMESPACE_LABEL.search(label)), key=_rank)
    sent = [item for item in series if any(name.fullmatch(item.get(label)) for label in naming if _rank(label)[0])]
    for label in naming:
        if not _rank(label)[0] and any(not name.fullmatch(item.get(label)) for item in sent):
            matcher = match_any(label, filter(name.fullmatch, list_values(series, label)))
            selection.keep(matcher)
            selection.doubled.append(f"requests that the workload sends, which {format_matchers([matcher])} excludes")
            return


def _select_by_info(selection: Selection, workload: WorkloadFacts, infos: Sequence[Series]) -> bool:
    found = Selection(MetricSelector(INFO), list(infos))
    if not infos or not _select_by_pod(found, workload):
        return False
    pods = {item.source: item.get(found.pod_label) for item in found.series}
    own = [
        replace(item, labels={**item.labels, found.pod_label: pod})
        for item in selection.series
        if (pod := pods.get(item.source))
    ]
    if own:
        selection.series = own
        selection.info = found
        selection.pod_matcher = found.pod_matcher
        selection.owner_label = found.pod_label
        selection.pod_label = found.pod_label
        selection.namespace_label = found.namespace_label
        selection.evidence.append(f"the label {found.pod_label} of {INFO} holds the workload's pods")
    return bool(own)


def _select_by_address(selection: Selection, workload: WorkloadFacts) -> bool:
    """Select series that identify a pod only by its address. Addresses change, so another label must select them."""
    hosts = {pod.name: pod.name for pod in workload.pods} | dict(workload.addresses)

    def get_pod(item: Series) -> str:
        # Pods on the host network share their address with the node's exporters.
        if item.get("pod") or _is_elsewhere(item, "pod", workload):
            return ""
        host = get_host(item)
        if host in hosts:
            return hosts[host]
        # A DNS name starts with the pod, and OpenTelemetry's instance is NAMESPACE.POD.CONTAINER.
        parts = host.split(".")
        return next((part for part in parts if part in hosts), "") if workload.namespace in parts else ""

    live = drop_ended(selection.series)
    if not (own := list(filter(get_pod, live))):
        return False
    _keep_namespace(selection, workload, "pod", own)
    others = [item for item in drop_ended(selection.series) if not get_pod(item)]
    name = re.compile(build_name_pattern(workload))
    pods = set(map(get_pod, own))
    candidates = [
        (not name.fullmatch(value), label != "job", label, value)
        for label in selection.target_labels
        if not VOLATILE_LABEL.search(label) and label != selection.namespace_label
        for value in list_values(own, label)
        if value and value not in list_values(others, label)
        if {get_pod(item) for item in own if item.get(label) == value} == pods
    ]
    if not candidates:
        # Until its series end, a deleted pod looks like a pod of another workload.
        wait_s = SCRAPES_PER_WINDOW * measure_interval_s(selection.series) or 60
        raise UnresolvedError(
            "the series identify pods only by address, and no other label separates them from other workloads; "
            f"if the workload has just scaled, try again in {wait_s}s; "
            "otherwise, add the pod's name as a target label in the scrape configuration"
        )
    is_unnamed, _, label, value = min(candidates)
    matcher = Matcher(label, "=", value)
    selection.keep(matcher)
    if others:
        selection.foreign.append(f"other pods, which {format_matchers([matcher])} excludes")
    selection.owner_label = "instance"
    selection.evidence.append(
        f"the label instance holds the pods' addresses, and {format_matchers([matcher])} selects only them"
    )
    if is_unnamed:
        selection.warnings.append(
            f"any other workload that exports this series with {format_matchers([matcher])} would count too"
        )
    return True


def _is_pushed(item: Series, label: str) -> bool:
    """Return whether a client chose the label. A Pushgateway keeps the `job` and drops the `instance` of a scrape."""
    return label == "job" and not item.get("instance")


def _select_by_name(selection: Selection, workload: WorkloadFacts) -> None:
    name, qualified = (re.compile(build_name_pattern(workload, is_qualified=flag)) for flag in (False, True))
    pod = re.compile(build_pod_name_pattern(workload.target))
    series = selection.series
    found: dict[str, list[Series]] = {}
    namesake = ""
    for label in list_labels(series):
        if NAMESPACE_LABEL.search(label) or _CALLER_LABEL.search(label):
            continue
        for item in series:
            is_named = name.fullmatch(item.get(label))
            value = item.get(label)
            is_scoped = _OBJECT_LABEL.search(label) and not qualified.fullmatch(value) and not _is_pushed(item, label)
            if is_scoped and (is_named or pod.fullmatch(value)) and _is_elsewhere(item, label, workload):
                namesake = _find_namespace_label(item.labels, label)
            elif is_named:
                found.setdefault(label, []).append(item)
    if not found:
        _keep_namespace(selection, workload, "", series)
        is_chosen = selection.namespace_label or selection.given.mentions(namesake)
        if namesake and not is_chosen:
            selection.doubt_label(namesake, f"the series name {workload.target.name}, but in another namespace")
        return
    labels = [label for label in found if selection.given.mentions(label)]
    labels = labels or [label for label in found if label not in selection.target_labels] or list(found)
    label = min(labels, key=lambda item: (len(found[item]), _rank(item)))
    if conflicts := [other for other in labels if not set(map(id, found[label])) <= set(map(id, found[other]))]:
        choices = (selection.given.add(match_any(item, list_values(found[item], item))) for item in (label, *conflicts))
        problem = f"both {label} and {conflicts[0]} name the workload, in different series; add a matcher"
        raise UnresolvedError(problem, map(choose_metric, choices))
    matcher = match_any(label, list_values(found[label], label))
    if not selection.given.mentions(label) and selection.keep(matcher):
        selection.foreign.append(f"other workloads, which {format_matchers([matcher])} excludes")
    _keep_namespace(selection, workload, label, found[label])
    selection.name_label = label
    selection.evidence.append(f"{format_matchers([matcher])} names the workload")
