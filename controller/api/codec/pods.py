"""Decode the pod fields that the algorithm uses. Pods of the same template share their labels and requests."""

from typing import Final
from weakref import WeakValueDictionary

import msgspec

from controller.api.codec.errors import DecodeError, convert_field, convert_items, raises_decode_error
from controller.api.codec.owners import OwnerReference, get_controller_of
from controller.api.codec.schemas import RAW_NULL, Camel, Labels, QuantityText, decode_labels
from controller.api.limits import POD_LABELS_BYTES_MAX, POD_LABELS_MAX, POD_RESOURCES_BYTES_MAX
from controller.api.observed import ClaimedResources, Container, Pod, PodRequests, Readiness
from controller.api.quantity import parse
from controller.util.text import intern
from controller.util.timestamps import ZERO_TIME_NS, parse_rfc3339


class _Metadata(Camel):
    name: str
    namespace: str = ""
    resource_version: str = ""
    deletion_timestamp: str | None = None
    labels: msgspec.Raw = RAW_NULL
    owner_references: tuple[OwnerReference, ...] | None = None


class _Resources(Camel):
    requests: dict[str, QuantityText] | None = None


class _Container(Camel):
    name: str
    resources: msgspec.Raw = RAW_NULL
    restart_policy: str | None = None


class _Spec(Camel):
    containers: list[_Container] | None = None
    init_containers: list[_Container] | None = None
    overhead: dict[str, QuantityText] | None = None
    resources: _Resources | None = None


class _Condition(Camel):
    type: str
    status: str
    last_transition_time: str | None = None


class _Claimed(_Resources):
    container_name: str = ""
    limits: dict[str, QuantityText] | None = None


class _Status(Camel):
    phase: str = ""
    start_time: str | None = None
    conditions: list[_Condition] | None = None
    extra_node_allocatable_resources: msgspec.Raw = RAW_NULL


class _Pod(Camel):
    metadata: _Metadata
    spec: _Spec | None = None
    status: _Status | None = None


_DECODER: Final = msgspec.json.Decoder(_Pod)
_RESOURCES: Final = msgspec.json.Decoder(_Resources | None)
_CLAIMED: Final = msgspec.json.Decoder(list[_Claimed] | None)


@raises_decode_error
def decode_pod(body: bytes) -> tuple[str, Pod, str]:
    """Return a pod's namespace, the pod and its resourceVersion. Raises `DecodeError` if it is malformed or huge."""
    raw = _DECODER.decode(body)
    metadata = raw.metadata
    spec = raw.spec or _Spec()
    status = raw.status or _Status()
    pod = Pod(
        name=metadata.name,
        labels=_decode_pod_labels(bytes(metadata.labels)),
        phase=intern(status.phase),
        requests=_get_requests(spec, status),
        deleted=metadata.deletion_timestamp is not None,
        started_ns=None
        if status.start_time is None
        else convert_field("status.startTime", parse_rfc3339, status.start_time),
        ready=_find_readiness(status.conditions or ()),
        owner=get_controller_of(metadata.owner_references),
    )
    return intern(metadata.namespace), pod, metadata.resource_version


_Items = tuple[tuple[str, QuantityText], ...]
_Signature = tuple[tuple[str, bytes, bool], ...]
"""The name, raw `resources` JSON and sidecar flag of each container."""

_REQUESTS: Final[WeakValueDictionary[tuple[_Signature, _Signature, _Items, _Items, bytes], PodRequests]] = (
    WeakValueDictionary()
)
"""The requests of each pod template. An entry lasts only as long as a pod uses it."""


def _check_size(path: str, subject: str, size_bytes: int, bytes_max: int) -> None:
    if size_bytes > bytes_max:
        raise DecodeError(f"{subject} have {size_bytes} bytes, and the limit is {bytes_max}", path)


def _decode_pod_labels(encoded: bytes) -> Labels:
    _check_size("metadata.labels", "the labels", len(encoded), POD_LABELS_BYTES_MAX)
    labels = decode_labels(encoded)
    if len(labels) > POD_LABELS_MAX:
        raise DecodeError(f"there are {len(labels)} labels, and the limit is {POD_LABELS_MAX}", "metadata.labels")
    return labels


def _find_readiness(conditions: "list[_Condition] | tuple[()]") -> Readiness | None:
    for index, condition in enumerate(conditions):
        if condition.type == "Ready":
            since = condition.last_transition_time
            try:
                since_ns = parse_rfc3339(since) if since else ZERO_TIME_NS
            except ValueError as error:
                raise DecodeError(str(error), f"status.conditions[{index}].lastTransitionTime") from error
            return Readiness(intern(condition.status), since_ns)
    return None


def _get_items(quantities: dict[str, QuantityText] | None) -> _Items:
    return tuple(quantities.items()) if quantities else ()


def _build_cache_key(containers: list[_Container] | None) -> _Signature:
    """Build a cache key, so that each template's resources are decoded only once."""
    if not containers:
        return ()
    return tuple(
        [(container.name, bytes(container.resources), container.restart_policy == "Always") for container in containers]
    )


def _get_requests(spec: _Spec, status: _Status) -> PodRequests:
    key = (
        _build_cache_key(spec.containers),
        _build_cache_key(spec.init_containers),
        _get_items(spec.resources.requests if spec.resources is not None else None),
        _get_items(spec.overhead),
        bytes(status.extra_node_allocatable_resources),
    )
    requests = _REQUESTS.get(key)
    if requests is None:
        _check_size("spec", "the container names and resources", len(repr(key)), POD_RESOURCES_BYTES_MAX)
        requests = _REQUESTS[key] = _build_requests(*key)
    return requests


def _build_requests(
    containers: _Signature, init_containers: _Signature, pod_level: _Items, overhead: _Items, claimed: bytes
) -> PodRequests:
    return PodRequests(
        convert_items("spec.containers", _build_container, containers),
        convert_items("spec.initContainers", _build_container, init_containers),
        convert_field("spec.resources.requests", _parse_quantities, pod_level),
        convert_field("spec.overhead", _parse_quantities, overhead),
        convert_field("status.extraNodeAllocatableResources", _decode_claimed, claimed),
    )


@raises_decode_error
def _decode_claimed(encoded: bytes) -> dict[str, ClaimedResources]:
    return {
        entry.container_name: ClaimedResources(
            _parse_quantities(_get_items(entry.requests)), _parse_quantities(_get_items(entry.limits))
        )
        for entry in _CLAIMED.decode(encoded) or ()
    }


def _build_container(signature: tuple[str, bytes, bool]) -> Container:
    name, resources, restartable = signature
    return Container(intern(name), convert_field("resources", _decode_requests, resources), restartable)


@raises_decode_error
def _decode_requests(encoded: bytes) -> dict[str, int]:
    resources = _RESOURCES.decode(encoded)
    return convert_field("requests", _parse_quantities, _get_items(resources.requests)) if resources is not None else {}


def _parse_quantities(items: _Items) -> dict[str, int]:
    return {intern(resource): convert_field(resource, _parse_nano, text) for resource, text in items}


def _parse_nano(text: QuantityText) -> int:
    return parse(str(text)).nano()
