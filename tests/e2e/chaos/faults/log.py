"""Extract the inputs of the invariant checks from the audit log."""

from __future__ import annotations

import datetime as dt
from typing import TYPE_CHECKING

from tests.e2e.chaos.faults.invariants import UserRequest, WatchSpan
from tests.support.cluster.audit_rules import AuditedRequest

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from tests.support.cluster.control_plane import ControlPlane


def read(
    plane: ControlPlane, users: Collection[str], start: int, kills: Sequence[dt.datetime] = ()
) -> tuple[list[UserRequest], list[WatchSpan]]:
    """Return the users' requests and watches from an audit log offset.

    `kills` lists when the API server was killed, which closes watches without an audit entry.
    """
    seen: dict[str, UserRequest] = {}
    opened: dict[str, WatchSpan] = {}
    for entry in plane.audit_entries(start):
        user = entry["user"].get("username", "")
        if user not in users:
            continue
        request = AuditedRequest.from_entry(entry)
        identity = entry["auditID"]
        if request.verb != "watch":
            seen.setdefault(identity, UserRequest(user, request))
            continue
        if not request.accepted:
            continue
        known = opened.get(identity)
        ended = request.completed if entry["stage"] == "ResponseComplete" else None
        since = request.received if known is None else known.since
        opened[identity] = WatchSpan(user, request.resource, since, ended or _get_kill_time(since, kills))
    return list(seen.values()), list(opened.values())


def _get_kill_time(since: dt.datetime, kills: Sequence[dt.datetime]) -> dt.datetime | None:
    return min((moment for moment in kills if moment > since), default=None)
