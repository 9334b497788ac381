"""Descriptions of the three Kubernetes metrics APIs, for discovery checks and diagnostics."""

from typing import Final

import msgspec

from controller.api.conditions import SCALING_ACTIVE
from controller.api.spec import (
    METRIC_TYPES,
    ContainerResourceMetric,
    ExternalMetric,
    MetricSpec,
    ObjectMetric,
    PodsMetric,
    ResourceMetric,
)
from controller.api.status import Status

EMPTY_QUERY_REASON: Final = "EmptyQueryResult"
"""A stable code for the commands. It is part of the message, because no other field reaches the HPA's status."""

EMPTY_QUERY: Final = f"the query returned no data ({EMPTY_QUERY_REASON})"
"""The error for a query without series. The status carries it to users who cannot reach hpa-controller."""


class MetricsApi(msgspec.Struct, frozen=True):
    """A Kubernetes metrics API.

    Attributes:
        kinds: The classes of the metrics that it serves.
        versions: The supported group versions, preferred version first.
        family: `resource`, `custom` or `external`.
        description: The data that it serves, for messages.
        provider: The suggested fix if the API is not served.
    """

    kinds: tuple[type[MetricSpec], ...]
    versions: tuple[str, ...]
    family: str
    description: str
    provider: str

    @property
    def group(self) -> str:
        """The API group."""
        return self.versions[0].partition("/")[0]

    def is_used_by(self, metrics: tuple[MetricSpec, ...]) -> bool:
        """Return whether any of the metrics has a type that this API serves."""
        return any(isinstance(metric, self.kinds) for metric in metrics)

    def is_reported_in(self, status: Status) -> bool:
        """Return whether an active HPA reports a metric of this API's types, from any source."""
        active = status.condition(SCALING_ACTIVE)
        scales = active is not None and active.status == "True"
        types = {METRIC_TYPES[kind] for kind in self.kinds}
        return scales and any(metric.type in types for metric in status.metrics)


METRICS_APIS: Final = (
    MetricsApi(
        (ResourceMetric, ContainerResourceMetric),
        ("metrics.k8s.io/v1beta1",),
        "resource",
        "pods' CPU and memory",
        "install metrics-server",
    ),
    MetricsApi(
        (PodsMetric, ObjectMetric),
        ("custom.metrics.k8s.io/v1beta2", "custom.metrics.k8s.io/v1beta1"),
        "custom",
        "custom metrics",
        "install an adapter, such as prometheus-adapter, or hpa-controller with the chart value metricsApi.enabled",
    ),
    MetricsApi(
        (ExternalMetric,),
        ("external.metrics.k8s.io/v1beta1",),
        "external",
        "external metrics",
        "install an adapter, such as KEDA, or hpa-controller with the chart value metricsApi.enabled",
    ),
)
