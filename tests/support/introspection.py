"""The real introspection routes, serving syncs that a test supplies."""

import json
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager

from aiohttp import web

from controller.algorithm.decision import conclude, decide
from controller.algorithm.record import BlockReason, SyncRecord
from controller.algorithm.result import Written
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.status import Status
from controller.server.listener import HttpListener
from controller.tools import shadow
from controller.tools.explain import response
from controller.tools.introspection.observers.shadow import ShadowComparator
from controller.tools.introspection.observers.summaries import SummaryStore
from controller.tools.introspection.observers.sync_log import SyncLog
from controller.tools.introspection.routes.common import Availability
from controller.tools.introspection.routes.explain import build_explain_route
from controller.tools.introspection.routes.shadow import build_shadow_route
from controller.tools.introspection.routes.top import build_top_route
from controller.tools.summary import PATH as TOP_PATH
from controller.util.clock import SystemClock
from tests.support.builders import DEFAULTS, cpu, history, hpa, now, observation, scale, usage
from tests.support.control_loop.stub_cluster import parse_options

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


def make_hpa(key: str = "shop/web", problem: str | None = None, **labels: str) -> HorizontalPodAutoscaler:
    """Build an HPA that targets 60% CPU. `problem` is its decoding error."""
    namespace, name = key.split("/")
    metadata = json.dumps({"name": name, "labels": labels}).encode()
    return HorizontalPodAutoscaler(namespace, name, "uid", "1", hpa(cpu(60)).spec, Status(), metadata, problem)


def make_sync(
    usage_milli: int = 600, at_s: float = 0, key: str = "shop/web", blocked: BlockReason | None = None
) -> SyncRecord:
    """Sync an HPA whose three pods each request one core and use `usage_milli`."""
    cached = make_hpa(key)
    past = history((3, -15))
    at = now(at_s)
    autoscaler = hpa(cpu(60), namespace=cached.namespace, name=cached.name)
    observed = observation(scale(3), usage(*[usage_milli] * 3), overlapping=(key,))
    decision = decide(autoscaler, observed, past, at)
    write = Written() if decision.rescales and blocked is None else None
    result = conclude(autoscaler, observed.status, decision, write, at)
    return SyncRecord(cached, observed, past, at, decision, write, result, at, blocked)


class FakeController:
    """The state behind the routes. It starts as the leader, with one steady sync of `shop/web`.

    It also stands in for the leader elector (`leading`, `holder`) and the foreign writer detector (`yielded`,
    `duplicates`).
    """

    def __init__(self) -> None:
        self.leading = True
        self.is_released = False
        self.holder = "self_1"
        self.yielded: dict[str, str] = {}
        self.duplicates: set[str] = set()
        self.hpas = {"shop/web": make_hpa()}
        self.sync_log = SyncLog()
        self.top = SummaryStore()
        self.shadow = ShadowComparator(period_s=15.0)
        self.state = Availability(self.hpas.get, self, "self_1")
        self.observe(make_sync())

    def observe(self, sync: SyncRecord) -> None:
        """Pass a sync to the observers."""
        self.sync_log(sync)
        self.top(sync)

    def routes(self) -> dict[str, Handler]:
        """Return the `/explain`, `/top` and `/shadow` handlers by path."""
        return {
            response.PATH: build_explain_route(self.sync_log, self.state, now),
            TOP_PATH: build_top_route(
                self.top,
                self.hpas.values(),
                self.state,
                SystemClock(),
                lambda: DEFAULTS,
                parse_options(),
                lambda: self.duplicates,
            ),
            shadow.PATH: build_shadow_route(self.shadow, self, self.hpas.values()),
        }


def respond(body: bytes, status: int = 200) -> Handler:
    """Build a handler with a fixed response."""

    async def handle(_: web.Request) -> web.StreamResponse:
        return web.Response(status=status, body=body)

    return handle


@asynccontextmanager
async def listen(routes: Mapping[str, Handler], write_timeout_s: float = 60.0) -> AsyncIterator[int]:
    """Serve routes on loopback and yield the port."""
    listener = HttpListener("127.0.0.1:0", routes, write_timeout_s=write_timeout_s)
    await listener.start()
    try:
        yield listener.port
    finally:
        await listener.stop()
