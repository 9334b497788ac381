"""The dashboard's data source for recordings, which pass through the same observers as live syncs."""

import sys
from pathlib import Path
from typing import Any, Final, cast

from controller.algorithm.decision import conclude
from controller.algorithm.record import BlockReason, SyncRecord
from controller.api.objects import HorizontalPodAutoscaler
from controller.informer.store import Store
from controller.tools.dashboard.model import ControllerStatus
from controller.tools.dashboard.source import LocalSource
from controller.tools.introspection.observers.sync_log import SyncLog
from controller.tools.recording.lines import RecordingError, find
from controller.tools.recording.replay import Frame, group_recordings
from controller.tools.summary import SummaryStore
from controller.tools.variants import AS_RECORDED
from controller.util.timestamps import Now

_CAPACITY_BYTES: Final = 512 * 1024 * 1024


def load_recordings(paths: list[Path]) -> LocalSource:
    """Replay recordings. Unreadable files become notes; raise `RecordingError` if there is no sync at all."""
    autoscalers = Store[HorizontalPodAutoscaler](lambda hpa: hpa.key)
    summaries = SummaryStore()
    sync_log = SyncLog(capacity_bytes=_CAPACITY_BYTES)
    notes: list[str] = []
    last_ns: dict[str, int] = {}
    skipped = 0
    for open_source in group_recordings(find(paths)):
        try:
            source = open_source()
            for sync in map(_build_record, source.frames((AS_RECORDED,))):
                key = sync.autoscaler.key
                if key in last_ns and sync.now.wall_ns <= last_ns[key]:
                    skipped += 1
                    continue
                last_ns[key] = sync.now.wall_ns
                autoscalers.put(sync.autoscaler)
                for observe in (summaries, sync_log):
                    observe(sync)
            notes += source.notes
        except RecordingError as error:
            notes.append(str(error))
    if not last_ns:
        raise RecordingError("; ".join(notes) or f"{paths[0]}: the recording has no syncs")
    if skipped:
        notes.append(f"skipped {skipped} syncs that overlap or are out of order; open such recordings separately")
    status = ControllerStatus("Recording", ", ".join(path.name for path in paths), tuple(notes))
    end = Now(max(last_ns.values()), 0)
    return LocalSource(autoscalers, summaries, sync_log, lambda: end, 0, lambda: status, syncs_max=sys.maxsize)


def _build_record(frame: Frame) -> SyncRecord:
    inputs = frame.inputs
    hpa = frame.inputs.autoscaler
    decision = frame.syncs[0].decision
    write = frame.write if decision.rescales else None
    result = conclude(hpa, inputs.observation.status, decision, write, inputs.now)
    blocked = BlockReason(cast("Any", frame.blocked), f"writes were blocked ({frame.blocked})")
    return SyncRecord(
        HorizontalPodAutoscaler(hpa.namespace, hpa.name, "", "", hpa.spec, result.status, generation=hpa.generation),
        inputs.observation,
        inputs.history,
        inputs.now,
        decision,
        write,
        result,
        inputs.now,
        blocked if frame.blocked else None,
        settings=hpa.settings,
    )
