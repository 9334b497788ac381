"""`/top`: one row per HPA, summarizing its last sync."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from http import HTTPStatus
from typing import Final

import msgspec
from aiohttp import web
from aiohttp.typedefs import Handler
from msgspec.structs import replace

from controller.api import selectors
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.spec import Settings
from controller.manager.options import Options
from controller.server.responses import error_response, json_response
from controller.tools.guards import describe_failing_target
from controller.tools.introspection.observers.sync_log import CompressedSync, SyncLog
from controller.tools.introspection.routes.common import Availability
from controller.tools.summary import HpaState, SummaryStore, TopResponse, build_rows
from controller.util.clock import Clock
from controller.util.version import __version__

_PROBED_MAX: Final = 20
_PROBE_TIMEOUT_S: Final = 2.0

_Entry = tuple[HorizontalPodAutoscaler, HpaState | None]


class _Metadata(msgspec.Struct):
    labels: dict[str, str] | None = None


def build_top_route(
    top: SummaryStore,
    autoscalers: Iterable[HorizontalPodAutoscaler],
    availability: Availability,
    clock: Clock,
    get_settings: Callable[[], Settings],
    options: Options,
    get_duplicates: Callable[[], Collection[str]],
    *,
    sync_log: SyncLog,
) -> Handler:
    """Build the handler. `?namespace=` and `?labelSelector=` filter the rows, which are sorted by namespace and name.

    `get_duplicates` returns the keys of HPAs that a second installation also scales. Rows are built in a thread, one
    request at a time.
    """
    lock = asyncio.Lock()

    async def handle(request: web.Request) -> web.StreamResponse:
        namespace = request.query.get("namespace", "")
        expression = request.query.get("labelSelector", "")
        try:
            selector = selectors.parse(expression) if expression else None
        except selectors.SelectorError as error:
            return error_response(400, f"invalid labelSelector: {error}")
        unwatched = availability.check_namespace(namespace)
        if unwatched and namespace:
            return error_response(HTTPStatus.MISDIRECTED_REQUEST, unwatched)
        notes = (unwatched,) if unwatched else ()
        # Caches are not thread-safe, so take a snapshot on the event loop.
        snapshot = [(hpa, top.get(hpa.key)) for hpa in autoscalers if namespace in ("", hpa.namespace)]
        now_ns = clock.now().wall_ns
        duplicates = frozenset(get_duplicates())
        problem = availability.check_leader()
        snapshot = await _name_failing_targets(snapshot, sync_log)

        def render() -> bytes:
            rows = build_rows(filter_by_labels(snapshot, selector), now_ns, options.sync_period_s, duplicates)
            return msgspec.json.encode(
                TopResponse(
                    tuple(rows),
                    __version__,
                    problem,
                    get_settings().gates,
                    options.sources.from_apis,
                    notes,
                    now_ns,
                    has_shadow_flag=options.shadow,
                    serves_metrics_apis=bool(options.served_families),
                )
            )

        async with lock:
            return json_response(await asyncio.to_thread(render))

    return handle


async def _name_failing_targets(snapshot: list[_Entry], sync_log: SyncLog) -> list[_Entry]:
    """Give the first few HPAs with a closed guard the cause that `explain` finds, if Prometheus responds in time."""
    guarded = [hpa.key for hpa, state in snapshot if state is not None and state.limited_by == "guard"]
    if not guarded:
        return snapshot
    causes = {}

    async def probe(sync: CompressedSync) -> None:
        inputs = (await sync_log.add_evidence(sync)).decode().inputs
        causes[inputs.autoscaler.key] = describe_failing_target(inputs.observation.readings)

    with suppress(TimeoutError):
        async with asyncio.timeout(_PROBE_TIMEOUT_S):
            await asyncio.gather(*map(probe, sync_log.get_latest(set(guarded[:_PROBED_MAX]))))

    return [
        (hpa, replace(state, cause=causes[hpa.key]) if state and causes.get(hpa.key) else state)
        for hpa, state in snapshot
    ]


def filter_by_labels(snapshot: Iterable[_Entry], selector: selectors.Selector | None) -> list[_Entry]:
    """Keep the HPAs whose labels match `selector`, or all of them if it is None."""
    return [(hpa, summary) for hpa, summary in snapshot if selector is None or selector.matches(_decode_labels(hpa))]


def _decode_labels(hpa: HorizontalPodAutoscaler) -> Mapping[str, str]:
    return msgspec.json.decode(hpa.metadata, type=_Metadata).labels or {}
