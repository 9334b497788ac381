"""The lab's simulation in virtual time, without a controller."""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Callable, Sequence
from pathlib import Path
from typing import Any

import pytest
import yaml

from lab.lab import BUILT_IN, HpaView, Lab, LabEvent, ReplicaStats
from lab.prometheus.promql import evaluate
from lab.scenario import load_scenario
from tests.support.lab.clock import run_in_virtual_time
from tests.support.lab.objects import rollout_definition

LAB = "apiVersion: lab.hpa-controller.io/v1alpha1\nkind: "


@contextlib.asynccontextmanager
async def running_lab(
    path: Path,
    directory: Path,
    *,
    faults: Sequence[str] = (),
    listener: Callable[[LabEvent], None] = lambda _: None,
) -> AsyncIterator[Lab]:
    """Run the simulation in the background, without starting the servers."""
    lab = Lab(load_scenario(path), directory, faults=faults, listener=listener, speed=40)
    task = asyncio.create_task(lab.run())
    try:
        yield lab
        assert not task.done(), task
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


def test_prometheus_series_reflect_load(tmp_path: Path) -> None:
    async def main() -> None:
        async with running_lab(BUILT_IN, tmp_path) as lab:
            await asyncio.sleep(20)
            for query, expected in {
                'sum(rate(http_requests_total{service="api"}[9s]))': 20,
                'sum(http_requests_per_second{namespace="shop"})': 20,
                'sum(rate(container_cpu_usage_seconds_total{pod=~"api-.*"}[9s]))': 3 * 0.01 + 20 * 0.003,
                'max(container_memory_working_set_bytes{pod=~"api-.*"})': 128 * 2**20,
                'count(queue_messages_ready{queue="orders"})': 1,
            }.items():
                result = evaluate(query, lab.prometheus.store, lab.cluster.clock.now().timestamp())
                assert result == pytest.approx({frozenset(): expected}, rel=0.1), query

    run_in_virtual_time(main)


def test_metrics_empty_fault_hides_every_sample(tmp_path: Path) -> None:
    async def main() -> tuple[list[bool], list[bool]]:
        quiet: list[bool] = []
        hit: list[bool] = []
        async with running_lab(BUILT_IN, tmp_path, faults=("metrics-empty",)) as lab:
            feed = lab.cluster.metrics
            while lab.elapsed_s < 45:
                known = bool(feed.pods or any(feed.external.values()) or any(feed.custom.values()))
                if lab.elapsed_s > 10:
                    (hit if lab.active_faults else quiet).append(known)
                await asyncio.sleep(0.25)
        return quiet, hit

    quiet, hit = run_in_virtual_time(main)
    assert len(hit) > 5
    assert not any(hit)
    assert any(quiet)


MANIFESTS = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: mine, namespace: shop}
spec:
  replicas: 3
  selector: {matchLabels: {app: mine}}
  template:
    metadata: {labels: {app: mine}}
    spec: {containers: [{name: app, image: "mine:1", resources: {requests: {cpu: 200m}}}]}
---
apiVersion: autoscaling/v1
kind: HorizontalPodAutoscaler
metadata: {name: mine, namespace: shop}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: mine}
  minReplicas: 2
  maxReplicas: 9
  targetCPUUtilizationPercentage: 60
---
apiVersion: lab.hpa-controller.io/v1alpha1
kind: Lab
spec: {scrapeInterval: 10s}
"""


def write(directory: Path, text: str) -> Path:
    path = directory / "mine.yaml"
    path.write_text(text)
    return path


def test_default_load_crosses_target_in_both_directions(tmp_path: Path) -> None:
    async def main() -> tuple[list[float], str]:
        ratios = []
        async with running_lab(write(tmp_path, MANIFESTS), tmp_path) as lab:
            assert lab.notes == []
            while lab.elapsed_s < 600:
                usages = [usage for (_, name), usage in lab.cluster.metrics.pods.items() if name.startswith("mine-")]
                if lab.elapsed_s > 45:
                    assert len(usages) == 3
                    total_s = sum(int(usage.containers["app"]["cpu"].removesuffix("n")) for usage in usages) / 1e9
                    ratios.append(total_s / 3 / 0.2 / 0.6)
                await asyncio.sleep(10)
            [view] = lab.snapshot()
        return ratios, view.load

    ratios, load = run_in_virtual_time(main)
    peak = ratios.index(max(ratios))
    assert min(ratios[:peak]) < 0.9
    assert ratios[peak] > 1.5
    assert min(ratios[peak:]) < 0.9
    assert load.endswith(" pods")


def view(replicas: int, most: int = 5) -> HpaView:
    return HpaView("default", "a", 1, most, replicas, replicas)


def test_average_replicas_are_time_weighted() -> None:
    stats = ReplicaStats()
    assert stats.average == 0
    for replicas, step_s in ((1, 10), (1, 10), (5, 5), (5, 5), (2, 10)):
        stats.observe(view(replicas), step_s)
    assert (stats.observed_s, stats.at_max_s, stats.average) == (40, 10, 2.25)
    assert (stats.minimum, stats.maximum, stats.ups, stats.downs, stats.last) == (1, 5, 1, 1, 2)


async def test_load_without_target_adds_note(tmp_path: Path) -> None:
    curve = "points: [{at: 0s, value: 1}]"
    text = LAB + "Load\nmetadata: {name: a}\nspec: {target: {kind: %s, name: b}, equivalent: {pods: {" + curve + "}}}"
    messages = {
        "Deployment": "default/b not found",
        "Gadget": "does not support kind Gadget",
        "ConfigMap": "no scale subresource",
    }
    for kind, why in messages.items():
        lab = Lab(load_scenario(write(tmp_path, text % kind)), tmp_path)
        assert any("Load a" in note and why in note for note in lab.notes)


@pytest.mark.parametrize(
    "spec", [{}, {"replicas": 2}, {"replicas": "two", "pods": "a=b"}, {"replicas": 2, "pods": "((("}]
)
def test_malformed_custom_target_does_not_affect_others(tmp_path: Path, spec: dict[str, Any]) -> None:
    kind = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
    definition = {**kind, **rollout_definition(labelSelectorPath=".spec.pods")}
    reference = {"apiVersion": "example.com/v1", "kind": "Rollout", "name": "odd"}
    odd = {
        "apiVersion": "example.com/v1",
        "kind": "Rollout",
        "metadata": {"name": "odd", "namespace": "shop"},
        "spec": spec,
    }
    metric = {
        "type": "Resource",
        "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}},
    }
    hpa = {
        "apiVersion": "autoscaling/v2",
        "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": "odd", "namespace": "shop"},
        "spec": {"scaleTargetRef": reference, "maxReplicas": 3, "metrics": [metric]},
    }
    path = write(tmp_path, yaml.safe_dump_all([odd, hpa, definition]) + "---\n" + MANIFESTS)

    async def main() -> list[HpaView]:
        async with running_lab(path, tmp_path) as lab:
            await asyncio.sleep(20)
            return lab.snapshot()

    mine, odd_view = run_in_virtual_time(main)
    assert (odd_view.name, odd_view.ready) == ("odd", 0)
    assert (mine.name, mine.ready) == ("mine", 3)


def test_failed_restart_stops_lab(tmp_path: Path) -> None:
    async def restarted() -> None:
        with socket.create_server(("127.0.0.1", 0)) as holder:
            lab = Lab(load_scenario(BUILT_IN), tmp_path, faults=("api-restart",), port=holder.getsockname()[1])
            await asyncio.wait_for(lab.run(), 120)

    with pytest.raises(OSError, match=r"(?i)address already in use"):
        run_in_virtual_time(restarted)
