"""The rows of `top` and of the dashboard's overview."""

from typing import TYPE_CHECKING

from controller.recorder.rows import TopQuery, TopResponse, build_row, has_labels
from controller.util.version import __version__
from kubectl_hpa.collect.session import Reached, Session, StatusFallback

if TYPE_CHECKING:
    from kubectl_hpa.diagnosis.snapshot import Snapshot


async def collect_rows(session: Session, query: TopQuery) -> TopResponse:
    """Return the controller's rows, or else those of a snapshot. The errors are those of `collect`."""
    source = await session.ask_controller(query)
    if isinstance(source, Reached):
        return source.top

    from kubectl_hpa.collect.collect import Effort, SnapshotScope, collect  # noqa: PLC0415 - too slow for the usual case

    snapshot = await collect(session, SnapshotScope(query.namespace, effort=Effort.ROWS), source)
    return list_rows(snapshot, query, source)


def list_rows(snapshot: "Snapshot", query: TopQuery, fallback: StatusFallback) -> TopResponse:
    """Select the rows of a snapshot that was collected without the controller."""
    selector = query.parse_selector()
    now_ns = snapshot.now_ns or 0
    hpas = [hpa for hpa in snapshot.hpas if query.selects_name(hpa) and has_labels(hpa, selector)]
    known = snapshot.rows or {}
    rows = tuple(known.get(hpa.key) or build_row(hpa, None, now_ns, period_s=0) for hpa in hpas)

    gates = next((item.autoscaler.settings.gates for item in snapshot.estimates.values()), None)
    states = {key: state for key, item in snapshot.estimates.items() if query.states and (state := item.state)}
    return TopResponse(rows, __version__, gates=gates, notes=(fallback.note,), now_ns=now_ns, states=states)
