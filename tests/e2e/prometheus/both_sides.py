"""Read a metric from prometheus-adapter and from our Prometheus client in a comparable form."""

from __future__ import annotations

import decimal
from http import HTTPStatus
from typing import TYPE_CHECKING, Any

from controller.api.observed import ExternalReading, ObjectReading, PodsReading, ReadFailure, ResourceReading
from controller.api.selectors import LabelSelector, LabelSelectorRequirement, parse
from controller.api.spec import MetricIdentifier, Reference
from controller.metrics.client import ExternalQuery, MetricNotFound, ObjectQuery, PodsQuery, ResourceQuery
from tests.support.cluster.api_client import ApiError

if TYPE_CHECKING:
    from controller.metrics.client import MetricQuery
    from controller.metrics.prometheus.client import PrometheusMetricsClient
    from tests.support.cluster.api_client import ApiClient

KINDS = {
    "deployments.apps": ("apps/v1", "Deployment"),
    "ingresses.networking.k8s.io": ("networking.k8s.io/v1", "Ingress"),
    "jobs.batch": ("batch/v1", "Job"),
    "namespaces": ("v1", "Namespace"),
    "services": ("v1", "Service"),
}
"""The apiVersion and kind of each resource used by the test rules."""

SELECTORS: dict[str, LabelSelector | None] = {
    "": None,
    "code=200": LabelSelector((("code", "200"),)),
    "code in (200,500)": LabelSelector((), (LabelSelectorRequirement("code", "In", ("500", "200")),)),
    "code notin (500)": LabelSelector((), (LabelSelectorRequirement("code", "NotIn", ("500",)),)),
    "code,queue notin (orders)": LabelSelector(
        (), (LabelSelectorRequirement("code", "Exists"), LabelSelectorRequirement("jobs_queue", "NotIn", ("orders",)))
    ),
    "!code": LabelSelector((), (LabelSelectorRequirement("code", "DoesNotExist"),)),
}
"""Metric selectors in query-string form and in HPA form."""

_SUFFIXES = {"m": "0.001", "": "1", "k": "1e3", "M": "1e6", "G": "1e9", "T": "1e12", "Ki": "1024", "Mi": "1048576"}

_OF_NAN = -(2**63)

Values = dict[str, int]
"""Milli-units by object name. Empty if the request failed."""


async def adapter_custom(
    client: ApiClient, namespace: str, resource: str, name: str, metric: str, metric_selector: str
) -> Values:
    """Read a custom metric from the adapter. For pods, `name` is a label selector."""
    prefix = f"/apis/custom.metrics.k8s.io/v1beta1/namespaces/{namespace}"
    query = {"metricLabelSelector": metric_selector} if metric_selector else {}
    match resource:
        case "pods":
            path = f"{prefix}/pods/*/{metric}"
            query = {**query, "labelSelector": name}
        case "namespaces":
            path = f"{prefix}/metrics/{metric}"
        case _:
            path = f"{prefix}/{resource}/{name}/{metric}"
    items = (await _get(client, path, query)).get("items") or []
    return {item["describedObject"]["name"]: _milli(item["value"]) for item in items}


async def adapter_external(client: ApiClient, namespace: str, metric: str, metric_selector: str) -> list[int]:
    """Read an external metric from the adapter as sorted milli-units."""
    query = {"labelSelector": metric_selector} if metric_selector else {}
    response = await _get(client, f"/apis/external.metrics.k8s.io/v1beta1/namespaces/{namespace}/{metric}", query)
    values = sorted(_milli(item["value"]) for item in response.get("items") or [])
    # The adapter converts NaN to the smallest int64. Our client deliberately fails instead.
    return [] if _OF_NAN in values else values


async def adapter_usage(client: ApiClient, namespace: str, selector: str) -> dict[str, Any]:
    """Read usage from the adapter, by pod, container and resource."""
    path = f"/apis/metrics.k8s.io/v1beta1/namespaces/{namespace}/pods"
    items = (await _get(client, path, {"labelSelector": selector})).get("items") or []
    return {
        item["metadata"]["name"]: {
            one["name"]: {resource: _milli(text) for resource, text in one["usage"].items()}
            for one in item["containers"]
        }
        for item in items
    }


async def our_custom(
    source: PrometheusMetricsClient, namespace: str, resource: str, name: str, metric: str, metric_selector: str
) -> Values:
    """Read a custom metric from our client, like `adapter_custom`."""
    identifier = MetricIdentifier(metric, SELECTORS[metric_selector])
    if resource == "pods":
        reading = await _read(source, PodsQuery(namespace, identifier, parse(name)))
        if reading is None:
            return {}
        assert isinstance(reading, PodsReading)
        return {pod: sample.value_milli for pod, sample in reading.samples.items()}
    version, kind = KINDS[resource]
    described = Reference(api_version=version, kind=kind, name=name)
    reading = await _read(source, ObjectQuery(namespace, identifier, described))
    if reading is None:
        return {}
    assert isinstance(reading, ObjectReading)
    return {name: reading.value_milli}


async def our_external(source: PrometheusMetricsClient, namespace: str, metric: str, metric_selector: str) -> list[int]:
    """Read an external metric from our client, like `adapter_external`."""
    reading = await _read(source, ExternalQuery(namespace, MetricIdentifier(metric, SELECTORS[metric_selector])))
    if reading is None:
        return []
    assert isinstance(reading, ExternalReading)
    return sorted(reading.values_milli)


async def our_usage(source: PrometheusMetricsClient, namespace: str, selector: str) -> dict[str, Any]:
    """Read usage from our client, like `adapter_usage`."""
    reading = await _read(source, ResourceQuery(namespace, parse(selector)))
    if reading is None:
        return {}
    assert isinstance(reading, ResourceReading)
    return {item.pod: {one.name: dict(one.usage_milli) for one in item.containers} for item in reading.items}


async def _read(source: PrometheusMetricsClient, query: MetricQuery) -> object | None:
    response = await source.read(query)
    return None if isinstance(response, ReadFailure | MetricNotFound) else response


async def _get(client: ApiClient, path: str, query: dict[str, str]) -> dict[str, Any]:
    try:
        response: dict[str, Any] = await client.get(path, query)
    except ApiError as error:
        if error.status not in (HTTPStatus.NOT_FOUND, HTTPStatus.INTERNAL_SERVER_ERROR):
            raise
        return {}
    return response


def _milli(text: str) -> int:
    """Convert a quantity to exact milli-units."""
    digits = text.rstrip("".join(sorted({letter for suffix in _SUFFIXES for letter in suffix})))
    value = decimal.Decimal(digits) * decimal.Decimal(_SUFFIXES[text[len(digits) :]]) * 1000
    if value != value.to_integral_value():
        raise ValueError(f"{text} is not a whole number of milli-units")
    return int(value)
