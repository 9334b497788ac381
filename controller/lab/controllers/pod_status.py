"""Building and inspecting pod statuses."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Literal

import msgspec

from controller.lab.clock import parse_timestamp
from controller.lab.controllers.conditions import find_condition, is_true, since
from controller.lab.units import parse_quantity

if TYPE_CHECKING:
    from datetime import datetime

    from controller.lab.apiserver.objects.resources import Object

Stage = Literal["unscheduled", "creating", "running", "waiting", "terminated"]
"""A pod's lifecycle stage. `waiting` is the backoff between a crash and the restart."""


class Life(msgspec.Struct):
    """The kubelet's state for one pod. Times are RFC 3339 strings.

    Attributes:
        scheduling_error: The reason that the pod has no node.
        last_termination: The containers' terminated state after the last crash, or None.
        stopping: Whether termination has started.
    """

    stage: Stage = "unscheduled"
    ready: bool = False
    restarts: int = 0
    node_ip: str = ""
    pod_ip: str = ""
    start_time: str = ""
    started_at: str = ""
    problem: str = ""
    last_end: Object | None = None
    stopping: bool = False


def pod_status(pod: Object, life: Life, now: str) -> Object:
    """Build a pod's status. Unchanged conditions keep their `lastTransitionTime`."""
    generation = pod["metadata"].get("generation", 1)
    status: Object = {
        "observedGeneration": generation,
        "phase": {"running": "Running", "waiting": "Running", "terminated": "Succeeded"}.get(life.stage, "Pending"),
        "conditions": [
            {
                "type": kind,
                "status": "True" if holds else "False",
                "observedGeneration": generation,
                "lastProbeTime": None,
                "lastTransitionTime": since(pod["status"], kind, "True" if holds else "False", now),
                **({} if holds else {"reason": reason, "message": message}),
            }
            for kind, holds, reason, message in _conditions(pod["spec"], life)
        ],
        "qosClass": pod["status"].get("qosClass", "BestEffort"),
    }
    if life.stage == "unscheduled":
        return status
    status |= {"hostIP": life.node_ip, "hostIPs": [{"ip": life.node_ip}], "startTime": life.start_time}
    if life.stage != "creating":
        status |= {"podIP": life.pod_ip, "podIPs": [{"ip": life.pod_ip}]}
    initial = pod["spec"].get("initContainers") or ()
    if initial:
        status["initContainerStatuses"] = [
            _container(pod, item, life, now, finished=item.get("restartPolicy") != "Always") for item in initial
        ]
    status["containerStatuses"] = [_container(pod, item, life, now) for item in pod["spec"]["containers"]]
    return status


def _conditions(spec: Object, life: Life) -> list[tuple[str, bool, str, str]]:
    if life.stage == "unscheduled":
        return [("PodScheduled", False, "Unschedulable", life.problem)]
    names = ", ".join(container["name"] for container in spec["containers"])
    reason = "PodCompleted" if life.stage == "terminated" else "ContainersNotReady"
    running = life.stage in ("running", "waiting")
    return [
        ("PodReadyToStartContainers", running, "", ""),
        ("Initialized", True, "", ""),
        ("Ready", life.ready, reason, f"not ready: {names}"),
        ("ContainersReady", life.ready, reason, f"not ready: {names}"),
        ("PodScheduled", True, "", ""),
    ]


def _container(pod: Object, container: Object, life: Life, now: str, *, finished: bool = False) -> Object:
    uid, image = pod["metadata"]["uid"], container.get("image", "")
    identity = _digest(uid, container["name"], str(life.restarts))
    running = life.stage == "running"
    ended = {"exitCode": 0, "reason": "Completed", "startedAt": life.started_at or now, "finishedAt": now}
    state: Object
    if life.stage == "creating":
        state = {"waiting": {"reason": "PodInitializing" if finished else "ContainerCreating"}}
    elif finished or life.stage == "terminated":
        known = find_state(pod["status"], container["name"], "terminated")
        state = {"terminated": known or {**ended, "containerID": f"containerd://{identity}"}}
    elif running:
        state = {"running": {"startedAt": life.started_at}}
    else:
        state = {"waiting": {"reason": "CrashLoopBackOff", "message": "waiting to restart after a crash"}}
    status: Object = {
        "name": container["name"],
        "state": state,
        "lastState": {"terminated": life.last_end} if life.last_end and not finished else {},
        "ready": finished or (running and life.ready),
        "restartCount": 0 if finished else life.restarts,
        "image": image,
        "imageID": "" if life.stage == "creating" else f"{image.partition(':')[0]}@sha256:{_digest(image)}",
        "started": running and not finished,
    }
    if life.stage != "creating":
        status["containerID"] = f"containerd://{identity}"
    return status


def _digest(*parts: str) -> str:
    return hashlib.sha256("\0".join(parts).encode()).hexdigest()


def find_state(status: Object, container: str, state: str) -> Object | None:
    """Return a container's `running`, `terminated` or `waiting` state, or None if it is in another state."""
    for kind in ("containerStatuses", "initContainerStatuses"):
        for item in status.get(kind) or ():
            if item["name"] == container:
                found: Object | None = (item.get("state") or {}).get(state)
                return found
    return None


def is_active(pod: Object) -> bool:
    """Return whether a pod is neither finished nor terminating, like upstream's `IsPodActive`."""
    return not is_leaving(pod) and pod["status"].get("phase") not in ("Succeeded", "Failed")


def is_leaving(pod: Object) -> bool:
    """Return whether a pod has a deletion timestamp."""
    return "deletionTimestamp" in pod["metadata"]


def is_ready(pod: Object) -> bool:
    """Return whether a pod is active and ready."""
    return is_active(pod) and is_true(pod["status"], "Ready")


def unavailable_s(pod: Object, minimum_s: int, now: datetime) -> float:
    """Return the seconds until a pod has been ready for `minimum_s`, or infinity if it is not ready."""
    found = find_condition(pod["status"], "Ready")
    if found is None or found["status"] != "True":
        return float("inf")
    ready_s = (now - parse_timestamp(found["lastTransitionTime"])).total_seconds()
    return max(0.0, minimum_s - ready_s)


def pod_requests(pod: Object, resource: str) -> float:
    """Sum the containers' requests for a resource, in cores or bytes."""
    return sum(amount(container, "requests", resource) or 0 for container in pod["spec"]["containers"])


def amount(container: Object, kind: Literal["requests", "limits"], resource: str) -> float | None:
    """Return a container's request or limit in cores or bytes, or None if unset."""
    text = ((container.get("resources") or {}).get(kind) or {}).get(resource)
    return None if text is None else parse_quantity(text)
