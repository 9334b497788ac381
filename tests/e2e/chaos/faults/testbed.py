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

from tests.e2e.chaos.faults import decisions, invariants, log
from tests.e2e.chaos.faults.faulty_proxy import FaultyProxy
from tests.e2e.chaos.faults.invariants import ResourceUsage, Violation
from tests.e2e.chaos.faults.timing import NORMAL, Timing
from tests.e2e.chaos.faults.workloads import REPLICAS, Workloads
from tests.support.cluster.accounts import controller_account
from tests.support.cluster.api_client import CONNECTION_ERRORS
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.waiting import wait_until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from tests.support.cluster.control_plane import ControlPlane
    from tests.support.cluster.metrics_server import MetricsServer

_ROOT = Path(__file__).parents[4]
_POLL_S = 0.5


@dataclasses.dataclass(frozen=True)
class Replica:
    """A controller process and its API server proxy."""

    user: str
    proxy: FaultyProxy
    controller: ControllerProcess

    async def is_leading(self) -> bool:
        """Return whether the replica reports that it is the leader."""
        try:
            return (await self.controller.metrics()).total("hpa_controller_leading") == 1
        except CONNECTION_ERRORS:
            return False

    async def sample_usage(self) -> ResourceUsage:
        """Return the minimum of several usage samples, sampling for longer while the task count falls."""
        taken: list[ResourceUsage] = []
        while len(taken) < 4 or (len(taken) < 20 and taken[-1].tasks < min(item.tasks for item in taken[:-3])):
            metrics = await self.controller.metrics()
            pooled = self.proxy.count_idle_connections()
            taken.append(
                ResourceUsage(
                    metrics.total("process_resident_memory_bytes"),
                    metrics.total("process_open_fds") - pooled,
                    metrics.total("hpa_controller_tasks"),
                    pooled,
                )
            )
            await asyncio.sleep(0.3)
        return invariants.min_usage(taken)

    async def watch_restarts(self) -> float:
        """Return the number of watches that have failed."""
        return (await self.controller.metrics()).total("hpa_controller_watch_restarts_total")


class FaultTestbed:
    """The system under test. Inject faults, then call `violations`."""

    def __init__(
        self,
        plane: ControlPlane,
        server: MetricsServer,
        workloads: Workloads,
        replicas: Sequence[Replica],
        timing: Timing,
        start: int,
    ) -> None:
        self.plane = plane
        self.server = server
        self.workloads = workloads
        self.replicas = replicas
        self.timing = timing
        self.kills: list[dt.datetime] = []
        self.corrupt_intervals: list[tuple[dt.datetime, dt.datetime]] = []
        self.clock = _clock_file(plane, workloads.namespace)
        self._start = start
        self._baseline_s = timing.period_s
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
        timing: Timing = NORMAL,
    ) -> AsyncIterator[FaultTestbed]:
        """Start the workloads and replicas and wait for a leader. `broken` names a bug in launcher.py."""
        async with AsyncExitStack() as stack:
            workloads = await stack.enter_async_context(Workloads.start(plane, server, hpas, seed))
            mark = plane.audit_log.position()
            created = []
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
                        f"--namespaces={workloads.namespace}",
                        *timing.flags,
                        kubeconfig=account.kubeconfig,
                        user=account.user,
                        program=(sys.executable, "-m", "tests.e2e.chaos.faults.launcher"),
                        environment={
                            "PYTHONPATH": str(_ROOT),
                            "FAULTS_BROKEN": broken,
                            "FAULTS_CLOCK": str(_clock_file(plane, workloads.namespace)),
                        },
                    )
                )
                created.append(Replica(account.user, proxy, controller))
            testbed = cls(plane, server, workloads, created, timing, mark)
            await testbed._measure_baseline()
            yield testbed

    async def leader(self, timeout_s: float = 30.0) -> Replica:
        """Wait for a leader and return it."""

        async def find_leader() -> Replica | None:
            for replica in self.replicas:
                if await replica.is_leading():
                    return replica
            return None

        leader = await wait_until(find_leader, "a leader", timeout_s=timeout_s)
        assert leader is not None
        return leader

    async def check_recovery(self) -> None:
        """Record a violation unless a leader is elected and syncs every HPA in time."""
        try:
            await self.leader(self.timing.election_deadline_s)
        except TimeoutError:
            self.add_violation(Violation("resumed", f"no leader within {self.timing.election_deadline_s:.1f} s"))
            return
        since = now()
        start = self.plane.audit_log.position()
        allowed_s = self.timing.sync_deadline_s(self._baseline_s)
        late: list[Violation] = []
        for _ in range(round(allowed_s / _POLL_S) + 1):
            await asyncio.sleep(_POLL_S)
            seen, _ = self._read(start)
            late = invariants.check_recovery(seen, self.workloads.targets, since, allowed_s)
            if not late:
                break
        self._late += late

    def add_violation(self, violation: Violation) -> None:
        """Record a violation."""
        self._late.append(violation)

    async def violations(self) -> list[Violation]:
        """Return all violations so far, from the audit log and the saved syncs."""
        seen, watches = self._read(self._start)
        replicas = dict.fromkeys(self.workloads.targets, REPLICAS)
        return [
            *invariants.check_fencing(seen),
            *invariants.check_fresh_reads(seen),
            *invariants.check_watches(seen, watches),
            *invariants.check_scale_downs(seen, replicas, self.corrupt_intervals),
            *self._late,
            # Replay in a thread to keep the proxies responsive.
            *await asyncio.to_thread(self._check_decisions),
        ]

    def _check_decisions(self) -> list[Violation]:
        syncs = (sync for item in self.replicas for sync in item.controller.read_syncs())
        return list(decisions.check_decisions(syncs))

    def count_scale_updates(self) -> int:
        """Count the accepted scale updates."""
        seen, _ = self._read(self._start)
        return sum(item.request.resource == invariants.SCALED for item in invariants.decided_writes(seen))

    async def sample_usage(self) -> dict[str, ResourceUsage]:
        """Sample the leader's usage, keyed by user and process ID. Standbys use less and are not comparable."""
        leader = await self.leader()
        return {f"{leader.user} ({leader.controller.process.pid})": await leader.sample_usage()}

    async def _measure_baseline(self) -> None:
        """Measure the p99 sync interval on this machine without faults."""
        await self.leader()
        start = self.plane.audit_log.position()
        await asyncio.sleep(4 * self.timing.period_s)
        seen, _ = self._read(start)
        intervals = invariants.intervals_s(seen)
        if intervals:
            self._baseline_s = intervals[int(0.99 * (len(intervals) - 1))]

    def _read(self, start: int) -> tuple[list[invariants.UserRequest], list[invariants.WatchSpan]]:
        return log.read(self.plane, {item.user for item in self.replicas}, start, self.kills)


def now() -> dt.datetime:
    """Return the wall-clock time, for comparison with audit timestamps."""
    return dt.datetime.now(dt.UTC)  # noqa: TID251  # see above


def pause(replica: Replica) -> None:
    """Suspend the process with SIGSTOP."""
    replica.controller.process.signal(signal.SIGSTOP)


def resume(replica: Replica) -> None:
    """Resume the process with SIGCONT."""
    replica.controller.process.signal(signal.SIGCONT)


async def restart(replica: Replica) -> None:
    """Restart a killed controller and wait until it is ready."""
    replica.controller.process.start()
    await wait_ready(replica)


async def wait_ready(replica: Replica) -> None:
    """Wait until /readyz succeeds. The replica may still be a standby."""
    await wait_until(partial(_ready, replica), f"{replica.user} to be ready", timeout_s=120.0)


async def _ready(replica: Replica) -> bool:
    replica.controller.process.check()
    try:
        return (await replica.controller.health())[0] == 200
    except CONNECTION_ERRORS:
        return False


def _clock_file(plane: ControlPlane, namespace: str) -> Path:
    return plane.files.state / f"{namespace}.clock"
