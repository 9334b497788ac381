"""Building and inspecting pod statuses."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Literal

import msgspec

from controller.lab.clock import parse_timestamp
from controller.lab.controllers.conditions import find_condition, get_transition_time, is_true
from controller.lab.units import parse_quantity

if TYPE_CHECKING:
    from datetime import datetime

    from controller.lab.apiserver.objects.resources import Object

Stage = Literal["unscheduled", "creating", "running", "waiting", "terminated"]
"""A pod's lifecycle stage. `waiting` is the backoff between a crash and the restart."""


class PodRuntime(msgspec.Struct):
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
    scheduling_error: str = ""
    last_termination: Object | None = None
    stopping: bool = False


def build_pod_status(pod: Object, runtime: PodRuntime, now: str) -> Object:
    """Build a pod's status. Unchanged conditions keep their `lastTransitionTime`."""
    generation = pod["metadata"].get("generation", 1)
    status: Object = {
        "observedGeneration": generation,
        "phase": {"running": "Running", "waiting": "Running", "terminated": "Succeeded"}.get(runtime.stage, "Pending"),
        "conditions": [
            {
                "type": kind,
                "status": "True" if is_met else "False",
                "observedGeneration": generation,
                "lastProbeTime": None,
                "lastTransitionTime": get_transition_time(pod["status"], kind, "True" if is_met else "False", now),
                **({} if is_met else {"reason": reason, "message": message}),
            }
            for kind, is_met, reason, message in _build_conditions(pod["spec"], runtime)
        ],
        "qosClass": pod["status"].get("qosClass", "BestEffort"),
    }
    if runtime.stage == "unscheduled":
        return status
    status |= {"hostIP": runtime.node_ip, "hostIPs": [{"ip": runtime.node_ip}], "startTime": runtime.start_time}
    if runtime.stage != "creating":
        status |= {"podIP": runtime.pod_ip, "podIPs": [{"ip": runtime.pod_ip}]}
    init_containers = pod["spec"].get("initContainers") or ()
    if init_containers:
        status["initContainerStatuses"] = [
            _build_container_status(pod, item, runtime, now, finished=item.get("restartPolicy") != "Always")
            for item in init_containers
        ]
    status["containerStatuses"] = [
        _build_container_status(pod, item, runtime, now) for item in pod["spec"]["containers"]
    ]
    return status


def _build_conditions(spec: Object, runtime: PodRuntime) -> list[tuple[str, bool, str, str]]:
    if runtime.stage == "unscheduled":
        return [("PodScheduled", False, "Unschedulable", runtime.scheduling_error)]
    names = ", ".join(container["name"] for container in spec["containers"])
    reason = "PodCompleted" if runtime.stage == "terminated" else "ContainersNotReady"
    running = runtime.stage in ("running", "waiting")
    return [
        ("PodReadyToStartContainers", running, "", ""),
        ("Initialized", True, "", ""),
        ("Ready", runtime.ready, reason, f"not ready: {names}"),
        ("ContainersReady", runtime.ready, reason, f"not ready: {names}"),
        ("PodScheduled", True, "", ""),
    ]


def _build_container_status(
    pod: Object, container: Object, runtime: PodRuntime, now: str, *, finished: bool = False
) -> Object:
    uid, image = pod["metadata"]["uid"], container.get("image", "")
    identity = _compute_digest(uid, container["name"], str(runtime.restarts))
    running = runtime.stage == "running"
    terminated = {"exitCode": 0, "reason": "Completed", "startedAt": runtime.started_at or now, "finishedAt": now}
    state: Object
    if runtime.stage == "creating":
        state = {"waiting": {"reason": "PodInitializing" if finished else "ContainerCreating"}}
    elif finished or runtime.stage == "terminated":
        previous = find_state(pod["status"], container["name"], "terminated")
        state = {"terminated": previous or {**terminated, "containerID": f"containerd://{identity}"}}
    elif running:
        state = {"running": {"startedAt": runtime.started_at}}
    else:
        state = {"waiting": {"reason": "CrashLoopBackOff", "message": "waiting to restart after a crash"}}
    status: Object = {
        "name": container["name"],
        "state": state,
        "lastState": {"terminated": runtime.last_termination} if runtime.last_termination and not finished else {},
        "ready": finished or (running and runtime.ready),
        "restartCount": 0 if finished else runtime.restarts,
        "image": image,
        "imageID": "" if runtime.stage == "creating" else f"{image.partition(':')[0]}@sha256:{_compute_digest(image)}",
        "started": running and not finished,
    }
    if runtime.stage != "creating":
        status["containerID"] = f"containerd://{identity}"
    return status


def _compute_digest(*parts: str) -> str:
    return hashlib.sha256("\0".join(parts).encode()).hexdigest()


def find_state(status: Object, container: str, state: str) -> Object | None:
    """Return a container's `running`, `terminated` or `waiting` state, or None if it is in another state."""
    for kind in ("containerStatuses", "initContainerStatuses"):
        for item in status.get(kind) or ():
            if item["name"] == container:
                entry: Object | None = (item.get("state") or {}).get(state)
                return entry
    return None


def is_active(pod: Object) -> bool:
    """Return whether a pod is neither finished nor terminating, like upstream's `IsPodActive`."""
    return not is_terminating(pod) and pod["status"].get("phase") not in ("Succeeded", "Failed")


def is_terminating(pod: Object) -> bool:
    """Return whether a pod has a deletion timestamp."""
    return "deletionTimestamp" in pod["metadata"]


def is_ready(pod: Object) -> bool:
    """Return whether a pod is active and ready."""
    return is_active(pod) and is_true(pod["status"], "Ready")


def get_time_until_available_s(pod: Object, minimum_s: int, now: datetime) -> float:
    """Return the seconds until a pod has been ready for `minimum_s`, or infinity if it is not ready."""
    entry = find_condition(pod["status"], "Ready")
    if entry is None or entry["status"] != "True":
        return float("inf")
    ready_s = (now - parse_timestamp(entry["lastTransitionTime"])).total_seconds()
    return max(0.0, minimum_s - ready_s)


def sum_pod_requests(pod: Object, resource: str) -> float:
    """Sum the containers' requests for a resource, in cores or bytes."""
    return sum(get_container_resource(container, "requests", resource) or 0 for container in pod["spec"]["containers"])


def get_container_resource(container: Object, kind: Literal["requests", "limits"], resource: str) -> float | None:
    """Return a container's request or limit in cores or bytes, or None if unset."""
    text = ((container.get("resources") or {}).get(kind) or {}).get(resource)
    return None if text is None else parse_quantity(text)
