"""Build and inspect pod objects for clusters without a kubelet."""

from __future__ import annotations

import datetime as dt
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Mapping

NODE = "fake-node"


def build_pod(owner: Mapping[str, Any], name: str | None) -> dict[str, Any]:
    """Build a scheduled pod from the owner's template. Use generateName if `name` is None."""
    template = owner["spec"]["template"]
    metadata = owner["metadata"]
    reference = {
        "apiVersion": owner["apiVersion"],
        "kind": owner["kind"],
        "name": metadata["name"],
        "uid": metadata["uid"],
        "controller": True,
    }
    naming = {"name": name} if name else {"generateName": f"{metadata['name']}-"}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            **naming,
            "labels": template["metadata"]["labels"],
            "ownerReferences": [reference],
        },
        "spec": {**template["spec"], "nodeName": NODE},
    }


def running_status(pod: Mapping[str, Any], *, ready: bool = True, since: dt.datetime | None = None) -> dict[str, Any]:
    """Build a Running pod status. `since` is the start and transition time, and defaults to now."""
    moment = since or dt.datetime.now(dt.UTC)  # noqa: TID251  # pods are dated by the wall clock
    time = moment.astimezone(dt.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    conditions = {"PodScheduled": True, "Initialized": True, "ContainersReady": ready, "Ready": ready}
    return {
        "phase": "Running",
        "startTime": time,
        "conditions": [
            {"type": name, "status": str(value), "lastTransitionTime": time} for name, value in conditions.items()
        ],
        "containerStatuses": [
            {
                "name": container["name"],
                "image": container["image"],
                "imageID": "",
                "ready": ready,
                "started": True,
                "restartCount": 0,
                "state": {"running": {"startedAt": time}},
            }
            for container in pod["spec"]["containers"]
        ],
    }


def is_active(pod: Mapping[str, Any]) -> bool:
    """Return whether the pod is neither finished nor terminating."""
    finished = pod.get("status", {}).get("phase") in ("Succeeded", "Failed")
    return not finished and "deletionTimestamp" not in pod["metadata"]


def is_ready(pod: Mapping[str, Any]) -> bool:
    """Return whether the pod's Ready condition is True."""
    conditions = pod.get("status", {}).get("conditions", [])
    return any(item["type"] == "Ready" and item["status"] == "True" for item in conditions)


def is_owned_by(pod: Mapping[str, Any], uid: str) -> bool:
    """Return whether the pod has an owner with this UID."""
    return any(reference["uid"] == uid for reference in pod["metadata"].get("ownerReferences", ()))
