"""The StatefulSet controller."""

from __future__ import annotations

from typing import TYPE_CHECKING

from controller.lab.apiserver.objects.selectors import convert_label_selector
from controller.lab.controllers.deployments import compute_template_hash
from controller.lab.controllers.pod_status import get_time_until_available_s, is_active, is_terminating
from controller.lab.controllers.replica_sets import build_pod, count_pods

if TYPE_CHECKING:
    from controller.lab.apiserver.objects.resources import Object
    from controller.lab.cluster import Cluster
    from controller.lab.controllers.ownership import ControllerRefManager
    from controller.lab.controllers.recorder import EventRecorder

_REVISION_LABEL = "controller-revision-hash"
_NAME_LABEL = "statefulset.kubernetes.io/pod-name"
_INDEX_LABEL = "apps.kubernetes.io/pod-index"
_COMPONENT = "statefulset-controller"


class StatefulSetController:
    """Creates StatefulSet pods in order and deletes them in reverse.

    Old revisions are not stored, so a recreated pod always gets the current template, even below the partition.
    """

    def __init__(self, cluster: Cluster, ref_manager: ControllerRefManager, recorder: EventRecorder) -> None:
        self._cluster = cluster
        self._ref_manager = ref_manager
        self._recorder = recorder

    def reconcile(self, namespace: str, name: str) -> float | None:
        """Advance a StatefulSet by one step. Return the requeue delay in seconds, or None."""
        owner = self._cluster.peek("statefulsets.apps", name, namespace)
        if owner is None:
            return None
        revision = f"{name}-{compute_template_hash(owner['spec']['template'])}"
        pods = self._get_pods(owner)
        if "deletionTimestamp" not in owner["metadata"]:
            self._sync_pods(owner, pods, revision)
            pods = self._get_pods(owner)
        minimum_s = owner["spec"].get("minReadySeconds", 0)
        counts = count_pods(list(pods.values()), owner["spec"]["template"], minimum_s, self._cluster)
        current = owner["status"].get("currentRevision") or revision
        revisions = [pod["metadata"]["labels"].get(_REVISION_LABEL) for pod in pods.values() if is_active(pod)]
        desired = owner["spec"]["replicas"]
        if counts.ready == desired and revisions == [revision] * desired:
            current = revision
        status = {
            "observedGeneration": owner["metadata"].get("generation", 1),
            "replicas": counts.replicas,
            "readyReplicas": counts.ready,
            "availableReplicas": counts.available,
            "currentReplicas": revisions.count(current),
            "updatedReplicas": revisions.count(revision),
            "currentRevision": current,
            "updateRevision": revision,
        }
        nonzero = {key: value for key, value in status.items() if value or key in ("replicas", "availableReplicas")}
        if nonzero != owner["status"]:
            self._cluster.update_status("statefulsets.apps", {**owner, "status": nonzero})
        return counts.next_s if counts.next_s < float("inf") else None

    def _get_pods(self, owner: Object) -> dict[int, Object]:
        """Return the pods by ordinal."""
        selector = convert_label_selector(owner["spec"]["selector"])
        prefix, pods = owner["metadata"]["name"] + "-", {}
        for pod in self._ref_manager.claim("pods", owner, selector):
            ordinal = pod["metadata"]["name"].removeprefix(prefix)
            if ordinal.isdecimal():
                pods[int(ordinal)] = pod
        return dict(sorted(pods.items()))

    def _sync_pods(self, owner: Object, pods: dict[int, Object], revision: str) -> None:
        """Create a missing pod, delete an excess pod, or update one pod.

        With OrderedReady, each step waits for the preceding pods to be available.
        """
        first = (owner["spec"].get("ordinals") or {}).get("start", 0)
        ordinals = range(first, first + owner["spec"]["replicas"])
        ordered = owner["spec"].get("podManagementPolicy") != "Parallel"
        for ordinal in ordinals:
            if ordinal not in pods:
                self._create(owner, ordinal, revision)
            if ordered and (ordinal not in pods or not self._is_available(owner, pods[ordinal])):
                return
        excess = [ordinal for ordinal in reversed(pods) if ordinal not in ordinals]
        for ordinal in excess:
            if is_active(pods[ordinal]):
                self._delete(owner, pods[ordinal])
            if ordered:
                return
        update = owner["spec"]["updateStrategy"]
        if excess or update["type"] != "RollingUpdate":
            return
        partition = (update.get("rollingUpdate") or {}).get("partition", 0)
        for ordinal in reversed(ordinals):
            pod = pods.get(ordinal)
            if pod is None or ordinal < partition:
                return
            if pod["metadata"]["labels"].get(_REVISION_LABEL) != revision and is_active(pod):
                self._delete(owner, pod)
                return
            if not self._is_available(owner, pod):
                return

    def _is_available(self, owner: Object, pod: Object) -> bool:
        minimum_s = owner["spec"].get("minReadySeconds", 0)
        return not is_terminating(pod) and not get_time_until_available_s(pod, minimum_s, self._cluster.clock.now())

    def _create(self, owner: Object, ordinal: int, revision: str) -> None:
        name = f"{owner['metadata']['name']}-{ordinal}"
        pod = build_pod(owner["spec"]["template"], owner, name=name)
        own = {_REVISION_LABEL: revision, _NAME_LABEL: name, _INDEX_LABEL: str(ordinal)}
        pod["metadata"]["labels"] = {**(pod["metadata"].get("labels") or {}), **own}
        pod["spec"]["hostname"] = name
        if owner["spec"].get("serviceName"):
            pod["spec"]["subdomain"] = owner["spec"]["serviceName"]
        self._cluster.create("pods", pod)
        self._recorder.record(_COMPONENT, owner, "SuccessfulCreate", f"created pod {name}")

    def _delete(self, owner: Object, pod: Object) -> None:
        name = pod["metadata"]["name"]
        self._cluster.delete("pods", name, pod["metadata"]["namespace"])
        self._recorder.record(_COMPONENT, owner, "SuccessfulDelete", f"deleted pod {name}")
