"""`explain`, `top` and `shadow` against the controller's routes."""

import json
from collections import Counter

import pytest
import yaml

from controller.algorithm.record import BlockReason
from controller.analysis.compare import Field, Kind, StatusComparison
from controller.server.observers.shadow import Disagreement
from tests.integration.cli.fakes import FakeCluster
from tests.support.cli import run_cli, run_with_broken_pipe
from tests.support.introspection import FakeController, make_hpa, make_sync


def test_explain_shows_latest_sync_in_full(cluster: FakeCluster, controller: FakeController) -> None:
    controller.observe(make_sync(1600, 15))
    result = run_cli("explain", "shop/web", "--last=2", cluster.flag())
    assert (result.code, result.errors) == (0, "")
    assert result.lines[0].startswith("12:00:00Z  Kept 3 replicas")
    assert "shop/web  2026-01-31T12:00:15.000Z\nScaled from 3 to 6" in result.output
    assert result.output.count("What would change") == 1
    assert "\x1b" not in result.output


@pytest.mark.parametrize(("arguments", "context"), [(["shop/web"], "a"), (["web", "-n=shop"], "a"), (["web"], "shop")])
def test_explain_resolves_namespace(cluster: FakeCluster, arguments: list[str], context: str) -> None:
    assert run_cli("explain", *arguments, cluster.flag(context)).output.startswith("shop/web")


def test_explain_yaml_equals_json(cluster: FakeCluster) -> None:
    body = json.loads(run_cli("explain", "shop/web", "-o=json", cluster.flag()).output)
    assert body["syncs"][0]["observation"]["pods"]
    assert body["syncs"][0]["explained"]["alternatives"][0]["says"]
    assert yaml.safe_load(run_cli("explain", "shop/web", "-o=yaml", cluster.flag()).output) == body


@pytest.fixture
def hpas(controller: FakeController) -> None:
    controller.hpas.update({key: make_hpa(key, team="back") for key in ("shop/api", "mail/queue")})
    controller.hpas["shop/broken"] = make_hpa("shop/broken", "spec.maxReplicas is missing")
    controller.duplicates.add("shop/api")
    controller.observe(make_sync(900))
    controller.observe(make_sync(key="shop/api", blocked=BlockReason("shadow", "shadow mode")))


@pytest.mark.usefixtures("hpas")
def test_top_shows_state_of_each_hpa(cluster: FakeCluster) -> None:
    _, queue, api, broken, web = run_cli("top", "-A", cluster.flag()).lines
    assert "not synced yet" in queue
    assert "shadow" in api
    assert "maxReplicas is missing" in broken
    assert web.split()[:5] == ["shop/web", "3", "→", "5", "90%/60%"]
    rows = json.loads(run_cli("top", "-n=shop", "-o=json", cluster.flag()).output)["rows"]
    assert [(row["name"], row["twin"]) for row in rows] == [("api", True), ("broken", False), ("web", False)]


@pytest.mark.usefixtures("hpas")
@pytest.mark.parametrize(
    ("arguments", "names"),
    [
        ([], ["queue"]),
        (["-n=shop", "-l", "team=back"], ["api"]),
        (["-A", "-l", "team in (back)"], ["mail/queue", "shop/api"]),
        (["-n=shop", "--sort-by=ratio"], ["web", "api", "broken"]),
    ],
)
def test_top_filters_and_sorts(cluster: FakeCluster, arguments: list[str], names: list[str]) -> None:
    assert [line.split()[0] for line in run_cli("top", *arguments, cluster.flag("mail")).lines[1:]] == names


def test_top_reports_empty_namespace(cluster: FakeCluster) -> None:
    run_cli("top", "-n=empty", cluster.flag()).assert_error(0, "no HPAs found in namespace empty")


def test_shadow_filters_comparisons(cluster: FakeCluster, controller: FakeController) -> None:
    comparison = StatusComparison("logic", "same input", (Field("desiredReplicas", "3", "2"),))
    controller.shadow.latest.append(Disagreement("shop/web", "kcm", 0, comparison, "their reason", "our reason"))
    for key in ("shop/web", "mail/web"):
        controller.shadow.by_key[key] = Counter[Kind](["logic"])
    assert "theirs  their reason" in run_cli("shadow", cluster.flag()).output
    for arguments, keys, differences in (
        ([], ["mail/web", "shop/web"], 1),
        (["shop/web", "--last=0"], ["shop/web"], 0),
        (["-n=shop"], ["shop/web"], 1),
        (["-n=sho"], [], 0),
    ):
        body = json.loads(run_cli("shadow", *arguments, "-o=json", cluster.flag()).output)
        assert ([item["hpa"] for item in body["hpas"]], len(body["latest"])) == (keys, differences)


def test_explain_handles_broken_pipe(cluster: FakeCluster) -> None:
    assert run_with_broken_pipe("explain", "shop/web", cluster.flag()) == 141
