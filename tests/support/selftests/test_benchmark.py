"""The benchmark must not report a stalled controller as a fast one."""

import math
from pathlib import Path

import pytest
from msgspec.structs import replace

from tests.benchmarks.cluster.audit import Request, find_intervals_s, find_reactions_s
from tests.benchmarks.cluster.cases import BUILT_IN, DEFAULTS, SHARDED
from tests.benchmarks.cluster.population import build_apps
from tests.benchmarks.cluster.prometheus import find_ages_s
from tests.benchmarks.cluster.report import ProcessUsage, Result, render_medians, render_suite
from tests.benchmarks.cluster.steal import StealMeter, describe_steal

FIRST, SECOND = build_apps(2, 1)


def test_intervals_skip_warm_up_and_include_stalled_hpas() -> None:
    requests = [Request(time_s, FIRST, "status") for time_s in (0, 90, 105)]
    assert find_intervals_s(requests, (FIRST, SECOND), 100, 145) == [15, 40, math.inf]


def test_reaction_is_the_first_scale_update_after_the_spike() -> None:
    requests = [Request(time_s, FIRST, "scale") for time_s in (5, 12, 20)] + [Request(21, SECOND, "status")]
    assert find_reactions_s(requests, {FIRST: 10, SECOND: 10}) == [2, math.inf]


def test_report_marks_missed_targets_and_extrapolates() -> None:
    single = Result(10_000, 15, [ProcessUsage(10_000, 0.31, 300)], 1, 667, 3, 2, 15, 15, 7, 15)
    halves = replace(single, processes=[ProcessUsage(5_000, 0.16, 200)] * 2)
    report = render_suite("large", {BUILT_IN.name: single, DEFAULTS.name: single, SHARDED[0].name: halves})
    assert report.count("**no**") == report.count("| yes |") == 2
    assert "| 100,000 | 10 | 0.40 | 300 |" in report


def test_status_writes_must_equal_the_built_in_controllers() -> None:
    built_in = Result(300, 15, [ProcessUsage(0, 0.1, 100)], 1, 20, 3, 2, 15, 15, 7, 15, status_writes_per_sync=1.0)
    for writes, verdict in ((0.9, "**no**"), (0.99, "| yes |"), (1.1, "**no**")):
        ours = replace(built_in, status_writes_per_sync=writes)
        assert verdict in render_suite("small", {BUILT_IN.name: built_in, DEFAULTS.name: ours})


def test_data_age_is_decoded_from_the_status_and_includes_failed_hpas() -> None:
    metrics = [{"pods": {"current": {"averageValue": "105999500m"}}}]
    hpas = [
        {"metadata": {"namespace": app.namespace, "name": app.name}, "status": status}
        for app, status in ((FIRST, {"currentMetrics": metrics}), (SECOND, {}))
    ]
    requests = [Request(time_s, FIRST, "status") for time_s in (11_986, 12_001)]
    assert list(find_ages_s(hpas, requests)) == [1.5, math.inf]


@pytest.mark.parametrize(("steal_ticks", "is_disturbed"), [(10, False), (11, True)])
def test_one_case_with_much_steal_marks_the_run(tmp_path: Path, steal_ticks: int, *, is_disturbed: bool) -> None:
    stat = tmp_path / "stat"
    stat.write_text("cpu  100 0 0 100 0 0 0 900 0 0\n")
    meter = StealMeter(stat)
    stat.write_text(f"cpu  150 0 0 140 0 0 0 {900 + steal_ticks} 50 0\n")
    assert ("disturbed" in describe_steal({"quiet": 0.0, "measured": meter.read()})) == is_disturbed


def test_cpu_ratio_is_taken_within_each_run() -> None:
    def build_result(cores: float) -> Result:
        return Result(300, 15, [ProcessUsage(0, cores, 100)], 1, 20, 3, 2, 15, 15, 7, 15)

    cores = [(1.0, 0.5), (2.0, 0.4), (4.0, 1.2)]
    runs = [{BUILT_IN.name: build_result(theirs), DEFAULTS.name: build_result(ours)} for theirs, ours in cores]
    assert "| 1.00 | 0.30 (0.20 to 0.50) |" in render_medians(runs)
