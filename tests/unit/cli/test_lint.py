"""The flags and exit codes of `lint`."""

import json
from pathlib import Path

import pytest

from tests.support.cli import run_cli
from tests.unit.analysis.lint.manifests import metric, v2


def test_subdirectories_need_recursive(tmp_path: Path) -> None:
    (tmp_path / "a.json").write_text(json.dumps(v2()))
    (tmp_path / "b").mkdir()
    (tmp_path / "b" / "c.json").write_text(json.dumps(v2({"spec.maxReplicas": 0})))
    assert run_cli("lint", "-f", tmp_path).code == 0
    assert run_cli("lint", "-f", tmp_path, "-R").code == 1


@pytest.mark.parametrize("text", ["", "---\n# comment\n", "apiVersion: v1\nkind: List\nitems:\n"])
def test_empty_input_is_an_error(text: str, tmp_path: Path) -> None:
    (tmp_path / "empty.yaml").write_text(text)
    run_cli("lint", "-f", tmp_path).assert_error(2, "no objects")


@pytest.mark.parametrize(
    ("flags", "code"),
    [
        ([], 0),
        (["--emulated-version=1.36"], 1),
        (["--emulated-version=1.36", "--feature-gates=HPAScaleToZero=true"], 0),
        (["--feature-gates=HPAScaleToZero=false"], 1),
        (["--emulated-version=1.20"], 2),
        (["--feature-gates=Unknown=true"], 2),
    ],
)
def test_version_and_gates_decide_if_zero_is_valid(flags: list[str], code: int, tmp_path: Path) -> None:
    queue = metric("external", {"type": "Value", "value": 1}, metric={"name": "queue"})
    (tmp_path / "a.json").write_text(json.dumps(v2({"spec.minReplicas": 0, "spec.metrics": [queue]})))
    assert run_cli("lint", "-f", tmp_path, *flags).code == code
