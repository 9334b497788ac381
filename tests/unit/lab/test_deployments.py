from typing import Any

import pytest

from controller.lab.controllers.conditions import find_condition
from controller.lab.controllers.deployments import HASH_LABEL, REVISION
from tests.unit.lab.world import DEPLOYMENTS, REPLICA_SETS, World, conditions, set_image, workload

NEVER_READY = {"lab.hpa-controller.io/trouble": "unready"}


def settled(world: World, name: str = "web") -> bool:
    """Return whether `kubectl rollout status` would report success."""
    found = world.cluster.get(DEPLOYMENTS, name)
    status, desired = found["status"], found["spec"]["replicas"]
    counts = [status.get(key, 0) for key in ("replicas", "updatedReplicas", "availableReplicas")]
    return status.get("observedGeneration", 0) >= found["metadata"]["generation"] and counts == [desired] * 3


def sizes(world: World) -> dict[str, int]:
    """Return the ReplicaSet sizes by image."""
    found = world.cluster.list(REPLICA_SETS, "default")
    return {item["spec"]["template"]["spec"]["containers"][0]["image"]: item["spec"]["replicas"] for item in found}


def test_deployment_creates_replica_set_and_pods() -> None:
    world = World()
    world.cluster.create(DEPLOYMENTS, workload())
    world.run_until(lambda: settled(world))
    [replica_set] = world.cluster.list(REPLICA_SETS, "default")
    name = replica_set["metadata"]["name"]
    digest = replica_set["metadata"]["labels"][HASH_LABEL]
    assert name == f"web-{digest}"
    assert all(pod.startswith(f"{name}-") for pod in world.names(app="web", **{HASH_LABEL: digest}))
    assert len(world.names(app="web")) == 3
    deployment = world.cluster.get(DEPLOYMENTS, "web")
    assert conditions(deployment) == {"Available": "True", "Progressing": "True"}
    assert deployment["metadata"]["annotations"][REVISION] == "1"
    assert "ScalingReplicaSet" in world.reasons("web")


def test_same_seed_gives_same_pods() -> None:
    def run(seed: int) -> list[Any]:
        world = World(seed=seed)
        world.cluster.create(DEPLOYMENTS, workload())
        world.run(5)
        return [(pod["metadata"]["name"], pod["status"]["conditions"]) for pod in world.pods()]

    assert run(7) == run(7)
    assert run(7) != run(8)


@pytest.mark.parametrize(("surge", "unavailable"), [("25%", "25%"), (0, 2), (3, 0), ("100%", "50%")])
def test_rolling_update_respects_surge_and_unavailability(surge: int | str, unavailable: int | str) -> None:
    world = World()
    strategy = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}}
    world.cluster.create(DEPLOYMENTS, workload(replicas=6, strategy=strategy))
    world.run_until(lambda: settled(world))
    seen: list[tuple[int, int]] = []

    def look() -> None:
        status = world.status(DEPLOYMENTS, "web")
        seen.append((status.get("replicas", 0), status.get("availableReplicas", 0)))

    set_image(world, DEPLOYMENTS, "web", "app:2")
    world.run_until(lambda: settled(world), look)
    # With a surge of 100%, six pods are added and three are removed in the same step.
    most = {"25%": 6 + 2, 0: 6, 3: 9, "100%": 6 + 3}[surge]
    least = {"25%": 6 - 1, 2: 4, 0: 6, "50%": 3}[unavailable]
    assert max(total for total, _ in seen) == most
    assert min(available for _, available in seen) >= least
    assert sizes(world) == {"app:1": 0, "app:2": 6}
    world.run(5)
    assert {pod["spec"]["containers"][0]["image"] for pod in world.pods()} == {"app:2"}


def test_recreate_never_runs_both_versions() -> None:
    world = World()
    world.cluster.create(DEPLOYMENTS, workload(strategy={"type": "Recreate"}))
    world.run_until(lambda: settled(world))
    images: list[set[str]] = []

    def look() -> None:
        running = [pod for pod in world.pods() if "deletionTimestamp" not in pod["metadata"]]
        images.append({pod["spec"]["containers"][0]["image"] for pod in running})

    set_image(world, DEPLOYMENTS, "web", "app:2")
    world.run_until(lambda: settled(world), look)
    assert {"app:1", "app:2"} not in images
    assert images[-1] == {"app:2"}


def test_rollback_reuses_old_replica_set() -> None:
    world = World()
    world.cluster.create(DEPLOYMENTS, workload())
    world.run_until(lambda: settled(world))
    for image in ("app:2", "app:1"):
        set_image(world, DEPLOYMENTS, "web", image)
        world.run_until(lambda: settled(world))
    assert len(sizes(world)) == 2
    assert world.cluster.get(DEPLOYMENTS, "web")["metadata"]["annotations"][REVISION] == "3"


def test_scaling_during_rollout_is_proportional() -> None:
    world = World()
    world.cluster.create(DEPLOYMENTS, workload(replicas=10, strategy=rolling(3, 2)))
    world.run_until(lambda: settled(world))
    stuck(world)
    world.run_until(lambda: sizes(world) == {"app:1": 8, "app:2": 5})
    world.cluster.set_replicas(DEPLOYMENTS, "web", 15)
    world.run_until(lambda: sizes(world) == {"app:1": 11, "app:2": 7})


def test_stuck_rollout_exceeds_progress_deadline() -> None:
    world = World()
    world.cluster.create(DEPLOYMENTS, workload(progressDeadlineSeconds=30))
    world.run_until(lambda: settled(world))
    stuck(world)

    def exceeded() -> bool:
        found = world.status(DEPLOYMENTS, "web")["conditions"]
        return "ProgressDeadlineExceeded" in [item["reason"] for item in found]

    # Times in conditions are whole seconds, rounded down.
    assert world.run_until(exceeded) >= 29
    assert conditions(world.cluster.get(DEPLOYMENTS, "web")) == {"Available": "True", "Progressing": "False"}
    healed: dict[str, str | None] = {"lab.hpa-controller.io/trouble": None}
    world.cluster.modify(DEPLOYMENTS, "web", lambda obj: annotate(obj, healed))
    world.run_until(lambda: settled(world))
    assert conditions(world.cluster.get(DEPLOYMENTS, "web"))["Progressing"] == "True"


def test_availability_waits_for_min_ready_seconds() -> None:
    world = World()
    world.cluster.create(DEPLOYMENTS, workload(minReadySeconds=20))
    world.run_until(lambda: world.status(DEPLOYMENTS, "web").get("readyReplicas") == 3)
    assert "availableReplicas" not in world.status(DEPLOYMENTS, "web")
    # Ready timestamps are truncated to seconds.
    assert 19 <= world.run_until(lambda: settled(world)) <= 21


def test_paused_deployment_scales_without_rolling_out() -> None:
    world = World()
    world.cluster.create(DEPLOYMENTS, workload())
    world.run_until(lambda: settled(world))
    world.cluster.modify(DEPLOYMENTS, "web", lambda obj: obj["spec"].update(paused=True))
    set_image(world, DEPLOYMENTS, "web", "app:2")
    world.cluster.set_replicas(DEPLOYMENTS, "web", 5)
    world.run(10)
    assert sizes(world) == {"app:1": 5}
    world.cluster.modify(DEPLOYMENTS, "web", lambda obj: obj["spec"].update(paused=False))
    world.run_until(lambda: settled(world))
    assert sizes(world) == {"app:1": 0, "app:2": 5}


def test_deployment_created_paused_reports_condition() -> None:
    world = World()
    world.cluster.create(DEPLOYMENTS, workload(paused=True))
    world.run(1)
    progressing = find_condition(world.status(DEPLOYMENTS, "web"), "Progressing")
    assert progressing is not None
    assert progressing["reason"] == "DeploymentPaused"
    world.cluster.modify(DEPLOYMENTS, "web", lambda obj: obj["spec"].update(paused=False))
    world.run_until(lambda: settled(world))
    assert conditions(world.cluster.get(DEPLOYMENTS, "web"))["Progressing"] == "True"


def test_revision_history_is_limited() -> None:
    world = World()
    world.cluster.create(DEPLOYMENTS, workload(revisionHistoryLimit=1))
    for number in range(2, 5):
        world.run_until(lambda: settled(world))
        set_image(world, DEPLOYMENTS, "web", f"app:{number}")
    world.run_until(lambda: settled(world))
    world.run(5)
    assert sizes(world) == {"app:3": 0, "app:4": 3}


def test_recreated_deployment_adopts_orphaned_replica_set() -> None:
    world = World()
    world.cluster.create(DEPLOYMENTS, workload())
    world.run_until(lambda: settled(world))
    names = world.names()
    [replica_set] = world.cluster.list(REPLICA_SETS, "default")
    world.cluster.modify(
        REPLICA_SETS, replica_set["metadata"]["name"], lambda obj: obj["metadata"].update(ownerReferences=[])
    )
    world.cluster.delete(DEPLOYMENTS, "web")
    world.run(2)
    world.cluster.create(DEPLOYMENTS, workload())
    world.run_until(lambda: settled(world))
    assert world.names() == names


def rolling(surge: int, unavailable: int) -> dict[str, Any]:
    return {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}}


def annotate(obj: dict[str, Any], annotations: dict[str, str | None]) -> None:
    metadata = obj["spec"]["template"]["metadata"]
    merged = {**(metadata.get("annotations") or {}), **annotations}
    metadata["annotations"] = {key: text for key, text in merged.items() if text is not None}


def stuck(world: World) -> None:
    """Start a rollout whose pods never become ready."""

    def change(obj: dict[str, Any]) -> None:
        obj["spec"]["template"]["spec"]["containers"][0]["image"] = "app:2"
        annotate(obj, {**NEVER_READY})

    world.cluster.modify(DEPLOYMENTS, "web", change)
