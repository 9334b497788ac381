"""`modes`, `promote`, `demote` and `freeze`."""

import pytest

from controller.reconciler.modes import MODES_ANNOTATION
from tests.integration.cli.fakes import FakeCluster
from tests.support.cli import run_cli


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (["freeze"], {"mode": "freeze", "mode.bank": "shadow"}),
        (["freeze", "shop"], {"mode": "write", "mode.bank": "shadow", "mode.shop": "freeze"}),
        (["promote", "--all"], {"mode": "write"}),
        (["demote", "--all"], {"mode": "shadow"}),
        (["modes"], {"mode": "write", "mode.bank": "shadow"}),
    ],
)
def test_command_patches_configmap(cluster: FakeCluster, command: list[str], expected: dict[str, str]) -> None:
    cluster.modes = {"mode": "write", "mode.bank": "shadow"}
    result = run_cli(*command, cluster.flag())
    assert (cluster.modes, result.code, result.errors) == (expected, 0, "")


@pytest.mark.parametrize(("name", "error"), [("other", "--modes-configmap=other"), ("", "without --modes-configmap")])
def test_freeze_fails_if_leader_ignores_configmap(cluster: FakeCluster, name: str, error: str) -> None:
    cluster.leases[0]["metadata"]["annotations"] = {MODES_ANNOTATION: name}
    run_cli("freeze", cluster.flag()).assert_error(1, error)


def test_missing_configmap(cluster: FakeCluster) -> None:
    run_cli("freeze", "--modes-configmap=other", cluster.flag()).assert_error(1, "create configmap other")


def test_ineffective_change_prints_notes(cluster: FakeCluster) -> None:
    cluster.modes = {"mode": "freeze"}
    result = run_cli("promote", "typo", cluster.flag())
    assert result.code == 0
    assert "namespace typo not found" in result.errors
    assert "global freeze" in result.errors
