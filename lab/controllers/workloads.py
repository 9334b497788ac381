"""The manager that runs the workload controllers."""

from functools import partial

from lab.apiserver.errors import StatusError
from lab.apiserver.resources import Object
from lab.cluster import Cluster
from lab.controllers.common import StepQueue, record_event
from lab.controllers.deployments import DEPLOYMENTS, REPLICA_SETS, sync_deployment
from lab.controllers.replica_sets import STATEFUL_SETS, sync_replica_set

_DEFINITIONS = "customresourcedefinitions.apiextensions.k8s.io"
_RETRY_S = 5.0


class WorkloadManager:
    """Watches workloads and their dependents, and calls the matching controller for each change.

    Create it before the workloads, because it does not list existing objects.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._queue: StepQueue[tuple[str, str, str]] = StepQueue()
        """The resource, namespace and name of the workloads to sync."""
        self._resources: set[str] = set()
        for resource in (DEPLOYMENTS, REPLICA_SETS, STATEFUL_SETS, "replicationcontrollers"):
            self._watch(resource)
        cluster.subscribe("pods", lambda _, pod: self._enqueue_owners(pod))
        cluster.subscribe(_DEFINITIONS, lambda _, definition: self._watch_custom(definition))

    def step(self) -> bool:
        """Sync the queued workloads, which may queue more. Return whether there was any work."""
        cluster = self._cluster
        now_s = self._cluster.clock.monotonic_s()
        keys = self._queue.pop_due(now_s)
        served = cluster.registry.keys() if keys else set()
        for resource, namespace, name in keys:
            # A resource is no longer served after its CRD has been deleted.
            workload = cluster.peek(resource, name, namespace) if resource in served else None
            if workload is None:
                continue
            sync = sync_deployment if resource == DEPLOYMENTS else sync_replica_set
            try:
                requeue_s = sync(cluster, resource, workload)
            except (StatusError, ValueError) as error:
                requeue_s = _RETRY_S
                record_event(cluster, "workload-controller", workload, "FailedUpdate", str(error), warning=True)
            self._queue.add((resource, namespace, name), now_s + requeue_s)
        return bool(keys)

    def _watch(self, resource: str) -> None:
        if resource not in self._resources:
            self._resources.add(resource)
            self._cluster.subscribe(resource, partial(self._on_workload_change, resource))

    def _watch_custom(self, definition: Object) -> None:
        """Start running a custom resource like a ReplicaSet, if it has a scale subresource."""
        spec = definition["spec"]
        is_scalable = any((version.get("subresources") or {}).get("scale") for version in spec["versions"])
        served = self._cluster.registry.find_by_kind(spec["group"], spec["names"]["kind"])
        if is_scalable and served is not None and served.namespaced:
            self._watch(served.key)

    def _on_workload_change(self, resource: str, _: str, workload: Object) -> None:
        self._queue.add((resource, workload["metadata"]["namespace"], workload["metadata"]["name"]))
        self._enqueue_owners(workload)

    def _enqueue_owners(self, obj: Object) -> None:
        for reference in obj["metadata"].get("ownerReferences") or ():
            group = reference.get("apiVersion", "").rpartition("/")[0]
            served = self._cluster.registry.find_by_kind(group, reference.get("kind", ""))
            if served is not None and served.key in self._resources:
                self._queue.add((served.key, obj["metadata"]["namespace"], reference.get("name", "")))
