"""The API contract for scalable custom resources."""

import asyncio
import secrets
from collections.abc import AsyncIterator
from typing import Any

import pytest

from tests.integration.contract.api_server import MERGE_PATCH, TIMEOUT_S, Api

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
ANYTHING = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}


@pytest.fixture
async def rollouts(api: Api, namespace: str) -> AsyncIterator[str]:
    """Create a CRD with status and scale subresources, and yield its collection path."""
    group = f"contract-{secrets.token_hex(4)}.example.com"
    definition = {
        "metadata": {"name": f"rollouts.{group}"},
        "spec": {
            "group": group,
            "names": {"plural": "rollouts", "kind": "Rollout"},
            "scope": "Namespaced",
            "versions": [
                {
                    "name": "v1",
                    "served": True,
                    "storage": True,
                    "schema": {
                        "openAPIV3Schema": {
                            "type": "object",
                            "properties": {"spec": ANYTHING, "status": ANYTHING},
                        }
                    },
                    "subresources": {
                        "status": {},
                        "scale": {
                            "specReplicasPath": ".spec.replicas",
                            "statusReplicasPath": ".status.replicas",
                            "labelSelectorPath": ".status.selector",
                        },
                    },
                }
            ],
        },
    }
    await api.create(DEFINITIONS, definition)
    path = f"/apis/{group}/v1/namespaces/{namespace}/rollouts"
    async with asyncio.timeout(TIMEOUT_S):
        # kube-apiserver establishes a CRD asynchronously.
        while (await api.request("GET", path)).status != 200:  # noqa: ASYNC110 - the server sends no signal
            await asyncio.sleep(0.1)
    yield path
    await api.request("DELETE", f"{DEFINITIONS}/rollouts.{group}")


def _rollout(path: str, **spec: Any) -> dict[str, Any]:
    group = path.split("/")[2]
    return {"apiVersion": f"{group}/v1", "kind": "Rollout", "metadata": {"name": "web"}, "spec": spec}


async def test_scale_uses_crd_paths(api: Api, rollouts: str) -> None:
    await api.create(rollouts, _rollout(rollouts, replicas=2))
    assert (await api.get(f"{rollouts}/web/scale"))["status"] == {"replicas": 0}
    patch = {"status": {"replicas": 3, "selector": "app in (a,b), tier=web"}}
    await api.request("PATCH", f"{rollouts}/web/status", patch, content_type=MERGE_PATCH)
    scale = await api.get(f"{rollouts}/web/scale")
    assert scale["spec"] == {"replicas": 2}
    assert scale["status"] == {"replicas": 3, "selector": "app in (a,b), tier=web"}


async def test_scale_update_sets_replicas_and_checks_version(api: Api, rollouts: str) -> None:
    await api.create(rollouts, _rollout(rollouts, replicas=2, other="kept"))
    scale = await api.get(f"{rollouts}/web/scale")
    await api.put(f"{rollouts}/web/scale", {**scale, "spec": {"replicas": 5}})
    assert (await api.get(f"{rollouts}/web"))["spec"] == {"replicas": 5, "other": "kept"}
    response = await api.request("PUT", f"{rollouts}/web/scale", {**scale, "spec": {"replicas": 6}})
    assert (response.status, response.body["reason"]) == (409, "Conflict")


async def test_get_scale_fails_without_replicas(api: Api, rollouts: str) -> None:
    await api.create(rollouts, _rollout(rollouts))
    response = await api.request("GET", f"{rollouts}/web/scale")
    assert (response.status, response.body["reason"]) == (500, "InternalError")


async def test_status_update_keeps_metadata_and_spec(api: Api, rollouts: str) -> None:
    created = await api.create(rollouts, _rollout(rollouts, replicas=2))
    sent = {**created, "spec": {"replicas": 9}, "status": {"replicas": 1}}
    sent["metadata"] = {**created["metadata"], "labels": {"from": "status"}}
    updated = await api.put(f"{rollouts}/web/status", sent)
    assert "labels" not in updated["metadata"]
    assert updated["spec"] == {"replicas": 2}
    assert updated["status"] == {"replicas": 1}
    assert updated["metadata"]["generation"] == created["metadata"]["generation"]


async def test_list_items_include_kind(api: Api, rollouts: str) -> None:
    created = await api.create(rollouts, _rollout(rollouts, replicas=2))
    assert (await api.get(rollouts))["items"] == [created]


async def test_strategic_merge_patch_is_rejected(api: Api, rollouts: str) -> None:
    await api.create(rollouts, _rollout(rollouts, replicas=2))
    strategic = "application/strategic-merge-patch+json"
    response = await api.request("PATCH", f"{rollouts}/web", {"spec": {}}, content_type=strategic)
    assert (response.status, response.body["reason"]) == (415, "UnsupportedMediaType")
