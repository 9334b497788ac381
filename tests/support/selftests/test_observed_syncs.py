"""Test the checks on the syncs that a controller saved."""

import gzip
import pickle
from pathlib import Path

import pytest
from msgspec.structs import replace

from controller.algorithm.history import History
from controller.algorithm.record import SyncRecord
from controller.api.observed import ReadFailure, Reading, ScaleFailure
from tests.e2e.chaos.faults.decisions import check_decisions
from tests.support.builders import cpu, external_metric, history, hpa, observation, scale, series, usage
from tests.support.dashboard import CPU, run_syncs
from tests.support.sync_observer import ReplayDiffersError, check_history_is_kept, check_replay, read_syncs

FAILED = ReadFailure("timeout")
TWO_METRICS = hpa(cpu(50), external_metric(average_milli=1000))


def make_sync(usage_milli: int, other: Reading) -> SyncRecord:
    [sync] = run_syncs(TWO_METRICS, [observation(scale(5), usage(*[usage_milli] * 5), other)])
    return sync


def test_scale_down_with_failed_metric_is_detected() -> None:
    sync = make_sync(100, FAILED)
    broken = replace(sync, result=replace(sync.result, scaled_to=3))
    held, replayed = check_decisions([broken])
    assert str(held).startswith("held: default/web went from 5 to 3 at ")
    assert replayed.rule == "replayed"


def test_correct_syncs_pass() -> None:
    syncs = [make_sync(100, FAILED), make_sync(900, FAILED), make_sync(100, series(1000))]
    syncs += run_syncs(CPU, [observation(ScaleFailure("gone"))])
    assert list(check_decisions(syncs)) == []
    assert check_replay(syncs) == 4


def test_lost_history_is_detected() -> None:
    busy, idle = run_syncs(CPU, [observation(scale(2), usage(milli, milli)) for milli in (500, 100)])
    check_history_is_kept([busy, idle])
    check_history_is_kept([busy, replace(idle, history=History())])

    forgetful = replace(idle, history=history((1, -15)))
    with pytest.raises(ReplayDiffersError):
        check_history_is_kept([busy, replace(forgetful, decision=forgetful.inputs.decide())])


@pytest.mark.parametrize(("cut_bytes", "count"), [(0, 2), (8, 2), (40, 1)])
def test_file_of_killed_process_is_read(tmp_path: Path, cut_bytes: int, count: int) -> None:
    syncs = [make_sync(100, FAILED), make_sync(900, series(1000))]
    data = gzip.compress(b"".join(map(pickle.dumps, syncs)))
    (tmp_path / "1.pickle.gz").write_bytes(data[: len(data) - cut_bytes])
    (tmp_path / "2.pickle.gz").write_bytes(b"")
    assert [sync.result for sync in read_syncs(tmp_path)] == [sync.result for sync in syncs[:count]]
