"""Commands against an installation with two shards."""

import pytest

from controller.api.sharding import find_shard
from tests.integration.cli.fakes import FakeCluster, Servers, lease, pod
from tests.support.cli import run_cli
from tests.support.introspection import FakeController, listen, make_hpa, make_sync

NAMESPACES = {find_shard(f"{letter}-team", 2): f"{letter}-team" for letter in "abcdefgh"}


@pytest.fixture(autouse=True)
def shards(cluster: FakeCluster, servers: Servers) -> None:
    cluster.leases, cluster.pods = [lease("total-shards=2")], []
    for index in range(2):
        controller, key, port = FakeController(), f"{NAMESPACES[index]}/web", 9000 + index
        controller.hpas.clear()
        controller.hpas[key], controller.yielded[key] = make_hpa(key), "kube-controller-manager"
        controller.observe(make_sync(key=key))
        cluster.ports[port] = servers.start(listen(controller.routes()))
        flags = (f"--shard={index}", "--total-shards=2", f"--introspection-bind-address=:{port}")
        cluster.pods.append(pod(*flags, name=f"pod-{index}"))
        cluster.leases.append(lease(f"pod-{index}_1"))
        cluster.leases[-1]["metadata"]["name"] += f"-shard-{index}"


@pytest.mark.parametrize("has_leases", [True, False], ids=["leaders", "shadow-mode"])
@pytest.mark.parametrize("command", ["top -A", "shadow -o json"])
def test_lists_cover_all_shards(cluster: FakeCluster, command: str, *, has_leases: bool) -> None:
    if not has_leases:
        cluster.leases = []
    result = run_cli(*command.split(), cluster.flag())
    assert all(namespace in result.output for namespace in NAMESPACES.values()), result


@pytest.mark.parametrize("index", range(2))
@pytest.mark.parametrize("command", ["explain web", "top"])
def test_namespaced_request_goes_to_its_shard(cluster: FakeCluster, command: str, index: int) -> None:
    assert run_cli(*command.split(), "-n", NAMESPACES[index], cluster.flag()).code == 0
    assert {request.url.parent.name for request in cluster.forwarded} == {f"pod-{index}"}


def test_shard_without_leader_is_reported(cluster: FakeCluster) -> None:
    cluster.leases.pop()
    top, shadow = run_cli("top", "-A", cluster.flag()), run_cli("shadow", cluster.flag())
    assert NAMESPACES[0] in top.output
    assert "cannot reach shard 1" in top.errors + top.output
    assert shadow.code != 0
    assert "cannot reach shard 1" in shadow.errors


@pytest.mark.parametrize("flag", ["--shard=2", "--leader-elect=false"])
def test_run_rejects_unsafe_shard_flags(flag: str) -> None:
    run_cli("run", "--total-shards=2", flag).assert_error(2, flag)
