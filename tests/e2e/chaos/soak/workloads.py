"""Continuously create, edit and delete HPAs and their targets. Names are never reused."""

from __future__ import annotations

import asyncio
import dataclasses
import itertools
import random
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any, Self

from tests.support.cluster import autoscalers
from tests.support.cluster.metrics_values import DescribedObject, PodUsage, Series
from tests.support.cluster.namespaces import create_namespace
from tests.support.cluster.pods import build_pod, running_status
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload_kinds import STATEFUL_SET

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from tests.support.cluster.control_plane import ControlPlane
    from tests.support.cluster.metrics_server import MetricsServer

PODS = 2
MIN_REPLICAS = 3
MAX_REPLICAS = 12
"""The range of required replicas. It exceeds PODS by more than the tolerance, so each load has one correct result."""
PER_REPLICA = 10
_REQUEST_MILLI = 100
_KINDS = ("cpu", "external", "object")
_LOAD_EVERY_S = 1.0
_LOAD_SHARE = 0.1
_CREATED_AT_ONCE = 10


@dataclasses.dataclass
class Counts:
    """The number of HPA operations so far."""

    created: int = 0
    changed: int = 0
    deleted: int = 0


class Workloads:
    """A changing set of workloads. `needed` maps each HPA to its expected replica count."""

    def __init__(self, plane: ControlPlane, server: MetricsServer, namespace: str, seed: int) -> None:
        self.namespace = namespace
        self.needed: dict[str, int] = {}
        self.counts = Counts()
        self._plane = plane
        self._server = server
        self._rng = random.Random(seed)  # noqa: S311  # not cryptographic
        self._numbers = itertools.count()
        self._running = asyncio.Event()
        self._running.set()

    @classmethod
    @asynccontextmanager
    async def start(
        cls, plane: ControlPlane, server: MetricsServer, *, hpas: int, per_s: float, seed: int
    ) -> AsyncIterator[Self]:
        """Create `hpas` HPAs, then replace and edit `per_s` of them per second."""
        namespace = await create_namespace(plane.admin, "soak")
        workloads = cls(plane, server, namespace, seed)
        for _ in range(0, hpas, _CREATED_AT_ONCE):
            await asyncio.gather(
                *(workloads._create() for _ in range(min(_CREATED_AT_ONCE, hpas - len(workloads.needed))))
            )
        tasks = [asyncio.create_task(workloads._load()), asyncio.create_task(workloads._churn(per_s))]
        try:
            yield workloads
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
            # Leave the namespace: deleting its events would take minutes.
            server.forget(namespace)
        for task in tasks:
            if not task.cancelled():
                task.result()

    @asynccontextmanager
    async def paused(self) -> AsyncIterator[None]:
        """Pause all object and load changes."""
        self._running.clear()
        try:
            yield
        finally:
            self._running.set()

    async def wait_converged(self, timeout_s: float) -> None:
        """Wait until every target has its expected replica count."""

        async def has_converged() -> bool:
            listed = await self._plane.admin.get(STATEFUL_SET.path(self.namespace))
            sizes = {item["metadata"]["name"]: int(item["spec"]["replicas"]) for item in listed["items"]}
            problems = {name: (sizes.get(name), size) for name, size in self.needed.items() if sizes.get(name) != size}
            if problems:
                raise _NotConvergedError(f"(actual, expected) replicas: {problems}")
            return True

        await wait_until(
            has_converged, "all targets to fit their load", timeout_s=timeout_s, ignoring=(_NotConvergedError,)
        )

    async def _load(self) -> None:
        while True:
            await asyncio.sleep(_LOAD_EVERY_S)
            await self._running.wait()
            for name in self._rng.sample(sorted(self.needed), round(_LOAD_SHARE * len(self.needed))):
                self._set_load(name)

    async def _churn(self, per_s: float) -> None:
        while True:
            await asyncio.sleep(1.0 / per_s)
            await self._running.wait()
            gone, changed = self._rng.sample(sorted(self.needed), 2)
            await asyncio.gather(self._delete(gone), self._change(changed), self._create())

    def _set_load(self, name: str) -> None:
        values = self._server.values
        namespace = self.namespace
        self.needed[name] = replicas = self._rng.randint(MIN_REPLICAS, MAX_REPLICAS)
        total = str(replicas * PER_REPLICA)
        match _kind(name):
            case "external":
                values.set_external(namespace, name, Series(total))
            case "object":
                values.set_custom(_service(namespace, name), "load", Series(total))
            case _:
                # The target utilization is 50%.
                used = {"app": {"cpu": f"{replicas * _REQUEST_MILLI // 2 // PODS}m"}}
                for pod in _pods(name):
                    values.set_pod(namespace, pod, PodUsage(used, {"app": name}))

    async def _create(self) -> None:
        admin = self._plane.admin
        namespace = self.namespace
        number = next(self._numbers)
        name = f"{_KINDS[number % len(_KINDS)]}-{number:06}"
        manifest = STATEFUL_SET.manifest(name, PODS, requests={"cpu": f"{_REQUEST_MILLI}m"})
        target = await admin.create(STATEFUL_SET.path(namespace), manifest)
        for pod in _pods(name) if _kind(name) == "cpu" else ():
            created = await admin.create(f"/api/v1/namespaces/{namespace}/pods", build_pod(target, pod))
            path = f"/api/v1/namespaces/{namespace}/pods/{pod}/status"
            await admin.patch(path, {"status": running_status(created)})
        self._set_load(name)
        await admin.create(autoscalers.path(namespace), self._manifest(name))
        self.counts.created += 1

    def _manifest(self, name: str) -> dict[str, Any]:
        service = {"apiVersion": "v1", "kind": "Service", "name": name}
        metric = {
            "cpu": autoscalers.resource("cpu", averageUtilization=50),
            "external": autoscalers.external(name, averageValue=str(PER_REPLICA)),
            "object": autoscalers.object_metric(service, "load", averageValue=str(PER_REPLICA)),
        }[_kind(name)]
        reference = autoscalers.reference(STATEFUL_SET, name)
        return autoscalers.manifest(name, reference, [metric], minimum=1, maximum=2 * MAX_REPLICAS)

    async def _change(self, name: str) -> None:
        change = {
            "maxReplicas": self._rng.randint(MAX_REPLICAS, 3 * MAX_REPLICAS),
            "minReplicas": self._rng.randint(1, MIN_REPLICAS),
        }
        await self._plane.admin.patch(autoscalers.path(self.namespace, name), {"spec": change})
        self.counts.changed += 1

    async def _delete(self, name: str) -> None:
        admin = self._plane.admin
        namespace = self.namespace
        values = self._server.values
        del self.needed[name]
        await admin.delete(autoscalers.path(namespace, name))
        await admin.delete(STATEFUL_SET.path(namespace, name), {"propagationPolicy": "Background"})
        match _kind(name):
            case "external":
                values.forget_external(namespace, name)
            case "object":
                values.forget_object(_service(namespace, name))
            case _:
                for pod in _pods(name):
                    values.remove_pod(namespace, pod)
                    await admin.delete(f"/api/v1/namespaces/{namespace}/pods/{pod}", {"gracePeriodSeconds": "0"})
        self.counts.deleted += 1


def _kind(name: str) -> str:
    return name.partition("-")[0]


def _pods(name: str) -> list[str]:
    return [f"{name}-{index}" for index in range(PODS)]


def _service(namespace: str, name: str) -> DescribedObject:
    return DescribedObject(namespace, "services", name, "Service", "v1")


class _NotConvergedError(Exception):
    """Some targets have not converged."""
