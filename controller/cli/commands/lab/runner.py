"""Runs the lab, the controller and a view in one event loop."""

import asyncio
import sys
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final, TextIO

import msgspec
from rich.console import Console

from controller.cli.commands.lab.board import Board
from controller.cli.commands.lab.options import asked_prometheus, pointed, settings_for
from controller.cli.commands.lab.views import JsonView, LineView, LiveView, View
from controller.cli.output import SafeWriter
from controller.kube.config import load
from controller.lab.lab import BUILT_IN, Lab
from controller.lab.scenario.loader import load_scenario
from controller.manager import options as settings
from controller.manager.manager import Manager
from controller.manager.wiring import Components
from controller.server.listener import BindError
from controller.server.observers.recorder import NotRecordableError
from controller.util.clock import SystemClock
from controller.util.timestamps import NANOSECONDS, Now

_STOP_S: Final = 3.0
_REFRESH_S: Final = 0.25


class LabEnded(Exception):
    """The lab or the controller stopped unexpectedly."""


class Wanted(msgspec.Struct, frozen=True):
    """The parsed flags. A `duration_s` of None runs until a signal arrives."""

    files: tuple[Path, ...]
    folder: Path
    version: str
    duration_s: float | None
    speed: float
    faults: tuple[str, ...]
    output: str
    port: int
    seed: int
    log_file: Path
    run_flags: tuple[str, ...]


class LabTime:
    """Adapts the lab's clock to the controller's `Clock` protocol."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab

    def now(self) -> Now:
        """Return the lab's wall-clock and monotonic time."""
        clock = self._lab.cluster.clock
        return Now(round(clock.now().timestamp() * NANOSECONDS), round(clock.monotonic_s() * NANOSECONDS))


async def run_lab(wanted: Wanted, stop: asyncio.Event, stream: TextIO) -> None:
    """Run until `stop` is set, the duration elapses or `stream` fails, then print a summary.

    Raises:
        ScenarioError: A scenario file is invalid.
        OptionsError: The controller flags are invalid.
        ConfigurationError: A file named by a controller flag is invalid.
        LabError: The lab or the controller failed.
        OSError: The port is in use, or writing to `stream` failed.
    """
    scenario = load_scenario(*(wanted.files or (BUILT_IN,)))
    run_settings = settings_for(scenario, wanted.run_flags)
    board = Board(run_settings.sync_period_s)
    lab = Lab(
        scenario,
        wanted.folder,
        version=wanted.version,
        start=datetime.fromtimestamp(SystemClock().now().wall_ns / NANOSECONDS, UTC),
        speed=wanted.speed,
        faults=wanted.faults,
        port=wanted.port,
        seed=wanted.seed,
        listener=board.happened,
    )
    outlet = SafeWriter(stream, stop.set)
    view = _view(wanted, stream, outlet, board, lab)
    async with lab:
        access = load(str(lab.kubeconfig), environment={})
        run_settings = pointed(run_settings, lab.prometheus.url)
        board.sources = asked_prometheus(run_settings)
        app = Manager(Components(run_settings, access, clock=LabTime(lab), observers=(board.synced,)))
        board.explains_at = app.components.server.explains_at
        view.begin()
        app_stop = asyncio.Event()
        controller = asyncio.create_task(app.run(app_stop))
        others = [asyncio.create_task(lab.run()), asyncio.create_task(_refresh(view, wanted.speed))]
        stopped = asyncio.create_task(stop.wait())
        try:
            done, _ = await asyncio.wait(
                (controller, stopped, *others), timeout=wanted.duration_s, return_when=asyncio.FIRST_COMPLETED
            )
            for task in done - {stopped}:
                error = task.exception()
                if isinstance(error, NotRecordableError | BindError):
                    raise settings.OptionsError(str(error)) from error
                raise LabEnded(f"{type(error).__name__}: {error}" if error else "the controller exited") from error
        finally:
            app_stop.set()
            with suppress(TimeoutError):
                await asyncio.wait_for(asyncio.wait((controller,)), _STOP_S * wanted.speed)
            for task in (controller, stopped, *others):
                task.cancel()
            await asyncio.gather(controller, stopped, *others, return_exceptions=True)
            view.end()
    # Stopping the lab emits events for its active faults, and the summary must come after them.
    view.summarise(lab.summary())
    if outlet.error is not None:
        raise outlet.error


async def _refresh(view: View, speed: float) -> None:
    while True:
        view.refresh()
        await asyncio.sleep(_REFRESH_S * speed)


def _view(wanted: Wanted, stream: TextIO, outlet: SafeWriter, board: Board, lab: Lab) -> View:
    if wanted.output == "json":
        return JsonView(outlet, board, lab)
    if stream is sys.stdout and stream.isatty():
        return LiveView(Console(), board, lab, wanted.speed)
    return LineView(outlet, board, lab)
