"""The invariants hold for 50 active HPAs while faults are injected and the controller is killed."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest

from tests.e2e.chaos.faults.catalogue import selection
from tests.e2e.chaos.faults.invariants import flat
from tests.e2e.chaos.faults.kills import kill_again_and_again, moments
from tests.e2e.chaos.faults.testbed import Scene
from tests.e2e.chaos.faults.timing import BRISK

if TYPE_CHECKING:
    from tests.support.cluster.control_plane import ControlPlane
    from tests.support.cluster.metrics_server import MetricsServer

pytestmark = pytest.mark.usefixtures("controller_rbac")

_SAID = os.environ.get("FAULTS_SEED") or "20261"
if not _SAID.isdecimal():
    raise pytest.UsageError(f"invalid FAULTS_SEED {_SAID!r}: expected an integer, such as 7")
SEED = int(_SAID)
SELECTION = selection(SEED)
HPAS = 50


@pytest.mark.parametrize(
    "seed", [SEED], ids=[f"seed {SEED}, {SELECTION.replicas} × {', '.join(one.name for one in SELECTION.faults)}"]
)
async def test_invariants_hold_under_faults(
    control_plane: ControlPlane, registered_metrics_server: MetricsServer, seed: int
) -> None:
    await control_plane.ensure_running()
    async with Scene.start(
        control_plane, registered_metrics_server, "faults", hpas=HPAS, replicas=SELECTION.replicas, seed=seed
    ) as scene:
        costs = [await scene.costs()]
        for fault in SELECTION.faults:
            await fault.befall(scene)
            costs.append(await scene.costs())
        await scene.world.converges(timeout_s=60.0)
        costs.append(await scene.costs())
        assert [*await scene.violations(), *flat(costs)] == []
        assert scene.scaled() > HPAS


@pytest.mark.parametrize("seed", [SEED], ids=[f"seed {SEED}"])
async def test_invariants_hold_across_repeated_kills(
    control_plane: ControlPlane, registered_metrics_server: MetricsServer, seed: int
) -> None:
    await control_plane.ensure_running()
    start = Scene.start(
        control_plane, registered_metrics_server, "killed", hpas=HPAS, replicas=1, seed=seed, pace=BRISK
    )
    async with start as scene:
        all_moments = moments("killed")
        tally = await kill_again_and_again(scene, all_moments, len(all_moments), seed)
        assert set(tally.kills) == {moment.name for moment in all_moments}, "every kill point must be reached"
        assert tally.judged >= len(all_moments) // 2
        await scene.world.converges(timeout_s=60.0)
        assert await scene.violations() == []
