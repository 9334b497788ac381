"""Conversion between autoscaling/v1 and autoscaling/v2."""

import json
from typing import Any

from controller.lab.apiserver.objects.resources import deep_copy
from tests.integration.lab.apiserver.client import Client
from tests.support.lab.objects import HPA_PATH, hpa

V1_PATH = HPA_PATH.replace("/v2/", "/v1/")
A = "autoscaling.alpha.kubernetes.io/"
CPU = {
    "type": "Resource",
    "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 60}},
}
METRICS: list[dict[str, Any]] = [
    CPU,
    {
        "type": "Resource",
        "resource": {"name": "memory", "target": {"type": "AverageValue", "averageValue": "512Mi"}},
    },
    {
        "type": "Pods",
        "pods": {
            "metric": {"name": "rps", "selector": {"matchLabels": {"path": "x"}}},
            "target": {"type": "AverageValue", "averageValue": "1"},
        },
    },
    {
        "type": "Object",
        "object": {
            "describedObject": {"kind": "Service", "name": "s", "apiVersion": "v1"},
            "target": {"type": "Value", "value": "5"},
            "metric": {"name": "hits"},
        },
    },
    {
        "type": "ContainerResource",
        "containerResource": {
            "name": "cpu",
            "target": {"type": "Utilization", "averageUtilization": 70},
            "container": "app",
        },
    },
    {
        "type": "External",
        "external": {"metric": {"name": "q"}, "target": {"type": "AverageValue", "averageValue": "3"}},
    },
]


def v1(name: str, annotations: dict[str, str] | None = None, **spec: Any) -> dict[str, Any]:
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    metadata = {"name": name, "annotations": annotations or {}}
    return {"metadata": metadata, "spec": {"maxReplicas": 3, "scaleTargetRef": target, **spec}}


async def test_v1_moves_other_metrics_to_annotations(client: Client) -> None:
    await client.request("POST", HPA_PATH, hpa(metrics=METRICS, behavior={"scaleDown": {"selectPolicy": "Disabled"}}))
    v1_hpa = await client.get(V1_PATH + "/web")
    assert v1_hpa["spec"]["targetCPUUtilizationPercentage"] == 60
    assert "metrics" not in v1_hpa["spec"]
    kinds = [metric["type"] for metric in json.loads(v1_hpa["metadata"]["annotations"][A + "metrics"])]
    assert kinds == ["Resource", "Pods", "Object", "ContainerResource", "External"]
    behavior = json.loads(v1_hpa["metadata"]["annotations"][A + "behavior"])
    assert behavior["ScaleDown"]["SelectPolicy"] == "Disabled"
    assert behavior["ScaleUp"]["Policies"][0] == {"Type": "Pods", "Value": 4, "PeriodSeconds": 15}


async def test_v1_round_trip_only_reorders_cpu_metric(client: Client) -> None:
    await client.request("POST", HPA_PATH, hpa(metrics=METRICS))
    before = await client.get(HPA_PATH + "/web")
    v1_hpa = await client.get(V1_PATH + "/web")
    response = await client.request("PUT", V1_PATH + "/web", v1_hpa)
    assert response.status == 200
    after = await client.get(HPA_PATH + "/web")
    expected = deep_copy(before)
    expected["spec"]["metrics"] = [*METRICS[1:], CPU]
    for ignored in ("resourceVersion", "managedFields", "generation"):
        expected["metadata"].pop(ignored)
        after["metadata"].pop(ignored)
    assert after == expected


async def test_v1_behavior_is_validated_before_defaulting(client: Client) -> None:
    incomplete = {A + "behavior": '{"ScaleUp":{"StabilizationWindowSeconds":5}}'}
    response = await client.request("POST", V1_PATH, v1("web", incomplete))
    assert [cause["field"] for cause in response.body["details"]["causes"]] == ["spec.behavior.scaleUp.policies"]
    policy = '{"Type":"Pods","Value":1,"PeriodSeconds":5}'
    complete = {A + "behavior": '{"ScaleUp":{"StabilizationWindowSeconds":5,"Policies":[' + policy + "]}}"}
    response = await client.request("POST", V1_PATH, v1("web", complete))
    assert response.status == 201
    behavior = (await client.get(HPA_PATH + "/web"))["spec"]["behavior"]
    assert behavior["scaleUp"]["policies"] == [{"type": "Pods", "value": 1, "periodSeconds": 5}]
    assert behavior["scaleDown"]["selectPolicy"] == "Max"


async def test_v2_drops_round_trip_annotations(client: Client) -> None:
    manifest = hpa()
    manifest["metadata"]["annotations"] = {A + "metrics": "[]", A + "scale-up-tolerance": "1", "kept": "yes"}
    response = await client.request("POST", HPA_PATH, manifest)
    assert response.body["metadata"]["annotations"] == {"kept": "yes"}


async def test_v1_errors_use_v2_field_paths(client: Client) -> None:
    response = await client.request("POST", V1_PATH, v1("web", targetCPUUtilizationPercentage=0))
    fields = [cause["field"] for cause in response.body["details"]["causes"]]
    assert fields == ["spec.metrics[0].resource.target.averageUtilization"]


async def test_status_round_trips_through_v1(client: Client) -> None:
    created = (await client.request("POST", HPA_PATH, hpa())).body
    created["status"] = {
        "currentReplicas": 2,
        "desiredReplicas": 3,
        "currentMetrics": [
            {
                "type": "Resource",
                "resource": {"name": "cpu", "current": {"averageUtilization": 33, "averageValue": "1"}},
            }
        ],
        "conditions": [{"type": "AbleToScale", "status": "True", "lastTransitionTime": None}],
    }
    await client.request("PUT", HPA_PATH + "/web/status", created)
    v1_hpa = await client.get(V1_PATH + "/web")
    assert v1_hpa["status"] == {
        "currentReplicas": 2,
        "desiredReplicas": 3,
        "currentCPUUtilizationPercentage": 33,
    }
    assert json.loads(v1_hpa["metadata"]["annotations"][A + "conditions"]) == created["status"]["conditions"]
    before = await client.get(HPA_PATH + "/web")
    await client.request("PUT", V1_PATH + "/web/status", v1_hpa)
    assert (await client.get(HPA_PATH + "/web"))["status"] == before["status"]


async def test_v1_supports_list_and_watch(client: Client) -> None:
    await client.request("POST", HPA_PATH, hpa())
    listed = await client.get(V1_PATH)
    assert listed["apiVersion"] == "autoscaling/v1"
    assert listed["items"][0]["spec"]["targetCPUUtilizationPercentage"] == 80
    async with client.watch(V1_PATH) as events:
        event = await events.next()
    assert event["object"]["apiVersion"] == "autoscaling/v1"
