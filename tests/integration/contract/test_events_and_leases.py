"""The API contract for Events and Leases."""

from typing import Any

from tests.integration.contract.api_server import MERGE_PATCH, STRATEGIC_PATCH, Api


def _event(namespace: str, name: str = "web.1") -> dict[str, Any]:
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {"name": name, "namespace": namespace},
        "involvedObject": {
            "apiVersion": "autoscaling/v2",
            "kind": "HorizontalPodAutoscaler",
            "namespace": namespace,
            "name": "web",
            "uid": "11111111-2222-3333-4444-555555555555",
        },
        "reason": "SuccessfulRescale",
        "message": "New size: 2; reason: All metrics below target",
        "source": {"component": "horizontal-pod-autoscaler"},
        "firstTimestamp": "2026-01-02T03:04:05Z",
        "lastTimestamp": "2026-01-02T03:04:05Z",
        "count": 1,
        "type": "Normal",
        "reportingComponent": "horizontal-pod-autoscaler",
        "reportingInstance": "",
    }


def _events(namespace: str) -> str:
    return f"/api/v1/namespaces/{namespace}/events"


async def test_patch_updates_event_count(api: Api, namespace: str) -> None:
    created = await api.create(_events(namespace), _event(namespace))
    patch = {"count": 2, "lastTimestamp": "2026-01-02T03:05:05Z"}
    response = await api.request("PATCH", _events(namespace) + "/web.1", patch, content_type=STRATEGIC_PATCH)
    assert response.status == 200
    assert response.body["count"] == 2
    assert response.body["lastTimestamp"] == "2026-01-02T03:05:05Z"
    for field in ("reason", "message", "firstTimestamp", "involvedObject", "source", "type"):
        assert response.body[field] == created[field]


async def test_patch_of_missing_event_is_404(api: Api, namespace: str) -> None:
    response = await api.request("PATCH", _events(namespace) + "/gone", {"count": 2}, content_type=STRATEGIC_PATCH)
    assert (response.status, response.body["reason"]) == (404, "NotFound")


async def test_duplicate_event_already_exists(api: Api, namespace: str) -> None:
    await api.create(_events(namespace), _event(namespace))
    response = await api.request("POST", _events(namespace), _event(namespace))
    assert (response.status, response.body["reason"]) == (409, "AlreadyExists")


async def test_events_are_selected_by_involved_object(api: Api, namespace: str) -> None:
    await api.create(_events(namespace), _event(namespace))
    other = _event(namespace, "db.1")
    other["involvedObject"]["name"] = "db"
    await api.create(_events(namespace), other)
    selector = "involvedObject.name=web,involvedObject.kind=HorizontalPodAutoscaler"
    result = await api.get(_events(namespace), fieldSelector=selector)
    assert [item["metadata"]["name"] for item in result["items"]] == ["web.1"]


async def test_event_namespace_must_match_involved_object(api: Api, namespace: str) -> None:
    event = _event(namespace)
    event["involvedObject"]["namespace"] = "elsewhere"
    response = await api.request("POST", _events(namespace), event)
    assert (response.status, response.body["reason"]) == (422, "Invalid")


def _leases(namespace: str) -> str:
    return f"/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases"


def _lease(holder: str, renewed: str = "2026-01-02T03:04:05.000000Z") -> dict[str, Any]:
    return {
        "metadata": {"name": "leader"},
        "spec": {
            "holderIdentity": holder,
            "leaseDurationSeconds": 15,
            "acquireTime": "2026-01-02T03:04:05.000000Z",
            "renewTime": renewed,
            "leaseTransitions": 0,
        },
    }


async def test_only_one_writer_acquires_lease(api: Api, namespace: str) -> None:
    created = await api.create(_leases(namespace), _lease("a"))
    second = await api.request("POST", _leases(namespace), _lease("b"))
    assert (second.status, second.body["reason"]) == (409, "AlreadyExists")
    version = created["metadata"]["resourceVersion"]
    taken = _lease("b")
    taken["metadata"]["resourceVersion"] = version
    renewed = _lease("a", "2026-01-02T03:04:15.123456Z")
    renewed["metadata"]["resourceVersion"] = version
    first = await api.put(_leases(namespace) + "/leader", renewed)
    assert first["spec"]["renewTime"] == "2026-01-02T03:04:15.123456Z"
    response = await api.request("PUT", _leases(namespace) + "/leader", taken)
    assert (response.status, response.body["reason"]) == (409, "Conflict")
    assert (await api.get(_leases(namespace) + "/leader"))["spec"]["holderIdentity"] == "a"


async def test_lease_update_requires_version(api: Api, namespace: str) -> None:
    await api.create(_leases(namespace), _lease("a"))
    response = await api.request("PUT", _leases(namespace) + "/leader", _lease("b"))
    assert (response.status, response.body["reason"]) == (422, "Invalid")


async def test_lease_can_be_released(api: Api, namespace: str) -> None:
    await api.create(_leases(namespace), _lease("a"))
    patch = {"spec": {"holderIdentity": "", "leaseDurationSeconds": 1}}
    response = await api.request("PATCH", _leases(namespace) + "/leader", patch, content_type=MERGE_PATCH)
    assert response.body["spec"]["holderIdentity"] == ""


async def test_lease_time_requires_microseconds(api: Api, namespace: str) -> None:
    response = await api.request("POST", _leases(namespace), _lease("a", "2026-01-02T03:04:05Z"))
    assert (response.status, response.body["reason"]) == (400, "BadRequest")


async def test_lease_uid_changes_only_when_recreated(api: Api, namespace: str) -> None:
    path = _leases(namespace) + "/leader"
    created = await api.create(_leases(namespace), _lease("a"))
    renewed = _lease("a")
    renewed["metadata"]["resourceVersion"] = created["metadata"]["resourceVersion"]
    updated = await api.put(path, renewed)
    await api.request("DELETE", path)
    recreated = await api.create(_leases(namespace), _lease("a"))
    uids = [lease["metadata"]["uid"] for lease in (created, updated, recreated)]
    assert uids[0] == uids[1] != uids[2]
