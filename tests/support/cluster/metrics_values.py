"""The values served by the fake metrics server."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import datetime as dt
    from collections.abc import Mapping

    from tests.support.cluster.label_selector import LabelSelector


@dataclasses.dataclass(frozen=True, slots=True)
class PodUsage:
    """The resource usage of one pod."""

    containers: Mapping[str, Mapping[str, str]]
    """Quantities such as `250m`, by container name and resource name."""
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The labels matched by labelSelector."""
    timestamp: dt.datetime | None = None
    """None means the time of the response."""
    window: str = "30s"
    """A Go duration."""


@dataclasses.dataclass(frozen=True, slots=True)
class Series:
    """One value of a custom or external metric."""

    value: str
    """A quantity."""
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The labels matched by the metric selector."""
    timestamp: dt.datetime | None = None
    """None means the time of the response."""
    window_s: int | None = None
    """None omits the window."""


@dataclasses.dataclass(frozen=True, slots=True)
class DescribedObject:
    """The object in a namespace that a custom metric describes."""

    namespace: str
    resource: str
    """The group-qualified plural, such as `deployments.apps` or `pods`."""
    name: str
    kind: str
    api_version: str
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The labels matched by labelSelector."""


def pod_object(namespace: str, name: str, labels: Mapping[str, str] | None = None) -> DescribedObject:
    """Build the described object for a pod."""
    return DescribedObject(namespace, "pods", name, "Pod", "/v1", labels or {})


def namespace_object(namespace: str) -> DescribedObject:
    """Build the described object for a namespace."""
    return DescribedObject(namespace, "namespaces", namespace, "Namespace", "/v1")


class MetricsValues:
    """A store of metric values in insertion order. Not thread-safe."""

    def __init__(self) -> None:
        self._pods: dict[tuple[str, str], PodUsage] = {}
        self._custom: dict[tuple[str, str, str, str], tuple[DescribedObject, tuple[Series, ...]]] = {}
        self._external: dict[tuple[str, str], tuple[Series, ...]] = {}

    def set_pod(self, namespace: str, name: str, usage: PodUsage) -> None:
        """Set a pod's usage."""
        self._pods[namespace, name] = usage

    def remove_pod(self, namespace: str, name: str) -> None:
        """Remove a pod's usage. Raise KeyError if it has none."""
        del self._pods[namespace, name]

    def set_custom(self, described: DescribedObject, metric: str, *series: Series) -> None:
        """Replace the series of an object's custom metric."""
        self._custom[described.namespace, described.resource, described.name, metric] = (described, series)

    def forget_custom(self, namespace: str, resource: str, metric: str) -> None:
        """Remove a custom metric from all objects of a resource in a namespace."""
        gone = [key for key in self._custom if (key[0], key[1], key[3]) == (namespace, resource, metric)]
        for key in gone:
            del self._custom[key]

    def set_external(self, namespace: str, metric: str, *series: Series) -> None:
        """Replace the series of an external metric."""
        self._external[namespace, metric] = series

    def forget_object(self, described: DescribedObject) -> None:
        """Remove all custom metrics of an object."""
        place = (described.namespace, described.resource, described.name)
        self._custom = {key: value for key, value in self._custom.items() if key[:3] != place}

    def forget_external(self, namespace: str, metric: str) -> None:
        """Remove an external metric if it exists."""
        self._external.pop((namespace, metric), None)

    def clear(self, namespace: str) -> None:
        """Remove all values in a namespace."""
        self._pods = {key: value for key, value in self._pods.items() if key[0] != namespace}
        self._custom = {key: value for key, value in self._custom.items() if key[0] != namespace}
        self._external = {key: value for key, value in self._external.items() if key[0] != namespace}

    def pods(self, namespace: str | None, selector: LabelSelector) -> list[tuple[str, str, PodUsage]]:
        """Return (namespace, name, usage) for matching pods. A namespace of None means all namespaces."""
        return [
            (*key, usage)
            for key, usage in self._pods.items()
            if namespace in (None, key[0]) and selector.matches(usage.labels)
        ]

    def custom(
        self,
        namespace: str,
        resource: str,
        name: str,
        metric: str,
        selectors: tuple[LabelSelector, LabelSelector],
    ) -> list[tuple[DescribedObject, Series]]:
        """Return the matching custom metric series.

        `selectors` holds the object selector, which applies if `name` is `*`, and the metric selector.
        """
        object_selector, metric_selector = selectors
        return [
            (described, item)
            for (at, kind, of, what), (described, series) in self._custom.items()
            if (at, kind, what) == (namespace, resource, metric)
            and (of == name or (name == "*" and object_selector.matches(described.labels)))
            for item in series
            if metric_selector.matches(item.labels)
        ]

    def external(self, namespace: str, metric: str, selector: LabelSelector) -> list[Series]:
        """Return the matching series of an external metric."""
        return [item for item in self._external.get((namespace, metric), ()) if selector.matches(item.labels)]

    def custom_names(self) -> list[str]:
        """Return the `<resource>/<metric>` names for discovery."""
        return sorted({f"{resource}/{metric}" for _, resource, _, metric in self._custom})

    def external_names(self) -> list[str]:
        """Return the external metric names for discovery."""
        return sorted({metric for _, metric in self._external})
