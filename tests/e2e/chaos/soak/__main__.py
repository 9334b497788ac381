"""Create, edit and delete HPAs for 40 minutes. Exit 1 if the controller leaks resources or loses an HPA."""

from __future__ import annotations

import argparse
import asyncio
import itertools
import signal
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from tests.e2e.chaos.faults.faulty_proxy import FaultyProxy, ProxyFaults
from tests.e2e.chaos.soak.checks import KIB, MIB, Sample, find_leaks, find_lost_hpas, growth_kib, retry_until_empty
from tests.e2e.chaos.soak.launcher import ENVIRONMENT, LEAKS
from tests.e2e.chaos.soak.workloads import Workloads
from tests.support.cluster.accounts import controller_account
from tests.support.cluster.aggregation import register_metrics_apis
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.metrics_server import MetricsServer
from tests.support.cluster.roles import install_controller_rbac
from tests.support.cluster.waiting import wait_until
from tests.support.sync_observer import check_replay

if TYPE_CHECKING:
    from collections.abc import Sequence

_CHECKED_EVERY_S = 20.0
_REST_S = 4.0
_SYNCED_MAX_S = 10.0
"""Ten sync periods, which distinguishes a lost HPA from a slow machine."""
_RETRIES = 10
"""Retries, one second apart, before an HPA counts as lost."""
_HEAP_FILE = "heap-bytes"
_SLOW = ProxyFaults(delay_s=1.0)
_SLOW_EVERY = 6
"""Delay requests in every sixth cycle, so that the connection pools reach their full size during the warm-up."""


def _print(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


async def _measure_idle(controller: ControllerProcess) -> list[int]:
    """Return the bytes of the live heap and the number of tasks, while no sync runs."""
    output = controller.process.log.with_name(_HEAP_FILE)
    output.write_text("")
    controller.process.signal(signal.SIGUSR1)
    text = await wait_until(lambda: asyncio.to_thread(output.read_text), "the size of the live heap")
    return list(map(int, text.split()))


async def _sample(controller: ControllerProcess, started_s: float) -> Sample:
    metrics = await controller.metrics()
    links = _descriptors(controller.process.pid)
    sockets = sum(link.startswith("socket:") for link in links)
    heap_bytes, tasks = await _measure_idle(controller)
    return Sample(
        time.monotonic() - started_s,
        heap_bytes,
        sockets,
        len(links) - sockets,
        tasks,
        metrics.total("process_resident_memory_bytes"),
    )


async def _lost(workloads: Workloads, controller: ControllerProcess, at_s: float) -> list[str]:
    """Return the HPAs that remain lost after retries, and print intermediate results."""

    async def look() -> list[str]:
        found = find_lost_hpas(await controller.rows(), workloads.needed, _SYNCED_MAX_S)
        if found:
            _print(f"{at_s:6.0f} s  {len(found)} pending: {', '.join(found[:3])}")
        return found

    return await retry_until_empty(look, lambda: asyncio.sleep(1.0), _RETRIES)


def _descriptors(pid: int) -> list[str]:
    """Return the link targets of a process's file descriptors."""
    links = []
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):  # closed in the meantime
            links.append(str(descriptor.readlink()))
    return links


async def _soak(
    workloads: Workloads,
    server: MetricsServer,
    proxy: FaultyProxy,
    controller: ControllerProcess,
    minutes: float,
    warm_up: float,
) -> list[str]:
    """Run the soak test and return the lost HPAs and leaks."""
    started_s = time.monotonic()
    problems = []
    samples = []
    for look in itertools.count(1):
        if (passed_s := time.monotonic() - started_s) >= minutes * 60:
            break
        with proxy.injecting(ProxyFaults() if look % _SLOW_EVERY else _SLOW):
            await asyncio.sleep(_CHECKED_EVERY_S - _REST_S)
        async with workloads.paused():
            await asyncio.sleep(_REST_S)
            at_s = time.monotonic() - started_s
            problems += [f"{at_s:.0f} s: {what}" for what in await _lost(workloads, controller, at_s)]
            sample = await _sample(controller, started_s)  # This pauses the syncs, so it comes last.
        proxy.cut_watches()
        server.requests.clear()
        if passed_s >= warm_up * 60:
            samples.append(sample)
        counts = workloads.counts
        _print(
            f"{sample.at_s:6.0f} s  {sample.resident_bytes / MIB:6.1f} MiB resident  "
            f"{sample.heap_bytes / KIB:6.0f} KiB live  "
            f"{sample.files:3.0f} files, "
            f"{sample.sockets:3.0f} sockets  {sample.tasks:3.0f} tasks  "
            f"{counts.created} created, {counts.changed} changed, {counts.deleted} deleted"
        )
    async with workloads.paused():
        await workloads.wait_converged(timeout_s=120.0)
    if len(samples) > 1:
        _print(f"the live heap grows by {growth_kib(samples):.0f} KiB in ten minutes")
    return [*problems, *find_leaks(samples)]


async def _run(arguments: argparse.Namespace) -> int:
    directory = Path(tempfile.mkdtemp(prefix="hpa-controller-soak-"))
    _print(f"logs: {directory / 'logs'}")
    # The audit log is not used here and would fill the disk.
    unaudited = ("--audit-log-path=", "--audit-policy-file=")
    async with (
        ControlPlane.start(directory, api_server_flags=unaudited) as plane,
        MetricsServer.start(plane.files) as server,
        Workloads.start(
            plane, server, hpas=arguments.hpas, per_s=arguments.per_second, seed=arguments.seed
        ) as workloads,
        FaultyProxy.start(plane, "soak", arguments.seed) as proxy,
    ):
        await register_metrics_apis(plane.admin, server.port, plane.files.authority)
        await install_controller_rbac(plane.admin)
        account = await controller_account(plane, "soak", proxy.url)
        # A small sync log evicts entries during most of the run.
        flags = (f"--namespaces={workloads.namespace}", "--sync-log-mib=2")
        async with ControllerProcess.start(
            plane,
            "soak",
            *flags,
            kubeconfig=account.kubeconfig,
            user=account.user,
            environment={
                "SOAK_HEAP": str(plane.files.logs / _HEAP_FILE),
                "SOAK_LEAK": arguments.plant_leak,
                **ENVIRONMENT,
            },
            program=(sys.executable, "-m", "tests.e2e.chaos.soak.launcher"),
        ) as controller:
            problems = await _soak(workloads, server, proxy, controller, arguments.minutes, arguments.warm_up)
            _report(problems)
        if not check_replay(controller.read_syncs()):
            raise RuntimeError("the controller saved no syncs")
    return 1 if problems else 0


def _report(problems: Sequence[str]) -> None:
    for what in problems[:50]:
        _print(f"FAILED {what}")
    _print(f"{len(problems)} failures")


def main() -> int:
    """Parse the arguments and run the soak test."""
    parser = argparse.ArgumentParser(prog="python -m tests.e2e.chaos.soak", description=__doc__.splitlines()[0])
    parser.add_argument("--minutes", type=float, default=40.0, help="total duration (default 40)")
    parser.add_argument("--warm-up", type=float, default=10.0, help="minutes before leak checks start (default 10)")
    parser.add_argument("--hpas", type=int, default=150, help="number of HPAs (default 150)")
    parser.add_argument("--per-second", type=float, default=2.0, help="HPAs replaced and edited per second (default 2)")
    parser.add_argument("--plant-leak", choices=LEAKS, default="", help="leak 200 bytes per HPA or 5 bytes per sync")
    parser.add_argument("--seed", type=int, default=20_261, help="random seed (default 20261)")
    return asyncio.run(_run(parser.parse_args()))


if __name__ == "__main__":
    sys.exit(main())
