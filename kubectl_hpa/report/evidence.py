"""Assemble the evidence about an HPA: what its values are made of, and when each part was read."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from controller.algorithm.replica_calculator.pods import list_containers_and_sidecars
from controller.api.annotations import get_queries
from controller.api.holds import find_holds
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.observed import ContainerUsage, PodUsage, Reading, ResourceReading
from controller.api.spec import MetricSpec, Rules, get_source_name
from controller.metrics.options import TRUSTING_POLICY, QueryPolicy
from controller.metrics.prometheus.promql.literals import PromqlError
from controller.metrics.prometheus.promql.queries import restrict_to_namespace
from controller.util.timestamps import NANOSECONDS
from kubectl_hpa.diagnosis.details import ROWS_MAX, ContainerRow, HpaDetails, MetricDetails, QueryDetails, WarningEvent
from kubectl_hpa.diagnosis.estimate import STATUS_ORIGIN
from kubectl_hpa.diagnosis.finding import format_target
from kubectl_hpa.diagnosis.metrics_apis import unwrap_error
from kubectl_hpa.diagnosis.snapshot import UNKNOWN_WORKLOAD, Review, SelectedPod, Snapshot, Workload, get_target_key
from kubectl_hpa.explain.metrics import describe_metric
from kubectl_hpa.explain.model import MetricExplanation, SyncReport
from kubectl_hpa.text.formatting import format_policies

_EVENT_AGE_MAX_NS: Final = 3600 * NANOSECONDS


def build_details(snapshot: Snapshot, hpa: HorizontalPodAutoscaler, sync: SyncReport) -> HpaDetails:
    """Return the evidence behind the report about a decodable HPA. The pods are those that the sync saw."""
    workload = snapshot.get_workload(hpa)
    review = snapshot.reviews.get(hpa.key, Review())
    details = HpaDetails(hpa.key, sync.explained.summary, _describe_target(hpa, workload))
    details.read_later = _list_read_later(snapshot, hpa.key, workload, review)

    unused = [item for item in sync.explained.metrics if not item.holds]
    holds = find_holds(hpa.spec.metrics)
    for index, metric in enumerate(hpa.spec.metrics):
        if index in holds:
            continue
        item = describe_metric(metric)
        known = _pop_named(unused, item.name)
        item.current = known.current
        item.error = unwrap_error(known.error)
        item.queries = review.queries.get(index) or _list_unexamined_queries(hpa, metric, known, snapshot.query_policy)
        if item.resource:
            _add_containers(item, workload.pods, _find_usages(snapshot, hpa.key))
        elif not (item.queries or review.skipped or index in review.unprovided):  # Otherwise, the report says why.
            item.notes.append("no Prometheus query for this metric is visible to you, so its series are not shown")
        details.metrics.append(item)
    return details


def list_warning_events(snapshot: Snapshot, hpa: HorizontalPodAutoscaler) -> list[WarningEvent]:
    """Return the recent Warning events of an HPA, oldest first, and one for each cause."""
    warnings = snapshot.workloads.get(get_target_key(hpa), UNKNOWN_WORKLOAD).hpa_warnings
    if not warnings:
        return []
    now_ns = snapshot.now_ns or 0
    start_ns = now_ns - _EVENT_AGE_MAX_NS
    recent = [event for event in warnings if event.last_ns >= start_ns]

    events = []
    for event in recent:
        # A controller reports a failed metric a second time, inside the error of the whole sync.
        is_wrapper = any(event.message.endswith(f": {other.message}") for other in recent)
        if not is_wrapper:
            age_s = max(0, now_ns - event.last_ns) // NANOSECONDS
            events.append(WarningEvent(age_s, event.count, event.reason, unwrap_error(event.message)))
    return events[-ROWS_MAX:]


def _list_read_later(snapshot: Snapshot, key: str, workload: Workload, review: Review) -> list[str]:
    """Name the evidence that the decision did not see. A status has no pods, and nor has a sync that ended early."""
    has_own_pods = key in snapshot.recorded and snapshot.syncs[key].decision.evaluation is not None
    parts = []
    if workload.has_listed_pods and not has_own_pods:
        parts.append("pods")
    if review.sync is not None and review.queries:
        parts.append("series")
    return parts


def _find_usages(snapshot: Snapshot, key: str) -> Sequence[PodUsage]:
    """Return the usage that the sync or its estimate read. One reading has all resources."""
    readings: Sequence[Reading] = ()
    if sync := snapshot.syncs.get(key):
        readings = sync.inputs.observation.readings
    elif (estimated := snapshot.estimates.get(key)) and estimated.attempt:
        readings = estimated.attempt.observation.readings

    measured = (reading for reading in readings if reading.origin != STATUS_ORIGIN)
    return next((reading.items for reading in measured if isinstance(reading, ResourceReading)), ())


def _pop_named(metrics: list[MetricExplanation], name: str) -> MetricExplanation:
    """Remove and return the first metric with a name. Metrics that differ only in their selector share it."""
    names = [item.name for item in metrics]
    return metrics.pop(names.index(name)) if name in names else MetricExplanation(name, "")


def _describe_target(hpa: HorizontalPodAutoscaler, workload: Workload) -> str:
    text = format_target(hpa.spec.target)
    if workload.has_listed_pods:
        text += f", {sum(item.is_ready for item in workload.pods)} of {len(workload.pods)} selected pods ready"
    minimum = 1 if hpa.spec.replicas_min is None else hpa.spec.replicas_min
    text += f"; minReplicas {minimum}, maxReplicas {hpa.spec.replicas_max}"
    if behavior := hpa.spec.behavior:
        text += f"; scaleUp: {_describe_rules(behavior.scale_up)}; scaleDown: {_describe_rules(behavior.scale_down)}"
    return text


def _describe_rules(rules: Rules) -> str:
    if rules.select == "Disabled":
        return rules.select
    window = "default window" if rules.window_s is None else f"window {rules.window_s}s"
    tolerance = "" if rules.tolerance is None else f", tolerance {rules.tolerance:g}"
    return f"{window}, {format_policies(rules)}{tolerance}"


def _list_unexamined_queries(
    hpa: HorizontalPodAutoscaler, metric: MetricSpec, known: MetricExplanation, policy: QueryPolicy | None
) -> list[QueryDetails]:
    """Return the queries that are known without Prometheus."""
    written = get_queries(hpa.metadata).by_metric.get(get_source_name(metric))
    if known.queries or not written:
        return [QueryDetails(query.source, query.promql, notes=[f"It {query.result}."]) for query in known.queries]
    source = "the HPA's annotation" if policy else "the HPA's annotation, with the default namespace label"
    with suppress(PromqlError):  # A finding reports it.
        written = restrict_to_namespace(written, hpa.namespace, policy or TRUSTING_POLICY).text
    return [QueryDetails(source, written)]


def _add_containers(details: MetricDetails, pods: Sequence[SelectedPod], usages: Sequence[PodUsage]) -> None:
    """Add the largest containers. Each name gets a row, because an idle sidecar's request changes the utilization."""
    by_pod = {item.pod: item.containers for item in usages}
    rows = [row for item in pods for row in _list_containers(item, by_pod.get(item.pod.name, ()), details.resource)]
    rows.sort(key=lambda row: -(row.usage or 0))
    largest_of_kind = {(row.container, row.state): row for row in reversed(rows)}
    preferred = sorted(rows, key=lambda row: row is not largest_of_kind[row.container, row.state])
    details.containers = sorted(preferred[:ROWS_MAX], key=lambda row: (-(row.usage or 0), row.pod))
    details.containers_omitted = len(rows) - len(details.containers)


def _list_containers(item: SelectedPod, usages: Sequence[ContainerUsage], resource: str) -> Iterator[ContainerRow]:
    pod = item.pod
    used_milli = {entry.name: entry.usage_milli.get(resource) for entry in usages}
    requests_nano = {
        entry.name: entry.requests_nano.get(resource) for entry in list_containers_and_sidecars(pod.requests)
    }
    if resource in pod.requests.pod_level_nano:
        requests_nano["(whole pod)"] = pod.requests.pod_level_nano[resource]
    for name in requests_nano | used_milli:
        yield ContainerRow(
            pod.name,
            name,
            _describe_state(item),
            _divide(used_milli.get(name), 10**3),
            _divide(requests_nano.get(name), 10**9),
            _divide(item.limits_nano.get(name, {}).get(resource), 10**9),
        )


def _describe_state(item: SelectedPod) -> str:
    if item.pod.deleted:
        return "Terminating"
    if item.pod.phase != "Running":
        return item.pod.phase
    return "Ready" if item.is_ready else "NotReady"


def _divide(amount: int | None, divisor: int) -> float | None:
    return None if amount is None else amount / divisor
