from typing import Any

import pytest

from lab.apiserver.errors import StatusError
from lab.cluster import Cluster
from tests.support.lab.clock import ManualClock
from tests.support.lab.objects import DEPLOYMENTS, HPAS, config_map, deployment, hpa, pod, rollout_definition

DEFINITIONS = "customresourcedefinitions.apiextensions.k8s.io"


def rejected(code: int, reason: str) -> Any:
    """Expect an `ApiError` with this code and reason."""
    return pytest.raises(StatusError, check=lambda error: (error.code, error.reason) == (code, reason))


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


def test_spec_and_status_updates_are_independent(cluster: Cluster) -> None:
    created = cluster.create(DEPLOYMENTS, {**deployment(), "status": {"replicas": 9}})
    assert created["status"] == {}
    both = {**created, "status": {"replicas": 2}, "spec": {**created["spec"], "replicas": 7}}
    assert cluster.update_status(DEPLOYMENTS, both)["spec"]["replicas"] == 1
    current = cluster.get(DEPLOYMENTS, "web")
    changed = cluster.update(DEPLOYMENTS, {**current, "status": {}, "spec": {**current["spec"], "replicas": 7}})
    assert (changed["spec"]["replicas"], changed["status"]) == (7, {"replicas": 2})


def test_create_with_status(cluster: Cluster) -> None:
    running = cluster.create("pods", {**pod("a"), "status": {"phase": "Running"}}, with_status=True)
    assert running["status"] == {"phase": "Running"}
    assert cluster.create("pods", {**pod("b"), "status": {"phase": "Running"}})["status"]["phase"] == "Pending"


def test_requests_default_to_limits_only_in_pods(cluster: Cluster) -> None:
    limits = {"resources": {"limits": {"cpu": "1"}}}
    desired = pod("a")
    desired["spec"]["containers"][0] |= limits
    assert cluster.create("pods", desired)["spec"]["containers"][0]["resources"]["requests"] == {"cpu": "1"}
    owner = deployment()
    owner["spec"]["template"]["spec"]["containers"][0] |= limits
    container = cluster.create(DEPLOYMENTS, owner)["spec"]["template"]["spec"]["containers"][0]
    assert container["resources"] == limits["resources"]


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


def test_unknown_resource_field_or_kind_is_reported(cluster: Cluster) -> None:
    with pytest.raises(KeyError, match=r"balloons.*deployments\.apps"):
        cluster.get("balloons", "x")
    with pytest.raises(StatusError, match=r"spec\.maxReplica\b"):
        cluster.create(HPAS, hpa(maxReplica=3))
    with pytest.raises(StatusError, match="kind"):
        cluster.create(HPAS, {**hpa(), "kind": "Deployment"})


def _container(**content: Any) -> dict[str, Any]:
    return {"name": "app", "image": "app:1", **content}


def _pod(*containers: dict[str, Any]) -> dict[str, Any]:
    return {"metadata": {"name": "a"}, "spec": {"containers": list(containers)}}


@pytest.mark.parametrize(
    ("resource", "obj", "fields"),
    [
        ("pods", _pod(), ["spec.containers"]),
        ("pods", _pod(_container(name="")), ["spec.containers[0].name"]),
        ("pods", _pod(_container(name="App")), ["spec.containers[0].name"]),
        ("pods", _pod(_container(image="")), ["spec.containers[0].image"]),
        ("pods", _pod(_container(), _container()), ["spec.containers[1].name"]),
        ("pods", _pod(_container(resource={})), ["spec.containers[0].resource"]),
        (DEPLOYMENTS, deployment(replica=3), ["spec.replica"]),
        (DEPLOYMENTS, deployment(replicas=-1), ["spec.replicas"]),
        ("replicationcontrollers", {"metadata": {"name": "a"}}, ["spec.template"]),
        (
            "replicationcontrollers",
            {"metadata": {"name": "a"}, "spec": {**deployment()["spec"], "selector": {"app": "other"}}},
            ["spec.template.metadata.labels"],
        ),
        ("pods", _pod(_container(resources={"limits": {"cpu": "x"}})), ["spec.containers[0].resources.limits.cpu"]),
        (DEFINITIONS, {**rollout_definition(), "metadata": {"name": "other"}}, ["metadata.name"]),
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
    except StatusError as error:
        causes = (error.details or {}).get("causes", [])
    assert [cause["field"] for cause in causes] == fields


@pytest.mark.parametrize(
    ("resource", "obj", "field"),
    [
        (DEPLOYMENTS, deployment(replicas="3"), "spec.replicas"),
        (
            DEPLOYMENTS,
            deployment(strategy={"rollingUpdate": {"maxSurge": "some"}}),
            "spec.strategy.rollingUpdate.maxSurge",
        ),
        (DEPLOYMENTS, deployment(selector={"app": "web"}), "spec.selector"),
        (DEPLOYMENTS, {**deployment(), "apiVersion": "apps/v1beta1"}, "apiVersion apps/v1 "),
        ("pods", _pod(_container(resources={"request": {}})), "spec.containers[0].resources"),
        ("configmaps", config_map("a", labels={"version": 1}), "metadata.labels"),
        (HPAS, hpa(maxReplicas="5"), "spec.maxReplicas"),
        (DEFINITIONS, rollout_definition(specReplicasPath="replicas"), "scale.specReplicasPath"),
    ],
)
def test_wrong_type_names_field(cluster: Cluster, resource: str, obj: dict[str, Any], field: str) -> None:
    with rejected(400, "BadRequest") as caught:
        cluster.create(resource, obj)
    assert field in caught.value.message


def test_quantities_are_canonical_and_other_fields_are_stored_as_given(cluster: Cluster) -> None:
    given = _container(resources={"requests": {"cpu": 0.5, "memory": 1024}}, ports=[{"containerPort": 80}], tty=None)
    [container] = cluster.create("pods", _pod(given))["spec"]["containers"]
    assert container == _container(resources={"requests": {"cpu": "500m", "memory": "1024"}}, ports=given["ports"])


def test_v1_hpa_is_converted(cluster: Cluster) -> None:
    created = cluster.create(HPAS, {**hpa(targetCPUUtilizationPercentage=40), "apiVersion": "autoscaling/v1"})
    assert created["apiVersion"] == "autoscaling/v2"
    assert created["spec"]["metrics"][0]["resource"]["target"] == {"type": "Utilization", "averageUtilization": 40}
