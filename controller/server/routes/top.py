"""`/top`: one row per HPA, summarizing its last sync."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping
from http import HTTPStatus

import msgspec
from aiohttp import web
from aiohttp.typedefs import Handler
from msgspec.structs import replace

from controller.algorithm.record import SyncRecord
from controller.analysis.explain.top import PATH, Row, Summary, TopResponse, build_row, summarize
from controller.api import selectors
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.spec import Settings
from controller.server.routes.common import Availability, error_response, json_response
from controller.util.clock import Clock
from controller.util.timestamps import NANOSECONDS
from controller.util.version import __version__

__all__ = ["PATH", "SummaryStore", "build_top_route"]


class _Metadata(msgspec.Struct):
    labels: dict[str, str] | None = None


class SummaryStore:
    """Sync observer and HPA event handler that keeps a summary of each HPA's last sync."""

    def __init__(self) -> None:
        self._summaries: dict[str, Summary] = {}

    def __call__(self, sync: SyncRecord) -> None:
        """Replace the summary of the synced HPA."""
        key, hpa = sync.autoscaler.key, sync.autoscaler
        before = self._summaries.get(key)
        gap_s = 0.0 if before is None else (sync.now.wall_ns - before.at_ns) / NANOSECONDS
        self._summaries[key] = summarize(
            sync.observation,
            hpa.spec.all_metrics,
            sync.decision,
            sync.now,
            gap_s=gap_s,
            last_scale_ns=sync.result.status.last_scale_ns,
            not_written=sync.blocked.reason if sync.blocked is not None else "",
        )

    def on_change(self, old: HorizontalPodAutoscaler | None, new: HorizontalPodAutoscaler | None) -> None:
        """Drop the summary of a deleted or recreated HPA."""
        if old is not None and not old.same_uid(new):
            self._summaries.pop(old.key, None)

    def get(self, key: str) -> Summary | None:
        """Return the summary for `namespace/name`, or None before the first sync."""
        return self._summaries.get(key)


def build_top_route(
    top: SummaryStore,
    autoscalers: Iterable[HorizontalPodAutoscaler],
    availability: Availability,
    clock: Clock,
    get_settings: Callable[[], Settings],
    from_apis: tuple[str, ...],
    period_s: float,
    get_duplicates: Callable[[], Collection[str]],
) -> Handler:
    """Build the handler. `?namespace=` and `?labelSelector=` filter the rows, which are sorted by namespace and name.

    `from_apis` lists the metric families read from Kubernetes APIs. `get_duplicates` returns the keys of HPAs that a
    second installation also scales. Rows are built in a thread, one request at a time.
    """
    lock = asyncio.Lock()

    async def handle(request: web.Request) -> web.StreamResponse:
        namespace, expression = request.query.get("namespace", ""), request.query.get("labelSelector", "")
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
        now_ns, duplicates, problem = clock.now().wall_ns, frozenset(get_duplicates()), availability.check_leader()

        def render() -> bytes:
            rows = build_rows(snapshot, selector, now_ns, period_s, duplicates)
            return msgspec.json.encode(
                TopResponse(tuple(rows), __version__, problem, get_settings().gates, from_apis, notes)
            )

        async with lock:
            return json_response(await asyncio.to_thread(render))

    return handle


def build_rows(
    snapshot: Iterable[tuple[HorizontalPodAutoscaler, Summary | None]],
    selector: selectors.Selector | None,
    now_ns: int,
    period_s: float,
    duplicates: Collection[str],
) -> list[Row]:
    """Build the sorted rows of the HPAs that match `selector`."""
    rows = []
    for hpa, summary in snapshot:
        if selector is None or selector.matches(_decode_labels(hpa)):
            expected_s = max(period_s, hpa.spec.extensions.sync_period_ns / NANOSECONDS)
            row = replace(
                build_row(hpa.namespace, hpa.name, summary, now_ns, expected_s),
                twin=hpa.key in duplicates,
                reference=f"{hpa.spec.target.kind}/{hpa.spec.target.name}",
                min_replicas=1 if hpa.spec.replicas_min is None else hpa.spec.replicas_min,
                max_replicas=hpa.spec.replicas_max,
            )
            rows.append(row if hpa.problem is None else replace(row, limited_by="error", error=hpa.problem))
    rows.sort(key=lambda row: (row.namespace, row.name))
    return rows


def _decode_labels(hpa: HorizontalPodAutoscaler) -> Mapping[str, str]:
    return msgspec.json.decode(hpa.metadata, type=_Metadata).labels or {}
