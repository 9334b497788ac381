"""A cluster with simulated controllers and a manual clock."""

from collections.abc import Callable
from typing import Any

from lab.clock import LabClock
from lab.cluster import Cluster
from lab.controllers.kubelet import Kubelet
from lab.controllers.workloads import WorkloadManager
from tests.support.lab.clock import ManualClock

STEP_S = 0.25
DEPLOYMENTS = "deployments.apps"
REPLICA_SETS = "replicasets.apps"

_STEPS_MAX = 60
_WAIT_MAX_S = 900


class Simulator:
    """Steps the workload controllers and the kubelet."""

    def __init__(self, *, nodes: int = 3, seed: int = 1) -> None:
        self.clock = ManualClock()
        self.cluster = Cluster(LabClock(self.clock), seed=seed)
        self.workloads = WorkloadManager(self.cluster)
        self.kubelet = Kubelet(self.cluster, nodes, seed)

    def step(self) -> None:
        for _ in range(_STEPS_MAX):
            if not any([self.workloads.step(), self.kubelet.step()]):
                return
        raise AssertionError(f"still busy after {_STEPS_MAX} rounds without time passing")

    def run(self, seconds: float, observe: Callable[[], None] = lambda: None) -> None:
        """Advance time in small steps, calling `observe` after each."""
        for _ in range(round(seconds / STEP_S)):
            self.clock.now_s += STEP_S
            self.step()
            observe()

    def run_until(self, reached: Callable[[], bool], observe: Callable[[], None] = lambda: None) -> float:
        """Advance time until the condition holds, and return the elapsed seconds."""
        begin = self.clock.now_s
        self.step()
        while not reached():
            assert self.clock.now_s - begin < _WAIT_MAX_S, "timed out waiting for the condition"
            self.run(STEP_S, observe)
        return self.clock.now_s - begin

    def pods(self, **labels: str) -> list[dict[str, Any]]:
        selector = ",".join(f"{key}={value}" for key, value in labels.items())
        return self.cluster.list("pods", "default", label_selector=selector)

    def names(self, **labels: str) -> list[str]:
        return [pod["metadata"]["name"] for pod in self.pods(**labels)]

    def status(self, resource: str, name: str) -> dict[str, Any]:
        status: dict[str, Any] = self.cluster.get(resource, name)["status"]
        return status

    def reasons(self, name: str) -> list[str]:
        """Return the reasons of an object's Events."""
        result = self.cluster.list("events", "default", field_selector=f"involvedObject.name={name}")
        return [event["reason"] for event in result]


def workload(
    name: str = "web",
    *,
    replicas: int = 3,
    image: str = "app:1",
    annotations: dict[str, str] | None = None,
    cpu: str = "100m",
    **spec: Any,
) -> dict[str, Any]:
    container = {"name": "app", "image": image, "resources": {"requests": {"cpu": cpu}}}
    return {
        "metadata": {"name": name},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": name}},
            "template": {
                "metadata": {"labels": {"app": name}, "annotations": annotations or {}},
                "spec": {"containers": [container]},
            },
            **spec,
        },
    }


def set_image(sim: Simulator, resource: str, name: str, image: str) -> None:
    def change(obj: dict[str, Any]) -> None:
        obj["spec"]["template"]["spec"]["containers"][0]["image"] = image

    sim.cluster.modify(resource, name, change)


def conditions(obj: dict[str, Any]) -> dict[str, str]:
    return {item["type"]: item["status"] for item in obj["status"].get("conditions") or ()}
