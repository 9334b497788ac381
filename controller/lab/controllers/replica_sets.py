"""The ReplicaSet controller. It also handles ReplicationControllers and custom resources with a pod template."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from controller.api.selectors import Selector
from controller.lab.apiserver.objects.resources import deep_copy, get_nested
from controller.lab.apiserver.objects.selectors import convert_label_map, convert_label_selector
from controller.lab.controllers.ownership import serialize_reference
from controller.lab.controllers.pod_status import get_time_until_available_s, is_active, is_ready, is_terminating

if TYPE_CHECKING:
    from controller.lab.apiserver.objects.resources import Object, Resource, ScalePaths
    from controller.lab.cluster import Cluster
    from controller.lab.controllers.ownership import ControllerRefManager
    from controller.lab.controllers.recorder import EventRecorder

DELETION_COST = "controller.kubernetes.io/pod-deletion-cost"
_BURST = 500
"""The maximum number of pods created or deleted in one sync."""
_COMPONENT = "replicaset-controller"


class PodCounts(msgspec.Struct, frozen=True):
    """Pod counts for a status. `next_s` is the delay until another pod becomes available, or infinity."""

    replicas: int
    fully_labeled: int
    ready: int
    available: int
    terminating: int
    next_s: float


def count_pods(pods: list[Object], template: Object, minimum_s: int, cluster: Cluster) -> PodCounts:
    """Count an owner's pods by state. `minimum_s` is its `minReadySeconds`."""
    active = [pod for pod in pods if is_active(pod)]
    labels = (template.get("metadata") or {}).get("labels") or {}
    now = cluster.clock.now()
    waits = [get_time_until_available_s(pod, minimum_s, now) for pod in active]
    return PodCounts(
        replicas=len(active),
        fully_labeled=sum(labels.items() <= (pod["metadata"].get("labels") or {}).items() for pod in active),
        ready=sum(map(is_ready, active)),
        available=sum(wait == 0 for wait in waits),
        terminating=sum(map(is_terminating, pods)),
        next_s=min((wait for wait in waits if wait), default=float("inf")),
    )


def sort_for_deletion(pods: list[Object]) -> list[Object]:
    """Sort pods for scale-down.

    Unscheduled, pending and unready pods come first, then those with low deletion cost, many restarts or low age.
    """

    def rank(pod: Object) -> tuple[object, ...]:
        status = pod["status"]
        cost = (pod["metadata"].get("annotations") or {}).get(DELETION_COST, "0")
        restarts = sum(item["restartCount"] for item in status.get("containerStatuses") or ())
        return (
            bool(pod["spec"].get("nodeName")),
            status.get("phase") == "Running",
            is_ready(pod),
            int(cost) if cost.lstrip("-").isdecimal() else 0,
            -restarts,
        )

    newest_first = sorted(pods, key=lambda pod: str(pod["metadata"]["creationTimestamp"]), reverse=True)
    return sorted(newest_first, key=rank)


class ReplicaSetController:
    """Creates and deletes pods to match an owner's replica count."""

    def __init__(self, cluster: Cluster, ref_manager: ControllerRefManager, recorder: EventRecorder) -> None:
        self._cluster = cluster
        self._ref_manager = ref_manager
        self._recorder = recorder

    def reconcile(self, resource: str, namespace: str, name: str) -> float | None:
        """Sync an owner's pods and status. Return the requeue delay in seconds, or None."""
        owner = self._cluster.peek(resource, name, namespace)
        kind = self._cluster.backend.registry.get_preferred(resource).resource
        if owner is None or kind.scale is None or not _has_replica_set_shape(owner, kind.scale):
            return None
        template = owner["spec"]["template"]
        selector = _get_selector(owner)
        pods = self._ref_manager.claim("pods", owner, selector)
        active = [pod for pod in pods if is_active(pod)]
        desired = get_nested(owner, *kind.scale.spec_replicas)
        desired = 1 if desired is None else desired
        if "deletionTimestamp" not in owner["metadata"] and len(active) != desired:
            self._resize(owner, template, active, desired)
            pods = self._ref_manager.claim("pods", owner, selector)
        counts = count_pods(pods, template, owner["spec"].get("minReadySeconds", 0), self._cluster)
        self._update_status(kind, owner, selector, counts)
        return counts.next_s if counts.next_s < float("inf") else None

    def _resize(self, owner: Object, template: Object, active: list[Object], desired: int) -> None:
        name = owner["metadata"]["name"]
        for _ in range(min(desired - len(active), _BURST)):
            pod = self._cluster.create("pods", build_pod(template, owner, generate_name=f"{name}-"))
            self._recorder.record(_COMPONENT, owner, "SuccessfulCreate", f"created pod {pod['metadata']['name']}")
        for pod in sort_for_deletion(active)[: min(max(0, len(active) - desired), _BURST)]:
            self._cluster.delete("pods", pod["metadata"]["name"], pod["metadata"]["namespace"])
            text = f"deleted pod {pod['metadata']['name']}"
            self._recorder.record(_COMPONENT, owner, "SuccessfulDelete", text)

    def _update_status(self, kind: Resource, owner: Object, selector: Selector, counts: PodCounts) -> None:
        """Write the status if it changed, preserving the other status fields of a custom resource."""
        status = {
            "replicas": counts.replicas,
            "fullyLabeledReplicas": counts.fully_labeled,
            "readyReplicas": counts.ready,
            "availableReplicas": counts.available,
            "terminatingReplicas": counts.terminating,
            "observedGeneration": owner["metadata"].get("generation", 1),
        }
        if kind.custom:
            changed = deep_copy({**owner, "status": owner.get("status") or {}})
            changed["status"] |= status
            if kind.scale is not None and kind.scale.selector and kind.scale.selector[0] == "status":
                changed["status"][kind.scale.selector[-1]] = selector.text
            if kind.scale is not None:
                changed["status"][kind.scale.status_replicas[-1]] = counts.replicas
        else:
            if kind.kind != "ReplicaSet":
                del status["terminatingReplicas"]
            # Omit zeros as the API server does, or the status would differ on every sync.
            always = ("replicas", "terminatingReplicas")
            nonzero = {field: value for field, value in status.items() if value or field in always}
            changed = {**owner, "status": nonzero}
        if changed["status"] != owner.get("status"):
            self._cluster.update_status(kind.key, changed)


def _has_replica_set_shape(owner: Object, paths: ScalePaths) -> bool:
    """Return whether the object has a ReplicaSet's shape. Custom resources are not validated on write."""
    replicas = get_nested(owner, *paths.spec_replicas)
    seconds = get_nested(owner, "spec", "minReadySeconds")
    return (
        isinstance(get_nested(owner, "spec", "template", "spec"), dict)
        and isinstance(get_nested(owner, "spec", "template", "metadata") or {}, dict)
        and isinstance(owner.get("status") or {}, dict)
        and all(value is None or type(value) is int for value in (replicas, seconds))
    )


def build_pod(template: Object, owner: Object, *, name: str = "", generate_name: str = "") -> Object:
    """Build a pod from a template, controlled by `owner`."""
    metadata = deep_copy(template.get("metadata") or {})
    metadata |= {"namespace": owner["metadata"]["namespace"], "ownerReferences": [serialize_reference(owner)]}
    metadata |= {"name": name} if name else {"generateName": generate_name}
    metadata.pop("creationTimestamp", None)
    return {"metadata": metadata, "spec": deep_copy(template["spec"])}


def _get_selector(owner: Object) -> Selector:
    """Return the owner's selector, falling back to its template's labels."""
    selector = owner["spec"].get("selector")
    if isinstance(selector, dict) and ("matchLabels" in selector or "matchExpressions" in selector):
        return convert_label_selector(selector)
    if isinstance(selector, dict) and selector:
        return convert_label_map(selector)
    return convert_label_map((owner["spec"]["template"].get("metadata") or {}).get("labels"))
