"""Compare the dashboard's CPU time with the CPU time of syncing. Run by `make bench-dashboard`.

The production controller syncs against an in-process stub of the API server. Then the workers stop, and five HTTP
clients poll like browsers. The figures include the CPU time of the stub and of the clients.
"""

import argparse
import asyncio
import sys
import time

import aiohttp
import pytest

from controller.telemetry import log
from tests.support.control_loop.stub_cluster import StubCluster

POLL_S = 3
PHASE_S = 30
VIEWS = {
    "five overviews": ("/", "/", "/?sort=usage", "/?q=web-1", "/?namespace=team-7"),
    "five HPA pages": tuple(f"/hpa/team-{number}/web-{number}" for number in range(5)),
}


async def measure_sync_s(cluster: StubCluster, count: int) -> float:
    """Wait for at least `count` syncs and return the CPU time per sync."""
    start_s = time.process_time()
    done = 0
    while done < count:
        cluster.syncs.clear()
        await asyncio.sleep(0.2)
        done += sum(map(len, cluster.syncs.values()))
    return (time.process_time() - start_s) / done


async def fetch(http: aiohttp.ClientSession, path: str) -> int:
    async with http.get(path, raise_for_status=True) as response:
        return len(await response.read())


async def main(hpas: int) -> None:
    cluster = StubCluster(pytest.MonkeyPatch())
    for number in range(hpas):
        cluster.add(f"web-{number}", f"team-{number % 100}")
    async with asyncio.timeout(900), cluster.run_controller("--introspection-bind-address=127.0.0.1:0") as manager:
        await measure_sync_s(cluster, hpas)
        syncing = await measure_sync_s(cluster, hpas) * hpas / manager.options.sync_period_s
        manager.control_loop.queue.shut_down()
        while cluster.syncs:  # Workers first finish the keys that are ready.
            cluster.syncs.clear()
            await asyncio.sleep(POLL_S)
        sys.stdout.write(f"syncing {hpas:,} steady HPAs: {syncing:.3f} cores\n")
        async with aiohttp.ClientSession(f"http://{manager.server.introspection.address}") as http:
            for label in ("first", "second"):
                start_s = time.process_time()
                size = await fetch(http, "/")
                sys.stdout.write(f"{label} overview: {time.process_time() - start_s:.3f} s of CPU, {size >> 10} KiB\n")
            await asyncio.sleep(POLL_S * 2)  # Each phase must include a rebuild of the index.
            for label, paths in VIEWS.items():
                start_s = time.process_time()
                for _ in range(PHASE_S // POLL_S):
                    await asyncio.gather(asyncio.sleep(POLL_S), *(fetch(http, path) for path in paths))
                cores = (time.process_time() - start_s) / PHASE_S
                sys.stdout.write(f"{label}: {cores:.3f} cores, {cores / syncing:.1%} of syncing\n")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--hpas", type=int, default=10_000)
    log.configure("error", "console")
    asyncio.run(main(parser.parse_args().hpas))
