"""The `tune` command."""

import json
import random
from collections.abc import Sequence
from pathlib import Path

import pytest
import yaml

from controller.cli.output import EXIT_UNREACHABLE
from tests.support.cli import Result, run_cli

HPA = """
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  maxReplicas: 40
  metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 70}}}]
"""
# Long periods keep the tests fast.
FLAGS = (
    "-f=web.yaml",
    "--load=@load.csv",
    "--request=1",
    "--capacity=1",
    "--horizontal-pod-autoscaler-sync-period=5m",
    "--start-up=5m",
    "--metric-resolution=5m",
)
NOISY_DAY = random.Random(1).choices([2, 6, 7, 8], k=72)  # noqa: S311  # Not used for security.


@pytest.fixture(autouse=True)
def manifest(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("web.yaml").write_text(HPA)


def tune(load: Sequence[object], *flags: str) -> Result:
    Path("load.csv").write_text("".join(f"{index * 1200},{value}\n" for index, value in enumerate(load)))
    return run_cli("tune", *FLAGS, *flags)


def test_patched_manifest_gives_reported_figures() -> None:
    result = json.loads(tune(NOISY_DAY * 5, "-o=json", "--report=tune.html").output)
    before, after = result["before"], result["after"]
    assert after["unserved"] < 0.7 * before["unserved"]
    assert after["podHours"] <= 1.05 * before["podHours"]
    assert "Unserved load (%)" in Path("tune.html").read_text()
    patched = yaml.safe_load(HPA)
    patched["spec"] |= result["patch"]["spec"]
    Path("web.yaml").write_text(json.dumps(patched))
    summary = json.loads(run_cli("simulate", *FLAGS, "-o=json").output)["summary"]
    assert (summary["lost"], summary["podHours"] * 2 / 5) == pytest.approx(
        (after["unserved"], after["podHours"]), rel=0.05
    )


def test_keeps_settings_if_gain_disappears_on_unseen_days() -> None:
    result = tune(NOISY_DAY * 3 + [1] * 144)
    assert result.code == 0
    assert "keep the current settings, because the gain on the validation days" in result.output
    assert "kubectl patch" not in result.output


def test_cost_objective_keeps_target_below_saturation() -> None:
    result = tune([20] * 360, "--objective=cost", "--set=HPAConfigurableTolerance=false")
    spec = yaml.safe_load(result.output.split("\n\n")[-2])["spec"]
    assert 80 < spec["metrics"][0]["resource"]["target"]["averageUtilization"] <= 90
    assert "tolerance" not in result.output


@pytest.mark.parametrize(
    ("load", "error"), [(NOISY_DAY * 4, "4 whole days"), (NOISY_DAY * 4 + ["NaN"] * 71 + [1], "missing on days 4 to 5")]
)
def test_rejects_too_little_history(load: list[object], error: str) -> None:
    tune(load).assert_error(2, error)


def test_rejects_value_target() -> None:
    metric = "{type: External, external: {metric: {name: lag}, target: {type: Value, value: 1}}}"
    Path("web.yaml").write_text(HPA.replace("metrics: [", f"metrics: [{metric}] #"))
    tune(NOISY_DAY * 5).assert_error(2, "use AverageValue")


def test_suggests_cost_objective_if_all_load_is_served() -> None:
    assert "use --objective cost" in tune([2] * 360).output


def test_reads_prometheus_url_from_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HPA_CONTROLLER_PROMETHEUS_URL", "http://127.0.0.1:1")
    run_cli("tune", "-f=web.yaml").assert_error(EXIT_UNREACHABLE, "Prometheus at http://127.0.0.1:1")
