"""Bookmarks, expiry and other watch behavior beyond the contract tests."""

import asyncio
from collections.abc import AsyncIterator

import aiohttp
import pytest

from lab.apiserver import watch
from lab.apiserver.server import LabServer
from lab.cluster import Cluster
from tests.integration.lab.apiserver.client import TIMEOUT_S, Client
from tests.support.lab.objects import CONFIG_MAP_PATH, DEPLOYMENT_PATH, HPA_PATH, POD_PATH, config_map, deployment, pod


@pytest.fixture
async def tuned_server(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[tuple[LabServer, Client]]:
    """A server with frequent bookmarks and a short history."""
    monkeypatch.setattr(watch, "BOOKMARK_INTERVAL_S", 0.02)
    async with (
        LabServer(Cluster(history_limit=5)) as server,
        aiohttp.ClientSession() as session,
    ):
        yield server, Client(server.url, session)


def _overflow_history(server: LabServer) -> None:
    for index in range(6):
        server.cluster.create("configmaps", config_map(f"late-{index}"))


async def test_bookmarks_carry_latest_revision(
    tuned_server: tuple[LabServer, Client],
) -> None:
    server, client = tuned_server
    async with client.watch(HPA_PATH, allowWatchBookmarks="true") as events:
        first = await events.next()
        server.cluster.create("configmaps", config_map("elsewhere"))
        second = await events.next()
        while second["object"]["metadata"]["resourceVersion"] == first["object"]["metadata"]["resourceVersion"]:
            second = await events.next()
    assert {first["type"], second["type"]} == {"BOOKMARK"}
    assert int(second["object"]["metadata"]["resourceVersion"]) == server.cluster.revision
    assert second["object"]["kind"] == "HorizontalPodAutoscaler"


async def test_bookmarks_are_opt_in(tuned_server: tuple[LabServer, Client]) -> None:
    _, client = tuned_server
    async with client.watch(HPA_PATH, timeoutSeconds=1) as events:
        assert await events.next() is None


async def test_expired_version_ends_watch_with_410(tuned_server: tuple[LabServer, Client]) -> None:
    server, client = tuned_server
    _overflow_history(server)
    async with client.watch(CONFIG_MAP_PATH, resourceVersion="2") as events:
        event = await events.next()
        assert await events.next() is None
    assert (event["type"], event["object"]["code"], event["object"]["reason"]) == ("ERROR", 410, "Expired")


async def test_continue_token_expires(tuned_server: tuple[LabServer, Client]) -> None:
    lab, client = tuned_server
    for index in range(5):
        lab.cluster.create("configmaps", config_map(f"item-{index}"))
    first = await client.get(CONFIG_MAP_PATH, limit=2)
    _overflow_history(lab)
    response = await client.request(
        "GET", CONFIG_MAP_PATH, parameters={"limit": 2, "continue": first["metadata"]["continue"]}
    )
    assert (response.status, response.body["reason"]) == (410, "Expired")


@pytest.mark.parametrize("token", ["x", "e30", "bm9qc29u", "eyJydiI6IngiLCJzdGFydCI6MX0"])
async def test_malformed_continue_token_is_bad_request(client: Client, token: str) -> None:
    response = await client.request("GET", CONFIG_MAP_PATH, parameters={"continue": token})
    assert (response.status, response.body["reason"]) == (400, "BadRequest")


async def test_lagging_watch_ends_with_410(tuned_server: tuple[LabServer, Client]) -> None:
    lab, client = tuned_server
    lab.cluster.create("configmaps", config_map("a"))
    async with client.watch(CONFIG_MAP_PATH) as events:
        await events.next()
        # The first change is dropped before the watch has a chance to read it.
        _overflow_history(lab)
        event = await events.next()
    assert (event["type"], event["object"]["code"]) == ("ERROR", 410)


async def test_watch_parameter_is_ignored_for_single_object(client: Client) -> None:
    await client.request("POST", DEPLOYMENT_PATH, deployment())
    for path, kind in ((DEPLOYMENT_PATH + "/web", "Deployment"), (DEPLOYMENT_PATH + "/web/scale", "Scale")):
        assert (await client.get(path, watch=1))["kind"] == kind


async def test_watch_filters_by_namespace(lab: LabServer, client: Client) -> None:
    lab.cluster.create("namespaces", {"metadata": {"name": "other"}})
    async with client.watch("/api/v1/pods") as everywhere, client.watch(POD_PATH) as here:
        lab.cluster.create("pods", pod("a", "other"))
        lab.cluster.create("pods", pod("b"))
        assert [event["object"]["metadata"]["name"] for event in await everywhere.take(2)] == ["a", "b"]
        assert (await here.next())["object"]["metadata"]["name"] == "b"


async def test_watch_from_future_revision_waits(lab: LabServer, client: Client) -> None:
    future = lab.cluster.revision + 2
    async with client.watch(CONFIG_MAP_PATH, resourceVersion=future) as events:
        for name in ("one", "two", "three"):
            lab.cluster.create("configmaps", config_map(name))
        assert (await events.next())["object"]["metadata"]["name"] == "three"


async def test_disconnected_watch_is_unsubscribed(lab: LabServer, client: Client) -> None:
    history = lab.cluster.backend.store.get_history(lab.cluster.registry.get("configmaps"))
    async with client.watch(CONFIG_MAP_PATH) as events:
        lab.cluster.create("configmaps", config_map("a"))
        await events.next()
        assert len(history._listeners) == 1
    async with asyncio.timeout(TIMEOUT_S):
        while history._listeners:  # noqa: ASYNC110 - the server notices when the connection closes
            await asyncio.sleep(0.01)
