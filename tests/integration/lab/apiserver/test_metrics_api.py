from typing import Any

import pytest

from lab.apiserver.server import LabServer
from lab.metrics import RESOURCE_METRICS, FeedSample, FeedUsage, ObjectKey
from tests.integration.lab.apiserver.client import Client
from tests.support.lab.objects import pod

RESOURCE = "/apis/metrics.k8s.io/v1beta1"
CUSTOM = "/apis/custom.metrics.k8s.io/v1beta2/namespaces/default"
EXTERNAL = "/apis/external.metrics.k8s.io/v1beta1/namespaces/default"


@pytest.fixture
def pods(lab: LabServer) -> list[str]:
    lab.cluster.create("namespaces", {"metadata": {"name": "other"}})
    for name, namespace, app in (("a", "default", "web"), ("b", "default", "db"), ("c", "other", "web")):
        lab.cluster.create("pods", pod(name, namespace, app=app))
        lab.cluster.metrics.set_pod(namespace, name, {"app": {"cpu": "100m", "memory": "64Mi"}, "side": {"cpu": "5m"}})
    return ["a", "b", "c"]


def _names(response: dict[str, Any]) -> list[str]:
    return [item["metadata"]["name"] for item in response["items"]]


@pytest.mark.usefixtures("pods")
async def test_pod_metrics_include_only_existing_pods(lab: LabServer, client: Client) -> None:
    lab.cluster.metrics.set_pod("default", "ghost", {"app": {"cpu": "1"}})
    assert _names(await client.get(f"{RESOURCE}/pods")) == ["a", "b", "c"]
    assert _names(await client.get(f"{RESOURCE}/namespaces/default/pods")) == ["a", "b"]
    selected = await client.get(f"{RESOURCE}/pods", labelSelector="app=web")
    assert selected["kind"] == "PodMetricsList"
    assert _names(selected) == ["a", "c"]
    item = selected["items"][0]
    assert item["metadata"]["labels"] == {"app": "web"}
    assert item["window"] == "30s"
    assert item["containers"] == [
        {"name": "app", "usage": {"cpu": "100m", "memory": "64Mi"}},
        {"name": "side", "usage": {"cpu": "5m"}},
    ]


@pytest.mark.usefixtures("pods")
async def test_usage_sets_window_and_timestamp(lab: LabServer, client: Client) -> None:
    usage = FeedUsage({"app": {"cpu": "1"}}, window="1m0s", timestamp="2026-01-02T03:04:05Z")
    lab.cluster.metrics.pods["default", "b"] = usage
    result = await client.get(f"{RESOURCE}/pods", labelSelector="app=db")
    assert (result["items"][0]["timestamp"], result["items"][0]["window"]) == ("2026-01-02T03:04:05Z", "1m0s")


@pytest.mark.usefixtures("pods")
async def test_get_pod_metrics_and_list_node_metrics(lab: LabServer, client: Client) -> None:
    assert (await client.get(f"{RESOURCE}/namespaces/default/pods/a"))["kind"] == "PodMetrics"
    response = await client.request("GET", f"{RESOURCE}/namespaces/default/pods/gone")
    assert (response.status, response.body["details"]["kind"]) == (404, "podmetrics")
    lab.cluster.create("nodes", {"metadata": {"name": "n1"}})
    lab.cluster.metrics.nodes["n1"] = FeedUsage({"n1": {"cpu": "2"}})
    nodes = await client.get(f"{RESOURCE}/nodes")
    assert [(item["metadata"]["name"], item["usage"]) for item in nodes["items"]] == [("n1", {"cpu": "2"})]


@pytest.mark.usefixtures("pods")
async def test_custom_pod_metrics(lab: LabServer, client: Client) -> None:
    feed = lab.cluster.metrics
    feed.set_custom(
        "rps", ObjectKey("pods", "default", "a"), FeedSample("10", {"path": "x"}), FeedSample("20", {"path": "y"})
    )
    feed.set_custom("rps", ObjectKey("pods", "default", "b"), FeedSample("30", {"path": "x"}, window_s=30))
    feed.set_custom("rps", ObjectKey("pods", "other", "c"), FeedSample("99"))
    everything = await client.get(f"{CUSTOM}/pods/*/rps")
    assert everything["kind"] == "MetricValueList"
    assert [(item["describedObject"]["name"], item["value"]) for item in everything["items"]] == [
        ("a", "10"),
        ("b", "30"),
    ]
    assert everything["items"][0]["describedObject"] == {
        "kind": "Pod",
        "namespace": "default",
        "name": "a",
        "apiVersion": "/v1",
    }
    assert [item.get("windowSeconds") for item in everything["items"]] == [None, 30]
    selected = await client.get(f"{CUSTOM}/pods/*/rps", labelSelector="app=web", metricLabelSelector="path=y")
    assert [(item["value"], item["metric"]) for item in selected["items"]] == [("20", {"name": "rps"})]
    assert (await client.get(f"{CUSTOM}/pods/*/rps", labelSelector="app=none"))["items"] == []
    assert (await client.get(f"{CUSTOM}/pods/%2A/rps"))["items"] == everything["items"]


async def test_custom_metrics_v1beta1_format(lab: LabServer, client: Client) -> None:
    described = ObjectKey("deployments.apps", "default", "web")
    lab.cluster.metrics.set_custom("hits", described, FeedSample("5", window_s=10, timestamp="2026-01-02T03:04:05Z"))
    old = await client.get(f"{CUSTOM.replace('v1beta2', 'v1beta1')}/deployments.apps/web/hits")
    assert old["items"] == [
        {
            "describedObject": {
                "kind": "Deployment",
                "namespace": "default",
                "name": "web",
                "apiVersion": "apps/v1",
            },
            "metricName": "hits",
            "timestamp": "2026-01-02T03:04:05Z",
            "window": 10,
            "value": "5",
        }
    ]


async def test_namespace_metrics(lab: LabServer, client: Client) -> None:
    lab.cluster.metrics.set_custom("load", ObjectKey("namespaces", "", "default"), FeedSample("7"))
    result = await client.get(f"{CUSTOM}/metrics/load")
    assert [(item["describedObject"]["kind"], item["value"]) for item in result["items"]] == [("Namespace", "7")]


async def test_unknown_custom_metrics_are_not_found(lab: LabServer, client: Client) -> None:
    lab.cluster.metrics.set_custom("rps", ObjectKey("pods", "default", "a"))
    assert (await client.get(f"{CUSTOM}/pods/*/rps"))["items"] == []
    for path in ("pods/*/nothing", "services/*/rps", "services/web/rps", "pods/gone/rps", "metrics/nothing"):
        response = await client.request("GET", f"{CUSTOM}/{path}")
        assert (response.status, response.body["reason"]) == (404, "NotFound"), path


async def test_external_metrics(lab: LabServer, client: Client) -> None:
    lab.cluster.metrics.set_external(
        "default", "queue", FeedSample("3", {"name": "x"}, window_s=60), FeedSample("4", {"name": "y"})
    )
    result = await client.get(f"{EXTERNAL}/queue")
    assert [(item["value"], item["metricLabels"]) for item in result["items"]] == [
        ("3", {"name": "x"}),
        ("4", {"name": "y"}),
    ]
    assert result["items"][0]["window"] == 60
    selected = await client.get(f"{EXTERNAL}/queue", labelSelector="name in (y)")
    assert [item["value"] for item in selected["items"]] == ["4"]
    assert (await client.request("GET", f"{EXTERNAL}/nothing")).status == 404


async def test_unavailable_api_is_503_and_absent_api_is_404(lab: LabServer, client: Client) -> None:
    lab.cluster.metrics.unavailable.add(RESOURCE_METRICS)
    response = await client.request("GET", f"{RESOURCE}/pods")
    assert (response.status, response.body["reason"]) == (503, "ServiceUnavailable")
    lab.cluster.metrics.absent.add(RESOURCE_METRICS)
    assert (await client.request("GET", f"{RESOURCE}/pods")).status == 404


async def test_metrics_are_read_only(client: Client) -> None:
    assert (await client.request("DELETE", f"{RESOURCE}/namespaces/default/pods/a")).status == 405
    assert (await client.request("GET", f"{RESOURCE}/pods", parameters={"watch": "true"})).status == 405
    assert (await client.request("GET", f"{RESOURCE}/pods", parameters={"labelSelector": "a===b"})).status == 400
