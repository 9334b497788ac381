"""Simulate the workload controller and kubelet for one scalable object."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Self, TypeAlias

from tests.support.cluster.api_client import ApiClient, ApiError
from tests.support.cluster.pods import build_pod, is_active, is_owned_by, is_ready, running_status
from tests.support.cluster.reconcile_loop import EXPECTED_ERRORS, ReconcileLoop
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload_kinds import STATEFUL_SET, WorkloadKind

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence

    PodStatus: TypeAlias = Callable[[Mapping[str, Any]], Mapping[str, Any] | None]
    """Returns the status for a new pod, or None to leave it Pending."""

    RecordedPods: TypeAlias = Callable[[Sequence[Mapping[str, Any]]], None]
    """Receives the active pods on every reconcile."""

_NOT_FOUND = 404
_CONCURRENCY = 20


class WorkloadSimulator:
    """An async context manager that keeps a workload's pods and status in line with `spec.replicas`.

    A pod's status is set once, so tests can change it afterwards. Scale-down removes unready pods first, then the
    newest; for a StatefulSet, the highest ordinals. The workload may be created later. Pods are not garbage
    collected.
    """

    def __init__(
        self,
        client: ApiClient,
        kind: WorkloadKind,
        namespace: str,
        name: str,
        *,
        pod_status: PodStatus = running_status,
        on_pods: RecordedPods | None = None,
    ) -> None:
        self._client = client
        self._kind = kind
        self._name = name
        self._path = kind.path(namespace, name)
        self._collection = kind.path(namespace)
        self._pods_path = f"/api/v1/namespaces/{namespace}/pods"
        self._pod_status = pod_status
        self._pods_seen = on_pods
        self._started: set[str] = set()
        self._permits = asyncio.Semaphore(_CONCURRENCY)
        mine = {"fieldSelector": f"metadata.name={name}"}
        self._loop = ReconcileLoop(client, {self._collection: mine, self._pods_path: {}}, self._reconcile, name)

    async def __aenter__(self) -> Self:
        self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()

    def start(self) -> None:
        """Start reconciling in the background."""
        self._loop.start()

    async def stop(self) -> None:
        """Stop reconciling and leave the pods in place."""
        await self._loop.stop()

    @property
    def last_failure(self) -> Exception | None:
        """The most recent retried error."""
        return self._loop.last_failure

    async def pods(self) -> list[dict[str, Any]]:
        """Return the workload's active pods."""
        owner = await self._client.get(self._path)
        return await self._active_pods(owner)

    async def wait_for_replicas(self, replicas: int, timeout_s: float = 60.0) -> None:
        """Wait until spec.replicas, status.replicas and the pod count all equal `replicas`."""

        async def has_replicas() -> bool:
            self._loop.check()
            owner = await self._client.get(self._path)
            reported = owner.get("status", {}).get("replicas", 0)
            return bool(owner["spec"]["replicas"] == reported == replicas == len(await self._active_pods(owner)))

        try:
            await wait_until(
                has_replicas,
                f"{self._path} to have {replicas} replicas",
                timeout_s=timeout_s,
                ignoring=EXPECTED_ERRORS,
            )
        except TimeoutError as error:
            raise TimeoutError(f"{error}; last simulator error: {self.last_failure!r}") from None

    async def _reconcile(self) -> None:
        try:
            owner = await self._client.get(self._path)
        except ApiError as error:
            if error.status == _NOT_FOUND:
                return
            raise
        pods = await self._active_pods(owner)
        expected = owner["spec"].get("replicas", 0)
        missing = self._missing_names(pods, expected)
        pods += await self._gather(self._create_pod(owner, name) for name in missing)
        surplus = self._surplus(pods, len(pods) - expected)
        await self._gather(self._delete_pod(pod) for pod in surplus)
        retained = [pod for pod in pods if pod not in surplus]
        retained = await self._gather(self._start_pod(pod) for pod in retained)
        if self._pods_seen is not None:
            self._pods_seen(retained)
        status = self._kind.status(owner, len(retained), sum(map(is_ready, retained)))
        present = owner.get("status", {})
        # The API server omits zero counts.
        if any(present.get(name, 0) != value for name, value in status.items()):
            await self._client.patch(f"{self._path}/status", {"status": status})

    def _missing_names(self, pods: list[dict[str, Any]], expected: int) -> list[str | None]:
        """Return the names of the pods to create. None requests a generated name."""
        if self._kind != STATEFUL_SET:
            return [None] * max(expected - len(pods), 0)
        names = {pod["metadata"]["name"] for pod in pods}
        return [name for index in range(expected) if (name := f"{self._name}-{index}") not in names]

    def _surplus(self, pods: list[dict[str, Any]], count: int) -> list[dict[str, Any]]:
        if self._kind == STATEFUL_SET:
            ordered = sorted(pods, key=lambda pod: -int(pod["metadata"]["name"].rpartition("-")[2]))
        else:
            ordered = sorted(pods, key=lambda pod: pod["metadata"]["creationTimestamp"], reverse=True)
            ordered.sort(key=is_ready)
        return ordered[: max(count, 0)]

    async def _active_pods(self, owner: Mapping[str, Any]) -> list[dict[str, Any]]:
        labels = owner["spec"]["template"]["metadata"]["labels"]
        query = {"labelSelector": ",".join(f"{key}={value}" for key, value in labels.items())}
        listed = (await self._client.get(self._pods_path, query))["items"]
        uid = owner["metadata"]["uid"]
        return [pod for pod in listed if is_active(pod) and is_owned_by(pod, uid)]

    async def _create_pod(self, owner: Mapping[str, Any], name: str | None) -> dict[str, Any]:
        async with self._permits:
            created: dict[str, Any] = await self._client.create(self._pods_path, build_pod(owner, name))
        return created

    async def _start_pod(self, pod: dict[str, Any]) -> dict[str, Any]:
        """Set the status of a pod that has not been started yet."""
        uid = pod["metadata"]["uid"]
        if uid in self._started or pod["status"].get("phase") != "Pending":
            return pod
        status = self._pod_status(pod)
        if status is not None:
            async with self._permits:
                path = f"{self._pods_path}/{pod['metadata']['name']}/status"
                pod = await self._client.patch(path, {"status": status})
        self._started.add(uid)
        return pod

    async def _delete_pod(self, pod: Mapping[str, Any]) -> None:
        async with self._permits:
            with suppress(ApiError):  # the next reconcile retries
                # Without a kubelet, graceful deletion would never finish.
                name = pod["metadata"]["name"]
                await self._client.delete(f"{self._pods_path}/{name}", {"gracePeriodSeconds": "0"})

    @staticmethod
    async def _gather(requests: Iterable[Awaitable[Any]]) -> list[Any]:
        return list(await asyncio.gather(*requests))
