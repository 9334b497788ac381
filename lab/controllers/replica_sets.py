"""The ReplicaSet controller. It also runs StatefulSets, ReplicationControllers and scalable custom resources."""

import hashlib
import json
import math
from collections.abc import Sequence
from datetime import datetime

from controller.api.selectors import Selector
from lab.apiserver.resources import (
    Object,
    ScalePaths,
    convert_label_map,
    convert_label_selector,
    deep_copy,
    get_nested,
)
from lab.clock import parse_timestamp
from lab.cluster import Cluster
from lab.controllers.common import (
    build_owner_reference,
    find_condition,
    get_annotation,
    record_event,
    update_status,
)
from lab.controllers.kubelet import is_ready, is_terminating

STATEFUL_SETS = "statefulsets.apps"
DELETION_COST = "controller.kubernetes.io/pod-deletion-cost"
_REVISION_LABEL = "controller-revision-hash"
_COMPONENT = "replicaset-controller"
_BURST = 500
"""The maximum number of pods created in one sync."""


def sync_replica_set(cluster: Cluster, resource: str, owner: Object) -> float:
    """Create and delete pods to match an owner's replica count, and update its status.

    Returns:
        The seconds until another pod has been ready for `minReadySeconds`, or infinity.
    """
    kind = cluster.registry.get(resource)
    if kind.scale is None or not _has_replica_set_shape(owner, kind.scale):
        return math.inf
    desired = get_nested(owner, *kind.scale.spec_replicas)
    selector = _get_selector(owner)
    if not get_nested(owner, "status", "observedGeneration"):
        _adopt_pods(cluster, owner, selector)
    if not is_terminating(owner):
        resize = _resize_stateful_set if resource == STATEFUL_SETS else _resize
        resize(cluster, owner, 1 if desired is None else desired)
    pods = list_active_pods(cluster, owner)
    now = cluster.clock.now()
    minimum_s = owner["spec"].get("minReadySeconds") or 0
    waits_s = [minimum_s - (now - _get_ready_time(pod)).total_seconds() for pod in filter(is_ready, pods)]
    status: Object = {
        kind.scale.status_replicas[-1]: len(pods),
        "readyReplicas": len(waits_s),
        "availableReplicas": sum(wait_s <= 0 for wait_s in waits_s),
        "observedGeneration": owner["metadata"].get("generation", 1),
    }
    if kind.custom and kind.scale.selector and kind.scale.selector[0] == "status":
        status[kind.scale.selector[-1]] = selector.text
    update_status(cluster, resource, owner, status)
    return min((wait_s for wait_s in waits_s if wait_s > 0), default=math.inf)


def list_active_pods(cluster: Cluster, owner: Object) -> list[Object]:
    """Return an owner's pods that are not terminating."""
    return [pod for pod in cluster.list_owned("pods", owner["metadata"]["uid"]) if not is_terminating(pod)]


def sort_for_deletion(pods: Sequence[Object]) -> list[Object]:
    """Sort pods for scale-down, like upstream's `ActivePodsWithRanks`.

    Unscheduled, pending and unready pods come first, then those with a low deletion cost or a low age.
    """

    def rank(pod: Object) -> tuple[object, ...]:
        cost = get_annotation(pod, DELETION_COST)
        return (
            bool(pod["spec"].get("nodeName")),
            pod["status"].get("phase") == "Running",
            is_ready(pod),
            int(cost) if cost.removeprefix("-").isdecimal() else 0,
        )

    newest_first = sorted(pods, key=lambda pod: str(pod["metadata"]["creationTimestamp"]), reverse=True)
    return sorted(newest_first, key=rank)


def compute_template_hash(template: Object) -> str:
    """Compute the label value that identifies a revision of a pod template."""
    return hashlib.blake2b(json.dumps(template, sort_keys=True).encode(), digest_size=5).hexdigest()


def _get_ready_time(pod: Object) -> datetime:
    """Return when a pod became ready. The condition's time is optional, so the pod's creation stands in for it."""
    return parse_timestamp(
        find_condition(pod, "Ready").get("lastTransitionTime") or pod["metadata"]["creationTimestamp"]
    )


def _adopt_pods(cluster: Cluster, owner: Object, selector: Selector) -> None:
    """Adopt the matching pods that have no owner. Scenarios use this for pods that differ from their template."""
    for pod in cluster.view("pods", owner["metadata"]["namespace"]):
        metadata = pod["metadata"]
        if not metadata.get("ownerReferences") and selector.matches(metadata.get("labels") or {}):
            cluster.update("pods", {**pod, "metadata": {**metadata, "ownerReferences": [build_owner_reference(owner)]}})


def _resize(cluster: Cluster, owner: Object, desired: int) -> None:
    pods = list_active_pods(cluster, owner)
    for _ in range(min(desired - len(pods), _BURST)):
        _create_pod(cluster, owner, {"generateName": f"{owner['metadata']['name']}-"}, {})
    if len(pods) > desired:
        for pod in sort_for_deletion(pods)[: len(pods) - desired]:
            _delete_pod(cluster, owner, pod)


def _resize_stateful_set(cluster: Cluster, owner: Object, desired: int) -> None:
    """Create and delete numbered pods all at once, and replace outdated pods one at a time."""
    namespace = owner["metadata"]["namespace"]
    revision = compute_template_hash(owner["spec"]["template"])
    pods = {pod["metadata"]["name"]: pod for pod in list_active_pods(cluster, owner)}
    names = [f"{owner['metadata']['name']}-{ordinal}" for ordinal in range(min(desired, len(pods) + _BURST))]
    for name in names:
        # A terminating pod keeps its name until it is gone.
        if cluster.peek("pods", name, namespace) is None:
            _create_pod(cluster, owner, {"name": name}, {_REVISION_LABEL: revision})
    for name in sorted(pods.keys() - names):
        _delete_pod(cluster, owner, pods[name])
    if all(name in pods and is_ready(pods[name]) for name in names):
        outdated = [name for name in names if get_nested(pods[name], "metadata", "labels", _REVISION_LABEL) != revision]
        if outdated:
            _delete_pod(cluster, owner, pods[outdated[-1]])


def _create_pod(cluster: Cluster, owner: Object, identity: Object, labels: Object) -> None:
    """Create a pod from the owner's template. `identity` holds its `name` or its `generateName`."""
    template = deep_copy(owner["spec"]["template"])
    metadata = {
        **identity,
        "namespace": owner["metadata"]["namespace"],
        "labels": (get_nested(template, "metadata", "labels") or {}) | labels,
        "annotations": get_nested(template, "metadata", "annotations") or {},
        "ownerReferences": [build_owner_reference(owner)],
    }
    pod = cluster.create("pods", {"metadata": metadata, "spec": template["spec"]})
    record_event(cluster, _COMPONENT, owner, "SuccessfulCreate", f"created pod {pod['metadata']['name']}")


def _delete_pod(cluster: Cluster, owner: Object, pod: Object) -> None:
    cluster.delete("pods", pod["metadata"]["name"], pod["metadata"]["namespace"])
    record_event(cluster, _COMPONENT, owner, "SuccessfulDelete", f"deleted pod {pod['metadata']['name']}")


def _has_replica_set_shape(owner: Object, paths: ScalePaths) -> bool:
    """Return whether the object has a ReplicaSet's shape. Custom resources are not validated on write."""
    replicas = get_nested(owner, *paths.spec_replicas)
    seconds = get_nested(owner, "spec", "minReadySeconds")
    return (
        isinstance(get_nested(owner, "spec", "template", "spec"), dict)
        and isinstance(get_nested(owner, "spec", "template", "metadata", "labels") or {}, dict)
        and isinstance(get_nested(owner, "spec", "template", "metadata") or {}, dict)
        and isinstance(owner.get("status") or {}, dict)
        and all(value is None or type(value) is int for value in (replicas, seconds))
    )


def _get_selector(owner: Object) -> Selector:
    """Return the owner's selector, falling back to its template's labels. Raise `ValueError` if it is invalid."""
    selector = owner["spec"].get("selector")
    if isinstance(selector, dict) and ("matchLabels" in selector or "matchExpressions" in selector):
        return convert_label_selector(selector)
    if isinstance(selector, dict) and selector:
        return convert_label_map(selector)
    return convert_label_map(get_nested(owner, "spec", "template", "metadata", "labels"))
