"""Each invariant check detects a controller with the corresponding bug."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.e2e.chaos.faults.catalogue import BY_NAME
from tests.e2e.chaos.faults.invariants import flat
from tests.e2e.chaos.faults.kills import AT_ANY_MOMENT, kill_again_and_again
from tests.e2e.chaos.faults.testbed import Scene
from tests.e2e.chaos.faults.timing import BRISK

if TYPE_CHECKING:
    from contextlib import AbstractAsyncContextManager

    from tests.support.cluster.control_plane import ControlPlane
    from tests.support.cluster.metrics_server import MetricsServer

pytestmark = pytest.mark.usefixtures("controller_rbac")


@pytest.mark.parametrize(
    ("broken", "replicas", "fault", "rules"),
    [
        ("writes-without-lease", 2, "leader-paused", {"fenced"}),
        ("decides-on-dead-caches", 1, "watches-refused", {"watched"}),
        ("shrinks-on-failure", 1, "guard-down", {"held", "replayed"}),
        ("trusts-the-scale-cache", 1, "conflicts", {"fresh"}),
        ("waits-minutes-for-watches", 1, "watches-refused", {"resumed"}),
    ],
)
async def test_broken_build_violates_invariant(
    control_plane: ControlPlane,
    registered_metrics_server: MetricsServer,
    broken: str,
    replicas: int,
    fault: str,
    rules: set[str],
) -> None:
    await control_plane.ensure_running()
    async with _broken(control_plane, registered_metrics_server, broken, replicas) as scene:
        await BY_NAME[fault].befall(scene)
        found = await scene.violations()
    assert rules <= {violation.rule for violation in found}


async def test_slow_recovery_after_kill_is_detected(
    control_plane: ControlPlane, registered_metrics_server: MetricsServer
) -> None:
    await control_plane.ensure_running()
    async with _broken(control_plane, registered_metrics_server, "begins-late") as scene:
        await kill_again_and_again(scene, [AT_ANY_MOMENT], 1, seed=1)
        found = await scene.violations()
    assert {violation.rule for violation in found} == {"resumed"}


async def test_leaks_are_detected(control_plane: ControlPlane, registered_metrics_server: MetricsServer) -> None:
    await control_plane.ensure_running()
    async with _broken(control_plane, registered_metrics_server, "leaks-with-every-sync") as scene:
        costs = [await scene.costs()]
        await BY_NAME["too-many-requests"].befall(scene)
        costs.append(await scene.costs())
    grown = [violation.evidence.split()[0] for violation in flat(costs)]
    assert grown == ["memory_bytes", "descriptors", "tasks"]


def _broken(
    plane: ControlPlane, server: MetricsServer, build: str, replicas: int = 1
) -> AbstractAsyncContextManager[Scene]:
    return Scene.start(plane, server, build, hpas=20, replicas=replicas, seed=1, broken=build, pace=BRISK)
