"""Pod readiness, usage and resource requests, as the replica calculation counts them."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Final

from controller.algorithm.details import GROUPS, Grouping, GroupReason, PodGroup
from controller.api.observed import ClaimedResources, Container, Pod, PodRequests, PodUsage, Sample
from controller.api.quantity import nano_to_milli, saturate
from controller.api.spec import Gates, Settings
from controller.util.timestamps import Now

_UNCLAIMED: Final = ClaimedResources({}, {})


class MetricError(Exception):
    """A metric cannot be evaluated. `compute_replicas_for_metric` turns this into a `MetricFailure`."""

    grouping: Grouping | None = None


def group_pods(
    pods: Iterable[Pod], samples: Mapping[str, Sample], resource: str, settings: Settings, now: Now
) -> Grouping:
    """Sort pods into ready, unready, missing and ignored, like upstream's `groupPods`.

    The startup rules apply only if `resource` is `cpu`. It is empty for Pods metrics.
    """
    reasons = {pod.name: _classify(pod, samples.get(pod.name), resource, settings, now) for pod in pods}
    names: defaultdict[PodGroup, list[str]] = defaultdict(list)
    for name, reason in reasons.items():
        if reason is not GroupReason.READY:
            names[GROUPS[reason]].append(name)
    return Grouping(
        reasons,
        ready=len(reasons) - sum(map(len, names.values())),
        unready=tuple(names[PodGroup.UNREADY]),
        missing=tuple(names[PodGroup.MISSING]),
        ignored=tuple(names[PodGroup.IGNORED]),
    )


def _classify(pod: Pod, sample: Sample | None, resource: str, settings: Settings, now: Now) -> GroupReason:
    if pod.deleted:
        return GroupReason.DELETED
    if pod.phase == "Failed":
        return GroupReason.FAILED
    if pod.phase == "Succeeded" and settings.gates.ignores_succeeded_pods:
        return GroupReason.SUCCEEDED
    if pod.phase == "Pending":
        return GroupReason.PENDING
    if sample is None:
        return GroupReason.NO_SAMPLE
    return _classify_for_cpu(pod, sample, settings, now) if resource == "cpu" else GroupReason.READY


def _classify_for_cpu(pod: Pod, sample: Sample, settings: Settings, now: Now) -> GroupReason:
    """Treat starting pods as unready, because their CPU usage does not reflect the load."""
    ready = pod.ready
    started_ns = pod.started_ns
    if ready is None:
        return GroupReason.NO_READY_CONDITION
    if started_ns is None:
        return GroupReason.NOT_STARTED

    is_initializing = started_ns + settings.cpu_initialization_period_ns > now.wall_ns
    if is_initializing:
        if ready.status == "False":
            return GroupReason.INITIALIZING_UNREADY
        if sample.timestamp_ns < ready.since_ns + sample.window_ns:
            return GroupReason.SAMPLE_TOO_EARLY
    elif ready.status == "False" and started_ns + settings.initial_readiness_delay_ns > ready.since_ns:
        return GroupReason.NEVER_READY
    return GroupReason.READY


def get_ready_pods_count(pods: Iterable[Pod]) -> int:
    """Count the running, ready pods. Terminating pods count too, as they do upstream.

    This corresponds to upstream's `getReadyPodsCount`.
    """
    return sum(pod.phase == "Running" and pod.ready is not None and pod.ready.status == "True" for pod in pods)


def get_pod_metrics(items: Iterable[PodUsage], resource: str, container: str) -> dict[str, Sample]:
    """Return each pod's usage of a resource, for one container or, if `container` is empty, for all.

    A pod has no sample unless every selected container reports the resource.
    This corresponds to upstream's `getPodMetrics` and `getContainerMetrics`.
    """
    samples = {}
    for item in items:
        selected = item.containers
        if container:
            selected = tuple(usage for usage in selected if usage.name == container)[:1]
        values_milli = [usage.usage_milli[resource] for usage in selected if resource in usage.usage_milli]
        if selected and len(values_milli) == len(selected):
            samples[item.pod] = Sample(saturate(sum(values_milli)), item.timestamp_ns, item.window_ns)
    return samples


def require_container_samples(items: Iterable[PodUsage], container: str) -> None:
    """Raise `MetricError` if a pod's sample lacks the container, like upstream's `getContainerMetrics` up to 1.32."""
    for item in items:
        if all(usage.name != container for usage in item.containers):
            raise MetricError(f"container {container} not present in metrics for pod {item.pod}")


def calculate_requests(pods: Iterable[Pod], resource: str, container: str, gates: Gates) -> dict[str, int]:
    """Return the request of every pod in milli-units, by pod name.

    An empty `container` selects the whole pod. This corresponds to upstream's `calculateRequests`.

    Raises:
        MetricError: A pod lacks the container or the request, whatever the pod's phase.
    """
    by_pod: dict[str, int] = {}
    by_template: dict[int, int] = {}  # The pods of one template share their `PodRequests` object.
    for pod in pods:
        template = id(pod.requests)
        if template not in by_template:
            by_template[template] = _calculate_pod_request(pod, resource, container, gates)
        by_pod[pod.name] = by_template[template]
    return by_pod


def _calculate_pod_request(pod: Pod, resource: str, container_name: str, gates: Gates) -> int:
    """Return the request of one container or, if `container_name` is empty, of the pod, in milli-units."""
    containers = list_containers_and_sidecars(pod.requests)
    claimed = pod.requests.claimed if gates.claimed_resources else {}
    if container_name:
        named = [container for container in containers if container.name == container_name][:1]
        if not named and gates.requires_named_container:
            raise MetricError(f"container {container_name} not found in Pod {pod.name}")
        claimed_nano = claimed.get(container_name, _UNCLAIMED).limits_nano.get(resource, 0)
        return _sum_requests_milli(pod, named, claimed, resource) + nano_to_milli(claimed_nano)

    pod_level_nano = _get_pod_level_request_nano(pod, resource, gates)
    if pod_level_nano is not None:
        return nano_to_milli(pod_level_nano)
    return _sum_requests_milli(pod, containers, claimed, resource) + _sum_claimed_milli(claimed, containers, resource)


def _get_pod_level_request_nano(pod: Pod, resource: str, gates: Gates) -> int | None:
    """Return the request that replaces the sum over the containers, or None if there is none."""
    if not gates.pod_level_resources:
        return None
    if gates.plain_pod_level_request:
        return pod.requests.pod_level_nano.get(resource)
    if not has_pod_level(pod.requests):
        return None

    total_nano = get_effective_request_nano(pod.requests, resource)
    if total_nano is None:
        raise MetricError(f"missing pod-level request for {resource} in Pod {pod.name}")
    return total_nano


def _sum_requests_milli(
    pod: Pod, containers: list[Container], claimed: Mapping[str, ClaimedResources], resource: str
) -> int:
    """Sum the containers' requests. Raise `MetricError` if one has neither a request nor a claim for the resource."""
    for container in containers:
        is_claimed = resource in claimed.get(container.name, _UNCLAIMED).limits_nano
        if resource not in container.requests_nano and not is_claimed:
            raise MetricError(f"missing request for {resource} in container {container.name} of Pod {pod.name}")
    return sum(nano_to_milli(container.requests_nano.get(resource, 0)) for container in containers)


def _sum_claimed_milli(claimed: Mapping[str, ClaimedResources], containers: list[Container], resource: str) -> int:
    """Sum what device claims give to a pod's containers, like upstream's `extraNodeAllocatableRequest`."""
    entries = [claimed[container.name] for container in containers if container.name in claimed]
    own_nano = [entry.requests_nano.get(resource, 0) for entry in entries]
    # A container's limit includes the part that the containers share. The pod's total counts that part only once.
    accessible_milli = sum(
        nano_to_milli(max(0, entry.limits_nano.get(resource, 0) - own))
        for entry, own in zip(entries, own_nano, strict=True)
    )
    shared_nano = max(0, claimed.get("", _UNCLAIMED).requests_nano.get(resource, 0) - sum(own_nano))
    return sum(map(nano_to_milli, own_nano)) + min(nano_to_milli(shared_nano), accessible_milli)


def has_pod_level(requests: PodRequests) -> bool:
    """Return whether `spec.resources.requests` sets any resource that is supported at pod level.

    This corresponds to upstream's `IsPodLevelRequestsSet`.
    """
    return any(map(_is_supported_at_pod_level, requests.pod_level_nano))


def get_effective_request_nano(requests: PodRequests, resource: str) -> int | None:
    """Return the pod's effective request in nano-units, including overhead, or None if there is no request.

    This corresponds to upstream's `PodRequests`, as `calculatePodLevelRequests` uses it.
    """
    overhead_nano = requests.overhead_nano.get(resource)
    if resource in requests.pod_level_nano and _is_supported_at_pod_level(resource):
        total_nano: int | None = requests.pod_level_nano[resource]
    else:
        total_nano = _aggregate_container_requests(requests, resource)
    return overhead_nano if total_nano is None else total_nano + (overhead_nano or 0)


def _aggregate_container_requests(requests: PodRequests, resource: str) -> int | None:
    """Return the larger of the running pod's request and the peak during initialization, in nano-units."""
    if not any(resource in container.requests_nano for container in (*requests.containers, *requests.init_containers)):
        return None
    total_nano = sum(container.requests_nano.get(resource, 0) for container in list_containers_and_sidecars(requests))

    sidecars_nano = 0
    peak_nano = 0
    for container in requests.init_containers:
        request_nano = container.requests_nano.get(resource, 0)
        peak_nano = max(peak_nano, sidecars_nano + request_nano)
        if container.restartable:
            sidecars_nano += request_nano
    return max(total_nano, peak_nano)


def list_containers_and_sidecars(requests: PodRequests) -> list[Container]:
    """Return the containers that run for the lifetime of the pod.

    These are the containers that upstream's `calculatePodRequestsFromContainers` adds up.
    """
    return [*requests.containers, *(container for container in requests.init_containers if container.restartable)]


def _is_supported_at_pod_level(resource: str) -> bool:
    return resource in ("cpu", "memory") or resource.startswith("hugepages-")
