"""The ReplicaSet controller, including StatefulSets, ReplicationControllers and custom resources."""

from typing import Any

import pytest

from lab.controllers.kubelet import TROUBLE
from lab.controllers.replica_sets import (
    DELETION_COST,
    STATEFUL_SETS,
    sort_for_deletion,
    sync_replica_set,
)
from tests.support.lab.objects import rollout_definition
from tests.unit.lab.simulator import REPLICA_SETS, Simulator, set_image, workload

CONTROLLERS = "replicationcontrollers"
DEFINITIONS = "customresourcedefinitions.apiextensions.k8s.io"
ROLLOUTS = "rollouts.example.com"
DEFINITION = rollout_definition(labelSelectorPath=".status.selector")


def ready(sim: Simulator, resource: str, name: str = "web") -> int:
    count: int = sim.status(resource, name).get("readyReplicas", 0)
    return count


def pod(
    name: str,
    *,
    node: str = "node-1",
    phase: str = "Running",
    is_ready: bool = True,
    cost: str | None = None,
    created: str = "2026-01-01T00:00:00Z",
) -> dict[str, Any]:
    return {
        "metadata": {
            "name": name,
            "creationTimestamp": created,
            "annotations": {} if cost is None else {DELETION_COST: cost},
        },
        "spec": {"nodeName": node},
        "status": {
            "phase": phase,
            "conditions": [{"type": "Ready", "status": "True" if is_ready else "False"}],
        },
    }


@pytest.mark.parametrize(
    ("first", "later"),
    [
        (pod("a", node=""), pod("b", phase="Pending", is_ready=False)),
        (pod("a", phase="Pending", is_ready=False), pod("b", is_ready=False)),
        (pod("a", is_ready=False, cost="9"), pod("b", cost="-9")),
        (pod("a", cost="-10"), pod("b")),
        (pod("a"), pod("b", cost="1")),
        (pod("a", created="2026-01-01T00:00:09Z"), pod("b")),
        (pod("a", cost="-1"), pod("b", cost="cheap")),
    ],
)
def test_deletion_order(first: dict[str, Any], later: dict[str, Any]) -> None:
    assert sort_for_deletion([first, later])[0] is first
    assert sort_for_deletion([later, first])[0] is first


@pytest.mark.parametrize("resource", [REPLICA_SETS, CONTROLLERS, STATEFUL_SETS])
def test_scales_up_down_and_to_zero(resource: str) -> None:
    sim = Simulator()
    body = workload()
    if resource == CONTROLLERS:
        body["spec"]["selector"] = body["spec"]["selector"]["matchLabels"]
    sim.cluster.create(resource, body)
    for desired in (3, 7, 2, 0, 1):
        sim.cluster.set_replicas(resource, "web", desired)
        sim.run_until(lambda: ready(sim, resource) == len(sim.names()) == desired)  # noqa: B023 - used at once
        assert sim.status(resource, "web")["replicas"] == desired
        assert sim.cluster.scale(resource, "web")["status"].get("selector") == "app=web"


def test_deleted_pod_is_replaced_and_unready_pod_is_removed_first() -> None:
    sim = Simulator()
    sim.cluster.create(REPLICA_SETS, workload())
    sim.run_until(lambda: ready(sim, REPLICA_SETS) == 3)
    lost, unready, healthy = sim.names()
    sim.cluster.delete("pods", lost)
    sim.run_until(lambda: ready(sim, REPLICA_SETS) == 3 and lost not in sim.names())
    sim.cluster.modify("pods", unready, lambda obj: obj["metadata"].update(annotations={TROUBLE: "unready"}))
    sim.run(1)
    sim.cluster.set_replicas(REPLICA_SETS, "web", 2)
    sim.run(5)
    assert unready not in sim.names()
    assert healthy in sim.names()


def test_new_replica_set_adopts_matching_orphan() -> None:
    sim = Simulator()
    for name in ("web", "other"):
        metadata = {"name": name, "labels": {"app": name}}
        sim.cluster.create("pods", {"metadata": metadata, "spec": workload()["spec"]["template"]["spec"]})
    sim.cluster.create(REPLICA_SETS, workload(replicas=2))
    sim.run_until(lambda: ready(sim, REPLICA_SETS) == 2)
    assert len(sim.names(app="web")) == 2
    assert "web" in sim.names()


def test_stateful_set_replaces_numbered_pods_one_at_a_time() -> None:
    sim = Simulator()
    sim.cluster.create(STATEFUL_SETS, workload())
    sim.run_until(lambda: ready(sim, STATEFUL_SETS) == 3)
    set_image(sim, STATEFUL_SETS, "web", "app:2")
    counts: list[int] = []
    sim.run(20, lambda: counts.append(ready(sim, STATEFUL_SETS)))
    assert (min(counts), counts[-1]) == (2, 3)
    assert [pod["spec"]["containers"][0]["image"] for pod in sim.pods()] == ["app:2"] * 3
    assert sim.names() == ["web-0", "web-1", "web-2"]


def rollout(name: str = "web", **spec: Any) -> dict[str, Any]:
    return {"apiVersion": "example.com/v1", "kind": "Rollout", "metadata": {"name": name}, "spec": spec}


def test_scalable_custom_resource_gets_pods() -> None:
    sim = Simulator()
    sim.cluster.create(DEFINITIONS, DEFINITION)
    spec = workload()["spec"]
    sim.cluster.create(ROLLOUTS, rollout(replicas=2, selector=spec["selector"], template=spec["template"]))
    sim.run_until(lambda: len(sim.names()) == 2 and ready(sim, ROLLOUTS) == 2)
    sim.cluster.set_replicas(ROLLOUTS, "web", 4)
    sim.run_until(lambda: ready(sim, ROLLOUTS) == 4)
    scale = sim.cluster.scale(ROLLOUTS, "web")
    assert scale["status"] == {"replicas": 4, "selector": "app=web"}


@pytest.mark.parametrize(
    "spec",
    [
        {},
        {"replicas": 2},
        {"replicas": 2, "template": 5},
        {"replicas": 2, "template": {"metadata": 5, "spec": {}}},
        {"replicas": 2, "template": {"metadata": {"labels": {"app": "web"}}, "spec": 7}},
        {"replicas": "two", "template": workload()["spec"]["template"]},
        {"replicas": 2, "template": workload()["spec"]["template"], "minReadySeconds": "soon"},
        {"replicas": 2, "template": workload()["spec"]["template"], "selector": {"not a key": 1}},
        {"replicas": 2, "template": workload()["spec"]["template"], "selector": {"matchLabels": "web"}},
        {"replicas": 2, "template": workload()["spec"]["template"], "selector": {"matchExpressions": ["web"]}},
        {
            "replicas": 2,
            "template": workload()["spec"]["template"],
            "selector": {"matchExpressions": [{"key": 1, "operator": "Exists"}]},
        },
    ],
)
def test_malformed_custom_resource_is_ignored(spec: dict[str, Any]) -> None:
    sim = Simulator()
    sim.cluster.create(DEFINITIONS, DEFINITION)
    sim.cluster.create(ROLLOUTS, rollout(**spec))
    sim.cluster.create(REPLICA_SETS, workload("other", replicas=1))
    sim.run_until(lambda: ready(sim, REPLICA_SETS, "other") == 1)
    assert sim.names(app="web") == []
    assert "status" not in sim.cluster.get(ROLLOUTS, "web")


def test_ready_condition_needs_no_transition_time() -> None:
    sim = Simulator()
    sim.cluster.create(REPLICA_SETS, workload(replicas=1))
    sim.run_until(lambda: ready(sim, REPLICA_SETS) == 1)
    owned = sim.cluster.get("pods", sim.names(app="web")[0])
    owned["status"]["conditions"] = [{"type": "Ready", "status": "True"}]
    sim.cluster.update_status("pods", owned)
    sync_replica_set(sim.cluster, REPLICA_SETS, sim.cluster.get(REPLICA_SETS, "web"))
    assert sim.status(REPLICA_SETS, "web")["availableReplicas"] == 1
