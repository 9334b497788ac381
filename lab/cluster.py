"""The in-process client of the lab's API server, for simulated controllers and tests."""

import asyncio
from collections.abc import Callable, Sequence

from controller.api.gates import resolve_gates
from controller.api.spec import Gates
from lab.apiserver import admission
from lab.apiserver.backend import SYSTEM_NAMESPACES, Backend, read_scale
from lab.apiserver.listing import list_objects
from lab.apiserver.resources import POD, Object, ServedResource, deep_copy
from lab.apiserver.store import Change, ChangeType, StoredObject
from lab.clock import LabClock
from lab.metrics import MetricsFeed


class Cluster:
    """The objects and metrics of a lab cluster.

    Resources have qualified names such as `pods` or `deployments.apps`. Objects are JSON dicts in the preferred API
    version. Writes are defaulted and validated like HTTP requests, and raise `StatusError` on failure.

    Args:
        clock: The source of timestamps. None uses the running event loop.
        seed: The seed for UIDs and generated names.
        history_limit: The number of changes kept per resource. Watches from older revisions get 410.
        gates: The Kubernetes version and feature gates to emulate. None means the default version's.
    """

    def __init__(
        self, clock: LabClock | None = None, *, seed: int = 1, history_limit: int = 10_000, gates: Gates | None = None
    ) -> None:
        self.clock = clock or LabClock(asyncio.get_running_loop().time)
        self.backend = Backend(self.clock, gates or resolve_gates(), seed=seed, history_limit=history_limit)
        self.registry = self.backend.registry
        self.metrics = MetricsFeed()
        for name in SYSTEM_NAMESPACES:
            self.create("namespaces", {"metadata": {"name": name}})

    def create(self, resource: str, obj: Object, *, with_status: bool = False) -> Object:
        """Create an object, given in any served version. Its status is ignored unless `with_status` is set."""
        version = str(obj.get("apiVersion", "")).rpartition("/")[2]
        served = self.registry.find(resource, version) or self.registry.get(resource)
        value, _ = admission.decode(served, obj, self.backend.gates)
        stored = self.backend.create(served, value, value["metadata"].get("namespace", "default"))
        created = stored.as_object(self.registry.get(resource))
        if with_status and obj.get("status"):
            return self.update_status(resource, {**created, "status": obj["status"]})
        return created

    def get(self, resource: str, name: str, namespace: str = "default") -> Object:
        """Return a copy of an object, or raise a 404 `StatusError`."""
        served = self.registry.get(resource)
        return self.backend.get(served, namespace, name).as_object(served)

    def list(
        self, resource: str, namespace: str | None = None, *, label_selector: str = "", field_selector: str = ""
    ) -> list[Object]:
        """Return copies of the selected objects in a namespace (None for all), sorted by `namespace/name`."""
        served = self.registry.get(resource)
        query = {"labelSelector": label_selector, "fieldSelector": field_selector}
        items, _ = list_objects(self.backend.store, served, namespace, query)
        return [stored.as_object(served) for stored in items]

    def view(self, resource: str, namespace: str | None = None) -> Sequence[Object]:
        """List objects without copying them, like a client-go lister. Callers must not modify them."""
        served = self.registry.get(resource)
        return [_with_type_meta(served, stored) for stored in self.backend.store.items(served, namespace)]

    def peek(self, resource: str, name: str, namespace: str = "default") -> Object | None:
        """Return an object without copying it, or None. Callers must not modify it."""
        served = self.registry.get(resource)
        scope = namespace if served.namespaced else ""
        stored = self.backend.store.get(served, scope, name)
        return _with_type_meta(served, stored) if stored else None

    def list_owned(self, resource: str, uid: str) -> Sequence[Object]:
        """List the objects owned by `uid` without copying them, sorted by name."""
        served = self.registry.get(resource)
        dependents = [stored for stored in self.backend.store.list_dependents(uid) if stored.resource.key == resource]
        return [_with_type_meta(served, stored) for stored in sorted(dependents, key=lambda stored: stored.path)]

    def bind(self, name: str, node: str, namespace: str = "default") -> Object:
        """Assign a pod to a node."""
        value = deep_copy(self.backend.get(POD, namespace, name).value)
        value["spec"]["nodeName"] = node
        return self.backend.store.put(POD, value).as_object(POD)

    def update(self, resource: str, obj: Object) -> Object:
        """Update an object, ignoring its status. A resourceVersion, if set, is a precondition."""
        return self._write(resource, obj, "")

    def update_status(self, resource: str, obj: Object) -> Object:
        """Update an object's status."""
        return self._write(resource, obj, "status")

    def modify(self, resource: str, name: str, change: Callable[[Object], None], namespace: str = "default") -> Object:
        """Get an object, let `change` modify it in place, and update it."""
        obj = self.get(resource, name, namespace)
        change(obj)
        return self.update(resource, obj)

    def delete(
        self, resource: str, name: str, namespace: str = "default", *, grace_period_s: int | None = None
    ) -> bool:
        """Delete an object. Return False if a grace period or finalizers delay its removal."""
        return self.backend.delete(self.backend.get(self.registry.get(resource), namespace, name), grace_period_s)

    def scale(self, resource: str, name: str, namespace: str = "default") -> Object:
        """Return an object's Scale."""
        served = self.registry.get(resource)
        return read_scale(served, self.backend.get(served, namespace, name))

    def set_replicas(self, resource: str, name: str, replicas: int, namespace: str = "default") -> Object:
        """Set an object's replicas and return its new Scale."""
        served = self.registry.get(resource)
        scale = {"metadata": {"name": name}, "spec": {"replicas": replicas}}
        return self.backend.update_scale(served, self.backend.get(served, namespace, name), scale)

    def subscribe(self, resource: str, listener: Callable[[ChangeType, Object], None]) -> Callable[[], None]:
        """Call `listener` synchronously on every change to a resource. Return a function that unsubscribes."""
        served = self.registry.get(resource)

        def report(change: Change) -> None:
            listener(change.type, change.current.as_object(served))

        return self.backend.store.get_history(served).subscribe(report)

    @property
    def revision(self) -> int:
        """The resourceVersion of the last write."""
        return self.backend.store.revision

    def _write(self, resource: str, obj: Object, subresource: str) -> Object:
        served = self.registry.get(resource)
        value, _ = admission.decode(served, obj, self.backend.gates)
        metadata = value["metadata"]
        current = self.backend.get(served, metadata.get("namespace", "default"), metadata.get("name", ""))
        return self.backend.update(served, current, value, subresource).as_object(served)


def _with_type_meta(served: ServedResource, stored: StoredObject) -> Object:
    return {"apiVersion": served.api_version, "kind": served.kind, **stored.value}
