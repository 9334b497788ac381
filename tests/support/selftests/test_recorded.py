"""Test the fault suite's checks on recordings."""

from __future__ import annotations

import gzip
import json
from typing import TYPE_CHECKING, Any

from tests.e2e.chaos.faults.recorded import check_directory, check_scale_downs, read_syncs

if TYPE_CHECKING:
    from pathlib import Path

GOOD = {"type": "ExternalReading"}
FAILED = {"type": "ReadFailure", "message": "timeout"}


def tick(replicas: int, scaled_to: int | None, *readings: dict[str, str]) -> dict[str, Any]:
    return {
        "hpa": "faults/shop",
        "time": "2026-01-01T00:00:00Z",
        "scale": {"type": "Scale", "replicas": replicas},
        "readings": readings,
        "outcome": {"scaledTo": scaled_to},
    }


def test_scale_down_with_failed_metric_is_detected() -> None:
    [found] = check_scale_downs([tick(5, 4, GOOD, GOOD), tick(5, 3, GOOD, FAILED)])
    assert str(found) == "held: faults/shop went from 5 to 3 at 2026-01-01T00:00:00Z, on: timeout"


def test_scale_up_or_no_change_with_failed_metric_is_allowed() -> None:
    assert check_scale_downs([tick(3, 5, GOOD, FAILED), tick(3, None, FAILED), tick(3, 3, FAILED)]) == []


def test_sync_without_scale_or_outcome_is_allowed() -> None:
    failure = {"type": "ScaleFailure", "message": "gone"}
    assert check_scale_downs([tick(3, None) | {"scale": failure}, {**tick(3, 2, FAILED), "outcome": None}]) == []


def test_truncated_recording_is_read(tmp_path: Path) -> None:
    path, lines = tmp_path / "hpa-0.jsonl.gz", [{"format": "hpa-recording/2"}, tick(5, 3, FAILED), tick(3, 3)]
    texts = [json.dumps(line).encode() + b"\n" for line in lines]
    for unfinished in (b"".join(texts), b"".join(texts) + texts[-1][:20]):
        path.write_bytes(gzip.compress(unfinished))
        assert [item["outcome"] for item in read_syncs(path)] == [{"scaledTo": 3}, {"scaledTo": 3}]
    path.write_bytes(gzip.compress(b"".join(texts[:2])) + gzip.compress(texts[2])[:-8])
    assert [item["outcome"] for item in read_syncs(path)][:1] == [{"scaledTo": 3}]


def test_empty_recording_is_allowed(tmp_path: Path) -> None:
    assert check_directory(tmp_path) == []
    (tmp_path / "hpa-0.jsonl.gz").write_bytes(b"")
    assert check_directory(tmp_path) == []
