import pytest

from lab.apiserver.errors import StatusError
from lab.clock import LabClock
from lab.cluster import Cluster
from tests.support.lab.clock import ManualClock
from tests.support.lab.objects import config_map, pod


def test_get_returns_copy(cluster: Cluster) -> None:
    cluster.create("configmaps", config_map("a"))
    cluster.get("configmaps", "a")["data"]["key"] = "spoilt"
    assert cluster.get("configmaps", "a")["data"]["key"] == "value"


def test_snapshot_restores_past_revisions(cluster: Cluster) -> None:
    store = cluster.backend.store
    resource = cluster.registry.get("configmaps")
    states = {}
    for step in range(6):
        if step % 3 == 2:
            cluster.delete("configmaps", f"item-{step - 1}")
        else:
            cluster.create("configmaps", config_map(f"item-{step}"))
        cluster.modify("configmaps", "item-0", lambda obj, step=step: obj["data"].update(step=str(step)))  # type: ignore[misc]
        states[cluster.revision] = [(item["metadata"]["name"], item["data"]) for item in cluster.list("configmaps")]
    for revision, expected in states.items():
        snapshot = store.snapshot(resource, revision)
        assert [(stored.name, stored.value["data"]) for stored in snapshot] == expected


def test_history_expires_at_limit(clock: ManualClock) -> None:
    cluster = Cluster(LabClock(clock), history_limit=5)
    for index in range(50):
        cluster.create("configmaps", config_map(f"item-{index}"))
    history = cluster.backend.store.get_history(cluster.registry.get("configmaps"))
    known = history.list_after(cluster.revision - 5)
    assert [change.current.name for change in known] == [f"item-{index}" for index in range(45, 50)]
    with pytest.raises(StatusError) as caught:
        history.list_after(cluster.revision - 6)
    assert (caught.value.code, caught.value.reason) == (410, "Expired")


def test_unused_resource_has_empty_history(cluster: Cluster) -> None:
    first = cluster.revision
    cluster.create("configmaps", config_map("a"))
    never_used = cluster.registry.get("secrets")
    assert cluster.backend.store.get_history(never_used).list_after(first) == []


def test_subscriber_gets_changes_until_unsubscribed(cluster: Cluster) -> None:
    changes: list[tuple[str, str]] = []
    stop = cluster.subscribe("configmaps", lambda kind, obj: changes.append((kind, obj["metadata"]["name"])))
    cluster.create("configmaps", config_map("a"))
    cluster.modify("configmaps", "a", lambda obj: obj["data"].update(more="yes"))
    cluster.delete("configmaps", "a")
    stop()
    cluster.create("configmaps", config_map("b"))
    assert changes == [("ADDED", "a"), ("MODIFIED", "a"), ("DELETED", "a")]


def test_events_expire_after_ttl(cluster: Cluster, clock: ManualClock) -> None:
    def event(name: str) -> dict[str, object]:
        about = {"kind": "Pod", "name": "x", "namespace": "default"}
        return {"metadata": {"name": name}, "involvedObject": about, "reason": "Started"}

    cluster.create("events", event("old"))
    cluster.create("events", event("renewed"))
    clock.now_s = 3000
    cluster.modify("events", "renewed", lambda obj: obj.update(count=2))
    changes: list[tuple[str, str]] = []
    cluster.subscribe("events", lambda kind, obj: changes.append((kind, obj["metadata"]["name"])))
    clock.now_s = 3601
    assert [item["metadata"]["name"] for item in cluster.list("events")] == ["renewed"]
    assert changes == [("DELETED", "old")]
    clock.now_s = 6601
    assert cluster.list("events") == []


def test_lists_are_ordered_by_path(cluster: Cluster) -> None:
    for namespace in ("a", "a-b"):
        cluster.create("namespaces", {"metadata": {"name": namespace}})
        cluster.create("pods", pod("z", namespace))
    names = [(item["metadata"]["namespace"], item["metadata"]["name"]) for item in cluster.list("pods")]
    # As in etcd, where the key is the path: "a-b/z" comes before "a/z".
    assert names == [("a-b", "z"), ("a", "z")]
