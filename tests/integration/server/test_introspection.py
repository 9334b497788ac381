"""The `/explain` and `/top` routes."""

from typing import Any

import aiohttp
import pytest
from msgspec.structs import replace

from controller.tools.explain.response import PATH as EXPLAIN
from controller.tools.introspection.routes.explain import build_explain_route
from tests.support.builders import now
from tests.support.introspection import FakeController, Handler, listen, make_hpa, make_sync

DEADLINE_S = 120


async def get(routes: dict[str, Handler], path: str) -> tuple[int, Any]:
    async with listen(routes) as port, aiohttp.ClientSession() as http:
        response = await http.get(f"http://127.0.0.1:{port}{path}")
        return response.status, await response.json()


@pytest.mark.parametrize(
    ("path", "status", "fragment"),
    [
        *((f"/explain/shop/web?last={last}", 400, "1 to 100") for last in (0, 101, "all")),
        ("/explain/shop/gone", 404, "shop/gone"),
        ("/explain/shop/new", 503, "sync"),
        ("/explain/shop/broken", 404, "bad spec"),
        ("/top?labelSelector=a%20b", 400, "labelSelector"),
    ],
)
async def test_error_response(path: str, status: int, fragment: str) -> None:
    controller = FakeController()
    controller.hpas |= {"shop/new": make_hpa("shop/new"), "shop/broken": make_hpa("shop/broken", "bad spec")}
    code, body = await get(controller.routes(), path)
    assert code == status
    assert fragment in body["error"]


@pytest.mark.parametrize(("holder", "fragment"), [("other_1", "other_1"), ("self_1", "renew"), ("", "lead")])
async def test_non_leader_marks_response_partial(holder: str, fragment: str) -> None:
    controller = FakeController()
    controller.leading = False
    controller.holder = holder
    _, body = await get(controller.routes(), "/explain/shop/web")
    assert fragment in body["partial"]


async def test_explain_is_partial_if_hpa_became_undecodable() -> None:
    controller = FakeController()
    controller.hpas["shop/web"] = make_hpa(problem="bad spec")
    _, body = await get(controller.routes(), "/explain/shop/web")
    assert "bad spec" in body["partial"]


async def test_explain_limits_search_detail_and_size() -> None:
    controller = FakeController()
    controller.observe(make_sync(1600, 15))
    _, body = await get(controller.routes(), "/explain/shop/web?last=2&detail=words")
    assert [sync["explained"]["alternativesComplete"] for sync in body["syncs"]] == [False, True]
    assert not any(sync["observation"] for sync in body["syncs"])
    assert "partial" not in body
    route = build_explain_route(controller.sync_log, controller.state, now, bytes_max=1)
    _, body = await get({EXPLAIN: route}, "/explain/shop/web?last=2")
    assert [sync["desired"] for sync in body["syncs"]] == [6]
    assert body["partial"]


@pytest.mark.parametrize(("uid", "gap_s"), [("uid", 18.5), ("recreated", 0), (None, 0)])
def test_top_forgets_deleted_and_recreated_hpas(uid: str | None, gap_s: float) -> None:
    top = FakeController().top
    top.on_change(make_hpa(), replace(make_hpa(), uid=uid) if uid else None)
    top(make_sync(at_s=18.5))
    summary = top.get("shop/web")
    assert summary is not None
    assert summary.gap_s == gap_s
