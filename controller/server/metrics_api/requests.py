"""Parse the URLs of the metrics APIs, like the API server's `RequestInfoFactory`.

The same `RequestInfo` is authorized and served, so the two steps cannot disagree about the namespace.
"""

from collections.abc import Collection, Mapping
from http import HTTPStatus
from typing import Final

import msgspec

from controller.api import selectors
from controller.api.metrics_apis import METRICS_APIS
from controller.api.selectors import LabelSelector, LabelSelectorRequirement, Selector
from controller.api.spec import MetricIdentifier
from controller.metrics.options import Family
from controller.util.flags import is_namespace

ALL_OBJECTS: Final = "*"
NAMESPACE_METRICS: Final = "metrics"
"""The resource in the URL of a metric that describes the namespace itself."""

_OPERATORS: Final = {operator: name for name, operator in selectors.OPERATORS_OF_OBJECTS.items()} | {"!=": "NotIn"}


class MetricsApiError(Exception):
    """A request failed. It is reported to the client as a metav1.Status."""

    def __init__(self, status: HTTPStatus, message: str) -> None:
        super().__init__(message)
        self.status = status


class RequestInfo(msgspec.Struct, frozen=True):
    """The parts of a URL path. A request for discovery has no namespace.

    Attributes:
        resource: The described objects' resource, such as `deployments.apps`, or empty for an External metric.
        name: The described object's name, `ALL_OBJECTS`, or empty for an External metric or a namespace.
    """

    family: Family
    group_version: str
    namespace: str = ""
    metric: str = ""
    resource: str = ""
    name: str = ""

    def build_attributes(self) -> dict[str, dict[str, str]]:
        """Return the attributes for a SubjectAccessReview. They equal those that the API server itself authorizes."""
        if not self.namespace:
            return {"nonResourceAttributes": {"verb": "get", "path": f"/apis/{self.group_version}"}}
        if self.family == "external":
            action = {"verb": "list", "resource": self.metric}
        elif self.name:
            action = {"verb": "get", "resource": self.resource, "name": self.name, "subresource": self.metric}
        else:
            action = {"verb": "get", "resource": self.resource, "name": self.metric}
        group, _, version = self.group_version.partition("/")
        return {"resourceAttributes": {"group": group, "version": version, "namespace": self.namespace, **action}}


def parse_path(path: str, families: Collection[Family]) -> RequestInfo:
    """Parse a decoded URL path. Raise MetricsApiError unless it is a request for one of the served families."""
    segments = path.strip("/").split("/")
    group_version = "/".join(segments[1:3])
    rest = segments[3:]
    served = {api.family for api in METRICS_APIS if group_version in api.versions}
    family = next((family for family in families if family in served), None)
    if segments[0] != "apis" or family is None or not all(segments) or not path.isprintable():
        raise MetricsApiError(HTTPStatus.NOT_FOUND, "the server could not find the requested resource")
    match family, rest:
        case _, []:
            return RequestInfo(family, group_version)
        case "external", ["namespaces", namespace, metric] if is_namespace(namespace):
            return RequestInfo(family, group_version, namespace, metric)
        case "custom", ["namespaces", namespace, "metrics", metric] if is_namespace(namespace):
            return RequestInfo(family, group_version, namespace, metric, NAMESPACE_METRICS)
        case "custom", ["namespaces", namespace, resource, name, metric] if is_namespace(namespace):
            return RequestInfo(family, group_version, namespace, metric, resource, name)
        case _:
            suffix = "METRIC" if family == "external" else "RESOURCE/NAME/METRIC"
            expected = f"/apis/{group_version}/namespaces/NAMESPACE/{suffix}"
            raise MetricsApiError(HTTPStatus.NOT_FOUND, f"only metrics within a namespace are served: use {expected}")


def parse_selector(parameters: Mapping[str, str], name: str) -> Selector:
    """Parse the label selector in a query parameter. Raise MetricsApiError if it is invalid or exceeds the limits."""
    try:
        return selectors.parse(parameters.get(name, ""))
    except selectors.SelectorError as error:
        raise MetricsApiError(HTTPStatus.BAD_REQUEST, f"invalid {name}: {error}") from error


def parse_metric(info: RequestInfo, parameters: Mapping[str, str]) -> MetricIdentifier:
    """Return the metric as an HPA would name it. Raise MetricsApiError if an HPA could not express its selector."""
    name = "labelSelector" if info.family == "external" else "metricLabelSelector"
    labels = []
    expressions = []
    for requirement in parse_selector(parameters, name).requirements:
        if requirement.operator == "=":
            labels.append((requirement.key, requirement.values[0]))
        elif operator := _OPERATORS.get(requirement.operator):
            expressions.append(LabelSelectorRequirement(requirement.key, operator, requirement.values))
        else:
            raise MetricsApiError(HTTPStatus.BAD_REQUEST, f"invalid {name}: the operators < and > are not supported")
    selector = LabelSelector(tuple(labels), tuple(expressions)) if labels or expressions else None
    return MetricIdentifier(info.metric, selector)
