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
NOISY_DAY = random.Random(1).choices([4, 6, 7, 8], k=72)  # noqa: S311  # Not used for security.
QUIET_NIGHT = [max(1, 5 - abs(index - 36) / 8) for index in range(72)]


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
    assert "keep the current settings, because the" in result.output
    assert "the gain on the validation days is too small." in result.output
    assert "kubectl patch" not in result.output


def test_target_is_not_raised_above_load_that_pods_have_shown() -> None:
    result = json.loads(tune([20] * 360, "--objective=cost", "--set=HPAConfigurableTolerance=false", "-o=json").output)
    assert result["patch"] is None
    assert "unchecked" in result["evidence"][0]


def test_min_replicas_is_lowered_only_on_request() -> None:
    Path("web.yaml").write_text(HPA.replace("maxReplicas", "minReplicas: 5\n  maxReplicas"))
    assert "keep the current settings" in tune(QUIET_NIGHT * 5, "--objective=cost").output
    output = tune(QUIET_NIGHT * 5, "--objective=cost", "--min-replicas=3", "--context=prod").output
    assert "minReplicas: 5 → 3" in output
    assert "kubectl patch hpa web -n default --type merge --patch-file patch.yaml --context=prod\n" in output
    # Five pods at 20% do not show that three pods can run at 33%.
    assert "keep the current settings" in tune([1] * 360, "--objective=cost", "--min-replicas=3").output


def test_names_owner_instead_of_kubectl_patch() -> None:
    owner = "{apiVersion: keda.sh/v1alpha1, kind: ScaledObject, name: jobs, uid: a, controller: true}"
    text = HPA.replace("{name: web}", f"{{name: web, ownerReferences: [{owner}]}}", 1)
    Path("web.yaml").write_text(text.replace("maxReplicas", "minReplicas: 5\n  maxReplicas"))
    output = tune(QUIET_NIGHT * 5, "--objective=cost", "--min-replicas=3").output
    assert "Make these changes in ScaledObject jobs (KEDA)" in output
    assert "kubectl patch" not in output


def test_reports_saturation_and_advises_on_max_replicas() -> None:
    output = tune(([40] * 36 + [20] * 36) * 5).output
    assert "Raise maxReplicas from 40 to at least 58" in output
    assert "at maxReplicas for 12." in output
    assert "the real demand is unknown for 5" in output


@pytest.mark.parametrize("flag", ["-f=web.yaml", "web", "--report=a.html"])
def test_all_namespaces_rejects_flags_for_one_hpa(flag: str) -> None:
    run_cli("tune", "-A", "--prometheus-url=http://127.0.0.1:1", flag).assert_error(2, "is for one HPA")


@pytest.mark.parametrize(
    ("load", "error"), [(NOISY_DAY * 4, "4 whole days"), (NOISY_DAY * 4 + ["NaN"] * 71 + [1], "missing on days 4 to 5")]
)
def test_rejects_too_little_history(load: list[object], error: str) -> None:
    tune(load).assert_error(2, error)


@pytest.mark.parametrize(
    ("name", "target", "error"),
    [
        ("lag", "{type: Value, value: 1}", "use AverageValue"),
        ("jobs_queue_length", "{type: AverageValue, averageValue: 1}", "only rates can be tuned"),
        ("s0-prometheus", "{type: AverageValue, averageValue: 1}", "add --capacity s0-prometheus=RATE"),
    ],
)
def test_rejects_metric_that_model_does_not_fit(name: str, target: str, error: str) -> None:
    metric = f"{{type: External, external: {{metric: {{name: {name}}}, target: {target}}}}}"
    Path("web.yaml").write_text(HPA.replace("metrics: [", f"metrics: [{metric}] #"))
    Path("load.csv").write_text("".join(f"{hour * 3600},1\n" for hour in range(120)))
    run_cli("tune", *FLAGS[:2]).assert_error(2, error)


def test_rejects_memory_that_reaches_its_target() -> None:
    memory = "{type: Resource, resource: {name: memory, target: {type: AverageValue, averageValue: 1Gi}}}"
    Path("web.yaml").write_text(HPA.replace("metrics: [", f"metrics: [{memory}, "))
    Path("load.csv").write_text("".join(f"{hour * 3600},1\n" for hour in range(120)))
    flags = "-f=web.yaml", "--load=cpu=@load.csv", "--load=memory=5Gi", *FLAGS[4:]
    run_cli("tune", *flags).assert_error(2, "cannot tune memory: it reaches its target")


def test_suggests_cost_objective_if_all_load_is_served() -> None:
    assert "use --objective cost" in tune([2] * 360).output


def test_reads_prometheus_url_from_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HPA_CONTROLLER_PROMETHEUS_URL", "http://127.0.0.1:1")
    run_cli("tune", "-f=web.yaml").assert_error(EXIT_UNREACHABLE, "Prometheus at http://127.0.0.1:1")
