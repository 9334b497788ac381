"""Pluggable metrics clients: the counterpart of upstream's `pkg/controller/podautoscaler/metrics`.

`client` defines the `MetricsClient` protocol. `resource`, `custom` and `external` implement it for the Kubernetes
metrics APIs; `prometheus`, `heapster` and `plugins` add other sources. `registry` builds the configured clients, and
`router` sends each query to them in order.

The names exported here are the plug-in API.
"""

from controller.api.observed import (
    ContainerUsage,
    ExternalReading,
    ObjectReading,
    PodsReading,
    PodUsage,
    ReadFailure,
    ResourceReading,
    Sample,
)
from controller.api.selectors import LabelSelector, Selector
from controller.api.spec import MetricIdentifier, Reference
from controller.metrics.client import (
    ExternalQuery,
    MetricNotFound,
    MetricQuery,
    MetricResult,
    MetricsClient,
    ObjectQuery,
    PodsQuery,
    ResourceQuery,
)

__all__ = [
    "ContainerUsage",
    "ExternalQuery",
    "ExternalReading",
    "LabelSelector",
    "MetricIdentifier",
    "MetricNotFound",
    "MetricQuery",
    "MetricResult",
    "MetricsClient",
    "ObjectQuery",
    "ObjectReading",
    "PodUsage",
    "PodsQuery",
    "PodsReading",
    "ReadFailure",
    "Reference",
    "ResourceQuery",
    "ResourceReading",
    "Sample",
    "Selector",
]
