"""Create and delete namespaces without kube-controller-manager."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from tests.support.cluster.api_client import ApiClient, ApiError
from tests.support.cluster.waiting import wait_until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable

_NAMESPACES = "/api/v1/namespaces"
_DISCOVERY = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
_CONFLICT = 409
_NOT_FOUND = 404


async def create_namespace(admin: ApiClient, prefix: str) -> str:
    """Create a namespace with a `default` ServiceAccount and return its generated name."""
    created = await admin.create(_NAMESPACES, {"metadata": {"generateName": f"{prefix}-"}})
    name = str(created["metadata"]["name"])
    await create_service_account(admin, name, "default")
    return name


async def create_service_account(admin: ApiClient, namespace: str, name: str) -> None:
    """Create a ServiceAccount unless it exists."""
    try:
        await admin.create(f"{_NAMESPACES}/{namespace}/serviceaccounts", {"metadata": {"name": name}})
    except ApiError as error:
        if error.status != _CONFLICT:
            raise


async def delete_namespace(admin: ApiClient, name: str) -> None:
    """Delete and finalize a namespace and its contents, like the namespace controller."""
    # Mark the namespace Terminating first, which blocks new objects.
    await _ignore_not_found(admin.delete(f"{_NAMESPACES}/{name}"))
    collections = [path async for path in _deletable_collections(admin, name)]
    query = {"gracePeriodSeconds": "0", "propagationPolicy": "Background"}
    await asyncio.gather(*(_ignore_not_found(admin.delete(path, query)) for path in collections))

    async def is_finalized() -> bool:
        try:
            namespace = await admin.get(f"{_NAMESPACES}/{name}")
            namespace["spec"]["finalizers"] = []
            await admin.replace(f"{_NAMESPACES}/{name}/finalize", namespace)
        except ApiError as error:
            return error.status == _NOT_FOUND
        return False

    await wait_until(is_finalized, f"namespace {name} to be gone")


async def _deletable_collections(admin: ApiClient, namespace: str) -> AsyncIterator[str]:
    for root in ("/api", "/apis"):
        discovery = await admin.get(root, accept=_DISCOVERY)
        for group in discovery["items"]:
            # All versions of a group show the same objects.
            version = group["versions"][0]
            group_name = group["metadata"].get("name")
            prefix = f"{root}/{group_name}" if group_name else root
            for resource in version.get("resources", ()):
                # Discovery lists no verbs for a resource that only has subresources.
                verbs = resource.get("verbs") or ()
                if resource["scope"] == "Namespaced" and "deletecollection" in verbs:
                    yield f"{prefix}/{version['version']}/namespaces/{namespace}/{resource['resource']}"


async def _ignore_not_found(request: Awaitable[Any]) -> None:
    try:
        await request
    except ApiError as error:
        if error.status != _NOT_FOUND:
            raise
