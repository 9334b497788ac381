"""Replay features that the upstream recordings do not exercise, and the command."""

import json
from pathlib import Path
from typing import Any

import msgspec
import pytest

from controller.algorithm.result import Decision
from tests.support.builders import (
    settings,
)
from tests.support.recordings.__main__ import main
from tests.support.recordings.data import HEADER, encode_lines, tick
from tests.support.recordings.format import Header, Outcome, Tick
from tests.support.recordings.replay import Replay


def header(**fields: object) -> Header:
    return msgspec.convert(HEADER | fields, Header)


def step(replay: Replay, **fields: Any) -> tuple[Outcome, Decision]:
    frame = replay.step(msgspec.convert(tick(**fields), Tick))
    return frame.outcome, frame.decision


def make_scale(replicas: int = 1, **fields: object) -> dict[str, object]:
    return {"spec": replicas, "status": replicas, "selector": "app=web"} | fields


def test_initial_status_comes_from_header() -> None:
    first, _ = step(Replay(header()), t=15, wanted=1)
    again = Replay(header(hpa=HEADER["hpa"] | {"status": {"currentReplicas": 7} | first.status}))
    outcome, _ = step(again, t=30, wanted=1)
    assert outcome.status["conditions"] == first.status["conditions"]


def test_settings_override() -> None:
    def get_desired(replay: Replay) -> int | None:
        return step(replay, wanted=11, scale=make_scale(10))[1].desired

    tight = {"tolerance": 0.05, "downscaleStabilization": 0}
    wide = header(hpa=HEADER["hpa"] | {"spec": HEADER["hpa"]["spec"] | {"maxReplicas": 50}})
    strict = header(settings=tight, hpa=wide.hpa)
    assert [get_desired(Replay(wide)), get_desired(Replay(strict)), get_desired(Replay(strict, settings()))] == [
        10,
        11,
        10,
    ]


def test_command_prints_outcomes_and_continues_after_a_bad_file(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "a.jsonl").write_bytes(encode_lines(HEADER, {"t": "noon"}))
    (tmp_path / "b.jsonl").write_bytes(encode_lines(HEADER, tick(wanted=3)))
    assert main([str(tmp_path)]) == 2
    output, errors = capsys.readouterr()
    line = json.loads(output)
    assert (line["recording"], line["t"], line["outcome"]["scaledTo"]) == ("made", 15, 3)
    assert "a.jsonl:2" in errors
