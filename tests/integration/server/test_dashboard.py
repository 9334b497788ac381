"""The dashboard's routes and data sources. The browser tests are in tests/e2e/dashboard."""

import asyncio
import html
import re
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager, nullcontext
from functools import partial
from pathlib import Path
from typing import cast

import aiohttp
import pytest
from msgspec.structs import replace

from controller.api.observed import ReadFailure
from controller.server.auth import protect_routes
from controller.tools.addon import Introspection
from controller.tools.client.client import ShardedClient, connect_cluster, connect_controller
from controller.tools.client.dashboard import RemoteSource
from controller.tools.client.options import ControllerLocation
from controller.tools.dashboard.figures import find_events
from controller.tools.dashboard.model import DataSource, DetailQuery, HpaNotFoundError, OverviewQuery, UnavailableError
from controller.tools.dashboard.routes import build_dashboard_routes
from controller.tools.summary import Point
from tests.integration.cli.fakes import FakeCluster
from tests.support.builders import observation, scale, usage
from tests.support.control_loop.stub_cluster import StubCluster
from tests.support.dashboard import CPU, MARKUP, build_markup_source, build_source, rising_and_falling, run_syncs
from tests.support.introspection import listen

FLEET = {"bank/api": 3, "bank/web": 5, "shop/api": 4, "shop/broken": 2, "shop/web": 1}
"""Replicas by HPA."""


def load_fleet(prefix: str = "") -> DataSource:
    syncs = []
    for key, replicas in FLEET.items():
        if key.startswith(prefix):
            namespace, name = key.split("/")
            spec = replace(CPU.spec, target=replace(CPU.spec.target, name=name))
            reading = ReadFailure("it is down") if name == "broken" else usage(*[500] * replicas)
            syncs += run_syncs(
                replace(CPU, namespace=namespace, name=name, spec=spec), [observation(scale(replicas), reading)]
            )
    return build_source(syncs)


@asynccontextmanager
async def serve(source: DataSource) -> AsyncIterator[aiohttp.ClientSession]:
    async with (
        listen(build_dashboard_routes(source)) as port,
        aiohttp.ClientSession(f"http://127.0.0.1:{port}") as http,
    ):
        yield http


@pytest.mark.parametrize(
    ("query", "keys"),
    [
        ("limit=2", ["shop/broken", "bank/api"]),
        ("q=WEB", ["bank/web", "shop/web"]),
        ("namespace=bank&sort=name&order=reverse", ["bank/web", "bank/api"]),
        ("health=problem", ["shop/broken"]),
        ("sort=replicas&offset=1&limit=2", ["shop/api", "bank/api"]),
        ("namespace=ban", []),
    ],
)
async def test_overview_filters_sorts_and_pages(query: str, keys: list[str]) -> None:
    async with serve(load_fleet()) as http, http.get(f"/?{query}", raise_for_status=True) as response:
        page = await response.text()
    assert re.findall('id="hpa-(.*?)"', page) == keys
    assert ("it is down" in page) == ("shop/broken" in keys or "offset" in query)


@pytest.mark.parametrize(
    ("path", "status", "text"),
    [
        ("/?sort=size", 400, "size"),
        ("/api/hpas?offset=-1", 400, "offset"),
        ("/hpa/shop/nope", 404, "shop/nope not found"),
        ("/hpa/shop/web?at=1000000000000", 200, "has no decision at 2001-"),
        ("/hpa/shop/web?at=1402", 200, "is not a time such as 14:02"),
        ("/hpa/shop/web?at=noon", 200, "is not a time such as 14:02"),
        ("/hpa/shop/web?at=2999-01-01 10:00&tz=../x", 200, "is in the future"),
        ("/static/..%2Froutes.py", 404, "not found"),
    ],
)
async def test_bad_url_is_explained(path: str, status: int, text: str) -> None:
    async with serve(load_fleet()) as http, http.get(path) as response:
        assert response.status == status
        assert text in await response.text()


@pytest.mark.parametrize("path", ["/", "/hpa/default/web", f"/?q={MARKUP}&namespace={MARKUP}"])
async def test_markup_is_escaped(path: str) -> None:
    source = build_markup_source()
    async with serve(source) as http, http.get(path) as response:
        page = await response.text()
    assert MARKUP in html.unescape(page)
    assert "<img src=/injected" not in page


async def test_each_point_is_explained_by_its_own_sync() -> None:
    source = build_source(rising_and_falling())
    points = (await source.get_detail(CPU.key, DetailQuery())).points
    assert [point.desired for point in points] == [2, 3, 4, 4, 4, 4, 4, 2]
    detail = await source.get_detail(CPU.key, DetailQuery(str(points[1].at_ms), minutes=1))
    assert detail.explanation is not None
    assert detail.explanation.summary.startswith("Scaled from 2 to 3")
    assert (detail.previous_ms, detail.next_ms, detail.points) == (points[0].at_ms, points[2].at_ms, points[:4])


@pytest.mark.parametrize("at", ["17:30", "17:30:15", "2026-01-31 17:30", "12:00:15Z", "1769860815"])
async def test_time_is_read_and_shown_in_browser_zone(at: str) -> None:
    cookie = {"Cookie": "hpa-controller-tz=Asia%2FKolkata"}
    async with (
        serve(build_source(rising_and_falling()[:2])) as http,
        http.get(f"/hpa/{CPU.key}", params={"at": at}, headers=cookie) as response,
    ):
        page = await response.text()
    assert "Decision at 17:30:15" in page
    assert "Saturday, 2026-01-31 (IST)" in page
    assert "<b>Scaled from 2 to 3 replicas</b>: average CPU is" in page
    assert re.findall('"name":"(Min|Max)"', page) == ["Min", "Max"]
    assert not re.search(r"\d\d:\d\dZ", page.replace(at, ""))


def test_events_mark_only_changes() -> None:
    steady = Point(0, 2, 2, 2, None, None, (), None, ("a",), "")
    points = [
        steady,
        replace(steady, at_ms=1, revisions=("a", "b"), error="down"),
        replace(steady, at_ms=2, revisions=("b",), error="down", desired=3),
        replace(steady, at_ms=3, revisions=("b",), current=3, scaled_to=1),
    ]
    assert [(event.at_ms, event.text) for event in find_events(points)] == [
        (1, "Rollout started"),
        (1, "Failed: down"),
        (2, "Scaled externally from 2 to 3"),
        (3, "Scaled from 3 to 1"),
    ]


async def test_controller_is_read_only_and_validates_host(monkeypatch: pytest.MonkeyPatch) -> None:
    async with StubCluster(monkeypatch).run_controller("--introspection-bind-address=127.0.0.1:0") as manager:
        async with asyncio.timeout(60):
            await manager.informers.wait_for_cache_sync()
        async with aiohttp.ClientSession(f"http://{manager.server.introspection.address}") as http:
            async with http.get("/") as response:
                assert "No HPAs yet" in await response.text()
                assert "script-src 'self';" in response.headers["Content-Security-Policy"]
            async with http.post("/") as response:
                assert response.status == 405
            for host, status in {"localhost:1": 200, "[::1]:1": 200, "localhost.evil.test": 403, "a:b": 403}.items():
                for path in ("/", "/api/hpas", "/top"):
                    async with http.get(path, headers={"Host": host}) as response:
                        assert response.status == status, (host, path)


@pytest.mark.looptime
async def test_slow_evidence_does_not_delay_overview(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run_inline(function: Callable[..., object], *args: object) -> object:
        return function(*args)

    monkeypatch.setattr(asyncio, "to_thread", run_inline)  # Virtual time would advance while a thread runs.
    cluster = StubCluster(monkeypatch)
    cluster.add("web")
    async with cluster.run_controller() as manager:

        async def is_pending() -> bool:
            async with asyncio.timeout(1.5):
                overview = await cast("Introspection", manager.addon).dashboard.get_overview(OverviewQuery())
            assert [row.key for row in overview.rows] == ["shop/web"]
            return any("findings may be missing" in note for note in overview.controllers[0].notes)

        await asyncio.sleep(20)
        cluster.list_delay_s = 3
        assert await is_pending()
        assert await is_pending()
        await asyncio.sleep(40)
        assert not await is_pending()  # The earlier evidence is shown during the refresh.
        await asyncio.sleep(120)
        assert await is_pending()  # The evidence from the last visit is too old.


async def test_remote_source_uses_port_forward(tmp_path: Path) -> None:
    local = load_fleet()
    cluster = FakeCluster(tmp_path)
    async with cluster.serve(), listen(protect_routes(build_dashboard_routes(local))) as port:
        remote = RemoteSource(partial(connect_controller, ControllerLocation(kubeconfig=cluster.flag().split("=")[1])))
        with pytest.raises(UnavailableError):
            await remote.get_overview(OverviewQuery())
        cluster.ports[8082] = port
        assert await remote.get_overview(OverviewQuery()) == await local.get_overview(OverviewQuery())
        assert await remote.get_detail("shop/web", DetailQuery()) == await local.get_detail("shop/web", DetailQuery())
        with pytest.raises(HpaNotFoundError):
            await remote.get_detail("shop/nope", DetailQuery())


async def test_shards_are_merged_and_missing_shard_is_reported(tmp_path: Path) -> None:
    cluster = FakeCluster(tmp_path)
    async with cluster.serve(), AsyncExitStack() as stack:
        enter = stack.enter_async_context
        connection, _ = await enter(connect_cluster(ControllerLocation(kubeconfig=cluster.flag().split("=")[1])))
        ports = [await enter(listen(build_dashboard_routes(load_fleet(name)))) for name in ("bank", "shop")]
        shards = [await enter(connect_controller(ControllerLocation(f"127.0.0.1:{port}"))) for port in (*ports, 1)]
        remote = RemoteSource(lambda: nullcontext(ShardedClient(connection, shards)))
        for query in (OverviewQuery(sort="replicas", offset=1, limit=2), OverviewQuery(order="reverse", limit=3)):
            merged = await remote.get_overview(query)
            whole = await load_fleet().get_overview(query)
            assert replace(merged, controllers=whole.controllers) == whole
            assert "some HPAs are missing" in merged.controllers[-1].notes[0]


async def test_readers_in_different_zones_do_not_share_an_explanation() -> None:
    async with serve(build_source(rising_and_falling()[:-1])) as http:
        for zone, hour in (("Asia/Tokyo", 21), ("Europe/Berlin", 13)):
            async with http.get(f"/hpa/{CPU.key}", params={"tz": zone}) as response:
                assert f"expires at {hour}:" in await response.text()
