"""The table of served resources, and helpers for the JSON objects that they hold."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

import msgspec

from controller.api.codec.schemas import SelectorSchema, convert_selector
from controller.api.selectors import Selector, from_object
from lab.apiserver import errors

Object = dict[str, Any]
"""A Kubernetes object as decoded JSON. Stored objects have no apiVersion or kind and must not be mutated."""


class ScalePaths(msgspec.Struct, frozen=True):
    """The field paths behind a scale subresource. `selector` is None for a custom resource without a selector."""

    spec_replicas: tuple[str, ...] = ("spec", "replicas")
    status_replicas: tuple[str, ...] = ("status", "replicas")
    selector: tuple[str, ...] | None = ("spec", "selector")


class ServedResource(msgspec.Struct, frozen=True, eq=False):
    """A resource in one API version. All versions of a custom resource share their objects.

    Attributes:
        plural: The resource name in URLs.
        has_status: Whether the status subresource is served.
        scale: The paths of the scale subresource, or None if it is not served.
        custom: Whether a CRD defines the resource.
        time_to_live_s: Seconds from an object's last write until it expires; 0 means never.
    """

    group: str
    version: str
    plural: str
    kind: str
    short_names: tuple[str, ...] = ()
    namespaced: bool = True
    has_status: bool = False
    scale: ScalePaths | None = None
    custom: bool = False
    time_to_live_s: float = 0

    @property
    def key(self) -> str:
        """The group-qualified name, such as `pods` or `deployments.apps`."""
        return errors.qualify(self.group, self.plural)

    @property
    def api_version(self) -> str:
        """The `apiVersion`, such as `apps/v1` or `v1`."""
        return f"{self.group}/{self.version}" if self.group else self.version

    @property
    def singular(self) -> str:
        """The singular name, such as `deployment`."""
        return self.kind.lower()

    @property
    def subresources(self) -> tuple[str, ...]:
        """The names of the served subresources."""
        served = (("scale", self.scale is not None), ("status", self.has_status))
        return tuple(name for name, present in served if present)


def _define_workload(group: str, plural: str, kind: str, short_name: str) -> ServedResource:
    return ServedResource(group, "v1", plural, kind, (short_name,), has_status=True, scale=ScalePaths())


HPA: Final = ServedResource(
    "autoscaling", "v2", "horizontalpodautoscalers", "HorizontalPodAutoscaler", ("hpa",), has_status=True
)
DEPLOYMENT: Final = _define_workload("apps", "deployments", "Deployment", "deploy")
REPLICATION_CONTROLLER: Final = _define_workload("", "replicationcontrollers", "ReplicationController", "rc")
POD: Final = ServedResource("", "v1", "pods", "Pod", ("po",), has_status=True)
EVENT: Final = ServedResource("", "v1", "events", "Event", ("ev",), time_to_live_s=3600)
NAMESPACE: Final = ServedResource("", "v1", "namespaces", "Namespace", ("ns",), namespaced=False)
NODE: Final = ServedResource("", "v1", "nodes", "Node", ("no",), namespaced=False, has_status=True)
LEASE: Final = ServedResource("coordination.k8s.io", "v1", "leases", "Lease")
CRD: Final = ServedResource(
    "apiextensions.k8s.io", "v1", "customresourcedefinitions", "CustomResourceDefinition", ("crd",), namespaced=False
)

_BUILT_IN: Final = (
    POD,
    EVENT,
    NAMESPACE,
    NODE,
    REPLICATION_CONTROLLER,
    ServedResource("", "v1", "configmaps", "ConfigMap", ("cm",)),
    ServedResource("", "v1", "secrets", "Secret"),
    ServedResource("", "v1", "serviceaccounts", "ServiceAccount", ("sa",)),
    ServedResource("", "v1", "services", "Service", ("svc",)),
    DEPLOYMENT,
    _define_workload("apps", "replicasets", "ReplicaSet", "rs"),
    _define_workload("apps", "statefulsets", "StatefulSet", "sts"),
    HPA,
    LEASE,
    ServedResource("networking.k8s.io", "v1", "ingresses", "Ingress", ("ing",)),
    CRD,
)


class Registry:
    """The served resources. Iteration yields every version, with the preferred version of a resource first."""

    def __init__(self) -> None:
        self._versions: dict[str, list[ServedResource]] = {resource.key: [resource] for resource in _BUILT_IN}

    def register(self, definition: Object) -> None:
        """Serve the versions of an admitted CRD, in place of any earlier ones. The storage version is preferred."""
        spec = definition["spec"]
        served = [version for version in spec["versions"] if version.get("served")]
        served.sort(key=lambda version: not version.get("storage"))
        self.unregister(definition)
        if served:
            self._versions[definition["metadata"]["name"]] = [_define_custom(spec, version) for version in served]

    def unregister(self, definition: Object) -> None:
        """Stop serving the versions of a CRD."""
        self._versions.pop(definition["metadata"]["name"], None)

    def get(self, key: str) -> ServedResource:
        """Return the preferred version of a resource such as `deployments.apps`. Raise `KeyError` if it is unknown."""
        if key not in self._versions:
            raise KeyError(f"unknown resource {key!r}: expected one of {', '.join(sorted(self._versions))}")
        return self._versions[key][0]

    def find(self, key: str, version: str = "") -> ServedResource | None:
        """Return a resource in the given version, or in its preferred version. Return None if it is not served."""
        return next((resource for resource in self._versions.get(key, ()) if version in ("", resource.version)), None)

    def find_by_kind(self, group: str, kind: str) -> ServedResource | None:
        """Return the preferred version of a kind, or None."""
        return next((resource for resource in self if (resource.group, resource.kind) == (group, kind)), None)

    def keys(self) -> set[str]:
        """Return the group-qualified names of all resources."""
        return set(self._versions)

    def __iter__(self) -> Iterator[ServedResource]:
        return iter([resource for versions in self._versions.values() for resource in versions])


def _define_custom(spec: Object, version: Object) -> ServedResource:
    subresources = version.get("subresources", {})
    return ServedResource(
        group=spec["group"],
        version=version["name"],
        plural=spec["names"]["plural"],
        kind=spec["names"]["kind"],
        short_names=tuple(spec["names"].get("shortNames", ())),
        namespaced=spec["scope"] == "Namespaced",
        has_status="status" in subresources,
        scale=_parse_scale_paths(subresources["scale"]) if "scale" in subresources else None,
        custom=True,
    )


def _parse_scale_paths(scale: Object) -> ScalePaths:
    def split(name: str) -> tuple[str, ...]:
        return tuple(scale[name].removeprefix(".").split("."))

    selector = split("labelSelectorPath") if scale.get("labelSelectorPath") else None
    return ScalePaths(split("specReplicasPath"), split("statusReplicasPath"), selector)


def get_nested(value: Any, *path: str) -> Any:
    """Return the value at a field path, or None if any field is missing."""
    for name in path:
        if not isinstance(value, dict):
            return None
        value = value.get(name)
    return value


def deep_copy(value: Object) -> Object:
    """Return a deep copy of a JSON object."""
    result: Object = msgspec.json.decode(msgspec.json.encode(value))
    return result


def convert_label_selector(selector: Mapping[str, Any] | None) -> Selector:
    """Convert a metav1.LabelSelector; None gives an empty selector. Raise `ValueError` if it is invalid."""
    return from_object(convert_selector(msgspec.convert(selector or {}, SelectorSchema)))


def convert_label_map(labels: Mapping[str, str] | None) -> Selector:
    """Convert a label map, such as a ReplicationController's selector."""
    return convert_label_selector({"matchLabels": labels})


def get_pod_selector(resource: ServedResource, workload: Object) -> Selector:
    """Return the `spec.selector` of a built-in workload. Raise `ValueError` if it is invalid."""
    selector = workload["spec"].get("selector")
    return convert_label_map(selector) if resource is REPLICATION_CONTROLLER else convert_label_selector(selector)
