"""Kill a controller repeatedly, around critical requests and at random times."""

from __future__ import annotations

import asyncio
import dataclasses
import itertools
import math
import random
from typing import TYPE_CHECKING

from tests.e2e.chaos.faults.faulty_proxy import Trap
from tests.e2e.chaos.faults.testbed import FaultTestbed, wait_ready

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from tests.e2e.chaos.faults.testbed import Replica

# Covers startup, the expiry of the previous Lease and the first sync.
KILL_TIMEOUT_S = 60.0


@dataclasses.dataclass(frozen=True)
class KillPoint:
    """A request before or after which to kill the process. An empty `method` means a random time."""

    name: str
    method: str = ""
    path_end: str = ""
    when: str = "before"


RANDOM_TIME = KillPoint("at any moment")


def kill_points(lease: str) -> tuple[KillPoint, ...]:
    """Return all kill points for a controller that uses the named Lease."""
    return (
        KillPoint("before a scale write", "PUT", "/scale"),
        KillPoint("after a scale write, before its response", "PUT", "/scale", "after"),
        KillPoint("between scale and status", "PUT", "/status"),
        KillPoint("after a status write, before its response", "PUT", "/status", "after"),
        KillPoint("before a Lease renewal", "PUT", f"/leases/{lease}"),
        KillPoint("after a Lease renewal, before its response", "PUT", f"/leases/{lease}", "after"),
        RANDOM_TIME,
    )


@dataclasses.dataclass
class KillStats:
    """Counts of kills by kill point, kill points that timed out, and restarts checked for recovery."""

    kills: dict[str, int] = dataclasses.field(default_factory=dict)
    missed: int = 0
    checked: int = 0

    @property
    def total(self) -> int:
        """The total number of kills."""
        return sum(self.kills.values()) + self.missed


async def kill_repeatedly(
    testbed: FaultTestbed,
    selected: Sequence[KillPoint],
    count: int,
    seed: int,
    limit_s: float = math.inf,
    killed: Callable[[], None] = lambda: None,
) -> KillStats:
    """Kill and restart the testbed's only controller `count` times, cycling through the kill points.

    Every second restart and the final one are checked for recovery. The others may be killed during startup. No new
    run starts after `limit_s` seconds. Raise ServerError if the controller exits by itself.
    """
    ends = asyncio.get_running_loop().time() + limit_s
    [replica] = testbed.replicas
    stats = KillStats()
    rng = random.Random(seed)  # noqa: S311  # not cryptographic
    process = replica.controller.process
    # The number of kill points is odd, so two cycles cover each with and without a recovery check.
    should_check = itertools.cycle(rng.choice(((True, False), (False, True))))
    for moment, checked in zip(itertools.islice(itertools.cycle(selected), count), should_check, strict=False):
        if asyncio.get_running_loop().time() >= ends:
            break
        if not process.running:
            process.start()
        if checked and stats.total:
            await _check_recovery(testbed, replica, stats)
        if moment.method:
            trap = Trap(moment.method, moment.path_end, moment.when, process.kill)
            replica.proxy.trap = trap
            met = await _within(trap.fired.wait(), KILL_TIMEOUT_S)
        else:
            await asyncio.sleep(rng.uniform(0.3, 6.0))
            met = True
        replica.proxy.trap = None
        if not met or not moment.method:
            process.check()  # it must still be running
        process.kill()
        killed()
        if met:
            stats.kills[moment.name] = stats.kills.get(moment.name, 0) + 1
        else:
            stats.missed += 1
    process.start()
    await _check_recovery(testbed, replica, stats)
    return stats


async def _check_recovery(testbed: FaultTestbed, replica: Replica, stats: KillStats) -> None:
    await wait_ready(replica)
    await testbed.check_recovery()
    stats.checked += 1


async def _within(waiting: Awaitable[object], limit_s: float) -> bool:
    try:
        async with asyncio.timeout(limit_s):
            await waiting
    except TimeoutError:
        return False
    return True
