"""Simulated nodes and the pod lifecycle: scheduling, startup, readiness and termination.

Annotations with the prefix `lab.hpa-controller.io/` control a pod. `start-up`, `ready-after` and `stop-after` take
durations, and `trouble` takes `pending`, `crash` or `unready`. Set them on a template or on a running pod.
"""

import math
from collections.abc import Mapping
from typing import Literal

import msgspec

from lab.apiserver.resources import Object
from lab.cluster import Cluster
from lab.controllers.common import StepQueue, build_condition, find_condition, record_event
from lab.rng import jitter
from lab.units import parse_duration_s, parse_quantity

PREFIX = "lab.hpa-controller.io/"
TROUBLE = PREFIX + "trouble"
_TROUBLES = ("pending", "crash", "unready")
_JITTER = 0.2
_PROBE_DELAY_S = 1.0
_NODE_CAPACITY = {"cpu": "32", "memory": "128Gi", "pods": "110"}
"""The base of the percentages in `kubectl top nodes`. It does not limit scheduling."""

Stage = Literal["unscheduled", "creating", "starting", "ready", "unready", "crashing"]
"""A pod's lifecycle stage. A `starting` pod runs, but has not passed its readiness probe yet."""

_STAGE_EVENTS: Mapping[Stage, tuple[str, str, str]] = {
    "unscheduled": ("default-scheduler", "FailedScheduling", f"blocked by the annotation {TROUBLE}"),
    "unready": ("kubelet", "Unhealthy", "readiness probe failed"),
    "crashing": ("kubelet", "BackOff", "waiting to restart crashed containers"),
}
"""The component, reason and message of the Warning that a pod gets when it enters a failed stage."""


class PodBehavior(msgspec.Struct, frozen=True):
    """A pod's delays in seconds, and its simulated failure, which is empty for a healthy pod."""

    start_up_s: float
    ready_after_s: float
    stop_after_s: float
    trouble: str = ""


class PodRuntime(msgspec.Struct):
    """The kubelet's state for one pod.

    Attributes:
        number: The pod's position among all pods, which determines its node and its IP address.
        stage: The stage in the pod's status, or None before the first status write.
        scheduled_s, stopping_s: The monotonic times at which the pod got a node and began to terminate, or None.
        scheduled_at, started_at: The RFC 3339 times at which the pod got a node and its containers started.
    """

    number: int
    stage: Stage | None = None
    scheduled_s: float | None = None
    stopping_s: float | None = None
    scheduled_at: str = ""
    started_at: str = ""


class Kubelet:
    """Simulates the scheduler and the kubelets of all nodes.

    Args:
        cluster: The cluster, in which the Node objects are created.
        nodes: The number of nodes. Pods are assigned to them in turn.
        seed: The seed for the jitter in startup times.
    """

    def __init__(self, cluster: Cluster, nodes: int, seed: int = 1) -> None:
        self._cluster = cluster
        self._nodes = [f"node-{number}" for number in range(1, nodes + 1)]
        self._seed = seed
        self._runtimes: dict[tuple[str, str], PodRuntime] = {}
        self._queue: StepQueue[tuple[str, str]] = StepQueue()
        self._pods_seen = 0
        for name in self._nodes:
            cluster.create("nodes", _build_node(name), with_status=True)
        cluster.subscribe("pods", self._on_pod_change)

    def step(self) -> bool:
        """Process changed pods and expired timers. Return whether there was any work."""
        now_s = self._cluster.clock.monotonic_s()
        keys = self._queue.pop_due(now_s)
        for namespace, name in keys:
            if (pod := self._cluster.peek("pods", name, namespace)) is not None:
                advance = self._terminate if is_terminating(pod) else self._run
                next_s = advance(pod, self._runtimes[namespace, name], self._get_behavior(pod), now_s)
                self._queue.add((namespace, name), next_s)
        return bool(keys)

    def _on_pod_change(self, change: str, pod: Object) -> None:
        key = (pod["metadata"]["namespace"], pod["metadata"]["name"])
        if change == "DELETED":
            del self._runtimes[key]
            return
        if change == "ADDED":
            self._runtimes[key] = PodRuntime(self._pods_seen)
            self._pods_seen += 1
        self._queue.add(key)

    def _get_behavior(self, pod: Object) -> PodBehavior:
        try:
            return _parse_behavior(pod, pod["metadata"].get("annotations") or {}, self._seed)
        except ValueError as error:
            record_event(self._cluster, "kubelet", pod, "InvalidAnnotation", f"ignored: {error}", warning=True)
            return _parse_behavior(pod, {}, self._seed)

    def _run(self, pod: Object, runtime: PodRuntime, behavior: PodBehavior, now_s: float) -> float:
        """Move a pod to the stage that it should be in now. Return the time of its next change, or infinity."""
        cluster = self._cluster
        now = self._cluster.clock.timestamp()
        if runtime.scheduled_s is None and behavior.trouble != "pending":
            node = pod["spec"].get("nodeName") or self._nodes[runtime.number % len(self._nodes)]
            pod = cluster.bind(pod["metadata"]["name"], node, pod["metadata"]["namespace"])
            runtime.scheduled_s = now_s
            runtime.scheduled_at = now
            record_event(cluster, "default-scheduler", pod, "Scheduled", f"assigned to {node}")
        stage, next_s = _compute_stage(runtime, behavior, now_s)
        if stage == runtime.stage:
            return next_s
        runtime.stage = stage
        if stage not in ("unscheduled", "creating") and not runtime.started_at:
            runtime.started_at = now
            record_event(cluster, "kubelet", pod, "Started", "started containers")
        cluster.update_status("pods", {**pod, "status": _build_status(pod, runtime, now)})
        if stage in _STAGE_EVENTS:
            component, reason, message = _STAGE_EVENTS[stage]
            record_event(cluster, component, pod, reason, message, warning=True)
        return next_s

    def _terminate(self, pod: Object, runtime: PodRuntime, behavior: PodBehavior, now_s: float) -> float:
        """Remove a pod once its containers have exited. Return the time at which they exit, or infinity."""
        metadata = pod["metadata"]
        if runtime.stopping_s is None:
            runtime.stopping_s = now_s
            record_event(self._cluster, "kubelet", pod, "Killing", "stopping containers")
        grace_s = metadata.get("deletionGracePeriodSeconds", 0)
        exit_s: float = runtime.stopping_s + min(behavior.stop_after_s, grace_s)
        if now_s < exit_s:
            return exit_s
        # A pod that still exists without a grace period is waiting for its finalizers.
        if grace_s:
            self._cluster.delete("pods", metadata["name"], metadata["namespace"], grace_period_s=0)
        return math.inf


def _parse_behavior(pod: Object, annotations: Mapping[str, str], seed: int) -> PodBehavior:
    """Parse a pod's annotations. Raise `ValueError` if one is invalid.

    By default a pod starts in about 2 s, is ready after its readiness probe's initial delay, and stops in 1 s.
    """
    probes = [container.get("readinessProbe") for container in pod["spec"]["containers"]]
    probe_delays_s = [(probe.get("initialDelaySeconds") or 0) + _PROBE_DELAY_S for probe in probes if probe]
    delays_s = {"start-up": 2.0, "ready-after": max(probe_delays_s, default=0.0), "stop-after": 1.0}
    for name in delays_s:
        if PREFIX + name in annotations:
            try:
                delays_s[name] = parse_duration_s(annotations[PREFIX + name])
            except ValueError as error:
                raise ValueError(f"annotation {PREFIX}{name}: {error}") from error
    trouble = annotations.get(TROUBLE, "")
    if trouble and trouble not in _TROUBLES:
        raise ValueError(f"annotation {TROUBLE}: invalid value {trouble!r}: expected one of {', '.join(_TROUBLES)}")
    start_up_s = jitter(delays_s["start-up"], _JITTER, seed, pod["metadata"]["uid"])
    return PodBehavior(start_up_s, delays_s["ready-after"], delays_s["stop-after"], trouble)


def _compute_stage(runtime: PodRuntime, behavior: PodBehavior, now_s: float) -> tuple[Stage, float]:
    """Return a pod's stage at `now_s`, and the time at which that stage ends, or infinity."""
    if runtime.scheduled_s is None:
        return "unscheduled", math.inf
    started_s = runtime.scheduled_s + behavior.start_up_s
    ready_s = started_s + behavior.ready_after_s
    if now_s < started_s and not runtime.started_at:
        return "creating", started_s
    if behavior.trouble == "crash":
        return "crashing", math.inf
    if behavior.trouble == "unready":
        return "unready", math.inf
    return ("starting", ready_s) if now_s < ready_s else ("ready", math.inf)


def _build_status(pod: Object, runtime: PodRuntime, now: str) -> Object:
    if runtime.stage == "unscheduled":
        _, _, message = _STAGE_EVENTS["unscheduled"]
        condition = build_condition(pod, "PodScheduled", now, is_met=False, reason="Unschedulable", message=message)
        return {"phase": "Pending", "conditions": [condition]}
    ready = runtime.stage == "ready"
    conditions = {"PodScheduled": True, "Initialized": True, "ContainersReady": ready, "Ready": ready}
    state: Object = {"running": {"startedAt": runtime.started_at}}
    if runtime.stage in ("creating", "crashing"):
        state = {"waiting": {"reason": "ContainerCreating" if runtime.stage == "creating" else "CrashLoopBackOff"}}
    status: Object = {
        "phase": "Running" if runtime.started_at else "Pending",
        "startTime": runtime.scheduled_at,
        "conditions": [build_condition(pod, kind, now, is_met=is_met) for kind, is_met in conditions.items()],
        "containerStatuses": [
            {"name": item["name"], "image": item.get("image", ""), "state": state, "ready": ready, "restartCount": 0}
            for item in pod["spec"]["containers"]
        ],
    }
    if runtime.started_at:
        address = f"10.244.{runtime.number // 250 % 250}.{runtime.number % 250 + 1}"
        status |= {"podIP": address, "podIPs": [{"ip": address}]}
    return status


def _build_node(name: str) -> Object:
    return {
        "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}},
        "status": {
            "capacity": dict(_NODE_CAPACITY),
            "allocatable": dict(_NODE_CAPACITY),
            "conditions": [{"type": "Ready", "status": "True", "reason": "KubeletReady", "message": "simulated"}],
        },
    }


def is_terminating(obj: Object) -> bool:
    """Return whether an object has a deletion timestamp."""
    return "deletionTimestamp" in obj["metadata"]


def is_ready(pod: Object) -> bool:
    """Return whether a pod is ready and not terminating."""
    return not is_terminating(pod) and find_condition(pod, "Ready").get("status") == "True"


def get_container_resource(container: Object, kind: Literal["requests", "limits"], resource: str) -> float | None:
    """Return a container's request or limit in cores or bytes, or None if unset."""
    text = ((container.get("resources") or {}).get(kind) or {}).get(resource)
    return None if text is None else parse_quantity(str(text))
