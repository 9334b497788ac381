"""The lab and the controller in one event loop whose time runs faster, driven by a test."""

import asyncio
import contextlib
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from pathlib import Path
from typing import Final, TypeVar

import structlog

from controller.cli.commands.lab.activity import Activity
from controller.cli.commands.lab.options import build_options, describe_sources, with_prometheus_url
from controller.cli.commands.lab.runner import LabClockAdapter
from controller.kube.config import load
from controller.lab.clock import ScaledLoop
from controller.lab.lab import Lab
from controller.lab.scenario.model import Scenario
from controller.manager.manager import Manager
from controller.manager.wiring import Components
from controller.server.observers.sync_log import SyncLog
from tests.support.recordings.checks import check_recordings, check_unchanged

SPEED: Final = 40.0
_PATIENCE_S: Final = 7200.0
_LOOK_S: Final = 1.0

T = TypeVar("T")


class Run:
    """A lab with a controller at work in it."""

    def __init__(self, lab: Lab, board: Activity, traces: SyncLog) -> None:
        self.lab = lab
        self.board = board
        self.traces = traces

    def desired(self) -> dict[str, int]:
        """What every HPA's target is to have now."""
        return {view.name: view.replicas for view in self.lab.snapshot()}

    async def until(self, reached: Callable[[], bool], what: str) -> None:
        """Wait; the bound is in the lab's time, so a slow machine does not matter."""
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + _PATIENCE_S
        while not reached():
            assert loop.time() < deadline_s, f"{what}; now {self.desired()}, faults {self.lab.active_faults}"
            await asyncio.sleep(_LOOK_S)


@contextlib.asynccontextmanager
async def running(
    scenario: Scenario,
    faults: Sequence[str] = (),
    seed: int = 1,
    *,
    flags: Sequence[str] = (),
    speed: float = SPEED,
) -> AsyncIterator[Run]:
    """A lab and a controller, stopped at the end; what it has recorded has to replay to what it did.

    `speed` is that of the loop, see `in_fast_time`.
    """
    with tempfile.TemporaryDirectory() as folder:
        recordings = Path(folder) / "recordings"
        settings = build_options(scenario, (f"--record={recordings}", *flags))
        board, traces = Activity(settings.sync_period_s), SyncLog()
        lab = Lab(scenario, Path(folder), speed=speed, faults=faults, seed=seed, listener=board.on_event)
        async with lab:
            access = load(str(lab.kubeconfig), environment={})
            settings = with_prometheus_url(settings, lab.prometheus.url)
            board.sources = describe_sources(settings)
            parts = Components(settings, access, clock=LabClockAdapter(lab), observers=(board.on_sync, traces))
            app, stop = Manager(parts), asyncio.Event()
            board.introspection_address = parts.server.get_introspection_address
            tasks = [asyncio.create_task(app.run(stop)), asyncio.create_task(lab.run())]
            try:
                yield Run(lab, board, traces)
                assert not any(task.done() for task in tasks), [task for task in tasks if task.done()]
            finally:
                stop.set()
                await asyncio.wait(tasks[:1], timeout=60)
                for task in tasks:
                    task.cancel()
                await asyncio.gather(*tasks, return_exceptions=True)
        assert check_recordings(recordings) == board.syncs.total() > 0
        check_unchanged(recordings)


def in_fast_time(story: Callable[[], Awaitable[T]], speed: float = SPEED) -> T:
    """Run a story in a loop of its own, whose time runs faster; the controller's log lines go nowhere.

    Requests do not get faster: a story in which none may take too long needs less speed.
    """

    async def told() -> T:
        return await story()

    with structlog.testing.capture_logs(), asyncio.Runner(loop_factory=lambda: ScaledLoop(speed)) as runner:
        return runner.run(told())
