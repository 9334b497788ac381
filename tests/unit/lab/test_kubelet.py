"""The simulated pod lifecycle."""

from typing import Any

import pytest

from lab.apiserver.resources import Object
from lab.controllers.kubelet import PREFIX, TROUBLE
from tests.unit.lab.simulator import Simulator, conditions

NOMINAL_START_UP_S = 2.0


def create_pod(sim: Simulator, name: str = "a", *, spec: dict[str, Any] | None = None, **annotations: str) -> Object:
    """Create a pod. Keyword arguments such as `start_up="5s"` become lab annotations."""
    lab_annotations = {PREFIX + key.replace("_", "-"): text for key, text in annotations.items()}
    container: dict[str, Any] = {"name": "app", "image": "app:1"}
    body = {
        "metadata": {"name": name, "annotations": lab_annotations},
        "spec": {"containers": [container], **(spec or {})},
    }
    return sim.cluster.create("pods", body)


def set_trouble(sim: Simulator, name: str, trouble: str | None) -> None:
    def change(pod: Object) -> None:
        lab_annotations = pod["metadata"].setdefault("annotations", {})
        if trouble is None:
            lab_annotations.pop(TROUBLE, None)
        else:
            lab_annotations[TROUBLE] = trouble

    sim.cluster.modify("pods", name, change)


def ready(sim: Simulator, name: str = "a") -> bool:
    return conditions(sim.cluster.get("pods", name)).get("Ready") == "True"


def test_pod_without_probe_is_ready_on_start() -> None:
    sim = Simulator()
    create_pod(sim)
    sim.step()
    scheduled = sim.status("pods", "a")
    assert scheduled["phase"] == "Pending"
    assert scheduled["startTime"] == sim.cluster.clock.timestamp()
    assert conditions(sim.cluster.get("pods", "a"))["PodScheduled"] == "True"
    assert "podIP" not in scheduled
    elapsed_s = sim.run_until(lambda: ready(sim))
    assert 0.8 * NOMINAL_START_UP_S <= elapsed_s <= 1.2 * NOMINAL_START_UP_S + 0.25
    running = sim.status("pods", "a")
    assert (running["phase"], running["startTime"]) == ("Running", scheduled["startTime"])
    assert running["containerStatuses"][0]["state"]["running"]["startedAt"] == sim.cluster.clock.timestamp()
    assert set(sim.reasons("a")) == {"Scheduled", "Started"}


def test_readiness_probe_delays_readiness() -> None:
    sim = Simulator()
    probed = {"name": "app", "image": "app:1", "readinessProbe": {"initialDelaySeconds": 5, "exec": {"command": ["a"]}}}
    create_pod(sim, spec={"containers": [probed]})
    sim.run_until(lambda: sim.status("pods", "a")["phase"] == "Running")
    assert not ready(sim)
    initial = sim.cluster.get("pods", "a")["status"]["conditions"]
    elapsed_s = sim.run_until(lambda: ready(sim))
    assert 5 <= elapsed_s <= 7
    before = {item["type"]: item["lastTransitionTime"] for item in initial}
    after = {item["type"]: item["lastTransitionTime"] for item in sim.status("pods", "a")["conditions"]}
    assert after["Ready"] > before["Ready"]
    assert after["PodScheduled"] == before["PodScheduled"]


def test_unready_annotation_controls_readiness() -> None:
    sim = Simulator()
    create_pod(sim, trouble="unready")
    sim.run(60)
    assert sim.status("pods", "a")["phase"] == "Running"
    assert not ready(sim)
    set_trouble(sim, "a", None)
    assert sim.run_until(lambda: ready(sim)) < 1
    set_trouble(sim, "a", "unready")
    sim.run(1)
    assert not ready(sim)
    assert "Unhealthy" in sim.reasons("a")


def test_pending_annotation_blocks_scheduling() -> None:
    sim = Simulator()
    create_pod(sim, trouble="pending")
    sim.run(30)
    assert conditions(sim.cluster.get("pods", "a")) == {"PodScheduled": "False"}
    assert "startTime" not in sim.status("pods", "a")
    assert sim.reasons("a") == ["FailedScheduling"]
    set_trouble(sim, "a", None)
    sim.run_until(lambda: ready(sim))


def test_pods_are_spread_over_nodes_regardless_of_requests() -> None:
    sim = Simulator(nodes=2)
    big = {"containers": [{"name": "app", "image": "app:1", "resources": {"requests": {"cpu": "1000"}}}]}
    for name in "abc":
        create_pod(sim, name, spec=big)
    sim.run_until(lambda: all(ready(sim, name) for name in "abc"))
    assert [pod["spec"]["nodeName"] for pod in sim.pods()] == ["node-1", "node-2", "node-1"]


def test_crashing_pod_is_unready_until_annotation_is_removed() -> None:
    sim = Simulator()
    create_pod(sim, trouble="crash")
    sim.run(60)
    status = sim.status("pods", "a")
    assert status["phase"] == "Running"
    assert status["containerStatuses"][0]["state"] == {"waiting": {"reason": "CrashLoopBackOff"}}
    assert not ready(sim)
    assert "BackOff" in sim.reasons("a")
    set_trouble(sim, "a", None)
    assert sim.run_until(lambda: ready(sim)) < 1


def test_finalizer_keeps_stopped_pod() -> None:
    sim = Simulator()
    create_pod(sim)
    sim.run_until(lambda: ready(sim))
    sim.cluster.modify("pods", "a", lambda pod: pod["metadata"].update(finalizers=["example.com/hold"]))
    sim.cluster.delete("pods", "a")
    sim.run(5)
    assert sim.names() == ["a"]
    sim.cluster.modify("pods", "a", lambda pod: pod["metadata"].update(finalizers=[]))
    sim.run_until(lambda: sim.names() == [])


@pytest.mark.parametrize(("stop_after", "grace_s", "stays_s"), [("4s", 30, 4), ("90s", 7, 7), ("0s", 30, 0)])
def test_termination_is_bounded_by_grace_period(stop_after: str, grace_s: int, stays_s: float) -> None:
    sim = Simulator()
    create_pod(sim, spec={"terminationGracePeriodSeconds": grace_s}, stop_after=stop_after)
    sim.run_until(lambda: ready(sim))
    sim.cluster.delete("pods", "a")
    if stays_s:
        sim.step()
        assert "deletionTimestamp" in sim.cluster.get("pods", "a")["metadata"]
    assert sim.run_until(lambda: sim.names() == []) == pytest.approx(stays_s, abs=0.3)


def test_force_delete_is_immediate() -> None:
    sim = Simulator()
    create_pod(sim, stop_after="60s")
    sim.run_until(lambda: ready(sim))
    sim.cluster.delete("pods", "a", grace_period_s=0)
    sim.step()
    assert sim.names() == []


def test_invalid_annotation_is_reported_and_ignored() -> None:
    sim = Simulator()
    create_pod(sim, start_up="soon")
    sim.run_until(lambda: ready(sim))
    [event] = sim.cluster.list("events", "default", field_selector="reason=InvalidAnnotation")
    assert event["type"] == "Warning"
    assert PREFIX + "start-up" in event["message"]
    assert "'soon'" in event["message"]
