"""Inject every fault repeatedly and kill controllers hundreds of times. Exit 1 if an invariant is violated."""

from __future__ import annotations

import argparse
import asyncio
import itertools
import random
import sys
import tempfile
import time
from contextlib import AsyncExitStack
from pathlib import Path
from typing import TYPE_CHECKING

from tests.e2e.chaos.faults.catalogue import ALL, BY_NAME
from tests.e2e.chaos.faults.invariants import Violation, check_leaks
from tests.e2e.chaos.faults.kills import KillStats, kill_points, kill_repeatedly
from tests.e2e.chaos.faults.testbed import FaultTestbed
from tests.e2e.chaos.faults.timing import FAST
from tests.support.cluster.aggregation import register_metrics_apis
from tests.support.cluster.api_client import CONNECTION_ERRORS, ApiError
from tests.support.cluster.audit_rules import ForbiddenRequestError
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.metrics_server import MetricsServer
from tests.support.cluster.roles import install_controller_rbac
from tests.support.cluster.server_process import ServerError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Mapping, Sequence

    from tests.e2e.chaos.faults.catalogue import Fault
    from tests.e2e.chaos.faults.invariants import ResourceUsage

_HPAS = 51
_PROGRESS_EVERY = 30
_MEGA = 1e6


def _print(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


async def _kills(
    plane: ControlPlane, server: MetricsServer, count: int, cells: int, limit_s: float, seed: int
) -> list[Violation]:
    """Kill several independent controllers in parallel, each with its own HPAs."""
    started_s = time.monotonic()
    done = itertools.count(1)

    def killed() -> None:
        if (number := next(done)) % _PROGRESS_EVERY == 0:
            _print(f"  {number} kills, {time.monotonic() - started_s:.0f} s")

    all_stats: list[KillStats] = []
    scaled: list[int] = []
    # Start one at a time to avoid startup timeouts on small machines.
    starting = asyncio.Lock()
    # Parsing the audit log blocks the proxies and the metrics server, so wait until all kills are done.
    all_done = asyncio.Barrier(cells)

    async def cell(number: int, violations: list[Violation]) -> None:
        name = f"killed-{number}"
        own = seed + number
        start = FaultTestbed.start(plane, server, name, hpas=-(-_HPAS // cells), replicas=1, seed=own, timing=FAST)
        async with AsyncExitStack() as stack:
            async with starting:
                testbed = await stack.enter_async_context(start)
            try:
                runs = -(-count // cells)
                all_stats.append(await kill_repeatedly(testbed, kill_points(name), runs, own, limit_s, killed))
                await testbed.workloads.wait_converged(timeout_s=60.0)
                await all_done.wait()
            except BaseException:
                await all_done.abort()
                raise
            scaled.append(testbed.count_scale_updates())
            violations += await testbed.violations()

    found: list[Violation] = []
    await asyncio.gather(*(_run_phase(f"controller {number}", cell(number, found), found) for number in range(cells)))
    total = sum(stats.total for stats in all_stats)
    _print(f"{total} kills in {time.monotonic() - started_s:.0f} s, {sum(scaled)} scale writes")
    for name in (moment.name for moment in kill_points("")):
        _print(f"  {sum(stats.kills.get(name, 0) for stats in all_stats):5}  {name}")
    _print(f"  {sum(stats.missed for stats in all_stats):5}  after the kill point timed out")
    _print(f"  {sum(stats.checked for stats in all_stats):5}  restarts were checked for recovery")
    return found


async def _rounds(
    plane: ControlPlane, server: MetricsServer, selected: Sequence[Fault], rounds: int, replicas: int, seed: int
) -> list[Violation]:
    """Inject the faults into one replicated controller, in a new random order each round."""
    started_s = time.monotonic()
    rng = random.Random(seed)  # noqa: S311  # not cryptographic
    start = FaultTestbed.start(plane, server, f"faults-{replicas}", hpas=_HPAS, replicas=replicas, seed=seed)
    found: list[Violation] = []

    async def all_rounds() -> None:
        async with start as testbed:
            usage = [await testbed.sample_usage()]
            for number in range(rounds):
                for fault in rng.sample(selected, len(selected)):
                    await fault.inject(testbed)
                    usage.append(await testbed.sample_usage())
                    _print(
                        f"  round {number + 1}, {time.monotonic() - started_s:5.0f} s: {fault.name}, "
                        f"{_describe(usage[-1])}"
                    )
            await testbed.workloads.wait_converged(timeout_s=60.0)
            usage.append(await testbed.sample_usage())
            # With several rounds, the first is a warm-up for the leak check.
            found.extend([*await testbed.violations(), *check_leaks(usage[len(selected) :] if rounds > 1 else usage)])
            _print(
                f"{rounds} × {len(selected)} faults under {replicas} controllers "
                f"in {time.monotonic() - started_s:.0f} s, "
                f"{testbed.count_scale_updates()} scale writes; {_describe(usage[-1])}"
            )

    await _run_phase(f"{replicas} controllers", all_rounds(), found)
    return found


def _describe(taken: Mapping[str, ResourceUsage]) -> str:
    return "; ".join(
        f"{cost.memory_bytes / _MEGA:.0f} MB, {cost.descriptors:.0f} descriptors "
        f"and {cost.pooled:.0f} pooled connections, {cost.tasks:.0f} tasks of {process}"
        for process, cost in taken.items()
    )


async def _run_phase(name: str, part: Awaitable[None], found: list[Violation]) -> None:
    """Run one phase and record a failure as a violation, so that later phases still run."""
    try:
        await part
    except (
        ApiError,
        ForbiddenRequestError,
        ServerError,
        ValueError,
        asyncio.BrokenBarrierError,
        *CONNECTION_ERRORS,
    ) as error:
        found.append(Violation("completed", f"{name}: {type(error).__name__}: {error}"))
        _print(f"  {name} failed with {type(error).__name__}; continuing")


async def _run(arguments: argparse.Namespace) -> int:
    directory = Path(tempfile.mkdtemp(prefix="hpa-controller-faults-"))
    _print(f"logs: {directory / 'logs'}")
    async with ControlPlane.start(directory) as plane, MetricsServer.start(plane.files) as server:
        await register_metrics_apis(plane.admin, server.port, plane.files.authority)
        await install_controller_rbac(plane.admin)
        violations = []
        selected = [BY_NAME[name] for name in arguments.faults.split(",")] if arguments.faults else ALL
        if arguments.kills:
            violations += _report(
                await _kills(plane, server, arguments.kills, arguments.cells, arguments.minutes * 60, arguments.seed)
            )
        for replicas in range(2, arguments.replicas + 1) if arguments.rounds else ():
            violations += _report(await _rounds(plane, server, selected, arguments.rounds, replicas, arguments.seed))
    return 1 if violations else 0


def _report(violations: list[Violation]) -> list[Violation]:
    """Print a phase's violations and return them."""
    for violation in violations[:50]:
        _print(f"VIOLATION {violation}")
    _print(f"{len(violations)} violations")
    return violations


def main() -> int:
    """Parse the arguments and run the fault campaign."""
    parser = argparse.ArgumentParser(prog="python -m tests.e2e.chaos.faults", description=__doc__.splitlines()[0])
    parser.add_argument("--kills", type=int, default=510, help="total number of kills (default 510)")
    parser.add_argument("--cells", type=int, default=3, help="controllers to kill in parallel (default 3)")
    parser.add_argument("--minutes", type=float, default=60.0, help="time limit for the kills (default 60)")
    parser.add_argument("--rounds", type=int, default=3, help="repetitions of each fault (default 3)")
    parser.add_argument("--replicas", type=int, default=3, help="test 2 up to this many replicas (default 3)")
    parser.add_argument("--faults", default="", help=f"comma-separated subset of: {', '.join(BY_NAME)}")
    parser.add_argument("--seed", type=int, default=20_261, help="random seed (default 20261)")
    return asyncio.run(_run(parser.parse_args()))


if __name__ == "__main__":
    sys.exit(main())
