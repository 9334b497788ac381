"""Decode and serialize the scale subresource, or derive it from a cached workload."""

from typing import Any, Final, Generic, Literal, TypeVar

import msgspec

from controller.api import selectors
from controller.api.codec.errors import convert_field, raises_decode_error
from controller.api.codec.schemas import Camel, Int32, SelectorSchema, convert_selector
from controller.api.observed import Scale
from controller.api.selectors import LabelSelector, LabelSelectorRequirement, SelectorError
from controller.util.text import intern

S = TypeVar("S")
"""The type of a workload's selector."""


class _Metadata(Camel):
    name: str = ""
    namespace: str = ""
    uid: str = ""
    resource_version: str = ""


class _Replicas(Camel):
    replicas: Int32 | None = None


class _ScaleStatus(Camel):
    replicas: Int32 | None = None
    selector: str | None = None


class _Scale(Camel):
    metadata: _Metadata
    spec: _Replicas | None = None
    status: _ScaleStatus | None = None


class _WorkloadSpec(Camel, Generic[S]):
    replicas: Int32 | None = None
    selector: S | None = None


class _Workload(Camel, Generic[S]):
    metadata: _Metadata
    spec: _WorkloadSpec[S] | None = None
    status: _Replicas | None = None


_SCALE: Final = msgspec.json.Decoder(_Scale)
_WORKLOAD: Final = msgspec.json.Decoder(_Workload[SelectorSchema])
_REPLICATION_CONTROLLER: Final = msgspec.json.Decoder(_Workload[dict[str, str]])

# The API server's default for `spec.replicas`.
_REPLICAS_DEFAULT: Final = 1

_OPERATOR_NAMES: Final = {text: name for name, text in selectors.OPERATORS_OF_OBJECTS.items()}


class NamedScale(msgspec.Struct, frozen=True, gc=False):
    """The scale of a named object."""

    namespace: str
    name: str
    scale: Scale


@raises_decode_error
def decode_scale(body: bytes) -> Scale:
    """Decode an autoscaling/v1 Scale. Absent replica counts are 0.

    Raises:
        DecodeError: The body is malformed, or its selector cannot be converted to a LabelSelector.
    """
    raw = _SCALE.decode(body)
    spec = raw.spec or _Replicas()
    status = raw.status or _ScaleStatus()
    return Scale(
        replicas=spec.replicas or 0,
        status_replicas=status.replicas or 0,
        selector=convert_field("status.selector", _round_trip_selector, status.selector) if status.selector else "",
        uid=raw.metadata.uid,
        version=raw.metadata.resource_version,
    )


@raises_decode_error
def decode_workload(body: bytes, kind: Literal["ReplicationController", "Deployment"]) -> NamedScale:
    """Derive a workload's scale as the API server does. Raises `DecodeError` if the workload is malformed.

    Pass `Deployment` as `kind` for any workload whose selector is a LabelSelector.
    """
    workload: _Workload[Any] = (_REPLICATION_CONTROLLER if kind == "ReplicationController" else _WORKLOAD).decode(body)
    metadata = workload.metadata
    spec = workload.spec or _WorkloadSpec()
    status = workload.status or _Replicas()
    # The selector of a ReplicationController is a plain map of labels.
    selector = spec.selector if isinstance(spec.selector, SelectorSchema) else SelectorSchema(spec.selector)
    scale = Scale(
        replicas=_REPLICAS_DEFAULT if spec.replicas is None else spec.replicas,
        status_replicas=status.replicas or 0,
        selector=convert_field("spec.selector", _format_selector, convert_selector(selector)),
        uid=metadata.uid,
        version=metadata.resource_version,
    )
    return NamedScale(intern(metadata.namespace), intern(metadata.name), scale)


def serialize_scale(
    api_version: str, kind: str, namespace: str, name: str, scale: Scale, replicas: int
) -> dict[str, Any]:
    """Build the body of a scale update, with the uid and resourceVersion of `scale` as preconditions."""
    return {
        "apiVersion": api_version,
        "kind": kind,
        "metadata": {
            "name": name,
            "namespace": namespace,
            "uid": scale.uid,
            "resourceVersion": scale.version,
        },
        "spec": {"replicas": replicas},
        "status": {"replicas": scale.status_replicas, "selector": scale.selector},
    }


def _round_trip_selector(text: str) -> str:
    """Round-trip a selector through a LabelSelector, as client-go's scale client does.

    This matters for custom resources: the last value of a repeated key wins, and a blank selector becomes empty. If
    the meaning is unchanged, the original string is returned.
    """
    parsed = selectors.parse(text)
    labels: dict[str, str] = {}
    expressions = []
    for requirement in parsed.requirements:
        if requirement.operator == "=":
            labels[requirement.key] = requirement.values[0]
            continue
        operator = _OPERATOR_NAMES.get(requirement.operator)
        if operator is None:
            raise SelectorError(f"operator {requirement.operator} is not supported in a scale's selector")
        expressions.append(LabelSelectorRequirement(requirement.key, operator, requirement.values))
    converted = _format_selector(LabelSelector(tuple(labels.items()), tuple(expressions)))
    return text if text.strip() and selectors.parse(converted) == parsed else converted


def _format_selector(selector: LabelSelector) -> str:
    return selectors.from_object(selector).text
