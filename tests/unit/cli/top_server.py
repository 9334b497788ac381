"""A listener that answers `top`, and the HPAs that it knows."""

import json
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from controller.algorithm.record import BlockReason, SyncRecord
from controller.algorithm.result import Written
from controller.api.objects import HorizontalPodAutoscaler
from controller.metrics.options import FAMILIES
from controller.server.listener import Listener
from controller.server.routes.explain import Election, Standing
from controller.server.routes.top import PATH, Top, top_route
from controller.util.clock import SystemClock
from tests.support.builders import DEFAULTS, cpu, history, hpa, now, observation, scale, usage
from tests.unit.algorithm.syncs import sync


def watched(
    namespace: str, name: str, labels: dict[str, str] | None = None, problem: str | None = None
) -> HorizontalPodAutoscaler:
    metadata = json.dumps({"name": name, "labels": labels or {}}).encode()
    asked = hpa(cpu(60), namespace=namespace, name=name)
    return HorizontalPodAutoscaler(
        namespace, name, "uid", "1", asked.spec, observation(scale(1)).status, metadata, problem
    )


def synced(
    one: HorizontalPodAutoscaler, replicas: int, used_milli: int, withheld: BlockReason | None = None
) -> SyncRecord:
    seen = observation(scale(replicas), usage(*[used_milli] * replicas), overlapping=(one.key,))
    came = sync(hpa(cpu(60), namespace=one.namespace, name=one.name), seen, history((replicas, -15)))
    write = Written() if came.decision.rescales and withheld is None else None
    return SyncRecord(
        one, seen, history((replicas, -15)), now(), came.decision, write, came.conclusion, now(), withheld
    )


WEB, API = watched("shop", "web", {"team": "front"}), watched("shop", "api", {"team": "back"})
MAIL, BROKEN = (
    watched("mail", "queue", {"team": "back"}),
    watched("shop", "broken", problem="spec.maxReplicas is missing"),
)


def topped() -> Top:
    """One of two HPAs has been scaled, the other left alone."""
    top = Top()
    top(synced(WEB, 3, 900))
    top(synced(API, 4, 590, BlockReason("shadow", "it runs with --shadow")))
    return top


@asynccontextmanager
async def listening(
    top: Top,
    autoscalers: Sequence[HorizontalPodAutoscaler],
    port: int = 0,
    twins: Sequence[str] = (),
    election: Election | None = None,
) -> AsyncIterator[Listener]:
    """What a controller that watches these HPAs tells of them."""
    standing = Standing(lambda _: None, election)
    route = top_route(top, autoscalers, standing, SystemClock(), DEFAULTS.gates, FAMILIES, 15.0, lambda: twins)
    listener = Listener(f"127.0.0.1:{port}", {PATH: route})
    await listener.start()
    try:
        yield listener
    finally:
        await listener.stop()
