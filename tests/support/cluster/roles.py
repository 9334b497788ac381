"""RBAC roles and bindings for controllers under test."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from tests.support.cluster.api_client import APPLY_PATCH, ApiClient, ApiError
from tests.support.cluster.permissions import rules
from tests.support.cluster.waiting import wait_until

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

# The built-in controller's ClusterRole, which the API server creates at startup.
UPSTREAM_ROLE = "system:controller:horizontal-pod-autoscaler"
SCALE_WATCH_ROLE = "e2e:scale-watch"
LEASE_ROLE = "e2e:lease"
LEASE_NAMESPACE = "kube-system"
# This group has the permissions that the controller needs with default flags.
CONTROLLERS = "e2e:controllers"

# This group has the read-only permissions for --shadow.
SHADOWS = "e2e:shadows"
SHADOW_ROLE = "e2e:shadow"

_RBAC = "/apis/rbac.authorization.k8s.io/v1"
_APPLY_QUERY = "?fieldManager=e2e&force=true"
_METRICS_APIS = ("resourceMetricsApi", "customMetricsApi", "externalMetricsApi")
_SHADOW_RULES = rules("scaling", "scaleCaches", *_METRICS_APIS)
_SCALE_WATCH_RULES = [rule for rule in _SHADOW_RULES if rule not in rules("scaling", *_METRICS_APIS)]
_LEASE_RULES = rules("own", "elects")


def group(name: str) -> dict[str, str]:
    """Build a Group subject."""
    return {"apiGroup": "rbac.authorization.k8s.io", "kind": "Group", "name": name}


def user(name: str) -> dict[str, str]:
    """Build a User subject."""
    return {"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": name}


def service_account(namespace: str, name: str) -> dict[str, str]:
    """Build a ServiceAccount subject."""
    return {"kind": "ServiceAccount", "namespace": namespace, "name": name}


async def install_controller_rbac(admin: ApiClient) -> None:
    """Create the controller's roles, bind them to CONTROLLERS and wait until they take effect."""
    await _apply(admin, "ClusterRole", SCALE_WATCH_ROLE, {"rules": _SCALE_WATCH_RULES})
    await _apply(admin, "ClusterRole", LEASE_ROLE, {"rules": _LEASE_RULES})
    subject = group(CONTROLLERS)
    await allow_control(admin, subject)
    await bind_cluster_role(admin, SCALE_WATCH_ROLE, subject)
    for verb, resource in (("watch", "replicationcontrollers"), ("update", "leases.coordination.k8s.io")):
        await wait_allowed(admin, subject, verb, resource, LEASE_NAMESPACE)


async def install_shadow_rbac(admin: ApiClient) -> None:
    """Create the read-only role, bind it to SHADOWS and wait until it takes effect."""
    await _apply(admin, "ClusterRole", SHADOW_ROLE, {"rules": _SHADOW_RULES})
    subject = group(SHADOWS)
    await bind_cluster_role(admin, SHADOW_ROLE, subject)
    for verb, resource in (("watch", "pods"), ("watch", "deployments.apps"), ("list", "pods.metrics.k8s.io")):
        await wait_allowed(admin, subject, verb, resource)


async def allow_control(admin: ApiClient, subject: Mapping[str, str]) -> None:
    """Grant the built-in controller's ClusterRole and Lease access, and wait until they take effect."""
    await bind_cluster_role(admin, UPSTREAM_ROLE, subject)
    await bind_role(admin, LEASE_NAMESPACE, LEASE_ROLE, subject)
    for verb, resource in (
        ("watch", "pods"),
        ("watch", "horizontalpodautoscalers.autoscaling"),
        ("update", "leases.coordination.k8s.io"),
    ):
        await wait_allowed(admin, subject, verb, resource, LEASE_NAMESPACE)


async def define_cluster_role(admin: ApiClient, name: str, rules: Sequence[Mapping[str, Any]]) -> None:
    """Create or update a ClusterRole."""
    await _apply(admin, "ClusterRole", name, {"rules": list(rules)})


async def bind_cluster_role(admin: ApiClient, role: str, subject: Mapping[str, str]) -> None:
    """Bind a ClusterRole in all namespaces."""
    binding = {"roleRef": _reference(role), "subjects": [dict(subject)]}
    await _apply(admin, "ClusterRoleBinding", _name(role, subject), binding)


async def bind_role(admin: ApiClient, namespace: str, role: str, subject: Mapping[str, str]) -> None:
    """Bind a ClusterRole in one namespace."""
    binding = {"roleRef": _reference(role), "subjects": [dict(subject)]}
    await _apply(admin, "RoleBinding", _name(role, subject), binding, namespace)


async def wait_allowed(
    admin: ApiClient, subject: Mapping[str, str], verb: str, resource: str, namespace: str | None = None
) -> None:
    """Wait until a SubjectAccessReview allows the verb on `resource`, given as `plural.group`."""
    spec = _build_review_spec(subject, verb, resource, namespace)
    await wait_for_review(admin, spec, is_allowed=True, ignoring=(ApiError,))


async def wait_denied(
    admin: ApiClient, subject: Mapping[str, str], verb: str, resource: str, namespace: str | None = None
) -> None:
    """Wait until a SubjectAccessReview no longer allows the verb on `resource`, given as `plural.group`."""
    spec = _build_review_spec(subject, verb, resource, namespace)
    await wait_for_review(admin, spec, is_allowed=False, ignoring=(ApiError,))


async def wait_for_review(
    admin: ApiClient, spec: Mapping[str, Any], *, is_allowed: bool, ignoring: tuple[type[Exception], ...] = ()
) -> None:
    """Wait until a SubjectAccessReview with this spec has the given result. Exceptions in `ignoring` are retried."""

    async def is_effective() -> bool:
        response = await admin.create("/apis/authorization.k8s.io/v1/subjectaccessreviews", {"spec": spec})
        return bool(response["status"]["allowed"]) is is_allowed

    await wait_until(is_effective, f"{spec} to be {'allowed' if is_allowed else 'forbidden'}", ignoring=ignoring)


def _build_review_spec(subject: Mapping[str, str], verb: str, resource: str, namespace: str | None) -> dict[str, Any]:
    plural, _, api_group = resource.partition(".")
    attributes = {"verb": verb, "resource": plural, "group": api_group, "namespace": namespace or ""}
    return {"resourceAttributes": attributes, **_identity(subject)}


def _identity(subject: Mapping[str, str]) -> dict[str, Any]:
    match subject["kind"]:
        case "Group":
            return {"user": "e2e:member", "groups": [subject["name"]]}
        case "User":
            return {"user": subject["name"]}
        case _:
            return {"user": f"system:serviceaccount:{subject['namespace']}:{subject['name']}"}


def _reference(role: str) -> dict[str, str]:
    return {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role}


def _name(role: str, subject: Mapping[str, str]) -> str:
    return f"{role}:{subject.get('namespace', '')}:{subject['name']}"


async def _apply(admin: ApiClient, kind: str, name: str, body: Mapping[str, Any], namespace: str | None = None) -> None:
    manifest = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": kind, "metadata": {"name": name}, **body}
    place = f"{_RBAC}/namespaces/{namespace}" if namespace else _RBAC
    await admin.patch(f"{place}/{kind.lower()}s/{name}{_APPLY_QUERY}", manifest, APPLY_PATCH)
