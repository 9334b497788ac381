"""`/explain/{namespace}/{name}`: the recent syncs of an HPA with their inputs and reasons."""

import asyncio
from collections.abc import Callable, Sequence
from http import HTTPStatus
from typing import Final, cast

import msgspec
from aiohttp import web
from aiohttp.typedefs import Handler

from controller.kube.rest.client import RestClient
from controller.server.responses import error_response, json_response
from controller.tools.diagnosis.keda import get_owner_name
from controller.tools.diagnosis.reader import ClusterReader
from controller.tools.diagnosis.snapshot import UNKNOWN_WORKLOAD, DecidedSync, Workload
from controller.tools.explain.response import (
    DETAIL_CAUSES,
    DETAIL_SUMMARY,
    LAST_DEFAULT,
    LAST_MAX,
    ExplainResponse,
    SyncReport,
)
from controller.tools.introspection.history import NO_CLUSTER, HistoryQuery, HpaHistory
from controller.tools.introspection.observers.sync_log import CompressedSync, SyncLog
from controller.tools.introspection.reports import build_report, list_source_notes
from controller.tools.introspection.routes.common import Availability
from controller.tools.localtime import use_zone
from controller.util.flags import parse_int_in_range
from controller.util.timestamps import Now
from controller.util.version import __version__

RESPONSE_BYTES_MAX: Final = 32 * 1024 * 1024
_HISTORY_PODS_MAX: Final = 20_000
"""Limits the earlier syncs that a diagnosis replays, by their total number of pods."""


def build_explain_route(
    sync_log: SyncLog,
    availability: Availability,
    now: Callable[[], Now],
    client: RestClient | None = None,
    *,
    bytes_max: int = RESPONSE_BYTES_MAX,
) -> Handler:
    """Build the handler. `?last=N` selects the latest N syncs; older ones are omitted once `bytes_max` is reached.

    The parameters of `HistoryQuery` select past decisions instead. `?tz=NAME` sets the zone of times in sentences.

    Replaying an HPA with many pods can take seconds, so it runs in a thread, one request at a time.
    `client` reads the pod template and pod owners for the diagnosis, and the Events for the history.
    """
    lock = asyncio.Lock()

    def render(
        logged: list[CompressedSync],
        older: list[CompressedSync],
        count: int,
        detail: str,
        workload: Workload,
        response: ExplainResponse,
    ) -> bytes:
        syncs = logged[-count:]
        problem = response.partial
        history = replay_history(logged)
        reports: list[msgspec.Raw] = []
        for age, sync in enumerate(reversed(syncs), 1):
            search = not reports and detail != DETAIL_CAUSES
            detailed = detail not in (DETAIL_CAUSES, DETAIL_SUMMARY)
            report = build_report(
                sync.decode(),
                detailed=detailed,
                search=search,
                workload=workload,
                earlier=history[:-age],
                older=replay_history(older) if age == 1 else (),
            )
            reports.append(msgspec.Raw(msgspec.json.encode(report)))
            if sum(map(len, reports)) >= bytes_max:
                break
        warnings = [f"{problem} (showing earlier syncs)"] if problem else []
        if omitted := len(syncs) - len(reports):
            warnings.append(f"omitted the oldest {omitted} of {len(syncs)} syncs to limit the response size")
        notes = (*list_source_notes(syncs[-1].decode()), *response.notes)
        encoded = cast("tuple[SyncReport, ...]", tuple(reversed(reports)))
        return msgspec.json.encode(
            msgspec.structs.replace(response, syncs=encoded, notes=notes, partial="; ".join(warnings))
        )

    async def handle(request: web.Request) -> web.StreamResponse:
        last = request.query.get("last", str(LAST_DEFAULT))
        count = parse_int_in_range(last, 1, LAST_MAX)
        if count is None:
            return error_response(400, f"invalid last={last!r}: expected an integer from 1 to {LAST_MAX}")
        if unwatched := availability.check_namespace(request.match_info["namespace"]):
            return error_response(HTTPStatus.MISDIRECTED_REQUEST, unwatched)
        key = f"{request.match_info['namespace']}/{request.match_info['name']}"
        detail = request.query.get("detail", "")
        try:
            query = msgspec.convert(dict(request.query), HistoryQuery, strict=False)
        except msgspec.ValidationError as error:
            return error_response(400, f"invalid query: {error}")
        async with lock:
            if not query.is_empty:
                return await _serve_history(key, query, detail, sync_log, availability, client, now())
            syncs = sync_log.get_recent(key, LAST_MAX)
            problem = availability.check_hpa(key)
            if not syncs:
                # Clients retry a 503, because the first sync follows soon after a start or a change of leader.
                status = 503 if problem == availability.check_leader() else 404
                return error_response(status, problem or f"HPA {key} has no recent syncs; retry after one sync period")
            reader = ClusterReader(client, request.match_info["namespace"], is_controller=True) if client else None
            latest = syncs[-1].decode()
            workload = await reader.read_workload(latest.inputs) if reader else UNKNOWN_WORKLOAD
            notes = tuple(reader.skipped) if reader else ()
            owner = get_owner_name(workload.hpa_metadata or {})
            response = ExplainResponse(key, (), __version__, problem, notes, scaled_object=owner)
            return json_response(
                await asyncio.to_thread(
                    render, syncs, sync_log.get_older(key, syncs[0]), count, detail, workload, response
                )
            )

    async def handle_in_zone(request: web.Request) -> web.StreamResponse:
        with use_zone(request.query.get("tz", "")):
            return await handle(request)

    return handle_in_zone


async def _serve_history(
    key: str,
    query: HistoryQuery,
    detail: str,
    sync_log: SyncLog,
    availability: Availability,
    client: RestClient | None,
    now: Now,
) -> web.StreamResponse:
    """Respond with past decisions. An instance that has not synced the HPA still responds with the Events."""
    (namespace, _, name) = key.partition("/")
    problem = availability.check_hpa(key)
    events = await ClusterReader(client, namespace).read_events(name) if client else ([], NO_CLUSTER)
    history = HpaHistory(sync_log, key, *events)
    is_unknown = problem not in ("", availability.check_leader())

    def render() -> web.Response:
        if is_unknown and not (history.syncs or history.notable):
            return error_response(404, problem)
        found = history.query(query, now.wall_ns)
        reports = []
        if found.selected and (syncs := history.find_sync(found.selected.at_ms)):
            # The pod template may have changed since the sync, so the diagnosis does not read it.
            earlier = replay_history(syncs[-LAST_MAX:-1])
            search = detail != DETAIL_CAUSES
            reports.append(build_report(syncs[-1].decode(), detailed=not detail, search=search, earlier=earlier))
        response = ExplainResponse(key, tuple(reports), __version__, problem, history=found)
        return json_response(msgspec.json.encode(response))

    return await asyncio.to_thread(render)


def replay_history(syncs: Sequence[CompressedSync]) -> list[DecidedSync]:
    """Replay as many of the latest syncs as the cost limit allows, and return them oldest first."""
    history = []
    pods = 0
    for sync in reversed(syncs):
        history.append(DecidedSync(sync.decode().inputs))
        if (pods := pods + len(history[-1].pods)) > _HISTORY_PODS_MAX:
            break
    return history[::-1]
