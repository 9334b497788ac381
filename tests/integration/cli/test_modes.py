"""`modes`, `promote`, `demote`, `freeze` and `unfreeze`."""

import json

import pytest

from controller.reconciler.modes import MODES_ANNOTATION, parse_modes
from tests.integration.cli.fakes import FakeCluster
from tests.support.cli import run_cli
from tests.unit.tools.lint.manifests import v2

STAGED = {"mode": "shadow", "mode.bank": "write"}


@pytest.fixture(autouse=True)
def _stage_migration(cluster: FakeCluster) -> None:
    cluster.leases[0]["metadata"]["annotations"] = {MODES_ANNOTATION: "hpa-controller-modes"}
    cluster.responses["/namespaces/bank"] = {}
    cluster.modes = dict(STAGED)


@pytest.mark.parametrize(
    ("commands", "shop", "bank"),
    [
        ("freeze --all", "freeze", "freeze"),
        ("-n shop freeze", "freeze", "write"),
        ("freeze --all --dry-run", "shadow", "write"),
        ("freeze --all; freeze --all; unfreeze --all", "shadow", "write"),
        ("freeze shop bank; freeze bank; unfreeze shop bank", "shadow", "write"),
        ("freeze shop; freeze --all; unfreeze --all", "freeze", "write"),
        ("freeze bank; demote bank; unfreeze bank", "shadow", "shadow"),
        ("freeze shop; promote --all", "write", "write"),
        ("demote --all", "shadow", "shadow"),
        ("modes shop --set write", "write", "write"),
        ("modes -A --set shadow", "shadow", "shadow"),
        ("freeze -A", "freeze", "freeze"),
    ],
)
def test_commands_set_modes(cluster: FakeCluster, commands: str, shop: str, bank: str) -> None:
    for command in commands.split(";"):
        assert run_cli(*command.split(), cluster.flag()).code == 0
    modes = parse_modes(cluster.modes)
    assert (modes.get_mode("shop"), modes.get_mode("bank")) == (shop, bank)
    shown = json.loads(run_cli("modes", "shop", "bank", "-ojson", cluster.flag()).output)
    assert [row["mode"] for row in shown["namespaces"]] == [shop, bank]


@pytest.mark.parametrize(
    ("command", "code", "error"),
    [
        ("freeze", 2, "--all"),
        ("freeze shop web", 2, "namespace web not found"),
        ("modes web --set write", 2, "namespace web not found"),
        ("freeze --all --modes-configmap=other", 1, "use --modes-configmap=hpa-controller-modes"),
    ],
)
def test_mistake_changes_nothing(cluster: FakeCluster, command: str, code: int, error: str) -> None:
    run_cli(*command.split(), cluster.flag()).assert_error(code, error)
    assert cluster.modes == STAGED


def test_freeze_fails_if_modes_are_disabled(cluster: FakeCluster) -> None:
    cluster.leases[0]["metadata"]["annotations"] = {MODES_ANNOTATION: ""}
    run_cli("freeze", "--all", cluster.flag()).assert_error(1, "without --modes-configmap")


@pytest.mark.parametrize(("command", "code"), [("freeze", 1), ("modes", 0)])
def test_missing_controller_is_reported(cluster: FakeCluster, command: str, code: int) -> None:
    cluster.leases = []
    cluster.pods = []
    run_cli(command, "--all", "--lease-namespace=kube-system", cluster.flag()).assert_error(code, "may have no effect")


@pytest.mark.parametrize(("frozen", "unfrozen"), [("--all", "shop"), ("shop", "--all")])
def test_ineffective_unfreeze_fails(cluster: FakeCluster, frozen: str, unfrozen: str) -> None:
    run_cli("freeze", frozen, cluster.flag())
    result = run_cli("unfreeze", unfrozen, cluster.flag())
    result.assert_error(1, "still frozen")
    assert f" {cluster.flag()}`" in result.errors


def test_pause_fails_under_the_built_in_controller(cluster: FakeCluster) -> None:
    write = {"manager": "kube-controller-manager", "subresource": "status", "time": "2026-01-01T00:00:00Z"}
    metadata = {"name": "web", "namespace": "shop", "uid": "1", "resourceVersion": "1", "managedFields": [write]}
    cluster.responses["/horizontalpodautoscalers/web"] = v2() | {"metadata": metadata}
    result = run_cli("pause", "shop/web", cluster.flag())
    result.assert_error(1, "kube-controller-manager manages shop/web and would ignore a pause")
    assert not cluster.writes
    assert not result.output
