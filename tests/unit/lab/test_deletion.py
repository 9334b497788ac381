from typing import Any

import pytest

from lab.apiserver.errors import StatusError
from lab.cluster import Cluster
from tests.support.lab.clock import ManualClock
from tests.support.lab.objects import config_map, owned, pod, rollout_definition

DEFINITIONS = "customresourcedefinitions.apiextensions.k8s.io"


def names(cluster: Cluster, resource: str = "configmaps", namespace: str | None = "default") -> list[str]:
    return [item["metadata"]["name"] for item in cluster.list(resource, namespace)]


def _record_changes(cluster: Cluster, resource: str) -> list[tuple[str, str]]:
    changes: list[tuple[str, str]] = []
    cluster.subscribe(resource, lambda kind, obj: changes.append((kind, obj["metadata"]["name"])))
    return changes


def test_finalizers_delay_deletion(cluster: Cluster, clock: ManualClock) -> None:
    cluster.create("configmaps", config_map("a", finalizers=["example.com/one", "example.com/two"]))
    clock.now_s = 5
    assert not cluster.delete("configmaps", "a")
    marked = cluster.get("configmaps", "a")
    assert marked["metadata"]["deletionTimestamp"] == "2026-01-01T00:00:05Z"
    assert not cluster.delete("configmaps", "a")
    cluster.modify("configmaps", "a", lambda obj: obj["metadata"].update(finalizers=["example.com/two"]))
    changes = _record_changes(cluster, "configmaps")
    cluster.modify("configmaps", "a", lambda obj: obj["metadata"].update(finalizers=[]))
    assert cluster.peek("configmaps", "a") is None
    assert changes == [("DELETED", "a")]


def test_deletion_cascades_to_dependents(cluster: Cluster) -> None:
    owner = cluster.create("configmaps", config_map("owner"))
    child = cluster.create("configmaps", owned("child", owner))
    cluster.create("configmaps", owned("grandchild", child))
    cluster.create("configmaps", config_map("stranger"))
    assert cluster.delete("configmaps", "owner")
    assert names(cluster) == ["stranger"]


def test_dependent_with_second_owner_survives(cluster: Cluster) -> None:
    first = cluster.create("configmaps", config_map("first"))
    second = cluster.create("configmaps", config_map("second"))
    shared = owned("shared", first)
    shared["metadata"]["ownerReferences"] += owned("x", second)["metadata"]["ownerReferences"]
    cluster.create("configmaps", shared)
    cluster.delete("configmaps", "first")
    assert names(cluster) == ["second", "shared"]
    cluster.delete("configmaps", "second")
    assert names(cluster) == []


def test_owner_with_stale_uid_does_not_keep_dependent(cluster: Cluster) -> None:
    owner = cluster.create("configmaps", config_map("owner"))
    reference = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": "an-earlier-one"}
    child = owned("child", owner)
    child["metadata"]["ownerReferences"].append(reference)
    cluster.create("configmaps", child)
    cluster.delete("configmaps", "owner")
    assert names(cluster) == []


def _make_scheduled_pod(**options: Any) -> dict[str, Any]:
    desired = pod("a")
    desired["spec"] |= {"nodeName": "node-1", **options}
    return desired


def test_scheduled_pod_gets_grace_period(cluster: Cluster, clock: ManualClock) -> None:
    cluster.create("pods", _make_scheduled_pod(terminationGracePeriodSeconds=45))
    changes = _record_changes(cluster, "pods")
    clock.now_s = 10
    assert not cluster.delete("pods", "a")
    metadata = cluster.get("pods", "a")["metadata"]
    assert (metadata["deletionTimestamp"], metadata["deletionGracePeriodSeconds"]) == (
        "2026-01-01T00:00:55Z",
        45,
    )
    # The grace period can only be shortened.
    revision = cluster.revision
    assert not cluster.delete("pods", "a", grace_period_s=60)
    assert cluster.revision == revision
    assert not cluster.delete("pods", "a", grace_period_s=5)
    assert cluster.get("pods", "a")["metadata"]["deletionTimestamp"] == "2026-01-01T00:00:15Z"
    assert cluster.delete("pods", "a", grace_period_s=0)
    assert [kind for kind, _ in changes] == ["MODIFIED", "MODIFIED", "DELETED"]


@pytest.mark.parametrize("unbound", [pod("a"), {**_make_scheduled_pod(), "status": {"phase": "Succeeded"}}])
def test_unscheduled_or_finished_pod_is_deleted_immediately(cluster: Cluster, unbound: dict[str, Any]) -> None:
    cluster.create("pods", unbound, with_status=True)
    assert cluster.delete("pods", "a")
    assert cluster.peek("pods", "a") is None


def test_namespace_deletion_removes_contents(cluster: Cluster) -> None:
    cluster.create("namespaces", {"metadata": {"name": "team"}})
    cluster.create("configmaps", config_map("a", namespace="team"))
    cluster.create("pods", pod("b", "team"))
    assert cluster.delete("namespaces", "team")
    assert (names(cluster, "configmaps", "team"), names(cluster, "pods", "team")) == ([], [])
    assert cluster.peek("namespaces", "team") is None


def test_system_namespace_cannot_be_deleted(cluster: Cluster) -> None:
    with pytest.raises(StatusError, match="may not be deleted"):
        cluster.delete("namespaces", "default")


def test_crd_deletion_removes_custom_objects(cluster: Cluster) -> None:
    cluster.create(DEFINITIONS, rollout_definition())
    cluster.create("rollouts.example.com", {"metadata": {"name": "web"}, "spec": {"replicas": 1}})
    changes = _record_changes(cluster, "rollouts.example.com")
    cluster.delete(DEFINITIONS, "rollouts.example.com")
    assert changes == [("DELETED", "web")]
    with pytest.raises(KeyError):
        cluster.list("rollouts.example.com")
    cluster.create(DEFINITIONS, rollout_definition())
    assert cluster.list("rollouts.example.com") == []
