"""A short fuzzing run against the controller, in virtual time. `make fuzz` runs longer."""

from pathlib import Path

from tests.fuzz.controller_run import Run
from tests.support.lab.clock import run_in_virtual_time


def test_healthy_hpa_is_unaffected(tmp_path: Path) -> None:
    results = run_in_virtual_time(Run(seed=7, rounds=28, per_round=8, directory=tmp_path).run)
    assert results.problems == []
    assert results.stored > 20
    assert results.broken_watches == 1
    assert min(results.autoscalers, results.objects, results.responses) > 100
