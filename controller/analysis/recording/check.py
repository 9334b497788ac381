"""Compare recorded outcomes with replayed outcomes, for `replay --check`."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import msgspec

from controller.analysis.recording.format_v1 import Outcome
from controller.analysis.recording.source import ReplaySource, group_recordings
from controller.analysis.recording.timeline import format_reasons, format_time
from controller.analysis.recording.variants import AS_RECORDED, Variant
from controller.util.timestamps import parse_rfc3339

DIFFERING_TICKS_SHOWN: Final = 3
UNDEFINED_AVERAGE: Final = "-9223372036854775808m"
"""The average that upstream reports for zero replicas. It matches any value."""

_TIME: Final = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}T")


class CheckResult(msgspec.Struct):
    """The result of checking one recording.

    Attributes:
        compared, differing: The number of ticks compared, and the number that differ.
        lines: A report of the first few differences.
        notes: Warnings about the recording, such as missing data.
        damaged: Whether malformed lines were skipped.
        inputs_only: The number of ticks without a recorded outcome.
    """

    name: str
    compared: int = 0
    differing: int = 0
    lines: list[str] = []
    notes: list[str] = []
    damaged: bool = False
    inputs_only: int = 0


def check_file(path: Path, variant: Variant = AS_RECORDED) -> CheckResult:
    """Open a recording of either format and check it with `check_source`."""
    [open_source] = group_recordings([path])
    return check_source(open_source(), variant)


def check_source(source: ReplaySource, variant: Variant) -> CheckResult:
    """Replay a recording and compare every recorded outcome.

    Raises:
        RecordingError: The recording is unreadable or malformed.
    """
    result = CheckResult(source.name)
    had_undefined_average: dict[str, bool] = {}
    for frame in source.frames((variant,)):
        [sync] = frame.syncs
        if sync.outcome is None:
            continue
        if frame.recorded is None:
            result.inputs_only += 1
            continue
        result.compared += 1
        # When the undefined average appears or disappears, only upstream's status is sure to change.
        is_undefined = UNDEFINED_AVERAGE in str(frame.recorded.status)
        compare_writes = had_undefined_average.get(frame.hpa, False) == is_undefined
        had_undefined_average[frame.hpa] = is_undefined
        differences = diff_outcomes(frame.recorded, sync.outcome, compare_writes=compare_writes)
        result.differing += bool(differences)
        if differences and result.differing <= DIFFERING_TICKS_SHOWN:
            hpa = "" if source.hpa else f"{frame.hpa} "
            result.lines.append(f"  {hpa}t={format_time(frame.t).removesuffix(' s')}: {format_reasons(sync.decision)}")
            result.lines.extend(f"    {difference}" for difference in differences)
    if (more := result.differing - DIFFERING_TICKS_SHOWN) > 0:
        result.lines.append(f"  and {more} more {'tick' if more == 1 else 'ticks'}")
    result.notes, result.damaged = source.notes, bool(source.skipped_lines)
    return result


def diff_outcomes(recorded: Outcome, decided: Outcome, *, compare_writes: bool = True) -> list[str]:
    """Return one line per differing field. `statusWrites` is compared only if `compare_writes` is set."""
    fields: list[tuple[str, Any, Any]] = [("scaledTo", recorded.scaled_to, decided.scaled_to)]
    if compare_writes:
        fields.append(("statusWrites", recorded.status_writes, decided.status_writes))
    fields.append(("events", list(map(" ".join, recorded.events)), list(map(" ".join, decided.events))))
    fields.extend(_diff_json("status", recorded.status, decided.status))
    return [f"{path}: recorded {left!r}, decided {right!r}" for path, left, right in fields if left != right]


def _diff_json(path: str, recorded: Any, decided: Any) -> Iterator[tuple[str, Any, Any]]:
    if recorded in (decided, UNDEFINED_AVERAGE):
        return
    if isinstance(recorded, dict) and isinstance(decided, dict):
        for key in recorded | decided:
            yield from _diff_json(f"{path}.{key}", recorded.get(key), decided.get(key))
    elif isinstance(recorded, list) and isinstance(decided, list) and len(recorded) == len(decided):
        for index, (left, right) in enumerate(zip(recorded, decided, strict=True)):
            yield from _diff_json(f"{path}[{index}]", left, right)
    # An observedGeneration of 0 differs from an absent field.
    elif path.endswith(".observedGeneration") or _normalize(recorded) != _normalize(decided):
        yield path, recorded, decided


def _normalize(value: Any) -> Any:
    """Convert timestamps to nanoseconds and Go zero values to None."""
    if isinstance(value, str) and _TIME.match(value):
        try:
            return parse_rfc3339(value)
        except ValueError:
            return value
    return value or None
