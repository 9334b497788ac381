"""Execution of timeline steps."""

from typing import Any

import msgspec
import pytest

from lab.scenario import ScenarioTimeline, TimelineRunner, TimelineSpec
from lab.traffic import Traffic
from tests.unit.lab.simulator import DEPLOYMENTS, Simulator, workload

WEB = {"kind": "Deployment", "name": "web"}


class TimelineHarness:
    """Runs a timeline and records its (time, subject, message) notifications."""

    def __init__(self, *steps: dict[str, Any], repeat_every: str = "", namespace: str = "") -> None:
        self.sim = Simulator()
        self.sim.cluster.create("namespaces", {"metadata": {"name": "shop"}})
        for place in ("default", "shop"):
            body = workload()
            body["metadata"]["namespace"] = place
            self.sim.cluster.create(DEPLOYMENTS, body)
        self.sim.run(20)
        self.begin_s = self.sim.clock.now_s
        self.messages: list[tuple[float, str, str]] = []
        spec = msgspec.convert({"steps": steps, "repeatEvery": repeat_every}, TimelineSpec)
        traffic = Traffic(self.sim.cluster, (), 15.0)
        self.steps = TimelineRunner(
            self.sim.cluster, traffic, [ScenarioTimeline(namespace, spec)], "default", self.notify
        )

    def notify(self, subject: str, text: str) -> None:
        self.messages.append((self.sim.clock.now_s - self.begin_s, subject, text))

    def run(self, seconds: float) -> list[tuple[float, str, str]]:
        self.sim.run(seconds, self.steps.step)
        return self.messages

    def image(self, namespace: str = "default") -> str:
        spec = self.sim.cluster.get(DEPLOYMENTS, "web", namespace)["spec"]
        image: str = spec["template"]["spec"]["containers"][0]["image"]
        return image


def test_steps_run_in_time_order() -> None:
    harness = TimelineHarness(
        {"at": "9s", "setReplicas": {"target": WEB, "replicas": 1}},
        {"at": "2s", "setImage": {"target": WEB, "image": "app:2"}},
        {"at": "5s", "deletePods": {"target": WEB, "count": 2}},
    )
    assert harness.run(1.5) == []
    assert harness.image() == "app:1"
    assert harness.run(1) == [(2, "Deployment web", "image set to app:2")]
    assert harness.image() == "app:2"
    assert [at_s for at_s, _, _ in harness.run(10)] == [2, 5, 9]
    harness.run(60)
    assert len(harness.sim.names()) == 1
    assert len(harness.messages) == 3


def test_delete_pods_takes_oldest_and_skips_terminating() -> None:
    harness = TimelineHarness(
        {"at": "1s", "deletePods": {"target": WEB}},
        {"at": "1250ms", "deletePods": {"target": WEB, "count": 9}},
        {"at": "1250ms", "deletePods": {"target": WEB, "count": 9}},
    )
    before = harness.sim.names()
    harness.run(1)
    leaving = [pod for pod in harness.sim.pods() if "deletionTimestamp" in pod["metadata"]]
    assert [pod["metadata"]["name"] for pod in leaving] == before[:1]
    harness.run(0.25)
    # The second step deletes the two remaining pods and the first pod's replacement.
    assert [text for _, _, text in harness.messages] == ["deleted 1 pod", "deleted 3 pods", "deleted 0 pods"]
    harness.run(30)
    assert len(harness.sim.names()) == 3
    assert set(harness.sim.names()).isdisjoint(before)


def test_timeline_repeats() -> None:
    off = {"at": "2s", "metrics": {"group": "metrics.k8s.io", "available": False}}
    on = {"at": "4s", "metrics": {"group": "metrics.k8s.io", "available": True}}
    harness = TimelineHarness(off, on, repeat_every="10s")
    assert [at_s for at_s, _, _ in harness.run(25)] == [2, 4, 12, 14, 22, 24]
    assert not harness.sim.cluster.metrics.unavailable
    harness.run(7.5)
    assert harness.sim.cluster.metrics.unavailable == {"metrics.k8s.io"}


def test_repetition_does_not_drift() -> None:
    harness = TimelineHarness({"at": "2100ms", "deletePods": {"target": WEB}}, repeat_every="10100ms")
    assert [at_s for at_s, _, _ in harness.run(40)] == [2.25, 12.25, 22.5, 32.5]


def test_overdue_steps_keep_their_order() -> None:
    harness = TimelineHarness(
        {"at": "4s", "setImage": {"target": WEB, "image": "app:4"}},
        {"at": "3s", "setImage": {"target": WEB, "image": "app:3"}},
    )
    harness.sim.clock.now_s += 100
    harness.steps.step()
    assert harness.image() == "app:4"


@pytest.mark.parametrize(("namespace", "images"), [("", ("app:2", "app:1")), ("shop", ("app:1", "app:2"))])
def test_timeline_uses_its_namespace(namespace: str, images: tuple[str, str]) -> None:
    harness = TimelineHarness({"at": "1s", "setImage": {"target": WEB, "image": "app:2"}}, namespace=namespace)
    harness.run(2)
    assert (harness.image("default"), harness.image("shop")) == images


@pytest.mark.parametrize(
    ("step", "why"),
    [
        ({"setImage": {"target": {"kind": "Deployment", "name": "gone"}, "image": "a"}}, "not found"),
        ({"setReplicas": {"target": {"kind": "Gadget", "name": "web"}, "replicas": 1}}, "Gadget"),
        ({"setImage": {"target": {"kind": "ConfigMap", "name": "plain"}, "image": "a"}}, "no template"),
        ({"deletePods": {"target": {"kind": "ConfigMap", "name": "plain"}}}, "no scale"),
    ],
)
def test_failed_step_is_reported_and_skipped(step: dict[str, Any], why: str) -> None:
    harness = TimelineHarness({"at": "1s", **step}, {"at": "2s", "setReplicas": {"target": WEB, "replicas": 5}})
    harness.sim.cluster.create("configmaps", {"metadata": {"name": "plain"}})
    [(_, subject, text), (_, _, later)] = harness.run(3)
    assert subject == "timeline"
    assert why in text
    assert "scaled to 5" in later
