"""Two clusters with KEDA, Prometheus, KWOK and metrics-server that differ only in their HPA controller."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from tests.conformance.side_by_side.compare import Observed
from tests.e2e.keda.driver import Side, Stage, reached
from tests.e2e.keda.programs import USER, keda
from tests.e2e.keda.scenarios import DOWNSCALE_STABILIZATION_S, Schedule, Writer
from tests.e2e.keda.writes import accepted, sizes, turns
from tests.e2e.prometheus.exporter import MetricsPage
from tests.e2e.prometheus.programs import Prometheus
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.kwok import Kwok
from tests.support.cluster.kwok_metrics_server import real_metrics_server
from tests.support.cluster.roles import install_controller_rbac

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence
    from pathlib import Path

    from tests.conformance.side_by_side.compare import Recording
    from tests.e2e.keda.scenarios import Story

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
async def builtin_side(folder: Path) -> AsyncIterator[Side]:
    """Start a cluster that runs the built-in HPA controller."""
    async with _side(folder, (_BUILTIN, *_WORKLOADS), _BUILTIN_USER) as side:
        yield side


@asynccontextmanager
async def our_side(folder: Path, user: str) -> AsyncIterator[Side]:
    """Start a cluster with RBAC for hpa-controller, which the caller then starts as `user`."""
    async with _side(folder, _WORKLOADS, user) as side:
        await install_controller_rbac(side.plane.admin)
        yield side


@asynccontextmanager
async def _side(folder: Path, controllers: Sequence[str], user: str) -> AsyncIterator[Side]:
    plane_folder, stored = folder / "plane", folder / "prometheus"
    plane_folder.mkdir()
    stored.mkdir()
    started = ControlPlane.start(plane_folder, controllers=controllers, controller_manager_flags=FLAGS)
    async with (
        started as plane,
        Kwok.start(plane, nodes=2) as kwok,
        MetricsPage.serving() as page,
        Prometheus.start(stored, plane.files.logs / "prometheus.log", page.configuration()) as prometheus,
        real_metrics_server(plane),
        keda(plane),
    ):
        yield Side(plane, kwok, page, prometheus.url, user)


async def play(
    sides: Sequence[Side], stories: Sequence[Story], prefix: str = "with"
) -> tuple[list[dict[str, Sequence[Observed]]], list[str]]:
    """Run all scenarios in all clusters concurrently, in namespaces that start with `prefix`.

    Returns:
        The observations per cluster, with the scale updates as an extra final step, and the unmet expectations.
    """
    schedule = Schedule.soon()
    stages = [[Stage(side, story, schedule, prefix) for story in stories] for side in sides]
    async with asyncio.TaskGroup() as group:
        tasks = [[group.create_task(stage.run()) for stage in row] for row in stages]
    recordings: list[dict[str, Sequence[Observed]]] = []
    astray: list[str] = []
    for side, row, played in zip(sides, stages, tasks, strict=True):
        written = accepted(side.plane)
        recording: dict[str, Sequence[Observed]] = {}
        for story, stage, task in zip(stories, row, played, strict=True):
            found = sizes(written, stage.namespace, {USER: Writer.KEDA, side.user: Writer.HPA})
            shown = turns(found) if story.shared_load else found
            astray += [f"{side.user}: {line}" for line in reached(story, task.result())]
            if shown != list(story.writes):
                astray.append(f"{side.user}: {story.name}: unexpected scale updates: {_listed(found)}")
            recording[story.name] = [*task.result(), Observed(_WRITES, {_WRITES: _listed(shown)})]
        recordings.append(recording)
    return recordings, astray


def written_sizes(recording: Recording) -> dict[str, object]:
    """Return each scenario's scale updates, formatted as `writer replicas`."""
    return {story: steps[-1].fields[_WRITES] for story, steps in recording.items()}


def _listed(written: Sequence[tuple[Writer, int]]) -> str:
    return ", ".join(f"{writer} {size}" for writer, size in written)
