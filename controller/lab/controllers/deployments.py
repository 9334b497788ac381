"""The Deployment controller."""

from __future__ import annotations

import hashlib
import json
from typing import TYPE_CHECKING

from controller.lab.apiserver.objects.resources import deep_copy
from controller.lab.apiserver.objects.selectors import convert_label_selector
from controller.lab.controllers import rollout
from controller.lab.controllers.deployment_status import calculate_status
from controller.lab.controllers.ownership import serialize_reference
from controller.lab.controllers.pod_status import is_active
from controller.lab.controllers.rollout import Bounds, ReplicaSetState

if TYPE_CHECKING:
    from controller.lab.apiserver.objects.resources import Object
    from controller.lab.cluster import Cluster
    from controller.lab.controllers.ownership import ControllerRefManager
    from controller.lab.controllers.recorder import EventRecorder

HASH_LABEL = "pod-template-hash"
REVISION = "deployment.kubernetes.io/revision"
_DESIRED_REPLICAS = "deployment.kubernetes.io/desired-replicas"
_MAX_REPLICAS = "deployment.kubernetes.io/max-replicas"
_LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
_COMPONENT = "deployment-controller"
_REPLICA_SETS = "replicasets.apps"
_ALPHABET = "bcdfghjklmnpqrstvwxz2456789"
_HASH_LENGTH = 9


def compute_template_hash(template: Object, salt: int = 0) -> str:
    """Compute the `pod-template-hash` label. Change `salt` to resolve a name collision."""
    text = json.dumps(template, sort_keys=True) + (str(salt) if salt else "")
    number = int.from_bytes(hashlib.blake2b(text.encode(), digest_size=8).digest())
    letters = []
    for _ in range(_HASH_LENGTH):
        number, index = divmod(number, len(_ALPHABET))
        letters.append(_ALPHABET[index])
    return "".join(letters)


class DeploymentController:
    """Creates and scales the ReplicaSets of Deployments."""

    def __init__(self, cluster: Cluster, ref_manager: ControllerRefManager, recorder: EventRecorder) -> None:
        self._cluster = cluster
        self._ref_manager = ref_manager
        self._recorder = recorder

    def reconcile(self, namespace: str, name: str) -> float | None:
        """Advance a Deployment by one step. Return the requeue delay in seconds, or None."""
        deployment = self._cluster.peek("deployments.apps", name, namespace)
        if deployment is None:
            return None
        selector = convert_label_selector(deployment["spec"]["selector"])
        sets = self._ref_manager.claim(_REPLICA_SETS, deployment, selector)
        new, old = _split_new_and_old(deployment, sets)
        if "deletionTimestamp" not in deployment["metadata"]:
            desired = deployment["spec"]["replicas"]
            active = [replica_set for replica_set in sets if replica_set["spec"]["replicas"]]
            scaled = any(
                _get_annotation(replica_set, _DESIRED_REPLICAS) not in ("", str(desired)) for replica_set in active
            )
            if scaled or deployment["spec"].get("paused"):
                self._scale(deployment, new, old)
            else:
                self._roll(deployment, new, old)
            sets = self._ref_manager.claim(_REPLICA_SETS, deployment, selector)
            new, old = _split_new_and_old(deployment, sets)
        # Writing the revision annotation increments the generation, so read the Deployment again.
        fresh = self._cluster.peek("deployments.apps", name, namespace) or deployment
        status, requeue_s = calculate_status(fresh, new, old, self._cluster.clock.now())
        if status != fresh["status"]:
            self._cluster.update_status("deployments.apps", {**fresh, "status": status})
        return requeue_s

    def _roll(self, deployment: Object, new: Object | None, old: list[Object]) -> None:
        """Take one rollout step: scale up the new ReplicaSet, scale down old ones, or clean up."""
        desired, limits = deployment["spec"]["replicas"], _get_bounds(deployment)
        recreate = deployment["spec"]["strategy"]["type"] == "Recreate"
        if recreate and (any(replica_set["spec"]["replicas"] for replica_set in old) or self._has_active_pods(old)):
            for replica_set in old:
                self._resize(deployment, replica_set, 0)
            return
        new = self._create(deployment, old) if new is None else self._set_revision(deployment, new, old)
        state, states = _to_state(new), [_to_state(replica_set) for replica_set in old]
        size = desired if recreate else rollout.compute_new_size(desired, limits, state, [state, *states])
        if self._resize(deployment, new, size) or recreate:
            return
        sizes = rollout.compute_old_sizes(desired, limits, state, states)
        for replica_set in old:
            if replica_set["metadata"]["name"] in sizes:
                self._resize(deployment, replica_set, sizes[replica_set["metadata"]["name"]])
        if not sizes and new["status"].get("availableReplicas", 0) == desired:
            self._prune_history(deployment, old)

    def _scale(self, deployment: Object, new: Object | None, old: list[Object]) -> None:
        """Apply a change of replicas without advancing the rollout."""
        desired = deployment["spec"]["replicas"]
        replica_sets = [*old, *([new] if new else [])]
        active = [replica_set for replica_set in replica_sets if replica_set["spec"]["replicas"]]
        if len(active) <= 1:
            latest = active or ([new] if new else old[-1:])
            for replica_set in latest:
                self._resize(deployment, replica_set, desired)
        elif new and new["spec"]["replicas"] == new["status"].get("availableReplicas", 0) == desired:
            for replica_set in old:
                self._resize(deployment, replica_set, 0)
            self._resize(deployment, new, desired)
        elif deployment["spec"]["strategy"]["type"] == "RollingUpdate":
            before = deployment["status"].get("replicas", 0)
            states = [_to_state(replica_set, before) for replica_set in active]
            sizes = rollout.compute_proportional_sizes(desired, _get_bounds(deployment), states)
            for replica_set in active:
                self._resize(deployment, replica_set, sizes[replica_set["metadata"]["name"]])

    def _create(self, deployment: Object, old: list[Object]) -> Object:
        """Create the ReplicaSet for the current template, with zero replicas."""
        namespace, name = deployment["metadata"]["namespace"], deployment["metadata"]["name"]
        template = deep_copy(deployment["spec"]["template"])
        salt = 0
        while self._cluster.peek(_REPLICA_SETS, f"{name}-{compute_template_hash(template, salt)}", namespace):
            salt += 1
        digest = compute_template_hash(template, salt)
        labels = {**(template["metadata"].get("labels") or {}), HASH_LABEL: digest}
        template["metadata"]["labels"] = labels
        selector = deep_copy(deployment["spec"]["selector"])
        selector["matchLabels"] = {**(selector.get("matchLabels") or {}), HASH_LABEL: digest}
        metadata = {
            "name": f"{name}-{digest}",
            "namespace": namespace,
            "labels": dict(labels),
            "annotations": {**_get_inherited_annotations(deployment), **_build_replica_annotations(deployment)},
            "ownerReferences": [serialize_reference(deployment)],
        }
        spec = {"replicas": 0, "selector": selector, "template": template}
        created = self._cluster.create(_REPLICA_SETS, {"metadata": metadata, "spec": spec})
        return self._set_revision(deployment, created, old)

    def _set_revision(self, deployment: Object, new: Object, old: list[Object]) -> Object:
        """Give the new ReplicaSet the highest revision, and copy that revision to the Deployment."""
        revision = max(map(_get_revision, old), default=0) + 1
        if _get_revision(new) < revision:
            new = self._annotate(_REPLICA_SETS, new, {REVISION: str(revision)})
        if _get_annotation(deployment, REVISION) != _get_annotation(new, REVISION):
            self._annotate("deployments.apps", deployment, {REVISION: _get_annotation(new, REVISION)})
        return new

    def _annotate(self, resource: str, obj: Object, annotations: dict[str, str]) -> Object:
        def change(current: Object) -> None:
            current["metadata"]["annotations"] = {**(current["metadata"].get("annotations") or {}), **annotations}

        return self._cluster.modify(resource, obj["metadata"]["name"], change, obj["metadata"]["namespace"])

    def _resize(self, deployment: Object, replica_set: Object, size: int) -> bool:
        """Scale a ReplicaSet and update its replica annotations. Return whether its size changed."""
        before = replica_set["spec"]["replicas"]

        def change(current: Object) -> None:
            current["spec"]["replicas"] = size
            current["spec"]["minReadySeconds"] = deployment["spec"].get("minReadySeconds", 0)
            current["metadata"]["annotations"] = {
                **(current["metadata"].get("annotations") or {}),
                **_build_replica_annotations(deployment),
            }

        name = replica_set["metadata"]["name"]
        self._cluster.modify(_REPLICA_SETS, name, change, replica_set["metadata"]["namespace"])
        if size != before:
            text = f"scaled ReplicaSet {name} from {before} to {size}"
            self._recorder.record(_COMPONENT, deployment, "ScalingReplicaSet", text)
        return bool(size != before)

    def _has_active_pods(self, sets: list[Object]) -> bool:
        return any(
            is_active(pod)
            for replica_set in sets
            for pod in self._cluster.list_owned("pods", replica_set["metadata"]["uid"])
        )

    def _prune_history(self, deployment: Object, old: list[Object]) -> None:
        """Delete the oldest empty ReplicaSets beyond `revisionHistoryLimit`."""
        empty = [
            replica_set
            for replica_set in old
            if not replica_set["spec"]["replicas"] and not replica_set["status"].get("replicas")
        ]
        limit = deployment["spec"].get("revisionHistoryLimit", 10)
        for replica_set in sorted(empty, key=_get_revision)[: max(0, len(empty) - limit)]:
            self._cluster.delete(_REPLICA_SETS, replica_set["metadata"]["name"], replica_set["metadata"]["namespace"])


def _split_new_and_old(deployment: Object, sets: list[Object]) -> tuple[Object | None, list[Object]]:
    """Return the ReplicaSet of the current template (or None), and the others, oldest first."""
    template = _without_hash(deployment["spec"]["template"])
    ordered = sorted(sets, key=_get_revision)
    new = next(
        (replica_set for replica_set in ordered if _without_hash(replica_set["spec"]["template"]) == template), None
    )
    return new, [replica_set for replica_set in ordered if replica_set is not new]


def _without_hash(template: Object) -> Object:
    metadata = template["metadata"]
    labels = {key: value for key, value in (metadata.get("labels") or {}).items() if key != HASH_LABEL}
    return {**template, "metadata": {**metadata, "labels": labels}}


def _get_revision(replica_set: Object) -> int:
    return _get_int_annotation(replica_set, REVISION)


def _to_state(replica_set: Object, max_replicas: int = 0) -> ReplicaSetState:
    return ReplicaSetState(
        name=replica_set["metadata"]["name"],
        size=replica_set["spec"]["replicas"],
        available=replica_set["status"].get("availableReplicas", 0),
        revision=_get_revision(replica_set),
        max_replicas=_get_int_annotation(replica_set, _MAX_REPLICAS) or max_replicas,
    )


def _get_bounds(deployment: Object) -> Bounds:
    rolling = deployment["spec"]["strategy"].get("rollingUpdate")
    if rolling is None:
        return Bounds(surge=0, unavailable=0)
    return rollout.resolve_bounds(deployment["spec"]["replicas"], rolling["maxSurge"], rolling["maxUnavailable"])


def _get_annotation(obj: Object, name: str) -> str:
    return str((obj["metadata"].get("annotations") or {}).get(name, ""))


def _get_int_annotation(obj: Object, name: str) -> int:
    """Parse an integer annotation, or return 0 if it is missing or invalid."""
    text = _get_annotation(obj, name)
    return int(text) if text.isdecimal() else 0


def _get_inherited_annotations(deployment: Object) -> dict[str, str]:
    own = (REVISION, _LAST_APPLIED)
    return {key: text for key, text in (deployment["metadata"].get("annotations") or {}).items() if key not in own}


def _build_replica_annotations(deployment: Object) -> dict[str, str]:
    desired = deployment["spec"]["replicas"]
    return {_DESIRED_REPLICAS: str(desired), _MAX_REPLICAS: str(desired + _get_bounds(deployment).surge)}
