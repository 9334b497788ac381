"""API server behavior that differs between Kubernetes versions."""

from typing import Any

import pytest

from controller.api.gates import resolve_gates
from lab.apiserver.errors import StatusError
from lab.cluster import Cluster
from tests.support.lab.objects import HPAS, hpa, pod


@pytest.mark.parametrize(
    ("version", "spec", "fields"),
    [
        ("1.36", {"minReplicas": 0}, ["spec.minReplicas", "spec.metrics"]),
        ("1.37", {"minReplicas": 0}, ["spec.metrics"]),
        ("1.33", {"scaleTargetRef": {"kind": "Deployment"}}, ["spec.scaleTargetRef.name"]),
        (
            "1.34",
            {"scaleTargetRef": {"kind": "Deployment"}},
            ["spec.scaleTargetRef.name", "spec.scaleTargetRef.apiVersion"],
        ),
        ("1.36", {"metrics": [{"type": "Odd"}]}, ["spec.metrics[0].type"] * 2),
        ("1.37", {"metrics": [{"type": "Odd"}]}, ["spec.metrics[0].type"]),
    ],
)
async def test_hpa_validation(version: str, spec: dict[str, Any], fields: list[str]) -> None:
    with pytest.raises(StatusError) as caught:
        Cluster(gates=resolve_gates(version)).create(HPAS, hpa(**spec))
    assert [cause["field"] for cause in caught.value.status()["details"]["causes"]] == fields


@pytest.mark.parametrize(("version", "generation"), [("1.36", None), ("1.37", 2)])
async def test_hpa_generation(version: str, generation: int | None) -> None:
    cluster = Cluster(gates=resolve_gates(version))
    cluster.create(HPAS, hpa())
    assert cluster.update(HPAS, hpa(maxReplicas=9))["metadata"].get("generation") == generation


async def test_pod_level_requests_are_completed() -> None:
    manifest = pod("web")
    init = {"name": "init", "image": "app:1", "resources": {"requests": {"cpu": "400m"}}}
    manifest["spec"] |= {"initContainers": [init], "resources": {"requests": {"memory": "1Gi"}}}
    stored = Cluster(gates=resolve_gates("1.38")).create("pods", manifest)
    assert stored["spec"]["resources"]["requests"] == {"cpu": "400m", "memory": "1Gi"}
