"""Node selection."""

from typing import Any

import pytest

from controller.lab.clock import LabClock
from controller.lab.cluster import Cluster
from controller.lab.controllers.scheduler import Scheduler, Unschedulable, make_node
from tests.support.lab.clock import ManualClock


def make_cluster(*nodes: dict[str, Any]) -> Cluster:
    cluster = Cluster(LabClock(ManualClock()))
    for node in nodes:
        cluster.create("nodes", node, with_status=True)
    return cluster


def pod(name: str = "a", cpu: str = "0", memory: str = "0", **spec: Any) -> dict[str, Any]:
    resources = {"requests": {"cpu": cpu, "memory": memory}}
    return {
        "metadata": {"name": name, "uid": name},
        "spec": {"containers": [{"name": "c", "resources": resources}], **spec},
    }


def test_least_allocated_node_is_chosen() -> None:
    scheduler = Scheduler(make_cluster(make_node(1, cpu="4"), make_node(2, cpu="8"), make_node(3, cpu="2")))
    chosen = []
    for number in range(6):
        item = pod(str(number), cpu="1")
        node = scheduler.choose(item)
        assert isinstance(node, str)
        scheduler.reserve(item, node)
        chosen.append(node)
    assert {node: chosen.count(node) for node in set(chosen)} == {"node-1": 2, "node-2": 4}


def test_capacity_is_reserved_and_released() -> None:
    scheduler = Scheduler(make_cluster(make_node(1, cpu="1")))
    for number in range(10):
        item = pod(str(number), cpu="100m")
        assert scheduler.choose(item) == "node-1"
        scheduler.reserve(item, "node-1")
    assert isinstance(scheduler.choose(pod("late", cpu="1m")), Unschedulable)
    scheduler.release("3")
    scheduler.release("3")
    scheduler.release("never seen")
    assert scheduler.choose(pod("late", cpu="100m")) == "node-1"
    assert isinstance(scheduler.choose(pod("late", cpu="101m")), Unschedulable)


@pytest.mark.parametrize(
    ("item", "message"),
    [
        (pod(memory="3Gi"), "0/3 nodes are available: 1 cordoned, 2 with insufficient memory"),
        (
            pod(nodeSelector={"disk": "fast"}, cpu="3"),
            "0/3 nodes are available: 1 cordoned, 1 not matching the node selector, 1 with insufficient cpu",
        ),
    ],
)
def test_failure_counts_nodes_by_reason(item: dict[str, Any], message: str) -> None:
    fast = make_node(1, cpu="2", memory="2Gi")
    fast["metadata"]["labels"]["disk"] = "fast"
    cordoned = make_node(3, cpu="64")
    cordoned["spec"] = {"unschedulable": True}
    scheduler = Scheduler(make_cluster(fast, make_node(2, cpu="2", memory="2Gi"), cordoned))
    assert scheduler.choose(item) == Unschedulable(message)


def test_pod_limit_is_enforced() -> None:
    scheduler = Scheduler(make_cluster(make_node(1, pods="1")))
    scheduler.reserve(pod("a"), "node-1")
    assert isinstance(scheduler.choose(pod("b")), Unschedulable)
    assert Scheduler(make_cluster()).choose(pod()) == Unschedulable("there are no nodes")
