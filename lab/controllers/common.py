"""The queue, Events, conditions and owner references that the simulated controllers share."""

import hashlib
import math
from typing import Generic, TypeVar

from lab.apiserver.resources import Object
from lab.cluster import Cluster

Key = TypeVar("Key")

_NAME_MAX = 230
"""Leaves room for a hash suffix within the 253-character name limit."""


class StepQueue(Generic[Key]):
    """The keys that a controller processes in its next step, or in the first step after their deadline."""

    def __init__(self) -> None:
        self._deadlines_s: dict[Key, float] = {}

    def add(self, key: Key, at_s: float = -math.inf) -> None:
        """Queue a key. The earlier deadline wins, and an infinite deadline queues nothing."""
        if at_s < self._deadlines_s.get(key, math.inf):
            self._deadlines_s[key] = at_s

    def pop_due(self, now_s: float) -> list[Key]:
        """Remove and return the keys whose deadline has passed, in the order in which they were first added."""
        due = [key for key, at_s in self._deadlines_s.items() if at_s <= now_s]
        for key in due:
            del self._deadlines_s[key]
        return due


def record_event(
    cluster: Cluster, component: str, involved: Object, reason: str, message: str, *, warning: bool = False
) -> None:
    """Record an Event for a namespaced object. A repeated Event increments the count of the existing one."""
    metadata = involved["metadata"]
    namespace = metadata["namespace"]
    now = cluster.clock.timestamp()
    text = "\0".join((metadata["uid"], component, reason, message))
    name = f"{metadata['name'][:_NAME_MAX]}.{hashlib.blake2b(text.encode(), digest_size=8).hexdigest()}"
    existing = cluster.peek("events", name, namespace)
    if existing is not None:
        cluster.update("events", {**existing, "count": existing.get("count", 1) + 1, "lastTimestamp": now})
        return
    reference = {key: metadata[key] for key in ("name", "namespace", "uid", "resourceVersion")}
    event = {
        "metadata": {"name": name, "namespace": namespace},
        "involvedObject": {"apiVersion": involved["apiVersion"], "kind": involved["kind"], **reference},
        "type": "Warning" if warning else "Normal",
        "reason": reason,
        "message": message,
        "source": {"component": component},
        "reportingComponent": component,
        "firstTimestamp": now,
        "lastTimestamp": now,
        "count": 1,
    }
    cluster.create("events", event)


def find_condition(obj: Object, kind: str) -> Object:
    """Return an object's condition of the given type, or an empty dict."""
    return next((item for item in obj["status"].get("conditions") or () if item["type"] == kind), {})


def build_condition(obj: Object, kind: str, now: str, *, is_met: bool, reason: str = "", message: str = "") -> Object:
    """Build an object's next condition. It keeps its `lastTransitionTime` unless its status changes."""
    previous = find_condition(obj, kind)
    status = str(is_met)
    changed_at = previous.get("lastTransitionTime") if previous.get("status") == status else None
    details = {"reason": reason, "message": message} if reason else {}
    return {"type": kind, "status": status, "lastTransitionTime": changed_at or now, **details}


def update_status(cluster: Cluster, resource: str, obj: Object, fields: Object) -> None:
    """Set some fields of an object's status, unless they have these values already. A missing count is zero."""
    status = obj.get("status") or {}
    if any(status.get(name, 0) != value for name, value in fields.items()):
        cluster.update_status(resource, {**obj, "status": status | fields})


def get_annotation(obj: Object, name: str) -> str:
    """Return the value of an annotation, or an empty string."""
    return str((obj["metadata"].get("annotations") or {}).get(name, ""))


def build_owner_reference(owner: Object) -> Object:
    """Build a controller owner reference to `owner`, like upstream's `NewControllerRef`."""
    return {
        "apiVersion": owner["apiVersion"],
        "kind": owner["kind"],
        "name": owner["metadata"]["name"],
        "uid": owner["metadata"]["uid"],
        "controller": True,
        "blockOwnerDeletion": True,
    }
