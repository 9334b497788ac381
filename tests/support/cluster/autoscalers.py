"""Build HorizontalPodAutoscaler manifests and inspect their status and events."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from tests.support.cluster.waiting import wait_until

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from tests.support.cluster.api_client import ApiClient
    from tests.support.cluster.workload_kinds import WorkloadKind

GROUP_VERSION = "autoscaling/v2"


def path(namespace: str, name: str | None = None, subresource: str | None = None) -> str:
    """Return the API path of a namespace's HPAs, one HPA or its subresource."""
    parts = ["/apis", GROUP_VERSION, "namespaces", namespace, "horizontalpodautoscalers", name, subresource]
    return "/".join(part for part in parts if part)


def manifest(
    name: str,
    target: Mapping[str, str],
    metrics: Sequence[Mapping[str, Any]] = (),
    *,
    minimum: int = 1,
    maximum: int = 10,
    behavior: Mapping[str, Any] | None = None,
) -> dict[str, Any]:
    """Build an HPA. Without metrics, the API server defaults to 80% CPU utilization."""
    spec: dict[str, Any] = {"scaleTargetRef": dict(target), "minReplicas": minimum, "maxReplicas": maximum}
    if metrics:
        spec["metrics"] = [dict(metric) for metric in metrics]
    if behavior is not None:
        spec["behavior"] = dict(behavior)
    return {
        "apiVersion": GROUP_VERSION,
        "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": name},
        "spec": spec,
    }


def reference(kind: WorkloadKind, name: str) -> dict[str, str]:
    """Build a CrossVersionObjectReference."""
    return {"apiVersion": kind.api_version, "kind": kind.kind, "name": name}


# The metric builders take the target as one keyword argument, such as averageValue="2".


def resource(name: str, **target: object) -> dict[str, Any]:
    """Build a Resource metric spec."""
    return {"type": "Resource", "resource": {"name": name, "target": _target(target)}}


def container_resource(container: str, name: str, **target: object) -> dict[str, Any]:
    """Build a ContainerResource metric spec."""
    source = {"name": name, "container": container, "target": _target(target)}
    return {"type": "ContainerResource", "containerResource": source}


def pods(metric: str, labels: Mapping[str, str] | None = None, **target: object) -> dict[str, Any]:
    """Build a Pods metric spec, with `labels` as the metric selector."""
    return {"type": "Pods", "pods": {"metric": _identifier(metric, labels), "target": _target(target)}}


def object_metric(described: Mapping[str, str], metric: str, **target: object) -> dict[str, Any]:
    """Build an Object metric spec."""
    source = {"describedObject": dict(described), "metric": _identifier(metric, None), "target": _target(target)}
    return {"type": "Object", "object": source}


def external(metric: str, labels: Mapping[str, str] | None = None, **target: object) -> dict[str, Any]:
    """Build an External metric spec, with `labels` as the metric selector."""
    return {"type": "External", "external": {"metric": _identifier(metric, labels), "target": _target(target)}}


def _target(target: Mapping[str, object]) -> dict[str, object]:
    (field,) = target
    kinds = {"averageUtilization": "Utilization", "averageValue": "AverageValue", "value": "Value"}
    return {"type": kinds[field], **target}


def _identifier(metric: str, labels: Mapping[str, str] | None) -> dict[str, Any]:
    return {"name": metric} | ({"selector": {"matchLabels": dict(labels)}} if labels else {})


def conditions(autoscaler: Mapping[str, Any]) -> dict[str, tuple[str, str]]:
    """Return (status, reason) by condition type."""
    found = autoscaler.get("status", {}).get("conditions", [])
    return {item["type"]: (item["status"], item["reason"]) for item in found}


def message(autoscaler: Mapping[str, Any], condition: str) -> str:
    """Return a condition's message, or an empty string if the condition is absent."""
    found = autoscaler.get("status", {}).get("conditions", [])
    return next((str(item["message"]) for item in found if item["type"] == condition), "")


async def list_events(client: ApiClient, namespace: str, name: str) -> list[dict[str, Any]]:
    """Return an HPA's events, ordered by resourceVersion."""
    query = {"fieldSelector": f"involvedObject.kind=HorizontalPodAutoscaler,involvedObject.name={name}"}
    found = (await client.get(f"/api/v1/namespaces/{namespace}/events", query))["items"]
    return sorted(found, key=lambda event: int(event["metadata"]["resourceVersion"]))


async def wait_for_rescale_events(client: ApiClient, namespace: str, name: str, *sizes: int) -> list[str]:
    """Wait until an HPA has a SuccessfulRescale event for each size. Return the messages of all its rescales."""

    async def get_messages() -> list[str]:
        events = await list_events(client, namespace, name)
        messages = [event["message"] for event in events if event["reason"] == "SuccessfulRescale"]
        for size in sizes:
            assert any(text.startswith(f"New size: {size};") for text in messages), messages
        return messages

    return await wait_until(get_messages, f"rescale events of {name} with sizes {sizes}", ignoring=(AssertionError,))
