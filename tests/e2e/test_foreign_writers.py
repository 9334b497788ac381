"""Hand HPAs over to and from the built-in controller, and detect controllers that run at the same time."""

from __future__ import annotations

import dataclasses
from contextlib import asynccontextmanager
from functools import partial
from typing import TYPE_CHECKING, Any

from tests.conformance.side_by_side.runner import builtin_plane
from tests.support.cluster import autoscalers
from tests.support.cluster.audit_rules import AuditedRequest
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.metrics_values import Series
from tests.support.cluster.namespaces import create_namespace
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload import WorkloadSimulator
from tests.support.cluster.workload_kinds import STATEFUL_SET

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    import pytest

    from tests.support.cluster.control_plane import ControlPlane
    from tests.support.cluster.metrics_server import MetricsServer

BUILTIN = "kube-controller-manager"
WORKER = "worker"
QUEUE = "queue"
WINDOW_S = 3
SILENCE_PERIODS = 6
ROUNDS_MAX = 30


@dataclasses.dataclass
class Scene:
    """A StatefulSet whose HPA wants one replica per ten queued items."""

    plane: ControlPlane
    server: MetricsServer
    namespace: str
    player: WorkloadSimulator

    def queue(self, length: int) -> None:
        """Set the queue length."""
        self.server.values.set_external(self.namespace, QUEUE, Series(str(length)))

    async def follows(self, length: int) -> None:
        """Set the queue length and wait until the target and the HPA status reflect it."""
        self.queue(length)
        await self.player.wait_for_replicas(length // 10)
        await wait_until(partial(self._stored, length // 10), f"the status to show {length // 10} replicas")

    async def _stored(self, replicas: int) -> bool:
        status = (await self.autoscaler()).get("status", {})
        return {status.get("currentReplicas"), status.get("desiredReplicas")} == {replicas}

    async def autoscaler(self) -> dict[str, Any]:
        """Fetch the HPA."""
        found: dict[str, Any] = await self.plane.admin.get(autoscalers.path(self.namespace, WORKER))
        return found

    def scaled(self) -> list[tuple[str, int]]:
        """Return (program, replicas) for each accepted scale update."""
        requests = [AuditedRequest.from_entry(entry) for entry in self.plane.audit_entries()]
        return [
            (request.user_agent.partition("/")[0], request.request_object["spec"].get("replicas", 0))
            for request in requests
            if request.namespace == self.namespace
            and request.accepted
            and request.verb == "update"
            and request.targets("statefulsets/scale")
        ]

    async def reasons(self) -> set[str]:
        """Return the reasons of the HPA's events."""
        events = await autoscalers.events_of(self.plane.admin, self.namespace, WORKER)
        return {event["reason"] for event in events}


@asynccontextmanager
async def scene(folder_of: pytest.TempPathFactory) -> AsyncIterator[Scene]:
    """Start a cluster in which the built-in controller manages a target with three replicas."""
    async with builtin_plane(folder_of.mktemp("foreign-writers")) as (plane, server):
        namespace = await create_namespace(plane.admin, "foreign-writers")
        await plane.admin.create(STATEFUL_SET.path(namespace), STATEFUL_SET.manifest(WORKER, 3))
        async with WorkloadSimulator(plane.admin, STATEFUL_SET, namespace, WORKER) as player:
            await player.wait_for_replicas(3)
            world = Scene(plane, server, namespace, player)
            world.queue(30)
            manifest = autoscalers.manifest(
                WORKER,
                autoscalers.reference(STATEFUL_SET, WORKER),
                [autoscalers.external(QUEUE, averageValue="10")],
                behavior={"scaleDown": {"stabilizationWindowSeconds": WINDOW_S}},
            )
            await plane.admin.create(autoscalers.path(namespace), manifest)
            yield world


async def test_handover_and_rollback_cause_no_extra_scaling(tmp_path_factory: pytest.TempPathFactory) -> None:
    async with scene(tmp_path_factory) as world:
        plane = world.plane
        assert plane.controller_manager is not None
        await world.follows(40)
        await world.follows(50)
        await plane.controller_manager.stop()
        async with ControllerProcess.start(plane, "takes-over") as ours:
            await ours.wait_for_syncs(WINDOW_S)
            await world.follows(70)
            await world.follows(60)
            assert "ForeignWriter" not in await world.reasons()
        await plane.start_controller_manager()
        await world.follows(40)
        assert world.scaled() == [
            (BUILTIN, 4),
            (BUILTIN, 5),
            ("hpa-controller", 7),
            ("hpa-controller", 6),
            (BUILTIN, 4),
        ]


async def test_yields_to_foreign_writer_until_it_stops(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    async with scene(tmp_path_factory) as world:
        plane = world.plane
        assert plane.controller_manager is not None
        await world.follows(40)
        await plane.controller_manager.stop()
        flag = f"--foreign-writer-silence-periods={SILENCE_PERIODS}"
        async with ControllerProcess.start(plane, "yields", flag) as ours:
            await world.follows(50)
            await plane.start_controller_manager()

            await ours.wait_for_log(hpa=f"{world.namespace}/{WORKER}", writer=BUILTIN)
            await wait_until(partial(_told, world, "ForeignWriter"), "the event")
            assert (await ours.metrics()).total("hpa_controller_foreign_writers") == 1
            assert (await ours.shadow_report())["leftToOthers"] == {f"{world.namespace}/{WORKER}": BUILTIN}
            explained = await ours.explain(f"{world.namespace}/{WORKER}")
            assert explained["syncs"][-1]["withheld"]["reason"] == "foreign-writer"

            # hpa-controller must not write while the built-in controller is active.
            mark = plane.audit_log.position()
            for length in (70, 60, 80):
                await world.follows(length)
            ours_then = [
                request for request in ours.requests(mark) if request.is_write and not request.targets("leases")
            ]
            assert [request.resource for request in ours_then] == []

            await plane.controller_manager.stop()
            await ours.wait_for_metric("hpa_controller_foreign_writers", 0)
            await world.follows(90)
            await wait_until(partial(_told, world, "ForeignWriterSilent"), "the event")
            assert world.scaled()[-1] == ("hpa-controller", 9)


async def test_installations_with_different_leases_detect_each_other(tmp_path_factory: pytest.TempPathFactory) -> None:
    async with scene(tmp_path_factory) as world:
        plane = world.plane
        assert plane.controller_manager is not None
        await plane.controller_manager.stop()
        async with (
            ControllerProcess.start(plane, "one", "--leader-elect-resource-name=one") as one,
            ControllerProcess.start(plane, "two", "--leader-elect-resource-name=two") as two,
        ):
            for number in range(ROUNDS_MAX):
                await world.follows(40 + 10 * (number % 3))
                if all([(await process.metrics()).total("hpa_controller_twin_writers") for process in (one, two)]):
                    break
            for process in (one, two):
                assert (await process.metrics()).total("hpa_controller_twin_writers") == 1
                assert (await process.metrics()).total("hpa_controller_foreign_writers") == 0
            await wait_until(partial(_told, world, "ForeignWriter"), "the event")


async def _told(world: Scene, reason: str) -> bool:
    return reason in await world.reasons()
