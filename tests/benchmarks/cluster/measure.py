"""Set up a control plane and measure one case at a time."""

import asyncio
import json
import math
import random
import ssl
import tempfile
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, closing
from dataclasses import dataclass

from controller.api.sharding import find_shard
from controller.telemetry.monitor import LAG_BUCKETS
from controller.workqueue.rate_limiter import SLEW
from tests.benchmarks.cluster import audit
from tests.benchmarks.cluster.cases import BUILT_IN, FAST, FAST_PERIODS, Case
from tests.benchmarks.cluster.controllers import Controller, read_cpu_s, read_peak_memory_mib, start_controllers
from tests.benchmarks.cluster.metrics_stub import MetricsStub, wall_s
from tests.benchmarks.cluster.population import App, create_apps, reset_probe, reset_replicas
from tests.benchmarks.cluster.report import ProcessUsage, Result
from tests.support.cluster import autoscalers
from tests.support.cluster.aggregation import register_metrics_apis
from tests.support.cluster.api_client import CONNECTION_ERRORS, ApiError
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.controller_process import Metrics
from tests.support.cluster.metrics_server import SERVICE_NAME, SERVICE_NAMESPACE, MetricsApi
from tests.support.cluster.roles import install_controller_rbac
from tests.support.cluster.waiting import wait_until
from tests.support.options import parse_options

_PROBES = 100
_RESETS_AT_ONCE = 20
_BURST_PERIODS_MAX = 6
_WARM_UP_SYNCS_PER_HPA = 3
"""The first sync bypasses the caches, and the second one starts the scale informer."""


@dataclass(frozen=True)
class Testbed:
    """A control plane with its applications and their metrics."""

    plane: ControlPlane
    apps: list[App]
    stub: MetricsStub
    period_s: float


@asynccontextmanager
async def start_control_plane(*, server_filters: bool) -> AsyncIterator[ControlPlane]:
    """Start a control plane that audits the controllers. `server_filters` sets the ShardedListAndWatch feature gate."""
    with tempfile.NamedTemporaryFile(buffering=0) as policy:
        policy.write(json.dumps(audit.POLICY).encode())
        async with ControlPlane.start(
            feature_gates={"ShardedListAndWatch": True} if server_filters else {},
            api_server_flags=[f"--audit-policy-file={policy.name}"],
            etcd_flags=[f"--quota-backend-bytes={8 * 2**30}"],
        ) as plane:
            await install_controller_rbac(plane.admin)
            yield plane


@asynccontextmanager
async def start_testbed(plane: ControlPlane, apps: list[App], period_s: float) -> AsyncIterator[Testbed]:
    """Populate a control plane with HPAs that target 50% CPU utilization, and serve their metrics."""
    serving = plane.files.authority.issue_server("metrics", [f"{SERVICE_NAME}.{SERVICE_NAMESPACE}.svc"])
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(serving.certificate, serving.key)
    stub = MetricsStub(apps, period_s)
    with closing(await asyncio.start_server(stub.handle, "127.0.0.1", 0, ssl=tls, backlog=1024)) as server:
        port = server.sockets[0].getsockname()[1]
        await register_metrics_apis(plane.admin, port, plane.files.authority, [(MetricsApi.RESOURCE, "v1beta1")])
        await create_apps(plane, apps, autoscalers.resource("cpu", averageUtilization=50))
        yield Testbed(plane, apps, stub, period_s)


async def measure(testbed: Testbed, case: Case, periods: int, *, burst: bool = False) -> Result:
    """Warm up a case and measure it for `periods` sync periods. The probes' load rises during the first period.

    With `burst`, the load of all HPAs rises at once afterwards.
    """
    plane = testbed.plane
    apps = testbed.apps
    stub = testbed.stub
    period_s = testbed.period_s
    probes = random.Random(0).sample(apps, min(_PROBES, len(apps) // 2))  # noqa: S311 - the same probes in every case
    # Noise rescales every target, and hides the reaction to a spike.
    is_noisy = stub.variation == "noisy"
    changed = list(apps if is_noisy else stub.spikes_s.keys() - probes)
    stub.spikes_s = {}
    for start in range(0, len(changed), _RESETS_AT_ONCE):
        await asyncio.gather(*(reset_replicas(plane.admin, app) for app in changed[start : start + _RESETS_AT_ONCE]))
    for app in probes:
        await reset_probe(plane.admin, app, f"{FAST_PERIODS * period_s:g}s" if case == FAST else None)
    position = plane.audit_log.position()

    async with AsyncExitStack() as stack:
        controllers = await start_controllers(plane, case, period_s, stack)
        processes = [plane.api_server, *(controller.process for controller in controllers)]
        before = await warm_up(apps, period_s, controllers)
        start_s = wall_s()
        cpu_before_s = list(map(read_cpu_s, processes))
        spikes_s = {app: start_s + period_s * number / len(probes) for number, app in enumerate(probes)}
        stub.spikes_s = {} if is_noisy else dict(spikes_s)
        await asyncio.sleep(periods * period_s)
        after = await asyncio.gather(*(controller.scrape() for controller in controllers))
        end_s = wall_s()
        server_cores, *cores = (
            (read_cpu_s(process) - cpu_s) / (end_s - start_s)
            for process, cpu_s in zip(processes, cpu_before_s, strict=True)
        )
        usages = [
            ProcessUsage(int(metrics.total("hpa_controller_hpas")), used, read_peak_memory_mib(controller.process))
            for controller, metrics, used in zip(controllers, after, cores, strict=True)
        ]
        burst_s = await _measure_burst(testbed, probes) if burst and case != FAST else math.nan

    def increase(series: str, **labels: str) -> float:
        return sum(
            new.total(series, **labels) - old.total(series, **labels) for old, new in zip(before, after, strict=True)
        )

    syncs = increase("horizontal_pod_autoscaler_controller_reconciliations_total", error="none")
    if not syncs:
        raise RuntimeError("no sync succeeded during the measurement")
    rank = 0.99 * increase("hpa_controller_sync_lag_seconds_count")
    bounds_s = [
        bound for bound in LAG_BUCKETS if increase("hpa_controller_sync_lag_seconds_bucket", le=str(bound)) >= rank
    ]
    requests = audit.parse_requests(plane.audit_log.entries(position))
    window = [request for request in requests if start_s <= request.time_s <= end_s]
    intervals_s = audit.find_intervals_s(requests, set(apps) - set(probes), start_s, end_s)
    reactions_s = audit.find_reactions_s(requests, spikes_s)
    is_deferring = case != BUILT_IN and len(apps) > parse_options().status_update_budget * period_s
    return Result(
        hpas=len(apps),
        period_s=period_s,
        processes=usages,
        server_cores=server_cores,
        syncs_per_s=syncs / (end_s - start_s),
        requests_per_sync=len(window) / syncs,
        reads_per_sync=sum(request.is_read for request in window) / syncs,
        audited_interval_s=math.nan if is_deferring else audit.percentile(intervals_s, 99),
        reported_interval_s=math.nan if case == BUILT_IN else (1 + SLEW) * period_s + min(bounds_s, default=math.inf),
        reaction_median_s=math.nan if is_noisy else audit.percentile(reactions_s, 50),
        reaction_p99_s=math.nan if is_noisy else audit.percentile(reactions_s, 99),
        status_writes_per_sync=sum(request.updated == "status" for request in window) / syncs,
        burst_s=burst_s,
    )


async def _measure_burst(testbed: Testbed, probes: list[App]) -> float:
    """Raise the load of all other HPAs at once. Return the time until the last of them is rescaled, or infinity."""
    log = testbed.plane.audit_log
    position = log.position()
    spikes_s = dict.fromkeys(set(testbed.apps) - set(probes), wall_s())
    testbed.stub.spikes_s |= spikes_s
    await asyncio.sleep(testbed.period_s)
    for _ in range(_BURST_PERIODS_MAX):
        await asyncio.sleep(testbed.period_s)  # Reading the log takes CPU time from the controller, so do it rarely.
        if math.isfinite(burst_s := max(audit.find_reactions_s(audit.parse_requests(log.entries(position)), spikes_s))):
            break
    return burst_s


async def warm_up(apps: list[App], period_s: float, controllers: list[Controller]) -> list[Metrics]:
    """Wait until every shard has finished its warm-up syncs. Return the last scrape of each process."""
    hpas = Counter(find_shard(app.namespace, len(controllers)) for app in apps)

    async def scrape_if_warm() -> list[Metrics]:
        scrapes = await asyncio.gather(*(controller.scrape() for controller in controllers))
        is_warm = all(scrape.syncs() >= _WARM_UP_SYNCS_PER_HPA * hpas[index] for index, scrape in enumerate(scrapes))
        return scrapes if is_warm else []

    return await wait_until(
        scrape_if_warm,
        "the warm-up",
        timeout_s=300,
        poll_s=period_s / 3,
        ignoring=(ApiError, *CONNECTION_ERRORS),
    )
