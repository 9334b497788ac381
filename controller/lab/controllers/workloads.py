"""The work queue shared by the workload controllers."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from controller.lab.apiserver.kinds import custom
from controller.lab.apiserver.objects.errors import ApiError
from controller.lab.controllers.alarms import Alarms
from controller.lab.controllers.deployments import Deployments
from controller.lab.controllers.ownership import Claims, controller_of
from controller.lab.controllers.replica_sets import ReplicaSets
from controller.lab.controllers.stateful_sets import StatefulSets

if TYPE_CHECKING:
    from collections.abc import Callable

    from controller.lab.apiserver.objects.resources import Object
    from controller.lab.cluster import Cluster
    from controller.lab.controllers.recorder import Recorder

POD_OWNERS = ("replicasets.apps", "replicationcontrollers", "statefulsets.apps")
_OWNED = {"pods": POD_OWNERS, "replicasets.apps": ("deployments.apps",)}
_RETRY_S = 5.0

Key = tuple[str, str, str]
"""Resource, namespace and name."""


class Workloads:
    """Watches workloads and their dependents, and calls the matching controller for each change."""

    def __init__(self, cluster: Cluster, recorder: Recorder) -> None:
        self._cluster = cluster
        self._recorder = recorder
        self._claims = Claims(cluster)
        self._alarms: Alarms[Key] = Alarms()
        self._dirty: dict[Key, None] = {}
        self._followed: set[str] = set()
        replica_sets = ReplicaSets(cluster, self._claims, recorder).reconcile
        deployments = Deployments(cluster, self._claims, recorder)
        stateful_sets = StatefulSets(cluster, self._claims, recorder)
        self._reconcilers: dict[str, Callable[[str, str], float | None]] = {
            "deployments.apps": deployments.reconcile,
            "statefulsets.apps": stateful_sets.reconcile,
            "replicasets.apps": partial(replica_sets, "replicasets.apps"),
            "replicationcontrollers": partial(replica_sets, "replicationcontrollers"),
        }
        self._replica_sets = replica_sets
        for resource in ("pods", *self._reconcilers):
            self._follow(resource)
        cluster.subscribe(custom.DEFINITIONS, lambda _, definition: self._follow_custom(definition))
        for definition in cluster.view(custom.DEFINITIONS):
            self._follow_custom(definition)

    def step(self) -> bool:
        """Reconcile the queued workloads, which may queue more. Return whether there was any work."""
        now_s = self._cluster.clock.monotonic_s()
        keys = dict.fromkeys((*self._dirty, *self._alarms.due(now_s)))
        self._dirty.clear()
        served = self._cluster.world.registry.keys() if keys else set()
        for key in keys:
            resource, namespace, name = key
            if resource not in served:
                # The CRD has been deleted.
                continue
            try:
                again_s = self._reconcilers[resource](namespace, name)
            except (ApiError, ValueError) as error:
                again_s = _RETRY_S
                about = self._cluster.glance(resource, name, namespace)
                if about is not None:
                    self._recorder.record("workload-controller", about, "FailedUpdate", str(error), warning=True)
            if again_s is not None:
                self._alarms.set(key, now_s + again_s)
        return bool(keys)

    def _follow(self, resource: str) -> None:
        if resource in self._followed:
            return
        self._followed.add(resource)
        self._cluster.subscribe(resource, partial(self._changed, resource))
        for obj in self._cluster.view(resource):
            self._changed(resource, "ADDED", obj)

    def _follow_custom(self, definition: Object) -> None:
        """Start reconciling a custom resource like a ReplicaSet, if it has a scale subresource."""
        spec = definition["spec"]
        resource = f"{spec['names']['plural']}.{spec['group']}"
        scaled = any((version.get("subresources") or {}).get("scale") for version in spec["versions"])
        served = self._cluster.world.registry.by_kind(spec["group"], spec["names"]["kind"])
        if scaled and served is not None and served.resource.namespaced:
            self._reconcilers.setdefault(resource, partial(self._replica_sets, resource))
            self._follow(resource)

    def _changed(self, resource: str, kind: str, obj: Object) -> None:
        namespace, name = obj["metadata"]["namespace"], obj["metadata"]["name"]
        if resource in self._reconcilers:
            self._dirty[resource, namespace, name] = None
        if resource not in _OWNED:
            return
        reference = controller_of(obj)
        if self._claims.note(resource, kind, obj):
            # Any workload in the namespace might adopt the orphan.
            self._dirty.update(
                ((owner, namespace, found["metadata"]["name"]), None)
                for owner in _OWNED[resource]
                for found in self._cluster.view(owner, namespace)
            )
        if reference is not None:
            group = reference["apiVersion"].rpartition("/")[0]
            endpoint = self._cluster.world.registry.by_kind(group, reference["kind"])
            if endpoint is not None and endpoint.resource.key in self._reconcilers:
                self._dirty[endpoint.resource.key, namespace, reference["name"]] = None
