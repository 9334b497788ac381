"""Create the benchmark's HPAs, Deployments and pods.

Creating 70,000 objects through the API takes longer than the benchmark. Instead, one object of each kind is created
through the API, and its stored bytes are copied in etcd. Names keep their length, so the protobuf stays valid.
"""

import datetime as dt
import uuid
from base64 import b64decode, b64encode
from dataclasses import dataclass
from typing import Any

import aiohttp

from tests.support.cluster import autoscalers, pods
from tests.support.cluster.api_client import ApiClient
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.namespaces import create_service_account
from tests.support.cluster.workload_kinds import DEPLOYMENT

PODS_PER_HPA = 5
_NAMESPACE = "team-zzzzzz-prod"
_NAME = "app-zzzzzz"
_POD = f"{_NAME}-z"
_TRANSACTION_SIZE = 100


@dataclass(frozen=True)
class App:
    """An HPA and the Deployment of the same name."""

    namespace: str
    name: str


def build_apps(count: int, per_namespace: int) -> list[App]:
    """Name `count` applications."""
    return [App(f"team-{number // per_namespace:06}-prod", f"app-{number:06}") for number in range(count)]


async def create_apps(plane: ControlPlane, apps: list[App], metric: dict[str, Any]) -> None:
    """Store all objects. Each pod requests 4 CPUs, and each HPA has this one metric."""
    names = [{_NAMESPACE: app.namespace, _NAME: app.name} for app in apps]
    copies = {
        "namespaces": [{_NAMESPACE: namespace} for namespace in {app.namespace for app in apps}],
        "pods": [{_POD: f"{item[_NAME]}-{number}", **item} for item in names for number in range(PODS_PER_HPA)],
        "deployments": names,
        "horizontalpodautoscalers": names,
    }
    async with aiohttp.ClientSession(plane.etcd_url, raise_for_status=True) as etcd:
        for resource, template in (await _create_templates(plane.admin, metric)).items():
            await _copy_template(etcd, resource, template["metadata"], copies[resource])


async def reset_replicas(admin: ApiClient, app: App) -> None:
    """Undo a scale-up."""
    await admin.patch(f"{DEPLOYMENT.path(app.namespace)}/{app.name}", {"spec": {"replicas": PODS_PER_HPA}})


async def reset_probe(admin: ApiClient, app: App, sync_period: str | None) -> None:
    """Undo a scale-up, and set or remove the sync period annotation."""
    await reset_replicas(admin, app)
    annotations = {"hpa-controller.io/sync-period": sync_period}
    await admin.patch(autoscalers.path(app.namespace, app.name), {"metadata": {"annotations": annotations}})


async def _create_templates(admin: ApiClient, metric: dict[str, Any]) -> dict[str, Any]:
    namespace = await admin.create("/api/v1/namespaces", {"metadata": {"name": _NAMESPACE}})
    await create_service_account(admin, _NAMESPACE, "default")
    labels = {"app": _NAME}
    pod_spec = {"containers": [{"name": "app", "image": "app", "resources": {"requests": {"cpu": "4"}}}]}

    path = f"/api/v1/namespaces/{_NAMESPACE}/pods"
    pod = await admin.create(path, {"metadata": {"name": _POD, "labels": labels}, "spec": pod_spec})
    started = dt.datetime.fromisoformat(pod["metadata"]["creationTimestamp"]) - dt.timedelta(hours=2)
    await admin.replace(f"{path}/{_POD}/status", pod | {"status": pods.running_status(pod, since=started)})

    path = DEPLOYMENT.path(_NAMESPACE)
    template = {"metadata": {"labels": labels}, "spec": pod_spec}
    spec = {"replicas": PODS_PER_HPA, "selector": {"matchLabels": labels}, "template": template}
    deployment = await admin.create(path, {"metadata": {"name": _NAME}, "spec": spec})
    await admin.replace(f"{path}/{_NAME}/status", deployment | {"status": {"replicas": PODS_PER_HPA}})

    manifest = autoscalers.manifest(_NAME, autoscalers.reference(DEPLOYMENT, _NAME), [metric], maximum=20)
    hpa = await admin.create(autoscalers.path(_NAMESPACE), manifest)
    return {"namespaces": namespace, "pods": pod, "deployments": deployment, "horizontalpodautoscalers": hpa}


async def _copy_template(
    etcd: aiohttp.ClientSession, resource: str, metadata: dict[str, str], copies: list[dict[str, str]]
) -> None:
    """Replace a stored object with one copy for each set of string replacements."""
    key = "/".join(filter(None, ("/registry", resource, metadata.get("namespace"), metadata["name"]))).encode()
    async with etcd.post("/v3/kv/deleterange", json={"key": _encode(key, {}), "prev_kv": True}) as response:
        value = b64decode((await response.json())["prev_kvs"][0]["value"])
    for start in range(0, len(copies), _TRANSACTION_SIZE):
        batch = [names | {metadata["uid"]: str(uuid.uuid4())} for names in copies[start : start + _TRANSACTION_SIZE]]
        puts = [{"requestPut": {"key": _encode(key, names), "value": _encode(value, names)}} for names in batch]
        async with etcd.post("/v3/kv/txn", json={"success": puts}) as response:
            await response.read()


def _encode(data: bytes, replacements: dict[str, str]) -> str:
    for old, new in replacements.items():
        data = data.replace(old.encode(), new.encode())
    return b64encode(data).decode()
