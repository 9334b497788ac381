"""Discovery, OpenAPI, version and health endpoints."""

from lab.apiserver.server import LabServer
from lab.metrics import CUSTOM_METRICS, EXTERNAL_METRICS, RESOURCE_METRICS, FeedSample, ObjectKey
from tests.integration.lab.apiserver.client import Client
from tests.support.lab.objects import rollout_definition

DEFINITIONS = "customresourcedefinitions.apiextensions.k8s.io"


async def test_discovery_lists_metrics(lab: LabServer, client: Client) -> None:
    lab.cluster.metrics.set_custom("rps", ObjectKey("pods", "default", "a"), FeedSample("1"))
    lab.cluster.metrics.set_external("default", "queue", FeedSample("1"))
    for group, name in ((CUSTOM_METRICS, "pods/rps"), (EXTERNAL_METRICS, "queue")):
        assert [entry["name"] for entry in (await client.get(f"/apis/{group}/v1beta1"))["resources"]] == [name]


async def test_unavailable_metrics_api_does_not_break_discovery(lab: LabServer, client: Client) -> None:
    feed = lab.cluster.metrics
    feed.unavailable.add(RESOURCE_METRICS)
    feed.absent.add(EXTERNAL_METRICS)
    groups = {group["name"]: group for group in (await client.get("/apis"))["groups"]}
    assert RESOURCE_METRICS in groups
    assert EXTERNAL_METRICS not in groups
    assert groups[CUSTOM_METRICS]["preferredVersion"]["version"] == "v1beta2"
    assert (await client.request("GET", f"/apis/{RESOURCE_METRICS}/v1beta1")).status == 503
    assert (await client.request("GET", f"/apis/{EXTERNAL_METRICS}/v1beta1")).status == 404


async def test_crd_adds_and_removes_endpoints(lab: LabServer, client: Client) -> None:
    path = "/apis/example.com/v1/namespaces/default/rollouts"
    assert (await client.request("GET", path)).status == 404
    lab.cluster.create(DEFINITIONS, rollout_definition(labelSelectorPath=".status.selector"))
    assert (await client.get(path))["items"] == []
    assert (await client.get("/apis/example.com"))["preferredVersion"]["version"] == "v1"
    lab.cluster.delete(DEFINITIONS, "rollouts.example.com")
    assert (await client.request("GET", path)).status == 404
    assert (await client.request("GET", "/apis/example.com")).status == 404


async def test_health_and_version(client: Client) -> None:
    for path in ("/healthz", "/livez", "/readyz"):
        assert (await client.request("GET", path)).body == "ok"
    assert (await client.get("/version"))["gitVersion"] == "v1.37.0"


async def test_crd_versions_share_objects_and_prefer_storage_version(lab: LabServer, client: Client) -> None:
    definition = rollout_definition()
    version = definition["spec"]["versions"][0]
    definition["spec"]["versions"] = [
        {**version, "name": name, "storage": name == "v1", "served": name != "v9"} for name in ("v1alpha1", "v1", "v9")
    ]
    lab.cluster.create(DEFINITIONS, definition)
    assert [item["version"] for item in (await client.get("/apis/example.com"))["versions"]] == ["v1", "v1alpha1"]
    old = {"apiVersion": "example.com/v1alpha1", "metadata": {"name": "web"}}
    created = lab.cluster.create("rollouts.example.com", old)
    seen = await client.get("/apis/example.com/v1alpha1/namespaces/default/rollouts/web")
    assert (seen["apiVersion"], seen["metadata"]) == ("example.com/v1alpha1", created["metadata"])


async def test_openapi_declares_field_validation_for_every_kind(lab: LabServer, client: Client) -> None:
    lab.cluster.create(DEFINITIONS, rollout_definition())
    kinds = set()
    for entry in (await client.get("/openapi/v3"))["paths"].values():
        for item in (await client.get(entry["serverRelativeURL"]))["paths"].values():
            assert {"name": "fieldValidation", "in": "query"} in item["patch"]["parameters"]
            kinds.add(item["patch"]["x-kubernetes-group-version-kind"]["kind"])
    assert kinds == {resource.kind for resource in lab.cluster.registry}
