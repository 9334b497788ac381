"""``python -m tests.e2e.chaos.faults.launcher run FLAGS``: hpa-controller whose wall clock jumps, or broken in one place.

Environment: FAULTS_CLOCK names a file with the seconds by which the wall clock is off, read each time; FAULTS_BROKEN
names one of BROKEN.
"""

from __future__ import annotations

import asyncio
import functools
import os
import signal
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import structlog

from controller.api.objects import ScaleReading
from controller.cli.main import Parser
from controller.cli.output import EXIT_OK, EXIT_UNREACHABLE, EXIT_USAGE
from controller.informer.freshness import Freshness
from controller.informer.scales import CachedScaleClient
from controller.kube.config import load
from controller.kube.errors import ClusterUnreachable, ConfigurationError
from controller.kube.leaderelection.elector import LeaderElector
from controller.kube.retry import ExponentialBackoff
from controller.manager import flags as run_flags
from controller.manager import options as settings
from controller.manager.manager import Manager
from controller.manager.wiring import Components
from controller.reconciler.controller import HorizontalController, Result
from controller.reconciler.handlers import EnqueueHandler
from controller.server.listener import BindError
from controller.server.observers.recorder import NotRecordableError
from controller.telemetry import log
from controller.util.clock import SystemClock
from controller.util.timestamps import NANOSECONDS, Now
from controller.workqueue.rate_limiter import SyncPeriodRateLimiter
from tests.conformance.side_by_side.broken.builds import BUILDS

if TYPE_CHECKING:
    from collections.abc import Callable

    from tenacity import RetryCallState

    from controller.api.spec import Reference


NOT_STARTED = "cannot start"
_MINUTES_S = 180.0
_MEGABYTE = 1_000_000
_LOOKS, _LOOK_S = 50, 0.05


class OffClock:
    """The machine's clock, its wall time off by what a file says; the monotonic time knows nothing of that."""

    def __init__(self, path: Path | None) -> None:
        self._path = path
        self._clock = SystemClock()

    def now(self) -> Now:
        """See controller.ports.Clock."""
        now = self._clock.now()
        if self._path is None or not self._path.exists():
            return now
        return Now(now.wall_ns + round(float(self._path.read_text() or "0") * NANOSECONDS), now.monotonic_ns)


def _write_without_lease() -> None:
    """Whoever has led once believes to lead for ever."""
    original = LeaderElector.check

    def check(self: LeaderElector) -> None:
        if self.term == 0:
            original(self)

    LeaderElector.check = check  # type: ignore[method-assign]  # a broken build on purpose


def _decide_on_dead_caches() -> None:
    """A cache counts as alive from its first list on."""
    Freshness.is_fresh = property(lambda self: self.has_synced)  # type: ignore[assignment,method-assign]  # the same


def _shrink_on_failure() -> None:
    """A failing metric does not keep the others from scaling down."""
    build = next(build for build in BUILDS if build.name == "shrinks-on-failure")
    original = getattr(build.module, build.function)
    setattr(build.module, build.function, functools.partial(build.replacement, original))


def _trust_the_scale_cache() -> None:
    """No scale is ever read live: a cache that has just begun is waited for."""
    original = CachedScaleClient.read

    async def read(self: CachedScaleClient, namespace: str, target: Reference, *, live: bool) -> ScaleReading:
        for _ in range(_LOOKS):
            scale = self._get_cached(namespace, target)
            if scale is not None:
                return ScaleReading(scale, live=False)
            await asyncio.sleep(_LOOK_S)
        return await original(self, namespace, target, live=live)

    CachedScaleClient.read = read  # type: ignore[method-assign]  # the same


def _wait_minutes_for_watches() -> None:
    """A watch that has failed is not tried again for minutes."""
    original = ExponentialBackoff.__call__

    def wait_s(self: ExponentialBackoff, retry_state: RetryCallState) -> float:
        return max(_MINUTES_S, original(self, retry_state))

    ExponentialBackoff.__call__ = wait_s  # type: ignore[method-assign]  # the same


def _begin_late() -> None:
    """HPAs that a new process meets are first due after minutes, and a resync does not make them due before."""
    EnqueueHandler._enqueue_new = lambda self, hpa: self._queue.add_after(hpa.key, _MINUTES_S)  # type: ignore[method-assign]
    SyncPeriodRateLimiter.delay_until_slot_s = lambda *_, **__: _MINUTES_S  # type: ignore[method-assign]


_LEAKED: list[object] = []


def _leak_with_every_sync() -> None:
    """Each sync leaves a task that never ends, an open file and a megabyte."""
    original = HorizontalController.reconcile_key

    async def sync(self: HorizontalController, key: str) -> Result:
        never = asyncio.create_task(asyncio.Event().wait())
        _LEAKED.append((never, os.open(os.devnull, os.O_RDONLY), b"x" * _MEGABYTE))
        return await original(self, key)

    HorizontalController.reconcile_key = sync  # type: ignore[method-assign]  # the same


BROKEN: dict[str, Callable[[], None]] = {
    "writes-without-lease": _write_without_lease,
    "decides-on-dead-caches": _decide_on_dead_caches,
    "shrinks-on-failure": _shrink_on_failure,
    "trusts-the-scale-cache": _trust_the_scale_cache,
    "waits-minutes-for-watches": _wait_minutes_for_watches,
    "begins-late": _begin_late,
    "leaks-with-every-sync": _leak_with_every_sync,
}


async def _run(selected: settings.Options, clock: OffClock) -> None:
    stop = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    await Manager(Components(selected, load(selected.kubeconfig, environment=os.environ), clock=clock)).run(stop)


def main() -> int:
    """The exit status of `hpa-controller run`; why it could not start is a line of the log, which must be JSON here."""
    if broken := os.environ.get("FAULTS_BROKEN"):
        BROKEN[broken]()
    parser = Parser(allow_abbrev=False)
    run_flags.add_flags(parser)
    selected = settings.from_arguments(parser.parse_args(sys.argv[2:]))
    log.configure(selected.log_level, selected.log_format)
    path = os.environ.get("FAULTS_CLOCK")
    try:
        asyncio.run(_run(selected, OffClock(Path(path) if path else None)))
    except (ConfigurationError, BindError, NotRecordableError, ClusterUnreachable) as error:
        structlog.get_logger(__name__).error(NOT_STARTED, error=str(error))
        return EXIT_UNREACHABLE if isinstance(error, ClusterUnreachable) else EXIT_USAGE
    return EXIT_OK


if __name__ == "__main__":
    sys.exit(main())
