"""The types of the fields that the lab reads. All other fields are stored without a check.

These structs only check a JSON object; the lab does not keep their instances. HPAs use the full schema of `lint`.
"""

from datetime import datetime
from typing import Annotated, Any, Final, Literal

import msgspec
from msgspec import Meta

from lab.apiserver import errors
from lab.apiserver.resources import Object

_Time = Annotated[datetime, Meta(tz=True)]
_Int32 = Annotated[int, Meta(ge=-(2**31), lt=2**31)]
_Count = Annotated[int, Meta(ge=0, lt=2**31)]
_CountOrPercent = _Count | Annotated[str, Meta(pattern="^[0-9]{1,9}%$")]


class _Shape(msgspec.Struct, rename="camel"):
    """The base class, which maps attribute names to JSON field names."""


class _OwnerShape(_Shape):
    api_version: str
    kind: str
    name: str
    uid: str
    controller: bool = False


class _MetadataShape(_Shape):
    name: str = ""
    generate_name: str = ""
    namespace: str = ""
    uid: str = ""
    resource_version: str = ""
    labels: dict[str, str] = {}
    annotations: dict[str, str] = {}
    finalizers: list[str] = []
    owner_references: list[_OwnerShape] = []


class ObjectShape(_Shape):
    """The fields that all kinds share."""

    api_version: str = ""
    kind: str = ""
    metadata: _MetadataShape | None = None


class _ResourcesShape(_Shape, forbid_unknown_fields=True):
    """Unknown fields are rejected here, because a misspelled `requests` would leave the pod without requests."""

    requests: dict[str, str | float] = {}
    limits: dict[str, str | float] = {}
    claims: list[Any] = []


class _ProbeShape(_Shape):
    initial_delay_seconds: _Count = 0


class _ContainerShape(_Shape):
    name: str = ""
    image: str = ""
    resources: _ResourcesShape | None = None
    readiness_probe: _ProbeShape | None = None


class _PodSpecShape(_Shape):
    containers: list[_ContainerShape] = []
    init_containers: list[_ContainerShape] = []
    resources: _ResourcesShape | None = None
    node_name: str = ""
    termination_grace_period_seconds: _Count = 0


class _ConditionShape(_Shape):
    type: str
    status: str
    last_transition_time: _Time | None = None


class _ContainerStatusShape(_Shape):
    name: str
    ready: bool = False
    restart_count: _Count = 0
    state: dict[str, Object] = {}


class _StatusShape(_Shape):
    """The status of a pod or a workload."""

    replicas: _Count = 0
    phase: str = ""
    conditions: list[_ConditionShape] = []
    container_statuses: list[_ContainerStatusShape] = []


class _PodShape(_Shape):
    """A pod or a pod template."""

    metadata: _MetadataShape | None = None
    spec: _PodSpecShape | None = None
    status: _StatusShape | None = None


class _RequirementShape(_Shape):
    key: str
    operator: str
    values: list[str] = []


class _SelectorShape(_Shape, forbid_unknown_fields=True):
    match_labels: dict[str, str] = {}
    match_expressions: list[_RequirementShape] = []


class _RollingUpdateShape(_Shape):
    max_surge: _CountOrPercent = 0
    max_unavailable: _CountOrPercent = 0


class _StrategyShape(_Shape):
    type: Literal["RollingUpdate", "Recreate"] = "RollingUpdate"
    rolling_update: _RollingUpdateShape | None = None


class _ReplicatedSpecShape(_Shape):
    replicas: _Int32 = 1
    min_ready_seconds: _Count = 0
    template: _PodShape | None = None


class _WorkloadSpecShape(_ReplicatedSpecShape):
    selector: _SelectorShape | None = None
    strategy: _StrategyShape | None = None
    paused: bool = False


class _WorkloadShape(_Shape):
    spec: _WorkloadSpecShape | None = None
    status: _StatusShape | None = None


class _ReplicationControllerSpecShape(_ReplicatedSpecShape):
    selector: dict[str, str] = {}


class _ReplicationControllerShape(_Shape):
    spec: _ReplicationControllerSpecShape | None = None
    status: _StatusShape | None = None


class ScaleShape(ObjectShape):
    """An autoscaling/v1 Scale."""

    spec: _ReplicatedSpecShape | None = None


class _EventShape(_Shape):
    involved_object: dict[str, str]
    reason: str = ""
    message: str = ""
    count: _Count = 0
    last_timestamp: _Time | None = None


class _NodeShape(_Shape):
    spec: Object = {}
    status: Object = {}


class _ScalePathsShape(_Shape):
    spec_replicas_path: Annotated[str, Meta(pattern=r"^\.spec\.")]
    status_replicas_path: Annotated[str, Meta(pattern=r"^\.status\.")]
    label_selector_path: Annotated[str, Meta(pattern=r"^(\.spec\.|\.status\.|$)")] = ""


class _SubresourcesShape(_Shape):
    scale: _ScalePathsShape | None = None


class _VersionShape(_Shape):
    name: str
    served: bool
    subresources: _SubresourcesShape | None = None


class _NamesShape(_Shape):
    plural: str
    kind: str
    short_names: list[str] = []


class _DefinitionSpecShape(_Shape):
    group: Annotated[str, Meta(pattern=r"\.")]
    scope: Literal["Namespaced", "Cluster"]
    names: _NamesShape
    versions: Annotated[list[_VersionShape], Meta(min_length=1)]


class _DefinitionShape(_Shape):
    spec: _DefinitionSpecShape


class _PreconditionsShape(_Shape):
    uid: str | None = None
    resource_version: str | None = None


class DeleteOptionsShape(_Shape):
    """A metav1.DeleteOptions."""

    grace_period_seconds: _Count | None = None
    preconditions: _PreconditionsShape | None = None


BY_RESOURCE: Final[dict[str, type[_Shape]]] = {
    "pods": _PodShape,
    "deployments.apps": _WorkloadShape,
    "replicasets.apps": _WorkloadShape,
    "statefulsets.apps": _WorkloadShape,
    "replicationcontrollers": _ReplicationControllerShape,
    "events": _EventShape,
    "nodes": _NodeShape,
    "customresourcedefinitions.apiextensions.k8s.io": _DefinitionShape,
}


def check(value: object, shape: type[_Shape], subject: str) -> None:
    """Raise a 400 `StatusError` that names `subject` and the field if `value` does not have the shape."""
    try:
        msgspec.convert(value, shape)
    except msgspec.ValidationError as error:
        problem, _, path = str(error).replace(" | null", "").partition(" - at `$.")
        location = f"{path.removesuffix('`')}: " if path else ""
        raise errors.bad_request(f"{subject} is invalid: {location}{problem}") from error
