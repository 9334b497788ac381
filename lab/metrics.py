"""The values behind the metrics APIs, written by the load simulation or by a test."""

from collections.abc import Mapping, Sequence

import msgspec

RESOURCE_METRICS = "metrics.k8s.io"
CUSTOM_METRICS = "custom.metrics.k8s.io"
EXTERNAL_METRICS = "external.metrics.k8s.io"
METRICS_GROUPS = {
    RESOURCE_METRICS: ("v1beta1",),
    CUSTOM_METRICS: ("v1beta2", "v1beta1"),
    EXTERNAL_METRICS: ("v1beta1",),
}
"""The served versions of each metrics API group, preferred version first."""


class FeedUsage(msgspec.Struct, frozen=True):
    """The resource usage of a pod or node.

    Attributes:
        containers: Quantities by container and resource. A node has a single entry with any name.
        timestamp: RFC 3339, or empty for the time of the request.
    """

    containers: Mapping[str, Mapping[str, str]]
    window: str = "30s"
    timestamp: str = ""


class FeedSample(msgspec.Struct, frozen=True):
    """A custom or external metric value.

    Attributes:
        value: A quantity.
        series: The metric's labels.
        window_s: The window in seconds, or None to omit it.
        timestamp: RFC 3339, or empty for the time of the request.
    """

    value: str
    series: Mapping[str, str] = msgspec.field(default_factory=dict)
    window_s: int | None = None
    timestamp: str = ""


class ObjectKey(msgspec.Struct, frozen=True):
    """The object that a custom metric describes. `namespace` is empty for cluster-scoped objects."""

    resource: str
    namespace: str
    name: str


def _merge(samples: Sequence[FeedSample], sample: FeedSample) -> list[FeedSample]:
    return [*(other for other in samples if other.series != sample.series), sample]


class MetricsFeed:
    """The current values of all metrics.

    Attributes:
        pods: Usage by (namespace, pod name).
        nodes: Usage by node name.
        custom: Samples by metric name and described object.
        external: Samples by (namespace, metric name).
        unavailable: API groups that respond with 503.
        absent: API groups that are not installed: they respond with 404 and are missing from discovery.
    """

    def __init__(self) -> None:
        self.pods: dict[tuple[str, str], FeedUsage] = {}
        self.nodes: dict[str, FeedUsage] = {}
        self.custom: dict[str, dict[ObjectKey, list[FeedSample]]] = {}
        self.external: dict[tuple[str, str], list[FeedSample]] = {}
        self.unavailable: set[str] = set()
        self.absent: set[str] = set()

    def set_pod(self, namespace: str, name: str, containers: Mapping[str, Mapping[str, str]]) -> None:
        """Set a pod's usage, as quantities by container and resource."""
        self.pods[namespace, name] = FeedUsage(containers)

    def set_custom(self, metric: str, described: ObjectKey, *samples: FeedSample) -> None:
        """Replace an object's samples of a custom metric. With no samples, queries return an empty list."""
        self.custom.setdefault(metric, {})[described] = list(samples)

    def set_external(self, namespace: str, metric: str, *samples: FeedSample) -> None:
        """Replace the samples of an external metric. With no samples, queries return an empty list."""
        self.external[namespace, metric] = list(samples)

    def update_custom(self, metric: str, described: ObjectKey, sample: FeedSample) -> None:
        """Set one series of a custom metric, keeping the series with other labels."""
        self.set_custom(metric, described, *_merge(self.custom.get(metric, {}).get(described, ()), sample))

    def update_external(self, namespace: str, metric: str, sample: FeedSample) -> None:
        """Set one series of an external metric, keeping the series with other labels."""
        self.set_external(namespace, metric, *_merge(self.external.get((namespace, metric), ()), sample))

    def groups(self) -> dict[str, tuple[str, ...]]:
        """Return the versions of each installed metrics API group."""
        return {group: versions for group, versions in METRICS_GROUPS.items() if group not in self.absent}
