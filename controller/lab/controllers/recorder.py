"""Event recording for the simulated controllers."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from controller.lab.apiserver.objects.resources import Object
    from controller.lab.cluster import Cluster

_NAME_MAX = 230
"""Leaves room for a hash suffix within the 253-character name limit."""


class EventRecorder:
    """Writes Events. A repeated Event increments the count of the existing one."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    def record(self, component: str, involved: Object, reason: str, message: str, *, warning: bool = False) -> None:
        """Record an Event for a namespaced object. No new Events are created in a terminating namespace."""
        cluster, metadata = self._cluster, involved["metadata"]
        namespace, now = metadata["namespace"], cluster.clock.timestamp()
        text = "\0".join((metadata.get("uid", ""), component, reason, message))
        name = f"{metadata['name'][:_NAME_MAX]}.{hashlib.blake2b(text.encode(), digest_size=8).hexdigest()}"
        existing = cluster.find("events", name, namespace)
        if existing is not None:
            cluster.update("events", {**existing, "count": existing.get("count", 1) + 1, "lastTimestamp": now})
            return
        scope = cluster.peek("namespaces", namespace)
        if scope is None or "deletionTimestamp" in scope["metadata"]:
            return
        fields = ("name", "namespace", "uid", "resourceVersion")
        reference = {key: metadata[key] for key in fields if key in metadata}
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
