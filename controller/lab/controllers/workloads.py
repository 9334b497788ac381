"""The work queue shared by the workload controllers."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from controller.lab.apiserver.kinds import custom
from controller.lab.apiserver.objects.errors import ApiError
from controller.lab.controllers.deployments import DeploymentController
from controller.lab.controllers.ownership import ControllerRefManager, get_controller_of
from controller.lab.controllers.replica_sets import ReplicaSetController
from controller.lab.controllers.stateful_sets import StatefulSetController
from controller.lab.controllers.timers import Timers

if TYPE_CHECKING:
    from collections.abc import Callable

    from controller.lab.apiserver.objects.resources import Object
    from controller.lab.cluster import Cluster
    from controller.lab.controllers.recorder import EventRecorder

POD_OWNERS = ("replicasets.apps", "replicationcontrollers", "statefulsets.apps")
_OWNED = {"pods": POD_OWNERS, "replicasets.apps": ("deployments.apps",)}
_RETRY_S = 5.0

Key = tuple[str, str, str]
"""Resource, namespace and name."""


class WorkloadManager:
    """Watches workloads and their dependents, and calls the matching controller for each change."""

    def __init__(self, cluster: Cluster, recorder: EventRecorder) -> None:
        self._cluster = cluster
        self._recorder = recorder
        self._ref_manager = ControllerRefManager(cluster)
        self._timers: Timers[Key] = Timers()
        self._dirty: dict[Key, None] = {}
        self._watched: set[str] = set()
        replica_sets = ReplicaSetController(cluster, self._ref_manager, recorder).reconcile
        deployments = DeploymentController(cluster, self._ref_manager, recorder)
        stateful_sets = StatefulSetController(cluster, self._ref_manager, recorder)
        self._reconcilers: dict[str, Callable[[str, str], float | None]] = {
            "deployments.apps": deployments.reconcile,
            "statefulsets.apps": stateful_sets.reconcile,
            "replicasets.apps": partial(replica_sets, "replicasets.apps"),
            "replicationcontrollers": partial(replica_sets, "replicationcontrollers"),
        }
        self._replica_sets = replica_sets
        for resource in ("pods", *self._reconcilers):
            self._watch(resource)
        cluster.subscribe(custom.DEFINITIONS, lambda _, definition: self._watch_custom(definition))
        for definition in cluster.view(custom.DEFINITIONS):
            self._watch_custom(definition)

    def step(self) -> bool:
        """Reconcile the queued workloads, which may queue more. Return whether there was any work."""
        now_s = self._cluster.clock.monotonic_s()
        keys = dict.fromkeys((*self._dirty, *self._timers.pop_expired(now_s)))
        self._dirty.clear()
        served = self._cluster.backend.registry.keys() if keys else set()
        for key in keys:
            resource, namespace, name = key
            if resource not in served:
                # The CRD has been deleted.
                continue
            try:
                requeue_s = self._reconcilers[resource](namespace, name)
            except (ApiError, ValueError) as error:
                requeue_s = _RETRY_S
                involved = self._cluster.peek(resource, name, namespace)
                if involved is not None:
                    self._recorder.record("workload-controller", involved, "FailedUpdate", str(error), warning=True)
            if requeue_s is not None:
                self._timers.set(key, now_s + requeue_s)
        return bool(keys)

    def _watch(self, resource: str) -> None:
        if resource in self._watched:
            return
        self._watched.add(resource)
        self._cluster.subscribe(resource, partial(self._on_change, resource))
        for obj in self._cluster.view(resource):
            self._on_change(resource, "ADDED", obj)

    def _watch_custom(self, definition: Object) -> None:
        """Start reconciling a custom resource like a ReplicaSet, if it has a scale subresource."""
        spec = definition["spec"]
        resource = f"{spec['names']['plural']}.{spec['group']}"
        scaled = any((version.get("subresources") or {}).get("scale") for version in spec["versions"])
        served = self._cluster.backend.registry.find_by_kind(spec["group"], spec["names"]["kind"])
        if scaled and served is not None and served.resource.namespaced:
            self._reconcilers.setdefault(resource, partial(self._replica_sets, resource))
            self._watch(resource)

    def _on_change(self, resource: str, kind: str, obj: Object) -> None:
        namespace, name = obj["metadata"]["namespace"], obj["metadata"]["name"]
        if resource in self._reconcilers:
            self._dirty[resource, namespace, name] = None
        if resource not in _OWNED:
            return
        reference = get_controller_of(obj)
        if self._ref_manager.observe(resource, kind, obj):
            # Any workload in the namespace might adopt the orphan.
            self._dirty.update(
                ((owner, namespace, workload["metadata"]["name"]), None)
                for owner in _OWNED[resource]
                for workload in self._cluster.view(owner, namespace)
            )
        if reference is not None:
            group = reference["apiVersion"].rpartition("/")[0]
            endpoint = self._cluster.backend.registry.find_by_kind(group, reference["kind"])
            if endpoint is not None and endpoint.resource.key in self._reconcilers:
                self._dirty[endpoint.resource.key, namespace, reference["name"]] = None
