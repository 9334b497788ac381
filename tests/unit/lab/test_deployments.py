from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from lab.controllers.deployments import HASH_LABEL, REVISION
from tests.unit.lab.simulator import DEPLOYMENTS, REPLICA_SETS, Simulator, conditions, set_image, workload

NEVER_READY = {"lab.hpa-controller.io/trouble": "unready"}


def is_rolled_out(sim: Simulator, name: str = "web") -> bool:
    """Return whether `kubectl rollout status` would report success."""
    result = sim.cluster.get(DEPLOYMENTS, name)
    status = result["status"]
    desired = result["spec"]["replicas"]
    counts = [status.get(key, 0) for key in ("replicas", "updatedReplicas", "availableReplicas")]
    return status.get("observedGeneration", 0) >= result["metadata"]["generation"] and counts == [desired] * 3


def sizes(sim: Simulator) -> dict[str, int]:
    """Return the ReplicaSet sizes by image."""
    result = sim.cluster.list(REPLICA_SETS, "default")
    return {item["spec"]["template"]["spec"]["containers"][0]["image"]: item["spec"]["replicas"] for item in result}


def test_deployment_creates_replica_set_and_pods() -> None:
    sim = Simulator()
    sim.cluster.create(DEPLOYMENTS, workload())
    sim.run_until(lambda: is_rolled_out(sim))
    [replica_set] = sim.cluster.list(REPLICA_SETS, "default")
    name = replica_set["metadata"]["name"]
    digest = replica_set["metadata"]["labels"][HASH_LABEL]
    assert name == f"web-{digest}"
    assert all(pod.startswith(f"{name}-") for pod in sim.names(app="web", **{HASH_LABEL: digest}))
    assert len(sim.names(app="web")) == 3
    deployment = sim.cluster.get(DEPLOYMENTS, "web")
    assert conditions(deployment) == {"Available": "True"}
    assert replica_set["metadata"]["annotations"][REVISION] == "1"
    assert "ScalingReplicaSet" in sim.reasons("web")


def test_same_seed_gives_same_pods() -> None:
    def run(seed: int) -> list[Any]:
        sim = Simulator(seed=seed)
        sim.cluster.create(DEPLOYMENTS, workload())
        sim.run(5)
        return [(pod["metadata"]["name"], pod["status"]["conditions"]) for pod in sim.pods()]

    assert run(7) == run(7)
    assert run(7) != run(8)


@pytest.mark.parametrize(("surge", "unavailable"), [("25%", "25%"), (0, 2), (3, 0), ("100%", "50%")])
def test_rolling_update_respects_surge_and_unavailability(surge: int | str, unavailable: int | str) -> None:
    sim = Simulator()
    strategy = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}}
    sim.cluster.create(DEPLOYMENTS, workload(replicas=6, strategy=strategy))
    sim.run_until(lambda: is_rolled_out(sim))
    seen: list[tuple[int, int]] = []

    def observe() -> None:
        status = sim.status(DEPLOYMENTS, "web")
        seen.append((status.get("replicas", 0), status.get("availableReplicas", 0)))

    set_image(sim, DEPLOYMENTS, "web", "app:2")
    sim.run_until(lambda: is_rolled_out(sim), observe)
    # With a surge of 100%, six pods are added and three are removed in the same step.
    most = {"25%": 6 + 2, 0: 6, 3: 9, "100%": 6 + 3}[surge]
    least = {"25%": 6 - 1, 2: 4, 0: 6, "50%": 3}[unavailable]
    assert max(total for total, _ in seen) == most
    assert min(available for _, available in seen) >= least
    assert sizes(sim) == {"app:1": 0, "app:2": 6}
    sim.run(5)
    assert {pod["spec"]["containers"][0]["image"] for pod in sim.pods()} == {"app:2"}


def test_recreate_never_runs_both_versions() -> None:
    sim = Simulator()
    sim.cluster.create(DEPLOYMENTS, workload(strategy={"type": "Recreate"}))
    sim.run_until(lambda: is_rolled_out(sim))
    images: list[set[str]] = []

    def observe() -> None:
        running = [pod for pod in sim.pods() if "deletionTimestamp" not in pod["metadata"]]
        images.append({pod["spec"]["containers"][0]["image"] for pod in running})

    set_image(sim, DEPLOYMENTS, "web", "app:2")
    sim.run_until(lambda: is_rolled_out(sim), observe)
    assert {"app:1", "app:2"} not in images
    assert images[-1] == {"app:2"}


def test_rollback_reuses_old_replica_set() -> None:
    sim = Simulator()
    sim.cluster.create(DEPLOYMENTS, workload())
    sim.run_until(lambda: is_rolled_out(sim))
    for image in ("app:2", "app:1"):
        set_image(sim, DEPLOYMENTS, "web", image)
        sim.run_until(lambda: is_rolled_out(sim))
    assert sizes(sim) == {"app:1": 3, "app:2": 0}
    assert {item["metadata"]["annotations"][REVISION] for item in sim.cluster.list(REPLICA_SETS)} == {"2", "3"}


def test_scaling_during_rollout_is_proportional() -> None:
    sim = Simulator()
    sim.cluster.create(DEPLOYMENTS, workload(replicas=10, strategy=rolling(3, 2)))
    sim.run_until(lambda: is_rolled_out(sim))
    start_stuck_rollout(sim)
    sim.run_until(lambda: sizes(sim) == {"app:1": 8, "app:2": 5})
    sim.cluster.set_replicas(DEPLOYMENTS, "web", 15)
    sim.run_until(lambda: sizes(sim) == {"app:1": 11, "app:2": 7})


@settings(max_examples=15, deadline=None)
@given(
    surge=st.integers(0, 3),
    changes=st.lists(st.tuples(st.integers(0, 6), st.integers(1, 3), st.sampled_from([0, 1, 3])), max_size=5),
)
def test_deployment_converges_after_any_scaling_and_rollouts(surge: int, changes: list[tuple[int, int, int]]) -> None:
    sim = Simulator()
    sim.cluster.create(DEPLOYMENTS, workload(strategy=rolling(surge, 1)))
    for replicas, version, wait_s in (*changes, (2, 2, 0)):
        sim.run(wait_s)
        sim.cluster.set_replicas(DEPLOYMENTS, "web", replicas)
        set_image(sim, DEPLOYMENTS, "web", f"app:{version}")
        sim.step()
        assert sum(sizes(sim).values()) <= replicas + surge
    sim.run_until(lambda: is_rolled_out(sim) and len(sim.pods()) == 2)
    assert {pod["spec"]["containers"][0]["image"] for pod in sim.pods()} == {"app:2"}


def test_availability_waits_for_min_ready_seconds() -> None:
    sim = Simulator()
    sim.cluster.create(DEPLOYMENTS, workload(minReadySeconds=20))
    sim.run_until(lambda: sim.status(DEPLOYMENTS, "web").get("readyReplicas") == 3)
    assert conditions(sim.cluster.get(DEPLOYMENTS, "web")) == {"Available": "False"}
    # Ready timestamps are truncated to seconds.
    assert 19 <= sim.run_until(lambda: is_rolled_out(sim)) <= 21


def test_paused_deployment_scales_without_rolling_out() -> None:
    sim = Simulator()
    sim.cluster.create(DEPLOYMENTS, workload())
    sim.run_until(lambda: is_rolled_out(sim))
    sim.cluster.modify(DEPLOYMENTS, "web", lambda obj: obj["spec"].update(paused=True))
    set_image(sim, DEPLOYMENTS, "web", "app:2")
    sim.cluster.set_replicas(DEPLOYMENTS, "web", 5)
    sim.run(10)
    assert sizes(sim) == {"app:1": 5}
    sim.cluster.modify(DEPLOYMENTS, "web", lambda obj: obj["spec"].update(paused=False))
    sim.run_until(lambda: is_rolled_out(sim))
    assert sizes(sim) == {"app:1": 0, "app:2": 5}


def rolling(surge: int, unavailable: int) -> dict[str, Any]:
    return {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}}


def annotate(obj: dict[str, Any], annotations: dict[str, str | None]) -> None:
    metadata = obj["spec"]["template"]["metadata"]
    merged = {**(metadata.get("annotations") or {}), **annotations}
    metadata["annotations"] = {key: text for key, text in merged.items() if text is not None}


def start_stuck_rollout(sim: Simulator) -> None:
    """Start a rollout whose pods never become ready."""

    def change(obj: dict[str, Any]) -> None:
        obj["spec"]["template"]["spec"]["containers"][0]["image"] = "app:2"
        annotate(obj, {**NEVER_READY})

    sim.cluster.modify(DEPLOYMENTS, "web", change)
