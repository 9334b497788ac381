"""The Deployment controller. See upstream's pkg/controller/deployment."""

import itertools
import math
from collections.abc import Sequence

import msgspec

from lab.apiserver.resources import Object, deep_copy
from lab.cluster import Cluster
from lab.controllers.common import (
    build_condition,
    build_owner_reference,
    get_annotation,
    record_event,
    update_status,
)
from lab.controllers.kubelet import is_terminating
from lab.controllers.replica_sets import compute_template_hash, list_active_pods

DEPLOYMENTS = "deployments.apps"
REPLICA_SETS = "replicasets.apps"
HASH_LABEL = "pod-template-hash"
REVISION = "deployment.kubernetes.io/revision"
_DESIRED_REPLICAS = "deployment.kubernetes.io/desired-replicas"


class Bounds(msgspec.Struct, frozen=True):
    """The resolved `maxSurge` and `maxUnavailable`, in pods."""

    surge: int
    unavailable: int


class ReplicaSetState(msgspec.Struct, frozen=True):
    """A ReplicaSet during a rollout.

    Attributes:
        size: The desired replicas.
        available: The available replicas.
        revision: The Deployment revision; lower is older.
    """

    name: str
    size: int
    available: int
    revision: int


def resolve_int_or_percent(value: int | str, total: int, *, up: bool) -> int:
    """Resolve an integer or a percentage of `total`, rounding up or down."""
    if isinstance(value, int):
        return value
    product = total * int(value.removesuffix("%"))
    return -(-product // 100) if up else product // 100


def resolve_bounds(desired: int, surge: int | str, unavailable: int | str) -> Bounds:
    """Resolve `maxSurge` (rounded up) and `maxUnavailable` (rounded down), like upstream's `ResolveFenceposts`.

    If both are zero, one pod may be unavailable so that the rollout can progress.
    """
    max_surge = resolve_int_or_percent(surge, desired, up=True)
    max_unavailable = resolve_int_or_percent(unavailable, desired, up=False)
    if not max_surge and not max_unavailable:
        max_unavailable = 1
    return Bounds(max_surge, min(max_unavailable, desired))


def compute_new_size(
    desired: int, limits: Bounds, new: ReplicaSetState, replica_sets: Sequence[ReplicaSetState]
) -> int:
    """Return the next size of the new ReplicaSet, like upstream's `NewRSNewReplicas`."""
    if new.size >= desired:
        return desired
    room = desired + limits.surge - sum(replica_set.size for replica_set in replica_sets)
    return new.size + max(0, min(room, desired - new.size))


def compute_old_sizes(
    desired: int, limits: Bounds, new: ReplicaSetState, old: Sequence[ReplicaSetState]
) -> dict[str, int]:
    """Return the next size of each old ReplicaSet that can shrink, by name. Unavailable pods are removed first."""
    minimum = desired - limits.unavailable
    total = new.size + sum(replica_set.size for replica_set in old)
    spare = total - minimum - (new.size - new.available)
    if spare <= 0:
        return {}
    sizes = {replica_set.name: replica_set.size for replica_set in old}
    ordered = sorted(old, key=lambda replica_set: replica_set.revision)
    for replica_set in ordered:
        unhealthy = min(spare, max(0, replica_set.size - replica_set.available))
        sizes[replica_set.name] -= unhealthy
        spare -= unhealthy
    surplus = new.available + sum(replica_set.available for replica_set in old) - minimum
    for replica_set in ordered:
        removed = max(0, min(surplus, sizes[replica_set.name]))
        sizes[replica_set.name] -= removed
        surplus -= removed
    return {
        replica_set.name: sizes[replica_set.name] for replica_set in old if sizes[replica_set.name] != replica_set.size
    }


def compute_proportional_sizes(desired: int, limits: Bounds, sizes: Sequence[int]) -> list[int]:
    """Distribute the replicas and the surge over non-empty ReplicaSets, in proportion to their sizes."""
    allowed = desired + limits.surge if desired else 0
    # Rounding the running total, instead of each size, makes the sizes add up to the allowed number.
    totals = [round(allowed * total / sum(sizes)) for total in itertools.accumulate(sizes, initial=0)]
    return [after - before for before, after in itertools.pairwise(totals)]


def sync_deployment(cluster: Cluster, resource: str, deployment: Object) -> float:
    """Advance a Deployment by one step and update its status. Return infinity, because it needs no timer."""
    if is_terminating(deployment):
        return math.inf
    spec = deployment["spec"]
    new, old = _list_replica_sets(cluster, deployment)
    active = [item for item in (*old, *new) if item["spec"]["replicas"]]
    was_scaled = any(get_annotation(item, _DESIRED_REPLICAS) != str(spec["replicas"]) for item in active)
    if was_scaled or spec.get("paused"):
        _scale(cluster, deployment, active or new or old[-1:])
    else:
        _roll_out(cluster, deployment, new[0] if new else _create_replica_set(cluster, deployment), old)
    update_status(cluster, resource, deployment, _build_status(cluster, deployment))
    return math.inf


def _list_replica_sets(cluster: Cluster, deployment: Object) -> tuple[list[Object], list[Object]]:
    """Return the ReplicaSet of the current template, in a list that may be empty, and the others, oldest first."""
    name = _get_new_name(deployment)
    owned = sorted(cluster.list_owned(REPLICA_SETS, deployment["metadata"]["uid"]), key=_get_revision)
    new = [item for item in owned if item["metadata"]["name"] == name]
    return new, [item for item in owned if item["metadata"]["name"] != name]


def _roll_out(cluster: Cluster, deployment: Object, new: Object, old: list[Object]) -> None:
    """Take one rollout step: scale up the new ReplicaSet, or scale down the old ones."""
    desired = deployment["spec"]["replicas"]
    limits = _get_bounds(deployment)
    state = _to_state(new)
    states = [_to_state(item) for item in old]
    if _is_recreated(deployment):
        is_blocked = any(item["spec"]["replicas"] or list_active_pods(cluster, item) for item in old)
        size = 0 if is_blocked else desired
        sizes = {item.name: 0 for item in states}
    else:
        size = compute_new_size(desired, limits, state, [state, *states])
        sizes = compute_old_sizes(desired, limits, state, states) if size == state.size else {}
    # After a rollback, the reused ReplicaSet becomes the latest revision again.
    revision = max(state.revision, max((item.revision for item in states), default=0) + 1)
    _resize(cluster, deployment, new, size, {REVISION: str(revision)})
    for item in old:
        if item["metadata"]["name"] in sizes:
            _resize(cluster, deployment, item, sizes[item["metadata"]["name"]], {})


def _scale(cluster: Cluster, deployment: Object, replica_sets: list[Object]) -> None:
    """Apply a change of replicas without advancing the rollout."""
    desired = deployment["spec"]["replicas"]
    sizes = [desired] * len(replica_sets)
    if len(replica_sets) > 1:
        before = [item["spec"]["replicas"] for item in replica_sets]
        sizes = compute_proportional_sizes(desired, _get_bounds(deployment), before)
    for replica_set, size in zip(replica_sets, sizes, strict=True):
        _resize(cluster, deployment, replica_set, size, {})


def _create_replica_set(cluster: Cluster, deployment: Object) -> Object:
    """Create the ReplicaSet for the current template, with zero replicas."""
    template = deep_copy(deployment["spec"]["template"])
    selector = deep_copy(deployment["spec"]["selector"])
    hash_label = {HASH_LABEL: compute_template_hash(template)}
    template["metadata"]["labels"] = (template["metadata"].get("labels") or {}) | hash_label
    selector["matchLabels"] = (selector.get("matchLabels") or {}) | hash_label
    metadata = {
        "name": _get_new_name(deployment),
        "namespace": deployment["metadata"]["namespace"],
        "labels": dict(template["metadata"]["labels"]),
        "ownerReferences": [build_owner_reference(deployment)],
    }
    spec = {"replicas": 0, "selector": selector, "template": template}
    return cluster.create(REPLICA_SETS, {"metadata": metadata, "spec": spec})


def _resize(cluster: Cluster, deployment: Object, replica_set: Object, size: int, annotations: Object) -> None:
    """Scale a ReplicaSet, and record on it the Deployment's replicas and any other annotations."""
    name = replica_set["metadata"]["name"]
    before = replica_set["spec"]["replicas"]

    def change(current: Object) -> None:
        current["spec"] |= {"replicas": size, "minReadySeconds": deployment["spec"].get("minReadySeconds", 0)}
        desired = {_DESIRED_REPLICAS: str(deployment["spec"]["replicas"])}
        current["metadata"]["annotations"] = (current["metadata"].get("annotations") or {}) | desired | annotations

    cluster.modify(REPLICA_SETS, name, change, replica_set["metadata"]["namespace"])
    if size != before:
        text = f"scaled ReplicaSet {name} from {before} to {size}"
        record_event(cluster, "deployment-controller", deployment, "ScalingReplicaSet", text)


def _build_status(cluster: Cluster, deployment: Object) -> Object:
    """Build the status that `kubectl rollout status` and `kubectl wait --for=condition=Available` read."""
    new, old = _list_replica_sets(cluster, deployment)
    status: Object = {
        field: sum(item["status"].get(field, 0) for item in (*old, *new))
        for field in ("replicas", "readyReplicas", "availableReplicas")
    }
    minimum = deployment["spec"]["replicas"] - _get_bounds(deployment).unavailable
    is_available = status["availableReplicas"] >= minimum
    condition = build_condition(
        deployment,
        "Available",
        cluster.clock.timestamp(),
        is_met=is_available,
        reason="MinimumReplicasAvailable" if is_available else "MinimumReplicasUnavailable",
        message=f"at least {minimum} pods must be available",
    )
    return status | {
        "observedGeneration": deployment["metadata"].get("generation", 1),
        "updatedReplicas": sum(item["status"].get("replicas", 0) for item in new),
        "conditions": [condition],
    }


def _get_new_name(deployment: Object) -> str:
    return f"{deployment['metadata']['name']}-{compute_template_hash(deployment['spec']['template'])}"


def _get_revision(replica_set: Object) -> int:
    text = get_annotation(replica_set, REVISION)
    return int(text) if text.isdecimal() else 0


def _to_state(replica_set: Object) -> ReplicaSetState:
    return ReplicaSetState(
        name=replica_set["metadata"]["name"],
        size=replica_set["spec"]["replicas"],
        available=replica_set["status"].get("availableReplicas", 0),
        revision=_get_revision(replica_set),
    )


def _is_recreated(deployment: Object) -> bool:
    return bool(deployment["spec"]["strategy"]["type"] == "Recreate")


def _get_bounds(deployment: Object) -> Bounds:
    if _is_recreated(deployment):
        return Bounds(surge=0, unavailable=0)
    rolling = deployment["spec"]["strategy"]["rollingUpdate"]
    return resolve_bounds(deployment["spec"]["replicas"], rolling["maxSurge"], rolling["maxUnavailable"])
