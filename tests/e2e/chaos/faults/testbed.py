"""A testbed of HPAs under changing load and controller replicas behind fault-injecting proxies."""

from __future__ import annotations

import asyncio
import dataclasses
import datetime as dt
import signal
import sys
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from tests.e2e.chaos.faults import invariants, log, recorded
from tests.e2e.chaos.faults.faulty_proxy import FaultyProxy
from tests.e2e.chaos.faults.invariants import Costs, Violation
from tests.e2e.chaos.faults.timing import STEADY, Pace
from tests.e2e.chaos.faults.workloads import REPLICAS, World
from tests.support.cluster.accounts import controller_account
from tests.support.cluster.api_client import CONNECTION_ERRORS
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.waiting import wait_until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from tests.support.cluster.control_plane import ControlPlane
    from tests.support.cluster.metrics_server import MetricsServer

_ROOT = Path(__file__).parents[4]
_LOOK_EVERY_S = 0.5


@dataclasses.dataclass(frozen=True)
class Replica:
    """A controller process and its API server proxy."""

    user: str
    proxy: FaultyProxy
    controller: ControllerProcess

    async def leading(self) -> bool:
        """Return whether the replica reports that it is the leader."""
        try:
            return (await self.controller.metrics()).total("hpa_controller_leading") == 1
        except CONNECTION_ERRORS:
            return False

    async def costs(self) -> Costs:
        """Return the minimum of several usage samples, sampling for longer while the task count falls."""
        taken: list[Costs] = []
        while len(taken) < 4 or (len(taken) < 20 and taken[-1].tasks < min(one.tasks for one in taken[:-3])):
            metrics = await self.controller.metrics()
            taken.append(
                Costs(
                    metrics.total("process_resident_memory_bytes"),
                    metrics.total("process_open_fds"),
                    metrics.total("hpa_controller_tasks"),
                )
            )
            await asyncio.sleep(0.3)
        return invariants.least(taken)

    async def watch_restarts(self) -> float:
        """Return the number of watches that have failed."""
        return (await self.controller.metrics()).total("hpa_controller_watch_restarts_total")


class Scene:
    """The system under test. Inject faults, then call `violations`."""

    def __init__(
        self,
        plane: ControlPlane,
        server: MetricsServer,
        world: World,
        replicas: Sequence[Replica],
        pace: Pace,
        start: int,
    ) -> None:
        self.plane = plane
        self.server = server
        self.world = world
        self.replicas = replicas
        self.pace = pace
        self.kills: list[dt.datetime] = []
        self.lies: list[tuple[dt.datetime, dt.datetime]] = []
        self.clock = _clock_file(plane, world.namespace)
        self._start = start
        self._calm_s = pace.period_s
        self._late: list[Violation] = []

    @classmethod
    @asynccontextmanager
    async def start(
        cls,
        plane: ControlPlane,
        server: MetricsServer,
        name: str,
        *,
        hpas: int,
        replicas: int,
        seed: int,
        broken: str = "",
        pace: Pace = STEADY,
    ) -> AsyncIterator[Scene]:
        """Start the workloads and replicas and wait for a leader. `broken` names a bug in launcher.py."""
        async with AsyncExitStack() as stack:
            world = await stack.enter_async_context(World.start(plane, server, hpas, seed))
            mark, made = plane.audit_log.position(), []
            for index in range(replicas):
                own = f"{name}-{index}"
                proxy = await stack.enter_async_context(FaultyProxy.start(plane, own, seed + index))
                account = await controller_account(plane, own, proxy.url)
                controller = await stack.enter_async_context(
                    ControllerProcess.start(
                        plane,
                        own,
                        "--concurrent-horizontal-pod-autoscaler-syncs=20",
                        f"--leader-elect-resource-name={name}",
                        f"--namespaces={world.namespace}",
                        *pace.flags,
                        kubeconfig=account.kubeconfig,
                        user=account.user,
                        program=(sys.executable, "-m", "tests.e2e.chaos.faults.launcher"),
                        environment={
                            "PYTHONPATH": str(_ROOT),
                            "FAULTS_BROKEN": broken,
                            "FAULTS_CLOCK": str(_clock_file(plane, world.namespace)),
                        },
                    )
                )
                made.append(Replica(account.user, proxy, controller))
            scene = cls(plane, server, world, made, pace, mark)
            await scene._calm()
            yield scene

    async def leader(self, timeout_s: float = 30.0) -> Replica:
        """Wait for a leader and return it."""

        async def found() -> Replica | None:
            for replica in self.replicas:
                if await replica.leading():
                    return replica
            return None

        leader = await wait_until(found, "a leader", timeout_s=timeout_s)
        assert leader is not None
        return leader

    async def over(self) -> None:
        """Record a violation unless a leader is elected and syncs every HPA in time."""
        try:
            await self.leader(self.pace.led_within_s)
        except TimeoutError:
            self.note(Violation("resumed", f"no leader within {self.pace.led_within_s:.1f} s"))
            return
        since, start = now(), self.plane.audit_log.position()
        allowed_s = self.pace.synced_within_s(self._calm_s)
        late: list[Violation] = []
        for _ in range(round(allowed_s / _LOOK_EVERY_S) + 1):
            await asyncio.sleep(_LOOK_EVERY_S)
            seen, _ = self._read(start)
            late = invariants.resumed(seen, self.world.targets, since, allowed_s)
            if not late:
                break
        self._late += late

    def note(self, violation: Violation) -> None:
        """Record a violation."""
        self._late.append(violation)

    async def violations(self) -> list[Violation]:
        """Return all violations so far, from the audit log and the recordings."""
        seen, watches = self._read(self._start)
        replicas = dict.fromkeys(self.world.targets, REPLICAS)
        return [
            *invariants.fenced(seen),
            *invariants.fresh(seen),
            *invariants.watched(seen, watches),
            *invariants.held(seen, replicas, self.lies),
            *self._late,
            # Replay in a thread to keep the proxies responsive.
            *await asyncio.to_thread(self._recorded),
        ]

    def _recorded(self) -> list[Violation]:
        return [violation for one in self.replicas for violation in recorded.judged(one.controller.recordings)]

    def scaled(self) -> int:
        """Count the accepted scale updates."""
        seen, _ = self._read(self._start)
        return sum(one.request.resource == invariants.SCALED for one in invariants.decided_writes(seen))

    async def costs(self) -> dict[str, Costs]:
        """Sample the leader's usage, keyed by user and process ID. Standbys use less and are not comparable."""
        leader = await self.leader()
        return {f"{leader.user} ({leader.controller.process.pid})": await leader.costs()}

    async def _calm(self) -> None:
        """Measure the p99 sync interval on this machine without faults."""
        await self.leader()
        start = self.plane.audit_log.position()
        await asyncio.sleep(4 * self.pace.period_s)
        seen, _ = self._read(start)
        intervals = invariants.intervals_s(seen)
        if intervals:
            self._calm_s = intervals[int(0.99 * (len(intervals) - 1))]

    def _read(self, start: int) -> tuple[list[invariants.Seen], list[invariants.Opened]]:
        return log.read(self.plane, {one.user for one in self.replicas}, start, self.kills)


def now() -> dt.datetime:
    """Return the wall-clock time, for comparison with audit timestamps."""
    return dt.datetime.now(dt.UTC)  # noqa: TID251  # see above


def pause(replica: Replica) -> None:
    """Suspend the process with SIGSTOP."""
    replica.controller.process.signal(signal.SIGSTOP)


def resume(replica: Replica) -> None:
    """Resume the process with SIGCONT."""
    replica.controller.process.signal(signal.SIGCONT)


async def restarted(replica: Replica) -> None:
    """Restart a killed controller and wait until it is ready."""
    replica.controller.process.start()
    await ready(replica)


async def ready(replica: Replica) -> None:
    """Wait until /readyz succeeds. The replica may still be a standby."""
    await wait_until(partial(_ready, replica), f"{replica.user} to be ready", timeout_s=30.0)


async def _ready(replica: Replica) -> bool:
    replica.controller.process.check()
    try:
        return (await replica.controller.health())[0] == 200
    except CONNECTION_ERRORS:
        return False


def _clock_file(plane: ControlPlane, namespace: str) -> Path:
    return plane.files.state / f"{namespace}.clock"
