"""List options, field selectors and routing, beyond the contract tests."""

import pytest

from lab.apiserver.server import LabServer
from lab.cluster import Cluster
from tests.integration.lab.apiserver.client import Client
from tests.support.lab.objects import (
    CONFIG_MAP_PATH,
    DEPLOYMENT_PATH,
    HPA_PATH,
    HPAS,
    POD_PATH,
    deployment,
    hpa,
    pod,
)


def _on_node(name: str, node: str, phase: str) -> dict[str, object]:
    scheduled = pod(name)
    scheduled["spec"] |= {"nodeName": node}
    return {**scheduled, "status": {"phase": phase}}


@pytest.mark.parametrize(
    ("selector", "names"),
    [
        ("spec.nodeName=n1", ["a", "b"]),
        ("spec.nodeName=n1,status.phase!=Pending", ["b"]),
        ("metadata.name=c", ["c"]),
        ("metadata.namespace=default", ["a", "b", "c"]),
        ("metadata.namespace!=default", []),
    ],
)
async def test_pods_are_selected_by_fields(selector: str, names: list[str]) -> None:
    cluster = Cluster()
    for scheduled in (
        _on_node("a", "n1", "Pending"),
        _on_node("b", "n1", "Running"),
        _on_node("c", "n2", "Running"),
    ):
        cluster.create("pods", scheduled, with_status=True)
    assert [item["metadata"]["name"] for item in cluster.list("pods", field_selector=selector)] == names


@pytest.mark.parametrize(
    "parameters",
    [
        {"fieldSelector": "spec.color=red"},
        {"fieldSelector": "nonsense"},
        {"labelSelector": "a in"},
        {"limit": "many"},
        {"resourceVersion": "new"},
        {"resourceVersion": "-1"},
        {"continue": "e30", "resourceVersion": "5"},
    ],
)
async def test_malformed_options_are_bad_requests(client: Client, parameters: dict[str, str]) -> None:
    response = await client.request("GET", CONFIG_MAP_PATH, parameters=parameters)
    assert (response.status, response.body["reason"]) == (400, "BadRequest")


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [
        ("GET", "/apis/apps/v1/deployments/web", 404),
        ("DELETE", DEPLOYMENT_PATH, 405),
        ("POST", "/apis/apps/v1/deployments", 404),
        ("PUT", DEPLOYMENT_PATH, 405),
        ("GET", DEPLOYMENT_PATH + "/web/odd", 404),
        ("GET", DEPLOYMENT_PATH + "/web/scale/more", 404),
        ("DELETE", DEPLOYMENT_PATH + "/web/scale", 405),
        ("GET", "/api/v1/namespaces/default/nodes", 404),
        ("GET", "/api/v2/pods", 404),
        ("GET", "/apis/apps/v2", 404),
        ("GET", "/apis/unknown.example.com", 404),
        ("POST", "/version", 404),
        ("GET", "/odd", 404),
    ],
)
async def test_unknown_paths_and_methods(client: Client, method: str, path: str, status: int) -> None:
    body = deployment() if method in ("POST", "PUT") else None
    assert (await client.request(method, path, body)).status == status


async def test_get_subresources(lab: LabServer, client: Client) -> None:
    lab.cluster.create(HPAS, hpa())
    assert (await client.get(HPA_PATH + "/web/status"))["kind"] == "HorizontalPodAutoscaler"
    assert (await client.request("GET", HPA_PATH + "/web/scale")).status == 404


async def test_namespace_must_match_path(lab: LabServer, client: Client) -> None:
    response = await client.request("POST", POD_PATH, pod("a", "kube-system"))
    assert (response.status, response.body["reason"]) == (400, "BadRequest")
    node = {"metadata": {"name": "n", "namespace": "default"}}
    assert "namespace" not in (await client.request("POST", "/api/v1/nodes", node)).body["metadata"]
    assert lab.cluster.peek("pods", "a") is None
