"""Simulated nodes and pod scheduling."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from controller.lab.controllers.pod_status import sum_pod_requests
from controller.lab.units import parse_quantity

if TYPE_CHECKING:
    from controller.lab.apiserver.objects.resources import Object
    from controller.lab.cluster import Cluster

_RESOURCES = ("cpu", "memory")
_ROUNDING = 1e-6


class Unschedulable(msgspec.Struct, frozen=True):
    """The reason that a pod fits on no node."""

    message: str


class Scheduler:
    """Assigns each pod to the least allocated node. Honors cordons and node selectors, but not taints or affinity."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._reservations: dict[str, tuple[str, dict[str, float]]] = {}
        self._used: dict[str, dict[str, float]] = {}

    def choose(self, pod: Object) -> str | Unschedulable:
        """Return the name of the best node for a pod, or the reason that none fits."""
        requests = _get_requests(pod)
        problems: dict[str, int] = {}
        best: tuple[float, str] | None = None
        nodes = self._cluster.view("nodes")
        for node in nodes:
            problem, free = self._fit(node, pod, requests)
            if problem:
                problems[problem] = problems.get(problem, 0) + 1
            elif best is None or free > best[0]:
                best = (free, node["metadata"]["name"])
        if best is not None:
            return best[1]
        reasons = ", ".join(f"{count} {problem}" for problem, count in sorted(problems.items()))
        return Unschedulable(f"0/{len(nodes)} nodes are available: {reasons}" if nodes else "there are no nodes")

    def reserve(self, pod: Object, node: str) -> None:
        """Reserve a pod's requests on a node."""
        self.release(pod["metadata"]["uid"])
        requests = _get_requests(pod)
        self._reservations[pod["metadata"]["uid"]] = (node, requests)
        self._add(node, requests, 1)

    def release(self, uid: str) -> None:
        """Release a pod's reservation, if it has one."""
        node, requests = self._reservations.pop(uid, ("", {}))
        self._add(node, requests, -1)

    def _add(self, node: str, requests: dict[str, float], sign: int) -> None:
        used = self._used.setdefault(node, {})
        for resource, amount in requests.items():
            used[resource] = used.get(resource, 0) + sign * amount

    def _fit(self, node: Object, pod: Object, requests: dict[str, float]) -> tuple[str, float]:
        """Return why the pod does not fit (empty if it does), and the fraction of the node that would remain free."""
        labels = node["metadata"].get("labels") or {}
        if node["spec"].get("unschedulable"):
            return "cordoned", 0
        if any(labels.get(key) != value for key, value in (pod["spec"].get("nodeSelector") or {}).items()):
            return "not matching the node selector", 0
        allocatable = node["status"].get("allocatable") or {}
        shares = []
        for resource, amount in requests.items():
            capacity = parse_quantity(allocatable.get(resource, "0"))
            left = capacity - self._used.get(node["metadata"]["name"], {}).get(resource, 0) - amount
            # Allow for floating-point error in the sum of requests.
            if left < -_ROUNDING and amount:
                return f"with insufficient {resource}" if resource != "pods" else "at the pod limit", 0
            shares.append(left / capacity if capacity else 0)
        return "", min(shares)


def _get_requests(pod: Object) -> dict[str, float]:
    return {**{resource: sum_pod_requests(pod, resource) for resource in _RESOURCES}, "pods": 1}


def make_node(number: int, cpu: str = "32", memory: str = "128Gi", pods: str = "110") -> Object:
    """Build a ready Node named `node-N` with the given capacity."""
    name, address = f"node-{number}", f"192.168.49.{number}"
    capacity = {"cpu": cpu, "memory": memory, "pods": pods}
    return {
        "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, "kubernetes.io/os": "linux"}},
        "status": {
            "capacity": capacity,
            "allocatable": dict(capacity),
            "addresses": [
                {"type": "InternalIP", "address": address},
                {"type": "Hostname", "address": name},
            ],
            "conditions": [{"type": "Ready", "status": "True", "reason": "KubeletReady", "message": "simulated"}],
            "nodeInfo": {
                "kubeletVersion": "simulated",
                "osImage": "simulated",
                "kernelVersion": "none",
                "containerRuntimeVersion": "simulated://1",
                "operatingSystem": "linux",
                "architecture": "amd64",
            },
        },
    }
