"""The pod lifecycle: scheduling, startup, readiness, crashes and termination."""

from __future__ import annotations

from datetime import timedelta
from typing import TYPE_CHECKING

from controller.lab.apiserver.operations.deletion import DeleteOptions
from controller.lab.clock import parse_timestamp
from controller.lab.controllers.pod_behavior import TROUBLE, PodBehavior, drop_lab_annotations, parse_behavior
from controller.lab.controllers.pod_status import PodRuntime, build_pod_status, is_terminating
from controller.lab.controllers.scheduler import Scheduler, Unschedulable
from controller.lab.controllers.timers import Timers

if TYPE_CHECKING:
    from controller.lab.apiserver.objects.resources import Object
    from controller.lab.cluster import Cluster
    from controller.lab.controllers.recorder import EventRecorder

_CRASH_AFTER_S = 3.0
_FIRST_RESTART_S = 1.0
_BACKOFF_S = 10.0
_BACKOFF_MAX_S = 300.0
_BACKOFF_DOUBLINGS = 10
_SCHEDULE_RETRY_S = 5.0

Key = tuple[str, str]
"""Namespace and name of a pod."""


class Kubelet:
    """Simulates the kubelets of all nodes. `seed` determines the jitter in startup times."""

    def __init__(self, cluster: Cluster, recorder: EventRecorder, seed: int = 1) -> None:
        self._cluster = cluster
        self._recorder = recorder
        self._seed = seed
        self._scheduler = Scheduler(cluster)
        self._runtimes: dict[Key, PodRuntime] = {}
        self._dirty: dict[Key, None] = {}
        self._timers: Timers[Key] = Timers()
        self._addresses = 0
        cluster.subscribe("pods", self._on_pod_change)
        cluster.subscribe("nodes", lambda *_: self._requeue_unscheduled())
        for pod in cluster.view("pods"):
            self._on_pod_change("ADDED", pod)

    def step(self) -> bool:
        """Process changed pods and expired timers. Return whether there was any work."""
        due = set(ordered := self._timers.pop_expired(self._cluster.clock.monotonic_s()))
        keys = dict.fromkeys((*self._dirty, *ordered))
        self._dirty.clear()
        for key in keys:
            pod = self._cluster.peek("pods", key[1], key[0])
            if pod is not None:
                self._advance(key, pod, timer=key in due)
        return bool(keys)

    def _on_pod_change(self, kind: str, pod: Object) -> None:
        key = (pod["metadata"]["namespace"], pod["metadata"]["name"])
        if kind == "DELETED":
            self._runtimes.pop(key, None)
            self._timers.cancel(key)
            self._scheduler.release(pod["metadata"]["uid"])
            self._requeue_unscheduled()
        elif kind == "ADDED" or self._needs_sync(self._runtimes.get(key), pod):
            self._dirty[key] = None

    def _needs_sync(self, runtime: PodRuntime | None, pod: Object) -> bool:
        """Return whether a pod update requires action. Most updates are the kubelet's own status writes."""
        if runtime is None or runtime.stage == "terminated":
            return False
        trouble = (pod["metadata"].get("annotations") or {}).get(TROUBLE, "")
        return (
            is_terminating(pod)
            or (trouble == "unready") == runtime.ready
            or trouble == "crash"
            or runtime.stage == "unscheduled"
        )

    def _requeue_unscheduled(self) -> None:
        for key, runtime in self._runtimes.items():
            if runtime.stage == "unscheduled":
                self._dirty[key] = None

    def _get_behavior(self, pod: Object) -> PodBehavior:
        try:
            return parse_behavior(pod, self._seed)
        except ValueError as error:
            self._recorder.record("kubelet", pod, "InvalidAnnotation", f"ignored: {error}", warning=True)
            return parse_behavior(drop_lab_annotations(pod), self._seed)

    def _advance(self, key: Key, pod: Object, *, timer: bool) -> None:
        runtime = self._runtimes.setdefault(key, PodRuntime())
        behavior = self._get_behavior(pod)
        if is_terminating(pod):
            self._terminate(key, pod, runtime, behavior, timer=timer)
            return
        match runtime.stage:
            case "unscheduled":
                self._schedule(key, pod, runtime, behavior)
            case "creating" | "waiting" if timer:
                self._start(key, pod, runtime, behavior)
            case "running":
                self._run(key, pod, runtime, behavior, timer=timer)
            case _:
                pass

    def _schedule(self, key: Key, pod: Object, runtime: PodRuntime, behavior: PodBehavior) -> None:
        node_name = pod["spec"].get("nodeName", "")
        chosen = node_name or self._scheduler.choose(pod)
        if behavior.trouble == "pending":
            chosen = Unschedulable(f"blocked by the annotation {TROUBLE}")
        if isinstance(chosen, Unschedulable):
            self._timers.set(key, self._cluster.clock.monotonic_s() + _SCHEDULE_RETRY_S)
            if runtime.scheduling_error != chosen.message:
                runtime.scheduling_error = chosen.message
                self._write_status(pod, runtime)
                self._recorder.record("default-scheduler", pod, "FailedScheduling", chosen.message, warning=True)
            return
        self._scheduler.reserve(pod, chosen)
        if not node_name:
            pod = self._cluster.bind(pod["metadata"]["name"], chosen, pod["metadata"]["namespace"])
        self._addresses += 1
        number = self._addresses
        node = self._cluster.peek("nodes", chosen) or {"status": {}}
        addresses = node["status"].get("addresses") or ()
        runtime.node_ip = next((item["address"] for item in addresses if item["type"] == "InternalIP"), "127.0.0.1")
        runtime.pod_ip = f"10.244.{number // 250 % 250}.{number % 250 + 1}"
        runtime.stage, runtime.start_time, runtime.scheduling_error = "creating", self._cluster.clock.timestamp(), ""
        self._timers.set(key, self._cluster.clock.monotonic_s() + behavior.start_up_s)
        self._write_status(pod, runtime)
        self._recorder.record("default-scheduler", pod, "Scheduled", f"assigned to {chosen}")

    def _start(self, key: Key, pod: Object, runtime: PodRuntime, behavior: PodBehavior) -> None:
        if runtime.stage == "waiting":
            runtime.restarts += 1
        runtime.stage, runtime.started_at = "running", self._cluster.clock.timestamp()
        delay_s = _CRASH_AFTER_S if behavior.trouble == "crash" else behavior.ready_after_s
        runtime.ready = not delay_s and behavior.trouble != "unready"
        if delay_s:
            self._timers.set(key, self._cluster.clock.monotonic_s() + delay_s)
        self._write_status(pod, runtime)
        for container in pod["spec"]["containers"]:
            self._recorder.record("kubelet", pod, "Started", f"started container {container['name']}")

    def _run(self, key: Key, pod: Object, runtime: PodRuntime, behavior: PodBehavior, *, timer: bool) -> None:
        if behavior.trouble == "crash":
            if timer:
                self._crash(key, pod, runtime)
            else:
                self._timers.set(key, self._cluster.clock.monotonic_s() + _CRASH_AFTER_S)
        elif behavior.trouble == "unready" and runtime.ready:
            runtime.ready = False
            self._write_status(pod, runtime)
            self._recorder.record("kubelet", pod, "Unhealthy", "readiness probe failed", warning=True)
        elif behavior.trouble != "unready" and not runtime.ready:
            ready_s = parse_timestamp(runtime.started_at) + timedelta(seconds=behavior.ready_after_s)
            wait_s = (ready_s - self._cluster.clock.now()).total_seconds()
            if timer or wait_s <= 0:
                runtime.ready = True
                self._write_status(pod, runtime)
            else:
                self._timers.set(key, self._cluster.clock.monotonic_s() + wait_s)

    def _crash(self, key: Key, pod: Object, runtime: PodRuntime) -> None:
        now = self._cluster.clock.timestamp()
        runtime.last_termination = {
            "exitCode": 1,
            "reason": "Error",
            "startedAt": runtime.started_at,
            "finishedAt": now,
        }
        runtime.stage, runtime.ready = "waiting", False
        backoff_s = min(_BACKOFF_S * 2 ** min(runtime.restarts - 1, _BACKOFF_DOUBLINGS), _BACKOFF_MAX_S)
        wait_s = backoff_s if runtime.restarts else _FIRST_RESTART_S
        self._timers.set(key, self._cluster.clock.monotonic_s() + wait_s)
        self._write_status(pod, runtime)
        self._recorder.record("kubelet", pod, "BackOff", "waiting to restart crashed containers", warning=True)

    def _terminate(self, key: Key, pod: Object, runtime: PodRuntime, behavior: PodBehavior, *, timer: bool) -> None:
        """Stop the containers, and remove the pod once they have exited."""
        namespace, name = key
        grace_s = pod["metadata"].get("deletionGracePeriodSeconds", 0)
        is_running = bool(pod["spec"].get("nodeName")) and grace_s > 0
        if is_running and not runtime.stopping:
            runtime.stopping = True
            self._timers.set(key, self._cluster.clock.monotonic_s() + min(behavior.stop_after_s, grace_s))
            self._recorder.record("kubelet", pod, "Killing", "stopping containers")
        elif not is_running or timer:
            runtime.stage, runtime.ready = "terminated", False
            if is_running:
                self._write_status(pod, runtime)
            # If finalizers keep the pod, `_needs_sync` ignores its later updates.
            self._cluster.delete("pods", name, namespace, DeleteOptions(grace_period_s=0))

    def _write_status(self, pod: Object, runtime: PodRuntime) -> None:
        now = self._cluster.clock.timestamp()
        self._cluster.update_status("pods", {**pod, "status": build_pod_status(pod, runtime, now)})
