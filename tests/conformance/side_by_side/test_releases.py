"""hpa-controller matches the built-in controller of each release, without a flag for the version.

By default, the oldest release runs the scenarios that differ between releases. With `--kubernetes`, the named release
runs all scenarios.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, TypeAlias

import pytest
import pytest_asyncio

from controller.api.gates import resolve_gates
from tests.conformance.side_by_side.common import NO_STABILIZATION, QUEUE
from tests.conformance.side_by_side.compare import compare, report
from tests.conformance.side_by_side.release_scenarios import RELATED, SWITCHES, adapt_scenario, predict_replicas
from tests.conformance.side_by_side.runner import (
    ATTEMPTS,
    BUILTIN,
    run_scenarios,
    select_scenarios,
    start_cluster,
    start_ours,
)
from tests.conformance.side_by_side.scenario import TARGET
from tests.support.cluster import autoscalers
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.install_kubernetes import OLDEST
from tests.support.cluster.metrics_server import MetricsServer
from tests.support.cluster.metrics_values import Series
from tests.support.cluster.namespaces import create_namespace
from tests.support.cluster.workload import WorkloadSimulator
from tests.support.cluster.workload_kinds import STATEFUL_SET

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from tests.conformance.side_by_side.compare import Observation

Cluster: TypeAlias = tuple[ControlPlane, MetricsServer]


@pytest.fixture(scope="module")
def requested(pytestconfig: pytest.Config) -> str | None:
    """Return the value of --kubernetes, which is registered only if this directory is named on the command line."""
    release: str | None = pytestconfig.getoption("kubernetes", None)
    return release


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def builtin(requested: str | None, tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Cluster]:
    """Start the release with its HPA controller."""
    async with start_cluster(tmp_path_factory.mktemp("builtin"), BUILTIN, release=requested or OLDEST) as started:
        yield started


@pytest.mark.slow
async def test_every_step_matches_builtin_controller(
    builtin: Cluster, requested: str | None, tmp_path_factory: pytest.TempPathFactory, pytestconfig: pytest.Config
) -> None:
    release = requested or OLDEST
    runs_all = requested and not pytestconfig.getoption("switches_only")
    pending = [*SWITCHES.values(), *select_scenarios(None if runs_all else RELATED)]
    names = pytestconfig.getoption("scenarios", None)
    if names:
        pending = select_scenarios(names.split(","))
        assert len(pending) == len(names.split(",")), f"unknown scenario in --scenarios={names}"
    gates = resolve_gates(release)
    pending = [adapt_scenario(scenario, gates) for scenario in pending]
    # In 1.36, this alpha gate also adds a condition to HPAs whose minimum is not zero, where nothing reveals the gate.
    flags = ["--feature-gates=HPAScaleToZero=true"] if gates.zero_needs_condition and not gates.scale_to_zero else []
    reference: dict[str, Sequence[Observation]] = {}
    recorded: dict[str, Sequence[Observation]] = {}
    async with (
        start_cluster(tmp_path_factory.mktemp("ours"), release=release) as ours,
        start_ours(ours[0], "ours", *flags),
    ):
        for attempt in range(ATTEMPTS):
            # The two clusters run at the same time, because scenarios mostly wait.
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(run_scenarios(*cluster, pending)) for cluster in (builtin, ours)]
            reference |= tasks[0].result()
            recorded |= tasks[1].result()
            differences = compare(reference, recorded)
            pending = [item for item in pending if any(found.scenario == item.name for found in differences)]
            if not pending:
                break
            print(f"attempt {attempt + 1}:", *differences, sep="\n")  # noqa: T201  # shown on failure and with -s
    assert not pending, report(reference, recorded)
    print(f"\nKubernetes {release}\n{report(reference, recorded)}")  # noqa: T201  # `make side-by-side` shows this.
    # Agreement proves nothing about a switch unless its scenario takes the branch that the table predicts.
    predicted = {} if names else predict_replicas(gates)
    assert {name: reference[name][-1].fields["target"] for name in predicted} == predicted


@pytest.mark.slow
async def test_idle_target_survives_takeover_and_handback(builtin: Cluster) -> None:
    plane, server = builtin
    assert plane.controller_manager is not None
    namespace = await create_namespace(plane.admin, "takeover")
    target = autoscalers.reference(STATEFUL_SET, TARGET)
    hpa = autoscalers.manifest(TARGET, target, [QUEUE], minimum=0, maximum=4, behavior=NO_STABILIZATION)
    await plane.admin.create(STATEFUL_SET.path(namespace), STATEFUL_SET.manifest(TARGET, 2))
    await plane.admin.create(autoscalers.path(namespace), hpa)
    async with WorkloadSimulator(plane.admin, STATEFUL_SET, namespace, TARGET) as workload:

        async def scale_through(*counts: int) -> None:
            for count in counts:
                server.values.set_external(namespace, "queue", Series(str(10 * count)))
                await workload.wait_for_replicas(count, timeout_s=120.0)

        await scale_through(0)
        await plane.controller_manager.stop()
        async with start_ours(plane, "successor"):
            await scale_through(3, 0)
        await plane.start_controller_manager()
        await scale_through(2)
