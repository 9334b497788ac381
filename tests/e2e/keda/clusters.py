"""Two clusters with KEDA, Prometheus, KWOK and metrics-server that differ only in their HPA controller."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from tests.conformance.side_by_side.compare import Observation
from tests.e2e.keda.driver import KedaCluster, ScenarioDriver, find_failed_steps
from tests.e2e.keda.programs import USER, keda
from tests.e2e.keda.scenarios import DOWNSCALE_STABILIZATION_S, Schedule, Writer
from tests.e2e.keda.writes import list_accepted, sizes, turns
from tests.e2e.prometheus.exporter import Exporter
from tests.e2e.prometheus.programs import Prometheus
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.kwok import Kwok
from tests.support.cluster.kwok_metrics_server import real_metrics_server
from tests.support.cluster.roles import install_controller_rbac

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence
    from pathlib import Path

    from tests.conformance.side_by_side.compare import Recording
    from tests.e2e.keda.scenarios import Scenario

FLAGS = (
    "--horizontal-pod-autoscaler-sync-period=1s",
    f"--horizontal-pod-autoscaler-downscale-stabilization={DOWNSCALE_STABILIZATION_S}s",
    "--horizontal-pod-autoscaler-cpu-initialization-period=0s",
    "--horizontal-pod-autoscaler-initial-readiness-delay=0s",
)
"""The flags passed to both controllers."""

_WORKLOADS = ("deployment-controller", "replicaset-controller")
_BUILTIN = "horizontal-pod-autoscaler-controller"
_BUILTIN_USER = "system:serviceaccount:kube-system:horizontal-pod-autoscaler"
_WRITES = "writes"


@asynccontextmanager
async def start_builtin_cluster(directory: Path) -> AsyncIterator[KedaCluster]:
    """Start a cluster that runs the built-in HPA controller."""
    async with _cluster(directory, (_BUILTIN, *_WORKLOADS), _BUILTIN_USER) as cluster:
        yield cluster


@asynccontextmanager
async def start_our_cluster(directory: Path, user: str) -> AsyncIterator[KedaCluster]:
    """Start a cluster with RBAC for hpa-controller, which the caller then starts as `user`."""
    async with _cluster(directory, _WORKLOADS, user) as cluster:
        await install_controller_rbac(cluster.plane.admin)
        yield cluster


@asynccontextmanager
async def _cluster(directory: Path, controllers: Sequence[str], user: str) -> AsyncIterator[KedaCluster]:
    plane_directory = directory / "plane"
    stored = directory / "prometheus"
    plane_directory.mkdir()
    stored.mkdir()
    started = ControlPlane.start(plane_directory, controllers=controllers, controller_manager_flags=FLAGS)
    async with (
        started as plane,
        Kwok.start(plane, nodes=2) as kwok,
        Exporter.serving() as exporter,
        Prometheus.start(stored, plane.files.logs / "prometheus.log", exporter.configuration()) as prometheus,
        real_metrics_server(plane),
        keda(plane),
    ):
        yield KedaCluster(plane, kwok, exporter, prometheus.url, user)


async def run_scenarios(
    clusters: Sequence[KedaCluster], scenarios: Sequence[Scenario], prefix: str = "with"
) -> tuple[list[dict[str, Sequence[Observation]]], list[str]]:
    """Run all scenarios in all clusters concurrently, in namespaces that start with `prefix`.

    Returns:
        The observations per cluster, with the scale updates as an extra final step, and the unmet expectations.
    """
    schedule = Schedule.soon()
    drivers = [[ScenarioDriver(cluster, scenario, schedule, prefix) for scenario in scenarios] for cluster in clusters]
    async with asyncio.TaskGroup() as group:
        tasks = [[group.create_task(driver.run()) for driver in row] for row in drivers]
    recordings: list[dict[str, Sequence[Observation]]] = []
    failures: list[str] = []
    for cluster, row, results in zip(clusters, drivers, tasks, strict=True):
        written = list_accepted(cluster.plane)
        recording: dict[str, Sequence[Observation]] = {}
        for scenario, driver, task in zip(scenarios, row, results, strict=True):
            found = sizes(written, driver.namespace, {USER: Writer.KEDA, cluster.user: Writer.HPA})
            shown = turns(found) if scenario.shared_load else found
            failures += [f"{cluster.user}: {line}" for line in find_failed_steps(scenario, task.result())]
            if shown != list(scenario.writes):
                failures.append(f"{cluster.user}: {scenario.name}: unexpected scale updates: {_listed(found)}")
            recording[scenario.name] = [*task.result(), Observation(_WRITES, {_WRITES: _listed(shown)})]
        recordings.append(recording)
    return recordings, failures


def written_sizes(recording: Recording) -> dict[str, object]:
    """Return each scenario's scale updates, formatted as `writer replicas`."""
    return {scenario: steps[-1].fields[_WRITES] for scenario, steps in recording.items()}


def _listed(written: Sequence[tuple[Writer, int]]) -> str:
    return ", ".join(f"{writer} {size}" for writer, size in written)
