"""If the controller's records cannot be used, a command prints one note and reports from the HPA's status."""

import msgspec
import pytest
from msgspec.structs import replace

from controller.recorder.archive import pack
from controller.recorder.records import SYNCS_PATH, LoggedSync, SyncsResponse
from controller.recorder.routes.syncs import build_syncs_route
from controller.recorder.rows import TOP_PATH
from controller.recorder.sync_log import SyncLog
from controller.util.version import __version__
from tests.support.cli import run_cli
from tests.support.fake_cluster import FakeCluster, Servers, to_manifest
from tests.support.introspection import FakeController, Handler, listen, make_hpa, make_sync, respond

LOGGED = LoggedSync.from_record(make_sync())


def serve_block(block: bytes) -> dict[str, Handler]:
    return {SYNCS_PATH: respond(msgspec.json.encode(SyncsResponse(__version__, (block,))))}


@pytest.fixture(autouse=True)
def _status_with_seven_replicas(cluster: FakeCluster) -> None:
    metric = {"type": "Resource", "resource": {"name": "cpu", "current": {"averageUtilization": 60}}}
    status = {"currentReplicas": 7, "desiredReplicas": 7, "currentMetrics": [metric]}
    cluster.responses["/horizontalpodautoscalers"] = {
        "metadata": {},
        "items": [to_manifest(make_hpa()) | {"status": status}],
    }
    cluster.responses["/version"] = {"gitVersion": "v1.34.0"}


def read_text(cluster: FakeCluster, *arguments: str) -> str:
    result = run_cli(*arguments, cluster.flag("shop"))
    return " ".join((result.output + result.errors).split())


@pytest.mark.parametrize("command", ["explain", "doctor"])
@pytest.mark.parametrize(
    ("routes", "reason"),
    [
        ({TOP_PATH: respond(b"<html>")}, "cannot decode the response"),
        ({SYNCS_PATH: respond(b'{"x":' + b"[" * 100_000)}, "cannot decode the response"),
        (serve_block(b"not compressed"), "cannot decode its record"),
        (serve_block(pack([msgspec.msgpack.encode({"inputs": 1})])), "cannot decode its record"),
        (
            serve_block(pack([replace(LOGGED, desired=7).encode()])),
            "it recorded 7 replicas where this plug-in computes 3",
        ),
    ],
)
def test_unusable_response(
    cluster: FakeCluster, servers: Servers, command: str, routes: dict[str, Handler], reason: str
) -> None:
    cluster.ports[8082] = servers.start(listen(FakeController().routes() | routes))
    text = read_text(cluster, command, "web")
    assert text.count(reason) == 1
    assert "Kept 7 replicas" in text


@pytest.mark.parametrize(
    ("command", "expected"),
    [("explain web", "Kept 7"), ("doctor web", "Kept 7"), ("top", " 10 7 "), ("explain web --since=1h", "none found")],
)
def test_other_version(cluster: FakeCluster, controller: FakeController, command: str, expected: str) -> None:
    controller.version = "0.1.0"
    text = read_text(cluster, *command.split())
    assert text.count(f"it has version 0.1.0 and this plug-in has {__version__}") == 1
    assert expected in text


def test_new_leader_without_a_sync(cluster: FakeCluster, servers: Servers) -> None:
    cluster.ports[8082] = servers.start(listen(FakeController().routes() | {SYNCS_PATH: build_syncs_route(SyncLog())}))
    text = read_text(cluster, "explain", "web")
    assert "Kept 7 replicas" in text
    assert "no recent sync of this HPA" in text


def test_standby(cluster: FakeCluster, controller: FakeController) -> None:
    controller.leading = False
    controller.holder = "other_1"
    text = read_text(cluster, "explain", "web")
    assert "Kept 7 replicas" in text
    assert "the leader is other_1" in text


def test_hpa_that_became_undecodable(cluster: FakeCluster) -> None:
    cluster.responses["/horizontalpodautoscalers"]["items"][0]["spec"]["maxReplicas"] = "many"
    text = read_text(cluster, "explain", "web")
    assert "No decision: the HPA cannot be decoded" in text
    assert "maxReplicas" in text


def test_hpa_that_was_edited_after_its_sync_is_shown_as_it_was(cluster: FakeCluster) -> None:
    assert "edited" not in read_text(cluster, "doctor", "web")
    cluster.responses["/horizontalpodautoscalers"]["items"][0]["spec"]["maxReplicas"] = 99
    text = read_text(cluster, "doctor", "web")
    assert "maxReplicas 10" in text
    assert "the HPA was edited after this sync" in text
