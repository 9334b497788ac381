"""`/explain/{namespace}/{name}`: the recent syncs of an HPA with their inputs and reasons."""

import asyncio
from typing import Final, cast

import msgspec
from aiohttp import web
from aiohttp.typedefs import Handler

from controller.analysis.explain.changes import SyncInputs
from controller.analysis.explain.report import explain_sync
from controller.analysis.explain.response import (
    DETAIL_SUMMARY,
    LAST_DEFAULT,
    LAST_MAX,
    PATH,
    ExplainResponse,
    SyncReport,
)
from controller.analysis.recording.timeline import format_reasons
from controller.server.observers.sync_log import CompressedSync, LoggedSync, SyncLog
from controller.server.routes.common import Availability, error_response, json_response
from controller.util.flags import parse_int_in_range
from controller.util.timestamps import format_rfc3339_ms
from controller.util.version import __version__

__all__ = ["PATH", "build_report", "explain_route"]

RESPONSE_BYTES_MAX: Final = 32 * 1024 * 1024


def explain_route(sync_log: SyncLog, availability: Availability, *, bytes_max: int = RESPONSE_BYTES_MAX) -> Handler:
    """Build the handler. `?last=N` selects the latest N syncs; older ones are omitted once `bytes_max` is reached.

    Replaying an HPA with many pods can take seconds, so it runs in a thread, one request at a time.
    """
    lock = asyncio.Lock()

    def render(key: str, syncs: list[CompressedSync], problem: str, *, detailed: bool) -> bytes:
        reports: list[msgspec.Raw] = []
        for sync in reversed(syncs):
            report = build_report(sync.decode(), detailed=detailed, search=not reports)
            reports.append(msgspec.Raw(msgspec.json.encode(report)))
            if sum(map(len, reports)) >= bytes_max:
                break
        warnings = [f"{problem} (showing earlier syncs)"] if problem else []
        if omitted := len(syncs) - len(reports):
            warnings.append(f"omitted the oldest {omitted} of {len(syncs)} syncs to limit the response size")
        encoded = cast("tuple[SyncReport, ...]", tuple(reversed(reports)))
        return msgspec.json.encode(ExplainResponse(key, encoded, __version__, "; ".join(warnings)))

    async def handle(request: web.Request) -> web.StreamResponse:
        last = request.query.get("last", str(LAST_DEFAULT))
        count = parse_int_in_range(last, 1, LAST_MAX)
        if count is None:
            return error_response(400, f"invalid last={last!r}: expected an integer from 1 to {LAST_MAX}")
        key = f"{request.match_info['namespace']}/{request.match_info['name']}"
        detailed = request.query.get("detail") != DETAIL_SUMMARY
        async with lock:
            syncs, problem = sync_log.get_recent(key, count), availability.check_hpa(key)
            if not syncs:
                return error_response(404, problem or f"HPA {key} has no recent syncs; retry after one sync period")
            return json_response(await asyncio.to_thread(render, key, syncs, problem, detailed=detailed))

    return handle


def build_report(sync: LoggedSync, *, detailed: bool, search: bool) -> SyncReport:
    """Replay a sync and explain it.

    `detailed` includes the raw inputs and results. `search` also finds the changes that would alter the decision,
    which is slow for many pods.
    """
    decision, result = sync.replay()
    inputs = SyncInputs(sync.autoscaler, sync.observation, sync.history, sync.now)
    report = SyncReport(
        time=format_rfc3339_ms(sync.now.wall_ns),
        replicas=decision.replicas,
        desired=decision.desired,
        scaled_to=result.scaled_to,
        why=format_reasons(decision),
        withheld=sync.blocked,
        explained=explain_sync(inputs, sync.write, sync.blocked.message if sync.blocked else "", search=search),
    )
    if not detailed:
        return report
    return msgspec.structs.replace(
        report,
        spec=sync.autoscaler.spec,
        observation=sync.observation,
        history=sync.history,
        decision=decision,
        conclusion=result,
    )
