"""`/top`: one row per HPA, summarizing its last sync."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping
from http import HTTPStatus

import msgspec
from aiohttp import web
from aiohttp.typedefs import Handler

from controller.api import selectors
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.spec import Settings
from controller.manager.options import Options
from controller.server.responses import error_response, json_response
from controller.tools.introspection.observers.summaries import SummaryStore
from controller.tools.introspection.routes.common import Availability
from controller.tools.summary import HpaState, TopResponse, build_rows
from controller.util.clock import Clock
from controller.util.version import __version__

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

        def render() -> bytes:
            rows = build_rows(
                filter_by_labels(snapshot, selector), now_ns, options.sync_period_s, duplicates, top.describe_unsynced
            )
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


def filter_by_labels(snapshot: Iterable[_Entry], selector: selectors.Selector | None) -> list[_Entry]:
    """Keep the HPAs whose labels match `selector`, or all of them if it is None."""
    return [(hpa, summary) for hpa, summary in snapshot if selector is None or selector.matches(_decode_labels(hpa))]


def _decode_labels(hpa: HorizontalPodAutoscaler) -> Mapping[str, str]:
    return msgspec.json.decode(hpa.metadata, type=_Metadata).labels or {}
