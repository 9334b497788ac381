"""Observe a real Deployment through the same interface as WorkloadSimulator."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Self

from tests.support.cluster.pods import is_active, is_ready
from tests.support.cluster.reconcile_loop import EXPECTED_ERRORS, ReconcileLoop
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload_kinds import DEPLOYMENT

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from tests.support.cluster.api_client import ApiClient


def with_surge_of_one(manifest: Mapping[str, Any]) -> dict[str, Any]:
    """Return the Deployment with maxSurge 1 and maxUnavailable 0."""
    strategy = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}
    return {**manifest, "spec": {**manifest["spec"], "strategy": strategy}}


class ObservedDeployment:
    """An async context manager that passes the Deployment's Running pods to `on_pods` whenever pods change."""

    def __init__(
        self, client: ApiClient, namespace: str, name: str, on_pods: Callable[[Sequence[Mapping[str, Any]]], None]
    ) -> None:
        self._client = client
        self._path = DEPLOYMENT.path(namespace, name)
        self._pods_path = f"/api/v1/namespaces/{namespace}/pods"
        self._pods_seen = on_pods
        self._loop = ReconcileLoop(client, {self._pods_path: {}}, self._notify)

    async def __aenter__(self) -> Self:
        self._loop.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._loop.stop()

    async def wait_for_replicas(self, replicas: int, timeout_s: float = 20.0) -> None:
        """Wait until the desired, current, updated and ready replica counts all equal `replicas`."""

        async def has_replicas() -> bool:
            target = await self._client.get(self._path)
            status = target["status"]
            counters = [status.get(name, 0) for name in ("replicas", "updatedReplicas", "readyReplicas")]
            return bool([target["spec"]["replicas"], *counters] == [replicas] * 4)

        what = f"{self._path} to have {replicas} ready replicas"
        await wait_until(has_replicas, what, timeout_s=timeout_s, ignoring=EXPECTED_ERRORS)

    async def count_pods(self) -> dict[str, int]:
        """Count the active and the ready pods."""
        pods = await self._active()
        return {"pods": len(pods), "ready": sum(map(is_ready, pods))}

    async def _notify(self) -> None:
        self._pods_seen([pod for pod in await self._active() if pod["status"].get("phase") == "Running"])

    async def _active(self) -> list[dict[str, Any]]:
        return [pod for pod in (await self._client.get(self._pods_path))["items"] if is_active(pod)]
