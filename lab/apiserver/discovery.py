"""The version, discovery and OpenAPI documents. Aggregated discovery is not served; clients fall back to these."""

from lab.apiserver import errors, resources
from lab.apiserver.patches import MERGE_PATCH
from lab.apiserver.resources import Object, ServedResource
from lab.cluster import Cluster
from lab.metrics import CUSTOM_METRICS, RESOURCE_METRICS, MetricsFeed

_VERBS = ["create", "delete", "get", "list", "patch", "update", "watch"]
_SCALE_KIND = {"group": "autoscaling", "version": "v1", "kind": "Scale"}


def build_document(cluster: Cluster, path: str) -> Object:
    """Return the document at a non-resource path.

    Raises:
        StatusError: 503 for an unavailable metrics API.
        UnknownPathError: No document has this path.
    """
    groups = _list_groups(cluster)
    prefixes = {_get_prefix(resource) for resource in cluster.registry}
    match path.strip("/").split("/"):
        case ["version"]:
            major, minor = cluster.backend.gates.version.split(".")
            build = dict.fromkeys(("gitCommit", "gitTreeState", "buildDate", "goVersion", "compiler", "platform"), "")
            return {"major": major, "minor": minor, "gitVersion": f"v{major}.{minor}.0", **build}
        case ["api"]:
            return {"kind": "APIVersions", "versions": ["v1"], "serverAddressByClientCIDRs": []}
        case ["apis"]:
            listed = [_build_group(group, versions) for group, versions in groups.items()]
            return {"kind": "APIGroupList", "apiVersion": "v1", "groups": listed}
        case ["apis", group] if group in groups:
            return {"kind": "APIGroup", "apiVersion": "v1", **_build_group(group, groups[group])}
        case ["api", "v1"]:
            return _build_resource_list(cluster, "", "v1")
        case ["apis", group, version] if version in groups.get(group, ()):
            return _build_resource_list(cluster, group, version)
        case ["openapi", "v3"]:
            return {"paths": {prefix: {"serverRelativeURL": f"/openapi/v3/{prefix}"} for prefix in sorted(prefixes)}}
        case ["openapi", "v3", *rest] if "/".join(rest) in prefixes:
            return _build_openapi([item for item in cluster.registry if _get_prefix(item) == "/".join(rest)])
        case _:
            raise errors.UnknownPathError


def _get_prefix(resource: ServedResource) -> str:
    return f"{'apis' if resource.group else 'api'}/{resource.api_version}"


def _list_groups(cluster: Cluster) -> dict[str, list[str]]:
    """Return the versions of each named group, preferred version first."""
    groups: dict[str, list[str]] = {}
    for resource in cluster.registry:
        if resource.group and resource.version not in groups.setdefault(resource.group, []):
            groups[resource.group].append(resource.version)
    return groups | {group: list(versions) for group, versions in cluster.metrics.groups().items()}


def _build_group(group: str, versions: list[str]) -> Object:
    listed = [{"groupVersion": f"{group}/{version}", "version": version} for version in versions]
    return {"name": group, "versions": listed, "preferredVersion": listed[0]}


def _build_resource_list(cluster: Cluster, group: str, version: str) -> Object:
    if group in cluster.metrics.unavailable:
        raise errors.service_unavailable()
    if group in cluster.metrics.groups():
        entries = _list_metrics_entries(cluster.metrics, group)
    else:
        served = [resource for resource in cluster.registry if (resource.group, resource.version) == (group, version)]
        entries = [entry for resource in served for entry in _list_entries(resource)]
    group_version = f"{group}/{version}" if group else version
    return {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": group_version, "resources": entries}


def _build_entry(name: str, kind: str, verbs: list[str], *, namespaced: bool = True) -> Object:
    return {"name": name, "singularName": "", "namespaced": namespaced, "kind": kind, "verbs": verbs}


def _list_entries(resource: ServedResource) -> list[Object]:
    """Return the APIResource entries of a resource and its subresources."""
    entry = _build_entry(resource.plural, resource.kind, _VERBS, namespaced=resource.namespaced)
    entries = [entry | {"singularName": resource.singular, "shortNames": resource.short_names}]
    if resource.scale is not None or resource in (resources.POD, resources.HPA):
        entries[0]["categories"] = ["all"]
    for name in resource.subresources:
        subresource = entry | {"name": f"{resource.plural}/{name}", "verbs": ["get", "patch", "update"]}
        entries.append(subresource | _SCALE_KIND if name == "scale" else subresource)
    return entries


def _list_metrics_entries(feed: MetricsFeed, group: str) -> list[Object]:
    if group == RESOURCE_METRICS:
        return [
            _build_entry("nodes", "NodeMetrics", ["get", "list"], namespaced=False),
            _build_entry("pods", "PodMetrics", ["get", "list"]),
        ]
    if group == CUSTOM_METRICS:
        pairs = {
            (f"{described.resource}/{metric}", bool(described.namespace))
            for metric, objects in feed.custom.items()
            for described in objects
        }
        return [_build_entry(name, "MetricValueList", ["get"], namespaced=scoped) for name, scoped in sorted(pairs)]
    metrics = sorted({metric for _, metric in feed.external})
    return [_build_entry(metric, "ExternalMetricValueList", ["get"]) for metric in metrics]


def _build_openapi(served: list[ServedResource]) -> Object:
    """Build the smallest OpenAPI v3 document with which `kubectl apply` works.

    The `fieldValidation` parameter makes kubectl leave validation to the server. The document has no schemas, so it
    does not offer strategic merge patch. kubectl then computes that patch from its own built-in types.
    """
    paths = {}
    for resource in served:
        kind = {"group": resource.group, "version": resource.version, "kind": resource.kind}
        operation = {
            "x-kubernetes-group-version-kind": kind,
            "parameters": [{"name": "fieldValidation", "in": "query"}],
            "requestBody": {"content": {MERGE_PATCH: {}}},
        }
        scope = "/namespaces/{namespace}" if resource.namespaced else ""
        paths[f"/{_get_prefix(resource)}{scope}/{resource.plural}/{{name}}"] = {"patch": operation}
    info = {"title": "Kubernetes", "version": "lab"}
    return {"openapi": "3.0.0", "info": info, "paths": paths, "components": {"schemas": {}}}
