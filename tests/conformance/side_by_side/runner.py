"""Run scenarios concurrently under the built-in controller, hpa-controller or its broken builds."""

from __future__ import annotations

import asyncio
import sys
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias

from tests.conformance.side_by_side.driver import ScenarioDriver
from tests.conformance.side_by_side.scenarios import SCENARIOS
from tests.support.cluster import autoscalers, roles
from tests.support.cluster.aggregation import register_metrics_apis
from tests.support.cluster.audit_rules import ForbiddenRequestError, check_rules
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.install_kubernetes import SELECTED, is_at_least
from tests.support.cluster.kubelet import run_kubelet
from tests.support.cluster.metrics_server import MetricsServer
from tests.support.cluster.namespaces import create_namespace
from tests.support.cluster.permissions import rules
from tests.support.cluster.roles import (
    CONTROLLERS,
    SHADOWS,
    bind_cluster_role,
    define_cluster_role,
    install_controller_rbac,
    install_shadow_rbac,
)
from tests.support.cluster.workload_kinds import FLEET, SWARM, create_custom_kind

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
    from contextlib import AbstractAsyncContextManager

    import pytest

    from tests.conformance.side_by_side.compare import Observation, Recording
    from tests.conformance.side_by_side.scenario import Scenario
    from tests.support.cluster.api_client import ApiClient

    _DriverFactory: TypeAlias = Callable[[ApiClient, MetricsServer, str, Scenario], ScenarioDriver]

_WORKLOADS = ("deployment-controller", "replicaset-controller")
_CHART_ROLE = "e2e:chart"
BUILTIN = "horizontal-pod-autoscaler-controller"

BROKEN = (sys.executable, "-m", "tests.conformance.side_by_side.broken")
_ENVIRONMENT = {"PYTHONPATH": str(Path(__file__).parents[3])}

# Much longer than an ordinary step, but short enough to wait for.
DOWNSCALE_STABILIZATION_S = 12

# Scenarios that differ are retried. Differences caused by timing go away, but differences in logic do not.
ATTEMPTS = 3

# With more scenarios at once, events and target statuses lag by several periods on a busy machine.
_SCENARIO_SLOTS = asyncio.Semaphore(14)

# Both controllers get the same flags.
_FLAGS = (
    "--horizontal-pod-autoscaler-sync-period=1s",
    f"--horizontal-pod-autoscaler-downscale-stabilization={DOWNSCALE_STABILIZATION_S}s",
    # Short enough to expire during a scenario. Simulated pods are backdated beyond it.
    "--horizontal-pod-autoscaler-cpu-initialization-period=15s",
    "--horizontal-pod-autoscaler-initial-readiness-delay=30s",
    "--concurrent-horizontal-pod-autoscaler-syncs=50",
    "--kube-api-qps=500",
    "--kube-api-burst=1000",
)


def builtin_plane(directory: Path, *flags: str) -> AbstractAsyncContextManager[tuple[ControlPlane, MetricsServer]]:
    """Start a cluster that runs the built-in HPA controller. `flags` override the shared flags."""
    return start_cluster(directory, BUILTIN, flags=flags)


@asynccontextmanager
async def start_cluster(
    directory: Path, *controllers: str, flags: Sequence[str] = (), release: str = SELECTED
) -> AsyncIterator[tuple[ControlPlane, MetricsServer]]:
    """Start a cluster with real Deployments, a simulated node, the fake metrics server and extra `controllers`."""
    start = ControlPlane.start(
        directory,
        release=release,
        controllers=[*_WORKLOADS, *controllers],
        controller_manager_flags=[*_FLAGS, *flags],
    )
    async with start as plane, MetricsServer.start(plane.files) as server, run_kubelet(plane):
        for kind in (FLEET, SWARM):
            await create_custom_kind(plane.admin, kind)
        await register_metrics_apis(plane.admin, server.port, plane.files.authority)
        if not is_at_least(release, "1.33"):
            # The role of an older built-in controller lacks some of the chart's permissions, such as watching pods.
            await define_cluster_role(plane.admin, _CHART_ROLE, rules("scaling"))
            await bind_cluster_role(plane.admin, _CHART_ROLE, roles.group(CONTROLLERS))
        await install_controller_rbac(plane.admin)
        yield plane, server


async def record_reference(
    directories: pytest.TempPathFactory, names: set[str] | None = None
) -> dict[str, Sequence[Observation]]:
    """Run the named scenarios, or all if None, under the built-in controller in a new cluster."""
    async with builtin_plane(directories.mktemp("builtin")) as (plane, server):
        return dict(await run_scenarios(plane, server, select_scenarios(names)))


def select_scenarios(names: Collection[str] | None) -> list[Scenario]:
    """Return the named scenarios, or all if None."""
    return [scenario for scenario in SCENARIOS if names is None or scenario.name in names]


@asynccontextmanager
async def start_shadow(
    plane: ControlPlane, name: str, *flags: str, program: Sequence[str | Path] = ()
) -> AsyncIterator[ControllerProcess]:
    """Run a controller with --shadow and read-only permissions. `program` selects a modified build."""
    await install_shadow_rbac(plane.admin)
    kubeconfig = plane.kubeconfig_for(name, [SHADOWS])
    async with ControllerProcess.start(
        plane, name, *_FLAGS, *flags, "--shadow", kubeconfig=kubeconfig, program=program, environment=_ENVIRONMENT
    ) as controller:
        yield controller


def start_ours(plane: ControlPlane, name: str, *flags: str) -> AbstractAsyncContextManager[ControllerProcess]:
    """Run hpa-controller with the shared flags and `flags`. `name` must be unique in the cluster."""
    return ControllerProcess.start(plane, name, *_FLAGS, *flags)


async def record_ours(
    plane: ControlPlane,
    server: MetricsServer,
    scenarios: Sequence[Scenario],
    name: str,
) -> Recording:
    """Run the scenarios under hpa-controller. `name` must be unique in the cluster."""
    async with start_ours(plane, name):
        return await run_scenarios(plane, server, scenarios)


async def record_broken(
    plane: ControlPlane,
    server: MetricsServer,
    groups: Mapping[str, Sequence[Scenario]],
    name: str,
) -> tuple[dict[str, Recording], dict[str, str]]:
    """Run each broken build's scenarios, all in one controller process.

    Returns:
        The observations by build, and the first audit rule violation of each build that has one.
    """
    broken: dict[str, str] = {}
    # Violations are expected here. The loop below attributes them to builds.
    with suppress(ForbiddenRequestError):
        async with ControllerProcess.start(
            plane, name, *_FLAGS, program=BROKEN, environment=_ENVIRONMENT
        ) as controller:
            recordings = await run_groups(plane, server, groups)
            await controller.stop()
            for request in controller.requests():
                try:
                    check_rules([request])
                except ForbiddenRequestError as error:
                    build = next((part for part in groups if request.namespace.startswith(f"{part}-")), "")
                    broken.setdefault(build, str(error).partition(":")[0])
    return recordings, broken


async def run_groups(
    plane: ControlPlane,
    server: MetricsServer,
    groups: Mapping[str, Sequence[Scenario]],
    driver: _DriverFactory = ScenarioDriver,
) -> dict[str, Recording]:
    """Run groups of scenarios concurrently. Each group's name is the prefix of its namespaces."""
    async with asyncio.TaskGroup() as group:
        tasks = {
            part: group.create_task(run_scenarios(plane, server, scenarios, part, driver))
            for part, scenarios in groups.items()
        }
    return {part: task.result() for part, task in tasks.items()}


async def run_scenarios(
    plane: ControlPlane,
    server: MetricsServer,
    scenarios: Sequence[Scenario],
    prefix: str = "control",
    driver: _DriverFactory = ScenarioDriver,
) -> Recording:
    """Run the scenarios concurrently, each in a new namespace."""

    async def run(scenario: Scenario) -> list[Observation]:
        async with _SCENARIO_SLOTS:
            namespace = await create_namespace(plane.admin, f"{prefix}-{scenario.name}")
            try:
                return await driver(plane.admin, server, namespace, scenario).run()
            finally:
                # Deleting only the HPAs stops all activity and is much cheaper than emptying the namespace.
                await plane.admin.delete(autoscalers.path(namespace))
                server.forget(namespace)

    longest_first = sorted(scenarios, key=lambda scenario: -sum(step.hold_periods for step in scenario.steps))
    async with asyncio.TaskGroup() as group:
        tasks = {scenario.name: group.create_task(run(scenario)) for scenario in longest_first}
    return {scenario.name: tasks[scenario.name].result() for scenario in scenarios}
