"""The resource, custom and external metrics APIs, served from the `MetricsFeed`."""

from collections.abc import Mapping

from controller.api.selectors import Selector
from lab.apiserver import errors
from lab.apiserver.resources import NODE, POD, Object
from lab.apiserver.routes import Route, parse_selector_param
from lab.apiserver.store import StoredObject
from lab.cluster import Cluster
from lab.metrics import (
    CUSTOM_METRICS,
    EXTERNAL_METRICS,
    RESOURCE_METRICS,
    FeedSample,
    FeedUsage,
    ObjectKey,
)


def read_metrics(cluster: Cluster, route: Route, query: Mapping[str, str]) -> Object:
    """Handle a metrics API request. Raise `StatusError` for an unknown metric or an unavailable API."""
    if route.version not in cluster.metrics.groups().get(route.group, ()):
        raise errors.UnknownPathError
    if route.group in cluster.metrics.unavailable:
        raise errors.service_unavailable()
    if route.verb not in ("get", "list"):
        raise errors.method_not_supported()
    if route.group == RESOURCE_METRICS:
        return _read_resource_metrics(cluster, route, query)
    if route.group == CUSTOM_METRICS:
        return _read_custom_metrics(cluster, route, query)
    return _read_external_metrics(cluster, route, query)


def _read_resource_metrics(cluster: Cluster, route: Route, query: Mapping[str, str]) -> Object:
    match route.plural:
        case "pods":
            items = _list_pod_metrics(cluster, route.namespace, parse_selector_param(query, "labelSelector"))
            kind = "PodMetrics"
            resource = "podmetrics"
        case "nodes" if route.namespace is None:
            items = _list_node_metrics(cluster, parse_selector_param(query, "labelSelector"))
            kind = "NodeMetrics"
            resource = "nodemetrics"
        case _:
            raise errors.UnknownPathError
    if not route.name:
        return {"kind": f"{kind}List", "apiVersion": "metrics.k8s.io/v1beta1", "metadata": {}, "items": items}
    for item in items:
        if item["metadata"]["name"] == route.name:
            return {"kind": kind, "apiVersion": "metrics.k8s.io/v1beta1", **item}
    key = f"{route.namespace}/{route.name}" if route.namespace else route.name
    raise errors.not_found(route.group, resource, key)


def _list_pod_metrics(cluster: Cluster, namespace: str | None, selector: Selector) -> list[Object]:
    items = []
    for (pod_namespace, name), usage in sorted(cluster.metrics.pods.items()):
        if namespace is not None and pod_namespace != namespace:
            continue
        stored = cluster.backend.store.get(POD, pod_namespace, name)
        if stored is None or not selector.matches(stored.labels):
            continue
        containers = [{"name": container, "usage": dict(amounts)} for container, amounts in usage.containers.items()]
        items.append({**_build_header(cluster, stored, usage), "containers": containers})
    return items


def _list_node_metrics(cluster: Cluster, selector: Selector) -> list[Object]:
    items = []
    for name, usage in sorted(cluster.metrics.nodes.items()):
        stored = cluster.backend.store.get(NODE, "", name)
        if stored is not None and selector.matches(stored.labels):
            (amounts,) = usage.containers.values()
            items.append({**_build_header(cluster, stored, usage), "usage": dict(amounts)})
    return items


def _build_header(cluster: Cluster, stored: StoredObject, usage: FeedUsage) -> Object:
    now = cluster.clock.timestamp()
    fields = stored.value["metadata"]
    metadata = {name: fields[name] for name in ("name", "namespace", "labels") if name in fields}
    return {
        "metadata": metadata | {"creationTimestamp": now},
        "timestamp": usage.timestamp or now,
        "window": usage.window,
    }


def _read_custom_metrics(cluster: Cluster, route: Route, query: Mapping[str, str]) -> Object:
    """Serve `namespaces/N/RESOURCE/NAME/METRIC` (NAME may be `*`) and `namespaces/N/metrics/METRIC`."""
    if route.plural == "metrics" and route.name and not route.subresource:
        described = ObjectKey("namespaces", "", route.namespace or "")
        return _build_value_list(cluster, route, query, route.name, described)
    if route.rest or not route.subresource:
        raise errors.UnknownPathError
    # Paths of cluster-scoped objects, such as /nodes/NAME/METRIC, have no namespace.
    described = ObjectKey(route.plural, route.namespace or "", route.name)
    return _build_value_list(cluster, route, query, route.subresource, described)


def _build_value_list(
    cluster: Cluster, route: Route, query: Mapping[str, str], metric: str, requested: ObjectKey
) -> Object:
    available = cluster.metrics.custom.get(metric, {})
    objects = {
        described: samples
        for described, samples in available.items()
        if (described.resource, described.namespace) == (requested.resource, requested.namespace)
    }
    is_wildcard = requested.name == "*"
    relevant = any(described.resource == requested.resource for described in available)
    if not relevant or (not is_wildcard and requested not in objects):
        subject = requested.resource if is_wildcard else f"{requested.resource} {requested.name}"
        text = f"the server could not find the metric {metric} for {subject}"
        raise errors.StatusError(404, "NotFound", text)
    labels = parse_selector_param(query, "labelSelector")
    series = parse_selector_param(query, "metricLabelSelector")
    items = []
    for described, samples in sorted(objects.items(), key=lambda pair: pair[0].name):
        if not (_is_selected(cluster, described, labels) if is_wildcard else described == requested):
            continue
        candidate = next((sample for sample in samples if series.matches(sample.series)), None)
        if candidate is not None:
            items.append(_build_custom_item(cluster, route.version, metric, described, candidate))
    version = f"{CUSTOM_METRICS}/{route.version}"
    return {"kind": "MetricValueList", "apiVersion": version, "metadata": {}, "items": items}


def _is_selected(cluster: Cluster, described: ObjectKey, selector: Selector) -> bool:
    if not selector.requirements:
        return True
    resource = cluster.registry.find(described.resource)
    stored = cluster.backend.store.get(resource, described.namespace, described.name) if resource else None
    return stored is not None and selector.matches(stored.labels)


def _build_custom_item(cluster: Cluster, version: str, metric: str, described: ObjectKey, sample: FeedSample) -> Object:
    plural, _, group = described.resource.partition(".")
    resource = cluster.registry.find(described.resource)
    subject: Object = {
        "kind": resource.kind if resource else plural,
        "namespace": described.namespace,
        "name": described.name,
        "apiVersion": f"{group}/{resource.version if resource else 'v1'}",
    }
    if not described.namespace:
        del subject["namespace"]
    item: Object = {"describedObject": subject, "timestamp": sample.timestamp or cluster.clock.timestamp()}
    item |= {"metricName": metric} if version == "v1beta1" else {"metric": {"name": metric}}
    if sample.window_s is not None:
        item["window" if version == "v1beta1" else "windowSeconds"] = sample.window_s
    return {**item, "value": sample.value}


def _read_external_metrics(cluster: Cluster, route: Route, query: Mapping[str, str]) -> Object:
    if route.namespace is None or not route.plural or route.name:
        raise errors.UnknownPathError
    available = cluster.metrics.external.get((route.namespace, route.plural))
    if available is None:
        text = f"the server could not find the metric {route.plural} for namespace {route.namespace}"
        raise errors.StatusError(404, "NotFound", text)
    selector = parse_selector_param(query, "labelSelector")
    items = []
    for sample in available:
        if not selector.matches(sample.series):
            continue
        item: Object = {
            "metricName": route.plural,
            "metricLabels": dict(sample.series) or None,
            "timestamp": sample.timestamp or cluster.clock.timestamp(),
        }
        if sample.window_s is not None:
            item["window"] = sample.window_s
        items.append({**item, "value": sample.value})
    version = f"{EXTERNAL_METRICS}/{route.version}"
    return {"kind": "ExternalMetricValueList", "apiVersion": version, "metadata": {}, "items": items}
