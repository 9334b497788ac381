"""Check the controllers' own recordings, which show the inputs of each decision that the audit log lacks."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from controller.analysis.recording.lines import TruncatedError, read_lines
from tests.e2e.chaos.faults.invariants import Violation
from tests.unit.analysis.recording.replaying import ReplayDiffersError, check_recordings

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping
    from pathlib import Path


def judged(folder: Path) -> list[Violation]:
    """Find unsafe scale-downs and replay differences in a recording directory. Truncated files are allowed."""
    files = {path: list(ticks(path)) for path in sorted(folder.glob("*.jsonl.gz"))}
    found = [violation for ticks in files.values() for violation in held(ticks)]
    if any(files.values()):
        try:
            check_recordings(folder)
        except ReplayDiffersError as error:
            found.append(Violation("replayed", str(error)))
    return found


def held(ticks: Iterable[Mapping[str, Any]]) -> list[Violation]:
    """Find scale-downs in syncs with a failed metric."""
    found = []
    for tick in ticks:
        failed = [one["message"] for one in tick.get("readings") or () if one["type"] == "ReadFailure"]
        wanted, replicas = (tick.get("outcome") or {}).get("scaledTo"), tick["scale"].get("replicas")
        if failed and None not in (wanted, replicas) and wanted < replicas:
            found.append(
                Violation("held", f"{tick['hpa']} went from {replicas} to {wanted} at {tick['time']}, on: {failed[0]}")
            )
    return found


def ticks(path: Path) -> Iterator[dict[str, Any]]:
    """Yield a recording's syncs up to any truncation."""
    try:
        for number, line in read_lines(path):
            if number > 1 and line.endswith(b"\n"):  # skip the header and a partial last line
                yield json.loads(line)
    except TruncatedError:
        return
