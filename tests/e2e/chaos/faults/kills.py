"""Kill a controller repeatedly, around critical requests and at random times."""

from __future__ import annotations

import asyncio
import dataclasses
import itertools
import math
import random
from typing import TYPE_CHECKING

from tests.e2e.chaos.faults.faulty_proxy import Trap
from tests.e2e.chaos.faults.testbed import Scene, ready

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from tests.e2e.chaos.faults.testbed import Replica

# Covers startup, the expiry of the previous Lease and the first sync.
LIFE_S = 60.0


@dataclasses.dataclass(frozen=True)
class Moment:
    """A request before or after which to kill the process. An empty `method` means a random time."""

    name: str
    method: str = ""
    path_end: str = ""
    when: str = "before"


AT_ANY_MOMENT = Moment("at any moment")


def moments(lease: str) -> tuple[Moment, ...]:
    """Return all kill points for a controller that uses the named Lease."""
    return (
        Moment("before a scale write", "PUT", "/scale"),
        Moment("after a scale write, before its response", "PUT", "/scale", "after"),
        Moment("between scale and status", "PUT", "/status"),
        Moment("after a status write, before its response", "PUT", "/status", "after"),
        Moment("before a Lease renewal", "PUT", f"/leases/{lease}"),
        Moment("after a Lease renewal, before its response", "PUT", f"/leases/{lease}", "after"),
        AT_ANY_MOMENT,
    )


@dataclasses.dataclass
class Tally:
    """Counts of kills by kill point, kill points that timed out, and restarts checked for recovery."""

    kills: dict[str, int] = dataclasses.field(default_factory=dict)
    missed: int = 0
    judged: int = 0

    @property
    def total(self) -> int:
        """The total number of kills."""
        return sum(self.kills.values()) + self.missed


async def kill_again_and_again(
    scene: Scene,
    chosen: Sequence[Moment],
    count: int,
    seed: int,
    limit_s: float = math.inf,
    killed: Callable[[], None] = lambda: None,
) -> Tally:
    """Kill and restart the testbed's only controller `count` times, cycling through the kill points.

    Every second restart and the final one are checked for recovery. The others may be killed during startup. No new
    run starts after `limit_s` seconds. Raise ServerError if the controller exits by itself.
    """
    ends = asyncio.get_running_loop().time() + limit_s
    [replica], tally = scene.replicas, Tally()
    dice = random.Random(seed)  # noqa: S311  # not cryptographic
    process = replica.controller.process
    # The number of kill points is odd, so two cycles cover each with and without a recovery check.
    begun_anew = itertools.cycle(dice.choice(((True, False), (False, True))))
    for moment, judged in zip(itertools.islice(itertools.cycle(chosen), count), begun_anew, strict=False):
        if asyncio.get_running_loop().time() >= ends:
            break
        if not process.running:
            process.start()
        if judged and tally.total:
            await _at_work(scene, replica, tally)
        if moment.method:
            trap = Trap(moment.method, moment.path_end, moment.when, process.kill)
            replica.proxy.trap = trap
            met = await _within(trap.sprung.wait(), LIFE_S)
        else:
            await asyncio.sleep(dice.uniform(0.3, 6.0))
            met = True
        replica.proxy.trap = None
        if not met or not moment.method:
            process.check()  # it must still be running
        process.kill()
        killed()
        if met:
            tally.kills[moment.name] = tally.kills.get(moment.name, 0) + 1
        else:
            tally.missed += 1
    process.start()
    await _at_work(scene, replica, tally)
    return tally


async def _at_work(scene: Scene, replica: Replica, tally: Tally) -> None:
    await ready(replica)
    await scene.over()
    tally.judged += 1


async def _within(waiting: Awaitable[object], limit_s: float) -> bool:
    try:
        async with asyncio.timeout(limit_s):
            await waiting
    except TimeoutError:
        return False
    return True
