import asyncio
import random

import aiohttp
import pytest

from lab.apiserver.faults import (
    Delay,
    Disconnect,
    Drop,
    Duplicate,
    Expire,
    FaultInjector,
    FaultTarget,
    Garbage,
    Reject,
    Reorder,
    Silence,
)
from lab.apiserver.routes import parse_route
from lab.apiserver.server import LabServer
from tests.integration.lab.apiserver.client import Client
from tests.support.lab.objects import CONFIG_MAP_PATH, DEPLOYMENT_PATH, HPA_PATH, HPAS, config_map, deployment, hpa


@pytest.mark.parametrize(("code", "reason"), [(409, "Conflict"), (429, "TooManyRequests")])
async def test_rejected_request_is_not_executed(lab: LabServer, client: Client, code: int, reason: str) -> None:
    injection = lab.faults.inject(Reject(code, retry_after_s=7))
    response = await client.request("POST", HPA_PATH, hpa())
    assert (response.status, response.body["reason"], response.headers["Retry-After"]) == (code, reason, "7")
    assert lab.cluster.peek(HPAS, "web") is None
    lab.faults.remove(injection)
    assert (await client.request("POST", HPA_PATH, hpa())).status == 201


async def test_dropped_request_is_not_executed(lab: LabServer, client: Client) -> None:
    injection = lab.faults.inject(Drop(), FaultTarget(verb="create"))
    with pytest.raises(aiohttp.ClientError):
        await client.request("POST", HPA_PATH, hpa())
    assert lab.cluster.peek(HPAS, "web") is None
    lab.faults.remove(injection)
    assert (await client.request("POST", HPA_PATH, hpa())).status == 201


async def test_garbage_response_is_not_json(lab: LabServer, client: Client) -> None:
    lab.faults.inject(Garbage())
    async with client.session.get(lab.url + HPA_PATH) as response:
        assert (response.status, (await response.read())[:6]) == (200, b"<html>")


async def test_delay_does_not_block_other_requests(lab: LabServer, client: Client) -> None:
    lab.faults.inject(Delay(60), FaultTarget(path_prefix=HPA_PATH + "/slow"))
    slow = asyncio.create_task(client.request("GET", HPA_PATH + "/slow"))
    assert (await client.request("GET", HPA_PATH + "/fast")).status == 404
    assert not slow.done()
    slow.cancel()
    await asyncio.gather(slow, return_exceptions=True)


async def test_delay_combines_with_other_faults(lab: LabServer, client: Client) -> None:
    lab.faults.inject(Delay(0.01))
    lab.faults.inject(Reject(503))
    assert (await client.request("GET", HPA_PATH)).status == 503


async def test_silenced_watch_stays_open(lab: LabServer, client: Client) -> None:
    async with client.watch(CONFIG_MAP_PATH) as half_open:
        lab.cluster.create("configmaps", config_map("a"))
        await half_open.next()
        injection = lab.faults.inject(Silence())
        lab.cluster.create("configmaps", config_map("b"))
        reading = asyncio.create_task(half_open.raw())
        await client.get(CONFIG_MAP_PATH)  # The watch sees the fault during this request.
        lab.faults.remove(injection)
        async with client.watch(CONFIG_MAP_PATH) as healthy:
            assert [event["type"] for event in await healthy.take(2)] == ["ADDED", "ADDED"]
        assert not reading.done()
        reading.cancel()
        await asyncio.gather(reading, return_exceptions=True)


async def test_duplicate_repeats_events(lab: LabServer, client: Client) -> None:
    lab.faults.inject(Duplicate(), FaultTarget(resource="configmaps"))
    async with client.watch(CONFIG_MAP_PATH) as events:
        lab.cluster.create("configmaps", config_map("a"))
        first, second = await events.take(2)
    assert first == second


async def test_reorder_swaps_pairs_and_buffers_unpaired_event(lab: LabServer, client: Client) -> None:
    lab.faults.inject(Reorder())
    async with client.watch(CONFIG_MAP_PATH) as events:
        for name in ("a", "b", "c"):
            lab.cluster.create("configmaps", config_map(name))
        await events.take(2)
        lab.cluster.create("configmaps", config_map("d"))
        names = [event["object"]["metadata"]["name"] for event in await events.take(2)]
    assert names == ["d", "c"]


async def test_expire_ends_open_watch(lab: LabServer, client: Client) -> None:
    async with client.watch(CONFIG_MAP_PATH) as events:
        lab.faults.inject(Expire())
        event = await events.next()
        assert await events.next() is None
    assert (event["type"], event["object"]["code"]) == ("ERROR", 410)


async def test_disconnect_resets_open_watch(lab: LabServer, client: Client) -> None:
    async with client.watch(CONFIG_MAP_PATH) as events:
        lab.faults.inject(Disconnect())
        with pytest.raises(aiohttp.ClientError):
            await events.next()


async def test_fault_affects_only_its_target(lab: LabServer, client: Client) -> None:
    lab.cluster.create("deployments.apps", deployment())
    lab.faults.inject(Reject(500), FaultTarget(verb="update", resource="deployments.apps", subresource="scale"))
    scale = await client.get(DEPLOYMENT_PATH + "/web/scale")
    assert (await client.request("PUT", DEPLOYMENT_PATH + "/web/scale", scale)).status == 500
    assert (await client.request("PUT", DEPLOYMENT_PATH + "/web", deployment())).status == 200


@pytest.mark.parametrize(
    ("target", "hit"),
    [
        (FaultTarget(), True),
        (FaultTarget(verb="list"), True),
        (FaultTarget(verb="get"), False),
        (FaultTarget(resource="pods"), True),
        (FaultTarget(resource="events"), False),
        (FaultTarget(subresource="status"), False),
        (FaultTarget(path_prefix="/api/v1"), True),
        (FaultTarget(path_prefix="/apis"), False),
    ],
)
def test_target_matching(target: FaultTarget, hit: bool) -> None:  # noqa: FBT001 - a table
    assert target.matches(parse_route("GET", "/api/v1/namespaces/default/pods", {})) is hit


async def test_fault_can_target_discovery(lab: LabServer, client: Client) -> None:
    lab.faults.inject(Reject(503), FaultTarget(path_prefix="/apis/custom.metrics.k8s.io"))
    assert (await client.request("GET", "/apis/custom.metrics.k8s.io/v1beta1")).status == 503
    assert (await client.request("GET", "/apis/apps/v1")).status == 200


def test_probability_is_reproducible() -> None:
    def hits() -> list[int]:
        faults = FaultInjector(random.Random(1))  # noqa: S311  # seeded for reproducibility
        faults.inject(Reject(500), probability=0.3)
        route = parse_route("GET", "/api/v1/pods", {})
        return [len(faults.match_request(route)) for _ in range(200)]

    assert hits() == hits()
    assert 30 < sum(hits()) < 90
