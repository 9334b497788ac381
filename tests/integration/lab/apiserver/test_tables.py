from typing import Any

import pytest

from lab.apiserver.server import LabServer
from lab.apiserver.tables import format_targets, human_duration
from lab.cluster import Cluster
from tests.integration.lab.apiserver.client import Client
from tests.support.lab.objects import (
    DEPLOYMENT_PATH,
    DEPLOYMENTS,
    HPA_PATH,
    HPAS,
    POD_PATH,
    TABLE,
    deployment,
    hpa,
    pod,
    rollout_definition,
)


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (-5, "<invalid>"), (-1, "0s"), (0, "0s"), (119, "119s"), (120, "2m"), (125, "2m5s"), (599, "9m59s"),
        (600, "10m"), (10_799, "179m"), (10_800, "3h"), (10_860, "3h1m"), (28_800, "8h"), (172_799, "47h"),
        (172_800, "2d"), (180_000, "2d2h"), (691_200, "8d"), (63_072_000, "2y"), (63_158_400, "2y1d"),
        (252_288_000, "8y"),
    ],
)  # fmt: skip
def test_human_duration(seconds: float, text: str) -> None:
    assert human_duration(seconds) == text


def _spec(kind: str, field: str, **content: Any) -> dict[str, Any]:
    return {"type": kind, field: content}


CPU = _spec("Resource", "resource", name="cpu", target={"type": "Utilization", "averageUtilization": 50})
CPU_NOW = _spec("Resource", "resource", name="cpu", current={"averageUtilization": 30, "averageValue": "3m"})
RPS = _spec("Pods", "pods", metric={"name": "rps"}, target={"type": "AverageValue", "averageValue": "10"})
QUEUE = _spec("External", "external", metric={"name": "q"}, target={"type": "AverageValue", "averageValue": "5"})
HITS = _spec("Object", "object", metric={"name": "h"}, target={"type": "Value", "value": "5"})


@pytest.mark.parametrize(
    ("specs", "statuses", "text"),
    [
        ([CPU], [], "cpu: <unknown>/50%"),
        ([CPU], [CPU_NOW], "cpu: 30%/50%"),
        (
            [CPU, RPS],
            [{"type": ""}, _spec("Pods", "pods", current={"averageValue": "7"})],
            "cpu: <unknown>/50%, 7/10",
        ),
        ([QUEUE, HITS], [], "<unknown>/5 (avg), <unknown>/5"),
        ([HITS], [_spec("Object", "object", current={"value": "4"})], "4/5"),
        ([CPU, RPS, QUEUE, HITS], [CPU_NOW], "cpu: 30%/50%, <unknown>/10 + 2 more..."),
        (
            [_spec("ContainerResource", "containerResource", name="memory", target={"averageValue": "1Gi"})],
            [],
            "memory: <unknown>/1Gi",
        ),
        ([_spec("Resource", "resource", name="cpu", target={})], [], "cpu: <unknown>/<auto>"),
    ],
)
def test_hpa_targets_column(specs: list[Any], statuses: list[Any], text: str) -> None:
    assert format_targets(specs, statuses) == text


def _cells(table: dict[str, Any]) -> list[list[Any]]:
    return [row["cells"] for row in table["rows"]]


def _without_age(row: list[Any]) -> list[Any]:
    return [cell for cell in row if not (isinstance(cell, str) and cell.endswith("s") and cell[:-1].isdigit())]


async def test_rows_match_columns_for_every_kind(lab: LabServer, client: Client) -> None:
    _fill(lab.cluster)
    for endpoint in lab.cluster.registry:
        root = f"/apis/{endpoint.api_version}" if endpoint.group else "/api/v1"
        table = await client.get(f"{root}/{endpoint.plural}", TABLE)
        assert table["kind"] == "Table"
        for row in table["rows"]:
            assert len(row["cells"]) == len(table["columnDefinitions"]), endpoint.plural
            assert row["object"]["kind"] == "PartialObjectMetadata"
        assert table["rows"], f"{endpoint.plural} has no object in this test"


def _fill(cluster: Cluster) -> None:
    about = {"kind": "Pod", "name": "a", "namespace": "default"}
    addresses = [{"type": "InternalIP", "address": "10.0.0.1"}]
    for resource, obj in (
        ("pods", pod("a")),
        (DEPLOYMENTS, deployment()),
        ("replicasets.apps", deployment()),
        ("statefulsets.apps", deployment()),
        ("replicationcontrollers", {**deployment(), "spec": {"template": deployment()["spec"]["template"]}}),
        (HPAS, hpa()),
        ("events", {"metadata": {"name": "e"}, "involvedObject": about, "reason": "Started", "message": "m"}),
        ("nodes", {"metadata": {"name": "n"}, "status": {"addresses": addresses}}),
        ("services", {"metadata": {"name": "s"}, "spec": {"ports": [{"port": 80}]}}),
        ("ingresses.networking.k8s.io", {"metadata": {"name": "i"}}),
        ("secrets", {"metadata": {"name": "s"}}),
        ("configmaps", {"metadata": {"name": "c"}}),
        ("serviceaccounts", {"metadata": {"name": "s"}}),
        ("leases.coordination.k8s.io", {"metadata": {"name": "l"}}),
        ("customresourcedefinitions.apiextensions.k8s.io", rollout_definition()),
        ("rollouts.example.com", {"metadata": {"name": "r"}}),
    ):
        cluster.create(resource, obj)


async def test_hpa_table(lab: LabServer, client: Client) -> None:
    lab.cluster.create(HPAS, hpa(minReplicas=2))
    table = await client.get(HPA_PATH, TABLE)
    names = [column["name"] for column in table["columnDefinitions"]]
    assert names == ["Name", "Reference", "Targets", "MinPods", "MaxPods", "Replicas", "Age"]
    assert [_without_age(row) for row in _cells(table)] == [["web", "Deployment/web", "cpu: <unknown>/80%", 2, 5, 0]]


async def test_wide_columns_have_a_lower_priority(lab: LabServer, client: Client) -> None:
    lab.cluster.create(DEPLOYMENTS, deployment())
    table = await client.get(DEPLOYMENT_PATH, TABLE)
    priorities = {column["name"]: column["priority"] for column in table["columnDefinitions"]}
    assert (priorities["Ready"], priorities["Images"], priorities["Selector"]) == (0, 1, 1)
    assert [_without_age(row) for row in _cells(table)] == [["web", "0/1", 0, 0, "app:1", "app=web"]]


async def test_include_object_parameter(lab: LabServer, client: Client) -> None:
    lab.cluster.create("pods", {**pod("a"), "status": {"phase": "Succeeded"}}, with_status=True)
    whole = await client.get(POD_PATH, TABLE, includeObject="Object")
    assert whole["rows"][0]["object"]["spec"]["containers"]
    one = await client.get(POD_PATH + "/a", TABLE)
    assert len(one["rows"]) == 1


@pytest.mark.parametrize(
    ("phase", "container", "cells"),
    [
        ("Pending", None, ["0/1", "Pending", 0]),
        ("Running", {"ready": True, "state": {"running": {}}}, ["1/1", "Running", 0]),
        (
            "Running",
            {"restartCount": 2, "state": {"waiting": {"reason": "CrashLoopBackOff"}}},
            ["0/1", "CrashLoopBackOff", 2],
        ),
    ],
)
async def test_pod_table(
    lab: LabServer, client: Client, phase: str, container: dict[str, Any] | None, cells: list[Any]
) -> None:
    scheduled = pod("a")
    scheduled["spec"]["nodeName"] = "node-1"
    status = {"phase": phase, "containerStatuses": [{"name": "app", **container}] if container else []}
    lab.cluster.create("pods", {**scheduled, "status": status}, with_status=True)
    assert _cells(await client.get(POD_PATH, TABLE))[0][1:4] == cells
    lab.cluster.delete("pods", "a")
    assert _cells(await client.get(POD_PATH, TABLE))[0][2] == "Terminating"


async def test_watch_sends_tables(lab: LabServer, client: Client) -> None:
    async with client.watch(HPA_PATH, TABLE) as events:
        lab.cluster.create(HPAS, hpa())
        event = await events.next()
    assert (event["type"], event["object"]["kind"], _cells(event["object"])[0][0]) == ("ADDED", "Table", "web")
