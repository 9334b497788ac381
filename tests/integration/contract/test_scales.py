"""The API contract for the scale subresource."""

import random
from typing import Any

import pytest

from tests.integration.contract.api_server import JSON_PATCH, MERGE_PATCH, Api
from tests.integration.contract.objects import deployment, deployments, template

KINDS = {
    "Deployment": ("/apis/apps/v1", "deployments"),
    "ReplicaSet": ("/apis/apps/v1", "replicasets"),
    "StatefulSet": ("/apis/apps/v1", "statefulsets"),
    "ReplicationController": ("/api/v1", "replicationcontrollers"),
}


def _path(kind: str, namespace: str) -> str:
    root, plural = KINDS[kind]
    return f"{root}/namespaces/{namespace}/{plural}"


def _workload(kind: str, name: str) -> dict[str, Any]:
    if kind == "ReplicationController":
        labels = {"tier": "web", "app": name}
        return {"metadata": {"name": name}, "spec": {"selector": labels, "template": template(**labels)}}
    return {**deployment(name), "kind": kind}


def _generated_selector(source: random.Random) -> tuple[dict[str, Any], dict[str, str]]:
    """Generate an unsorted LabelSelector and labels that match it."""
    keys = source.sample(["app", "tier", "example.com/role", "b", "a-b", "zone", "A", "app.kubernetes.io/name"], 4)
    labels = {key: source.choice(["web", "x-1", "v1.2", "", "Z_z"]) for key in keys}
    equal = keys[: source.randint(0, 2)]
    expressions = []
    for key in keys[len(equal) :] + source.sample(keys, 1):
        match source.choice(("In", "NotIn", "Exists", "DoesNotExist")):
            case "In":
                values = [labels[key], *source.sample(["q", "c", "7", "M"], source.randint(0, 3))]
                source.shuffle(values)
                expressions.append({"key": key, "operator": "In", "values": values})
            case "NotIn":
                values = source.sample(["q", "c", "7", "M"], source.randint(1, 3))
                expressions.append({"key": key, "operator": "NotIn", "values": values})
            case "Exists":
                expressions.append({"key": key, "operator": "Exists"})
            case _:
                expressions.append({"key": f"no-{len(expressions)}", "operator": "DoesNotExist"})
    selector: dict[str, Any] = {"matchExpressions": expressions}
    if equal:
        selector["matchLabels"] = {key: labels[key] for key in equal}
    return selector, labels


def _format_selector(selector: dict[str, Any]) -> str:
    """Format a selector as a Scale does, with sorted keys and values."""
    parts = [(key, f"{key}={value}") for key, value in selector.get("matchLabels", {}).items()]
    for expression in selector.get("matchExpressions", []):
        key = expression["key"]
        values = ",".join(sorted(expression.get("values", [])))
        texts = {
            "In": f"{key} in ({values})",
            "NotIn": f"{key} notin ({values})",
            "Exists": key,
            "DoesNotExist": f"!{key}",
        }
        parts.append((key, texts[expression["operator"]]))
    return ",".join(text for _, text in sorted(parts, key=lambda part: part[0]))


@pytest.mark.parametrize("kind", KINDS)
async def test_scale_is_derived_from_workload(api: Api, namespace: str, kind: str) -> None:
    path = _path(kind, namespace)
    created = await api.create(path, _workload(kind, "web"))
    scale = await api.get(f"{path}/web/scale")
    metadata = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")
    labels = "app=web,tier=web" if kind == "ReplicationController" else "app=web"
    assert scale == {
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": {field: created["metadata"][field] for field in metadata},
        "spec": {"replicas": 1},
        "status": {"replicas": 0, "selector": labels},
    }


@pytest.mark.parametrize("seed", range(8))
async def test_scale_selector_is_canonical(api: Api, namespace: str, seed: int) -> None:
    selector, labels = _generated_selector(random.Random(seed))  # noqa: S311  # seeded for reproducibility
    workload = deployment("web", selector)
    workload["spec"]["template"] = template(**labels)
    await api.create(deployments(namespace), workload)
    scale = await api.get(deployments(namespace, "web") + "/scale")
    assert scale["status"]["selector"] == _format_selector(selector)


@pytest.mark.parametrize("kind", KINDS)
async def test_replicas_default_to_one_and_zero_is_omitted(api: Api, namespace: str, kind: str) -> None:
    path = _path(kind, namespace)
    await api.create(path, _workload(kind, "web"))
    assert (await api.get(f"{path}/web/scale"))["spec"] == {"replicas": 1}
    zero = {"spec": {"replicas": 0}}
    response = await api.request("PATCH", f"{path}/web/scale", zero, content_type=MERGE_PATCH)
    assert response.body["spec"] == {}
    assert (await api.get(f"{path}/web"))["spec"]["replicas"] == 0
    assert (await api.get(f"{path}/web/scale"))["spec"] == {}


@pytest.mark.parametrize("kind", KINDS)
async def test_scale_update_changes_only_replicas(api: Api, namespace: str, kind: str) -> None:
    path = _path(kind, namespace)
    created = await api.create(path, _workload(kind, "web"))
    scale = await api.get(f"{path}/web/scale")
    scale["spec"]["replicas"] = 4
    scale["status"] = {"replicas": 99, "selector": "other=selector"}
    written = await api.put(f"{path}/web/scale", scale)
    after = await api.get(f"{path}/web")
    assert after["spec"] == {**created["spec"], "replicas": 4}
    assert after["status"] == created["status"]
    assert after["metadata"]["generation"] == created["metadata"]["generation"] + 1
    assert written["metadata"]["resourceVersion"] == after["metadata"]["resourceVersion"]
    assert written["spec"] == {"replicas": 4}
    assert written == await api.get(f"{path}/web/scale")


async def test_stale_scale_update_conflicts(api: Api, namespace: str) -> None:
    await api.create(deployments(namespace), deployment("web"))
    path = deployments(namespace, "web") + "/scale"
    first = await api.get(path)
    second = await api.put(path, {**first, "spec": {"replicas": 2}})
    response = await api.request("PUT", path, {**first, "spec": {"replicas": 3}})
    assert (response.status, response.body["reason"]) == (409, "Conflict")
    assert response.body["details"] == {"name": "web", "group": "apps", "kind": "deployments"}
    assert await api.get(path) == second


async def test_workload_status_update_makes_scale_stale(api: Api, namespace: str) -> None:
    created = await api.create(deployments(namespace), deployment("web"))
    path = deployments(namespace, "web")
    scale = await api.get(path + "/scale")
    await api.put(path + "/status", {**created, "status": {"replicas": 1}})
    response = await api.request("PUT", path + "/scale", {**scale, "spec": {"replicas": 2}})
    assert (response.status, response.body["reason"]) == (409, "Conflict")


async def test_scale_with_old_uid_conflicts(api: Api, namespace: str) -> None:
    await api.create(deployments(namespace), deployment("web"))
    path = deployments(namespace, "web")
    scale = await api.get(path + "/scale")
    await api.request("DELETE", path)
    await api.create(deployments(namespace), deployment("web"))
    del scale["metadata"]["resourceVersion"]
    response = await api.request("PUT", path + "/scale", {**scale, "spec": {"replicas": 2}})
    assert (response.status, response.body["reason"]) == (409, "Conflict")
    assert (await api.get(path))["spec"]["replicas"] == 1


async def test_scale_update_without_preconditions_succeeds(api: Api, namespace: str) -> None:
    await api.create(deployments(namespace), deployment("web"))
    path = deployments(namespace, "web") + "/scale"
    bare = {"metadata": {"name": "web", "namespace": namespace}, "spec": {"replicas": 3}}
    assert (await api.put(path, bare))["spec"] == {"replicas": 3}


async def test_unchanged_scale_keeps_generation(api: Api, namespace: str) -> None:
    # The resourceVersion may change, because kube-apiserver rewrites managedFields.
    created = await api.create(deployments(namespace), deployment("web"))
    path = deployments(namespace, "web")
    scale = await api.get(path + "/scale")
    await api.put(path + "/scale", scale)
    after = await api.get(path)
    assert after["spec"] == created["spec"]
    assert after["metadata"]["generation"] == created["metadata"]["generation"]


async def test_json_patch_test_guards_scale(api: Api, namespace: str) -> None:
    await api.create(deployments(namespace), deployment("web"))
    path = deployments(namespace, "web") + "/scale"
    replace = {"op": "replace", "path": "/spec/replicas", "value": 6}
    rejected = [{"op": "test", "path": "/spec/replicas", "value": 9}, replace]
    response = await api.request("PATCH", path, rejected, content_type=JSON_PATCH)
    assert (response.status, response.body["reason"]) == (422, "Invalid")
    accepted = [{"op": "test", "path": "/spec/replicas", "value": 1}, replace]
    response = await api.request("PATCH", path, accepted, content_type=JSON_PATCH)
    assert response.body["spec"] == {"replicas": 6}


async def test_negative_replicas_are_invalid(api: Api, namespace: str) -> None:
    await api.create(deployments(namespace), deployment("web"))
    path = deployments(namespace, "web") + "/scale"
    scale = await api.get(path)
    response = await api.request("PUT", path, {**scale, "spec": {"replicas": -1}})
    assert (response.status, response.body["reason"]) == (422, "Invalid")
    causes = [(cause["reason"], cause["field"]) for cause in response.body["details"]["causes"]]
    assert causes == [("FieldValueInvalid", "spec.replicas")]


async def test_scale_of_missing_workload_is_404(api: Api, namespace: str) -> None:
    response = await api.request("GET", deployments(namespace, "gone") + "/scale")
    assert (response.status, response.body["reason"]) == (404, "NotFound")
    assert response.body["details"] == {"name": "gone", "group": "apps", "kind": "deployments"}
