"""The invariants hold for 20 active HPAs while faults are injected and the controller is killed."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest

from tests.e2e.chaos.faults.catalogue import selection
from tests.e2e.chaos.faults.invariants import check_leaks
from tests.e2e.chaos.faults.kills import kill_points, kill_repeatedly
from tests.e2e.chaos.faults.testbed import FaultTestbed
from tests.e2e.chaos.faults.timing import FAST

if TYPE_CHECKING:
    from tests.support.cluster.control_plane import ControlPlane
    from tests.support.cluster.metrics_server import MetricsServer

pytestmark = pytest.mark.usefixtures("controller_rbac")

_SEED_VALUE = os.environ.get("FAULTS_SEED") or "20261"
if not _SEED_VALUE.isdecimal():
    raise pytest.UsageError(f"invalid FAULTS_SEED {_SEED_VALUE!r}: expected an integer, such as 7")
SEED = int(_SEED_VALUE)
SELECTION = selection(SEED)
HPAS = 20


@pytest.mark.parametrize(
    "seed", [SEED], ids=[f"seed {SEED}, {SELECTION.replicas} × {', '.join(item.name for item in SELECTION.faults)}"]
)
@pytest.mark.slow
async def test_invariants_hold_under_faults(
    control_plane: ControlPlane, registered_metrics_server: MetricsServer, seed: int
) -> None:
    await control_plane.ensure_running()
    async with FaultTestbed.start(
        control_plane, registered_metrics_server, "faults", hpas=HPAS, replicas=SELECTION.replicas, seed=seed
    ) as testbed:
        usage = [await testbed.sample_usage()]
        for fault in SELECTION.faults:
            await fault.inject(testbed)
            usage.append(await testbed.sample_usage())
        await testbed.workloads.wait_converged(timeout_s=60.0)
        usage.append(await testbed.sample_usage())
        assert [*await testbed.violations(), *check_leaks(usage)] == []
        assert testbed.count_scale_updates() > HPAS


@pytest.mark.parametrize("seed", [SEED], ids=[f"seed {SEED}"])
@pytest.mark.slow
async def test_invariants_hold_across_repeated_kills(
    control_plane: ControlPlane, registered_metrics_server: MetricsServer, seed: int
) -> None:
    await control_plane.ensure_running()
    start = FaultTestbed.start(
        control_plane, registered_metrics_server, "killed", hpas=HPAS, replicas=1, seed=seed, timing=FAST
    )
    async with start as testbed:
        all_points = kill_points("killed")
        stats = await kill_repeatedly(testbed, all_points, len(all_points), seed)
        assert set(stats.kills) == {moment.name for moment in all_points}, "every kill point must be reached"
        assert stats.checked >= len(all_points) // 2
        await testbed.workloads.wait_converged(timeout_s=60.0)
        assert await testbed.violations() == []
