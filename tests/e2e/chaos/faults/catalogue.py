"""The faults that can be injected, and the seeded selection used by `make e2e`."""

from __future__ import annotations

import asyncio
import dataclasses
import random
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import TYPE_CHECKING

from tests.e2e.chaos.faults.faulty_proxy import ProxyFaults
from tests.e2e.chaos.faults.invariants import Violation
from tests.e2e.chaos.faults.testbed import FaultTestbed, now, pause, restart, resume
from tests.e2e.chaos.faults.timing import NORMAL
from tests.support.cluster.api_client import CONNECTION_ERRORS, ApiError
from tests.support.cluster.metrics_server import Fault as MetricsFault
from tests.support.cluster.metrics_server import MetricsApi
from tests.support.cluster.workload_kinds import STATEFUL_SET

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable
    from contextlib import AbstractAsyncContextManager

HOLD_S = 3 * NORMAL.period_s
PAST_LEASE_S = NORMAL.lease_s + 3.0
_DOWN_S = 2.0
_JUMP_S = 3600.0


@dataclasses.dataclass(frozen=True)
class Fault:
    """A fault whose context manager is held open for `hold_s` seconds."""

    name: str
    group: str
    """The fault's category. A short run picks one fault per group."""
    activate: Callable[[FaultTestbed], AbstractAsyncContextManager[None]]
    hold_s: float = HOLD_S

    async def inject(self, testbed: FaultTestbed) -> None:
        """Inject the fault, remove it and check that the controllers recover."""
        async with self.activate(testbed):
            await asyncio.sleep(self.hold_s)
        await testbed.check_recovery()


def _proxy_fault(group: str, name: str, faults: ProxyFaults) -> Fault:
    @asynccontextmanager
    async def activate(testbed: FaultTestbed) -> AsyncIterator[None]:
        async with AsyncExitStack() as stack:
            for replica in testbed.replicas:
                stack.enter_context(replica.proxy.injecting(faults))
            yield

    return Fault(name, group, activate)


def _metrics(name: str, fault: MetricsFault, *apis: MetricsApi) -> Fault:
    @asynccontextmanager
    async def activate(testbed: FaultTestbed) -> AsyncIterator[None]:
        async with AsyncExitStack() as stack:
            for api in apis:
                stack.enter_context(testbed.server.failing(api, fault, testbed.workloads.namespace))
            # Earlier requests may have received valid responses.
            since = now()
            try:
                yield
            finally:
                # The audit log shows these responses as successful, so record the interval.
                if fault in (MetricsFault.EMPTY, MetricsFault.GARBAGE) and MetricsApi.CUSTOM in apis:
                    testbed.corrupt_intervals.append((since, now()))

    return Fault(name, "metrics", activate)


@asynccontextmanager
async def _kill_api_server(testbed: FaultTestbed) -> AsyncIterator[None]:
    testbed.plane.api_server.kill()
    testbed.kills.append(now())
    try:
        await asyncio.sleep(_DOWN_S)
    finally:
        await testbed.plane.start_api_server()
    yield


@asynccontextmanager
async def _kill_etcd(testbed: FaultTestbed) -> AsyncIterator[None]:
    testbed.plane.etcd.kill()
    try:
        await asyncio.sleep(_DOWN_S)
    finally:
        await testbed.plane.start_etcd()
        await testbed.plane.wait_ready()
    yield


@asynccontextmanager
async def _kill_leader(testbed: FaultTestbed) -> AsyncIterator[None]:
    leader = await testbed.leader()
    leader.controller.process.kill()
    try:
        yield
    finally:
        await restart(leader)


@asynccontextmanager
async def _pause_leader(testbed: FaultTestbed) -> AsyncIterator[None]:
    leader = await testbed.leader()
    pause(leader)
    try:
        yield
    finally:
        resume(leader)


@asynccontextmanager
async def _partition_leader(testbed: FaultTestbed) -> AsyncIterator[None]:
    leader = await testbed.leader()
    with leader.proxy.injecting(ProxyFaults(partitioned=True)):
        yield


@asynccontextmanager
async def _clock_jumps(testbed: FaultTestbed) -> AsyncIterator[None]:
    testbed.clock.write_text(str(_JUMP_S))
    try:
        await asyncio.sleep(testbed.timing.period_s)
        testbed.clock.write_text(str(-_JUMP_S))
        yield
    finally:
        testbed.clock.write_text("0")


@asynccontextmanager
async def _conflicts(testbed: FaultTestbed) -> AsyncIterator[None]:
    """Update the targets continuously to cause write conflicts."""

    async def update_targets() -> None:
        count = 0
        while True:
            for target in testbed.workloads.targets:
                count += 1
                body = {"metadata": {"annotations": {"meddled": str(count)}}}
                with suppress(ApiError, *CONNECTION_ERRORS):
                    await testbed.plane.admin.patch(STATEFUL_SET.path(testbed.workloads.namespace, target), body)
            await asyncio.sleep(0.05)

    task = asyncio.create_task(update_targets())
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait([task])


FAULTS: tuple[Fault, ...] = (
    _proxy_fault("connection", "delays", ProxyFaults(delay_s=0.4)),
    _proxy_fault("connection", "cut-connections", ProxyFaults(reset_rate=0.1)),
    _proxy_fault("connection", "doubled-requests", ProxyFaults(duplicate_rate=0.3)),
    _proxy_fault("connection", "too-many-requests", ProxyFaults(throttle_rate=0.2)),
    _proxy_fault("connection", "server-errors", ProxyFaults(error_rate=0.2)),
    _proxy_fault("watches", "watches-refused", ProxyFaults(no_watches=True)),
    _proxy_fault("watches", "watch-cache-too-old", ProxyFaults(expired=True)),
    _metrics("guard-down", MetricsFault.INTERNAL_ERROR, MetricsApi.CUSTOM),
    _metrics("guard-hangs", MetricsFault.HANG, MetricsApi.CUSTOM),
    _metrics("guard-lies", MetricsFault.GARBAGE, MetricsApi.CUSTOM),
    _metrics("guard-empty", MetricsFault.EMPTY, MetricsApi.CUSTOM),
    _metrics("all-metrics-down", MetricsFault.INTERNAL_ERROR, MetricsApi.CUSTOM, MetricsApi.EXTERNAL),
    Fault("conflicts", "conflicts", _conflicts),
    Fault("clock-jumps", "clock", _clock_jumps),
    Fault("leader-killed", "leader lost", _kill_leader, PAST_LEASE_S),
    Fault("leader-paused", "leader stopped", _pause_leader, PAST_LEASE_S),
    Fault("leader-partitioned", "leader lost", _partition_leader, PAST_LEASE_S),
    Fault("api-server-killed", "control plane", _kill_api_server, 0.0),
    Fault("etcd-killed", "control plane", _kill_etcd, 0.0),
)


@asynccontextmanager
async def _half_open(testbed: FaultTestbed) -> AsyncIterator[None]:
    """Drop all data on the open watches, which only an idle timeout can detect. New watches work."""
    before = [await item.watch_restarts() for item in testbed.replicas]
    for replica in testbed.replicas:
        replica.proxy.silence_watches()
    yield
    for replica, restarts in zip(testbed.replicas, before, strict=True):
        if await replica.watch_restarts() <= restarts:
            testbed.add_violation(Violation("half-open", f"{replica.user} did not restart its silent watches"))


# The reflector restarts a watch after 150 s without data.
LONG_FAULTS: tuple[Fault, ...] = (Fault("half-open-watches", "watches", _half_open, 165.0),)
"""Faults that only `make e2e-long` runs."""

ALL = (*FAULTS, *LONG_FAULTS)
BY_NAME = {fault.name: fault for fault in ALL}
GROUPS = tuple(dict.fromkeys(fault.group for fault in ALL))


@dataclasses.dataclass(frozen=True)
class Selection:
    """The replica count and the ordered faults of a short run."""

    replicas: int
    faults: tuple[Fault, ...]


def selection(seed: int) -> Selection:
    """Pick one short fault from each group."""
    rng = random.Random(seed)  # noqa: S311  # not cryptographic
    selected = [rng.choice([fault for fault in FAULTS if fault.group == group]) for group in GROUPS]
    rng.shuffle(selected)
    return Selection(rng.choice((2, 3)), tuple(selected))
