from typing import Any

import pytest

from controller.lab.apiserver.objects.errors import ApiError
from controller.lab.cluster import Cluster
from tests.support.lab.clock import ManualClock
from tests.support.lab.objects import DEPLOYMENTS, HPAS, config_map, deployment, hpa, pod, rollout_definition


def rejected(code: int, reason: str) -> Any:
    """Expect an `ApiError` with this code and reason."""
    return pytest.raises(ApiError, check=lambda error: (error.code, error.reason) == (code, reason))


def test_server_owned_metadata_cannot_be_set(cluster: Cluster, clock: ManualClock) -> None:
    clock.now_s = 61.5
    sent = config_map("a", uid="mine", creationTimestamp="2020-01-01T00:00:00Z", selfLink="/x")
    created = cluster.create("configmaps", sent)
    assert created["metadata"]["uid"] != "mine"
    assert created["metadata"]["creationTimestamp"] == "2026-01-01T00:01:01Z"
    assert "selfLink" not in created["metadata"]
    changed = {**created, "metadata": {**created["metadata"], "creationTimestamp": "2020-01-01T00:00:00Z"}}
    assert cluster.update("configmaps", changed)["metadata"]["creationTimestamp"] == "2026-01-01T00:01:01Z"


def test_generated_names_are_unique(cluster: Cluster) -> None:
    names = {cluster.create("configmaps", {"metadata": {"generateName": "x-"}})["metadata"]["name"] for _ in range(50)}
    assert len(names) == 50
    assert all(name.startswith("x-") and len(name) == 7 for name in names)


def test_create_rejects_resource_version(cluster: Cluster) -> None:
    with rejected(500, ""):
        cluster.create("configmaps", config_map("a", resourceVersion="5"))


def test_create_requires_active_namespace(cluster: Cluster) -> None:
    with rejected(404, "NotFound"):
        cluster.create("configmaps", config_map("a", namespace="nowhere"))
    cluster.create("namespaces", {"metadata": {"name": "ending"}})
    cluster.create("configmaps", config_map("held", namespace="ending", finalizers=["example.com/hold"]))
    cluster.delete("namespaces", "ending")
    with rejected(403, "Forbidden"):
        cluster.create("configmaps", config_map("late", namespace="ending"))


def test_update_checks_version_and_uid(cluster: Cluster) -> None:
    created = cluster.create("configmaps", config_map("a"))
    cluster.modify("configmaps", "a", lambda obj: obj["data"].update(more="yes"))
    with rejected(409, "Conflict"):
        cluster.update("configmaps", created)
    with rejected(409, "Conflict"):
        cluster.update("configmaps", config_map("a", uid="another"))
    assert cluster.update("configmaps", config_map("a"))["data"] == {"key": "value"}


def test_noop_update_keeps_revision(cluster: Cluster) -> None:
    created = cluster.create(DEPLOYMENTS, deployment())
    assert cluster.update(DEPLOYMENTS, deployment()) == created
    assert cluster.revision == int(created["metadata"]["resourceVersion"])


@pytest.mark.parametrize(
    ("resource", "obj", "annotated"),
    [
        (DEPLOYMENTS, deployment(), 2),
        ("replicasets.apps", deployment(), 1),
        ("statefulsets.apps", deployment(), 1),
    ],
)
def test_generation_increments_on_spec_change(
    cluster: Cluster, resource: str, obj: dict[str, Any], annotated: int
) -> None:
    assert cluster.create(resource, obj)["metadata"]["generation"] == 1
    changed = cluster.modify(resource, "web", lambda new: new["metadata"].update(labels={"a": "b"}))
    assert changed["metadata"]["generation"] == 1
    changed = cluster.modify(resource, "web", lambda new: new["metadata"].update(annotations={"a": "b"}))
    assert changed["metadata"]["generation"] == annotated
    changed["status"] = {"replicas": 3}
    assert cluster.update_status(resource, changed)["metadata"]["generation"] == annotated
    cluster.set_replicas(resource, "web", 4)
    assert cluster.get(resource, "web")["metadata"]["generation"] == annotated + 1


def test_spec_and_status_updates_are_independent(cluster: Cluster) -> None:
    created = cluster.create(DEPLOYMENTS, {**deployment(), "status": {"replicas": 9}})
    assert created["status"] == {}
    both = {**created, "status": {"replicas": 2}, "spec": {**created["spec"], "replicas": 7}}
    assert cluster.update_status(DEPLOYMENTS, both)["spec"]["replicas"] == 1
    current = cluster.get(DEPLOYMENTS, "web")
    changed = cluster.update(DEPLOYMENTS, {**current, "status": {}, "spec": {**current["spec"], "replicas": 7}})
    assert (changed["spec"]["replicas"], changed["status"]) == (7, {"replicas": 2})


def test_status_update_protects_metadata_by_kind(cluster: Cluster) -> None:
    cluster.create("customresourcedefinitions.apiextensions.k8s.io", rollout_definition())
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "x", "uid": "u"}
    rollout = {"metadata": {"name": "web"}, "spec": {"replicas": 1}}
    written = {}
    for resource, obj in (
        (HPAS, hpa()),
        (DEPLOYMENTS, deployment()),
        ("pods", pod("web")),
        ("rollouts.example.com", rollout),
    ):
        created = cluster.create(resource, obj)
        created["metadata"] |= {"labels": {"l": "1"}, "annotations": {"a": "1"}, "ownerReferences": [owner]}
        metadata = cluster.update_status(resource, created)["metadata"]
        written[resource] = [name for name in ("labels", "annotations", "ownerReferences") if metadata.get(name)]
    assert written == {
        HPAS: ["labels", "annotations", "ownerReferences"],
        DEPLOYMENTS: ["annotations", "ownerReferences"],
        "pods": ["labels", "annotations"],
        "rollouts.example.com": [],
    }


def test_create_with_status(cluster: Cluster) -> None:
    running = cluster.create("pods", {**pod("a"), "status": {"phase": "Running"}}, with_status=True)
    assert running["status"] == {"phase": "Running", "qosClass": "Burstable"}
    assert cluster.create("pods", {**pod("b"), "status": {"phase": "Running"}})["status"]["phase"] == "Pending"


@pytest.mark.parametrize(
    ("requests", "limits", "expected"),
    [
        ({}, {}, "BestEffort"),
        ({"cpu": "1"}, {}, "Burstable"),
        ({"cpu": "1"}, {"cpu": "1"}, "Burstable"),
        ({}, {"cpu": "1", "memory": "1Gi"}, "Guaranteed"),
        ({"cpu": "1", "memory": "1Gi"}, {"cpu": "1", "memory": "1Gi"}, "Guaranteed"),
        ({"cpu": "1", "memory": "1Gi"}, {"cpu": "2", "memory": "1Gi"}, "Burstable"),
    ],
)
def test_quality_of_service(cluster: Cluster, requests: dict[str, str], limits: dict[str, str], expected: str) -> None:
    desired = pod("a")
    desired["spec"]["containers"][0]["resources"] = {"requests": requests, "limits": limits}
    assert cluster.create("pods", desired)["status"]["qosClass"] == expected


def test_requests_default_to_limits_only_in_pods(cluster: Cluster) -> None:
    limits = {"resources": {"limits": {"cpu": "1"}}}
    desired = pod("a")
    desired["spec"]["containers"][0] |= limits
    assert cluster.create("pods", desired)["spec"]["containers"][0]["resources"]["requests"] == {"cpu": "1"}
    owner = deployment()
    owner["spec"]["template"]["spec"]["containers"][0] |= limits
    container = cluster.create(DEPLOYMENTS, owner)["spec"]["template"]["spec"]["containers"][0]
    assert container["resources"] == limits["resources"]


@pytest.mark.parametrize(
    ("image", "policy"),
    [
        ("app", "Always"),
        ("app:latest", "Always"),
        ("app:1", "IfNotPresent"),
        ("host:5000/app", "Always"),
        ("host:5000/app:2", "IfNotPresent"),
        ("app@sha256:abc", "IfNotPresent"),
    ],
)
def test_default_image_pull_policy(cluster: Cluster, image: str, policy: str) -> None:
    desired = pod("a")
    desired["spec"]["containers"][0]["image"] = image
    assert cluster.create("pods", desired)["spec"]["containers"][0]["imagePullPolicy"] == policy


def test_selector_must_match_template_and_is_immutable(cluster: Cluster) -> None:
    for selector in (None, {}, {"matchLabels": {"app": "other"}}, {"matchLabels": {"app": "a b"}}):
        with rejected(422, "Invalid"):
            cluster.create(DEPLOYMENTS, deployment(selector=selector))
    cluster.create(DEPLOYMENTS, deployment())
    with rejected(422, "Invalid"):
        changed = {"matchExpressions": [{"key": "app", "operator": "Exists"}]}
        cluster.modify(DEPLOYMENTS, "web", lambda obj: obj["spec"].update(selector=changed))


def test_replication_controller_selector_defaults_to_template_labels(cluster: Cluster) -> None:
    desired = deployment()
    del desired["spec"]["selector"]
    created = cluster.create("replicationcontrollers", desired)
    assert created["spec"]["selector"] == {"app": "web"}
    assert cluster.scale("replicationcontrollers", "web")["status"]["selector"] == "app=web"


def test_pod_update_allows_only_image_change(cluster: Cluster) -> None:
    cluster.create("pods", pod("a"))
    changed = cluster.modify("pods", "a", lambda obj: obj["spec"]["containers"][0].update(image="app:2"))
    assert changed["metadata"]["generation"] == 2
    with rejected(422, "Invalid"):
        cluster.modify("pods", "a", lambda obj: obj["spec"]["containers"][0].update(name="other"))


def test_secret_string_data_is_encoded(cluster: Cluster) -> None:
    created = cluster.create("secrets", {"metadata": {"name": "s"}, "stringData": {"key": "value"}})
    assert (created["type"], created["data"]) == ("Opaque", {"key": "dmFsdWU="})
    assert "stringData" not in created


def test_unknown_resource_field_or_kind_is_reported(cluster: Cluster) -> None:
    with pytest.raises(KeyError, match=r"balloons.*deployments\.apps"):
        cluster.get("balloons", "x")
    with pytest.raises(ApiError, match=r"spec\.maxReplica\b"):
        cluster.create(HPAS, hpa(maxReplica=3))
    with pytest.raises(ApiError, match="kind"):
        cluster.create(HPAS, {**hpa(), "kind": "Deployment"})


def _container(**content: Any) -> dict[str, Any]:
    return {"name": "app", "image": "app:1", **content}


def _pod(*containers: dict[str, Any]) -> dict[str, Any]:
    return {"metadata": {"name": "a"}, "spec": {"containers": list(containers)}}


def _lease(**spec: int) -> dict[str, Any]:
    return {"metadata": {"name": "a"}, "spec": spec}


def _controller(name: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "Pod", "name": name, "uid": name, "controller": True}


LEASE = "leases.coordination.k8s.io"
EVENT = {"metadata": {"name": "a"}, "involvedObject": {"kind": "Pod", "name": "x", "namespace": "default"}}


@pytest.mark.parametrize(
    ("resource", "obj", "fields"),
    [
        ("pods", _pod(), ["spec.containers"]),
        ("pods", _pod(_container(name="")), ["spec.containers[0].name"]),
        ("pods", _pod(_container(name="App")), ["spec.containers[0].name"]),
        ("pods", _pod(_container(image="")), ["spec.containers[0].image"]),
        ("pods", _pod(_container(), _container()), ["spec.containers[1].name"]),
        (DEPLOYMENTS, deployment(replicas=-1), ["spec.replicas"]),
        ("replicationcontrollers", {"metadata": {"name": "a"}}, ["spec.template"]),
        (
            "replicationcontrollers",
            {"metadata": {"name": "a"}, "spec": {**deployment()["spec"], "selector": {"app": "other"}}},
            ["spec.template.metadata.labels"],
        ),
        (LEASE, _lease(leaseDurationSeconds=0), ["spec.leaseDurationSeconds"]),
        (LEASE, _lease(leaseTransitions=-1), ["spec.leaseTransitions"]),
        ("events", {**EVENT, "involvedObject": {"kind": "Node", "name": "x"}, "metadata": {"name": "a"}}, []),
        (
            "events",
            {**EVENT, "involvedObject": {"kind": "Pod", "name": "x", "namespace": "other"}},
            ["involvedObject.namespace"],
        ),
        (
            "events",
            {**EVENT, "eventTime": "2026-01-02T03:04:05.000000Z"},
            ["reportingComponent", "reportingInstance", "action", "reason"],
        ),
        ("namespaces", {"metadata": {"name": "a.b"}}, ["metadata.name"]),
        ("configmaps", config_map("Upper"), ["metadata.name"]),
        ("configmaps", config_map("a", labels={"a b": "c"}), ["metadata.labels"]),
    ],
)  # fmt: skip
def test_validation_reports_invalid_fields(
    cluster: Cluster, resource: str, obj: dict[str, Any], fields: list[str]
) -> None:
    causes: list[dict[str, str]] = []
    try:
        cluster.create(resource, obj)
    except ApiError as error:
        causes = (error.details or {}).get("causes", [])
    assert [cause["field"] for cause in causes] == fields


def test_template_requires_restart_policy_always(cluster: Cluster) -> None:
    ending = deployment()
    ending["spec"]["template"]["spec"]["restartPolicy"] = "Never"
    with pytest.raises(ApiError, match="restartPolicy"):
        cluster.create(DEPLOYMENTS, ending)


def test_port_and_probe_defaults(cluster: Cluster) -> None:
    probe = {"httpGet": {"port": 80}}
    desired = _pod(_container(ports=[{"containerPort": 80}], readinessProbe=probe))
    container = cluster.create("pods", desired)["spec"]["containers"][0]
    assert container["ports"] == [{"containerPort": 80, "protocol": "TCP"}]
    assert container["readinessProbe"]["httpGet"] == {"port": 80, "path": "/", "scheme": "HTTP"}
    assert container["readinessProbe"]["failureThreshold"] == 3
    service = cluster.create("services", {"metadata": {"name": "s"}, "spec": {"ports": [{"port": 80}]}})
    assert service["spec"]["ports"] == [{"protocol": "TCP", "port": 80, "targetPort": 80}]
    assert service["spec"]["type"] == "ClusterIP"


def test_workload_defaults(cluster: Cluster) -> None:
    rolling = cluster.create(DEPLOYMENTS, deployment())["spec"]["strategy"]
    assert rolling == {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "25%", "maxSurge": "25%"}}
    recreate = cluster.create(DEPLOYMENTS, deployment("again", strategy={"type": "Recreate"}))["spec"]["strategy"]
    assert recreate == {"type": "Recreate"}
    stateful = cluster.create("statefulsets.apps", deployment())["spec"]
    assert stateful["updateStrategy"] == {"type": "RollingUpdate", "rollingUpdate": {"partition": 0}}
    assert stateful["podManagementPolicy"] == "OrderedReady"
    node = cluster.create("nodes", {"metadata": {"name": "n"}, "status": {"capacity": {"cpu": "4000m"}}})
    assert node["status"]["allocatable"] == {"cpu": "4"}
