"""The StatefulSet controller."""

from typing import Any

from controller.lab.controllers.pod_behavior import TROUBLE
from tests.unit.lab.simulator import Simulator, set_image, workload

SETS = "statefulsets.apps"


def build_simulator(**changed: Any) -> Simulator:
    sim = Simulator()
    sim.cluster.create(SETS, workload("db", serviceName="db", **changed))
    return sim


def ready(sim: Simulator) -> int:
    count: int = sim.status(SETS, "db").get("readyReplicas", 0)
    return count


def images(sim: Simulator) -> dict[str, str]:
    return {pod["metadata"]["name"]: pod["spec"]["containers"][0]["image"] for pod in sim.pods()}


def history(sim: Simulator, until: int) -> list[tuple[str, ...]]:
    """Run until `until` pods are ready, and return each distinct set of pod names along the way."""
    seen: list[tuple[str, ...]] = []

    def observe() -> None:
        names = tuple(sim.names())
        if not seen or seen[-1] != names:
            seen.append(names)

    sim.run_until(lambda: ready(sim) == until == len(sim.names()), observe)
    return seen


def test_pods_are_created_in_order() -> None:
    sim = build_simulator(replicas=3)
    names = ("db-0", "db-1", "db-2")
    assert history(sim, 3) == [names[:1], names[:2], names]
    pod = sim.cluster.get("pods", "db-1")
    assert pod["metadata"]["labels"]["apps.kubernetes.io/pod-index"] == "1"
    assert (pod["spec"]["hostname"], pod["spec"]["subdomain"]) == ("db-1", "db")


def test_parallel_policy_creates_all_pods_at_once() -> None:
    sim = build_simulator(replicas=3, podManagementPolicy="Parallel")
    sim.step()
    assert sim.names() == ["db-0", "db-1", "db-2"]


def test_pods_are_deleted_in_reverse_order() -> None:
    sim = build_simulator(replicas=4)
    history(sim, 4)
    sim.cluster.set_replicas(SETS, "db", 1)
    seen = history(sim, 1)
    assert [len(names) for names in seen if names != ("db-0", "db-1", "db-2", "db-3")] == [3, 2, 1]
    assert seen[-1] == ("db-0",)


def test_unready_pod_blocks_later_ordinals() -> None:
    sim = build_simulator(replicas=3, annotations={TROUBLE: "unready"})
    sim.run(60)
    assert sim.names() == ["db-0"]

    def heal(pod: dict[str, Any]) -> None:
        del pod["metadata"]["annotations"][TROUBLE]

    sim.cluster.modify("pods", "db-0", heal)
    sim.run(10)
    assert sim.names() == ["db-0", "db-1"]


def test_deleted_pod_is_recreated_with_same_name() -> None:
    sim = build_simulator(replicas=2)
    history(sim, 2)
    uid = sim.cluster.get("pods", "db-0")["metadata"]["uid"]
    sim.cluster.delete("pods", "db-0")
    sim.run_until(lambda: sim.cluster.find("pods", "db-0") is None or uid != _uid(sim, "db-0"))
    sim.run_until(lambda: ready(sim) == 2)
    assert sim.names() == ["db-0", "db-1"]
    assert _uid(sim, "db-0") != uid


def _uid(sim: Simulator, name: str) -> str:
    uid: str = sim.cluster.get("pods", name)["metadata"]["uid"]
    return uid


def test_update_replaces_one_pod_at_a_time_in_reverse() -> None:
    sim = build_simulator(replicas=3)
    history(sim, 3)
    before = sim.status(SETS, "db")["currentRevision"]
    set_image(sim, SETS, "db", "app:2")
    order: list[str] = []
    least = 3

    def observe() -> None:
        nonlocal least
        least = min(least, ready(sim))
        order.extend(name for name, image in sorted(images(sim).items()) if image == "app:2" and name not in order)

    sim.run_until(lambda: len(order) == 3 and ready(sim) == 3, observe)
    assert order == ["db-2", "db-1", "db-0"]
    assert least == 2
    status = sim.status(SETS, "db")
    assert status["currentRevision"] == status["updateRevision"] != before
    assert status["updatedReplicas"] == 3


def test_partition_limits_update() -> None:
    sim = build_simulator(replicas=3, updateStrategy={"type": "RollingUpdate", "rollingUpdate": {"partition": 2}})
    history(sim, 3)
    set_image(sim, SETS, "db", "app:2")
    sim.run(60)
    assert images(sim) == {"db-0": "app:1", "db-1": "app:1", "db-2": "app:2"}
    assert sim.status(SETS, "db")["updatedReplicas"] == 1


def test_on_delete_updates_only_deleted_pods() -> None:
    sim = build_simulator(replicas=2, updateStrategy={"type": "OnDelete"})
    history(sim, 2)
    set_image(sim, SETS, "db", "app:2")
    sim.run(60)
    assert set(images(sim).values()) == {"app:1"}
    sim.cluster.delete("pods", "db-1")
    sim.run(30)
    assert images(sim) == {"db-0": "app:1", "db-1": "app:2"}


def test_start_ordinal() -> None:
    sim = build_simulator(replicas=2, ordinals={"start": 5})
    history(sim, 2)
    assert sim.names() == ["db-5", "db-6"]
