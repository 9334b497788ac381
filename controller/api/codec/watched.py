"""Decode HPAs and pods into the objects that informers store."""

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from msgspec.structs import replace

from controller.api.codec.autoscalers import EncodedAutoscaler, decode_autoscaler
from controller.api.codec.errors import DecodeError
from controller.api.codec.pods import decode_pod
from controller.api.extensions import decode_extensions
from controller.api.limits import (
    EVENT_CHARACTERS_MAX,
    HPA_REQUIREMENTS_MAX,
    HPA_VALUES_MAX,
    METADATA_BYTES_MAX,
    METRICS_MAX,
    POLICIES_MAX,
    STATUS_BYTES_MAX,
    STATUS_MANAGERS_MAX,
    LimitExceededError,
    check_spec_size,
)
from controller.api.objects import HorizontalPodAutoscaler, StatusWrite, WatchedPod
from controller.api.spec import ExternalMetric, MetricIdentifier, ObjectMetric, PodsMetric, Reference, Spec
from controller.api.status import Status
from controller.util.text import intern
from controller.util.version import PROGRAM

_EMPTY_SPEC: Final = Spec(Reference("", ""), 0)
_NAMED_METRICS: Final = (PodsMetric, ObjectMetric, ExternalMetric)


def decode_watched_pod(body: bytes) -> tuple[WatchedPod, str]:
    """Return a pod and its resourceVersion. Raises `DecodeError` if it is malformed."""
    namespace, pod, version = decode_pod(body)
    return WatchedPod(namespace, pod), version


def decode_watched_autoscaler(
    body: bytes,
    known: Callable[[str], HorizontalPodAutoscaler | None] = lambda _: None,
) -> tuple[HorizontalPodAutoscaler, str]:
    """Return an HPA and its resourceVersion. Its `problem` reports a malformed or oversized spec or status.

    `known` looks up the cached HPA by key, so that an unchanged spec is not decoded again.

    Raises:
        DecodeError: The metadata is malformed.
    """
    encoded = decode_autoscaler(body)
    identity = encoded.identity
    if excess := _describe_oversized_metadata(encoded):
        # A status write needs the whole metadata, so this HPA is treated like one that cannot be decoded.
        version = identity.resource_version
        rejected = HorizontalPodAutoscaler(
            identity.namespace, identity.name, identity.uid, version, _EMPTY_SPEC, Status(), problem=excess
        )
        return rejected, version

    spec_text = bytes(encoded.spec)
    before = known(identity.key)
    same_spec = None
    if before is not None and before.spec_text == spec_text:
        same_spec = before.spec
        spec_text = before.spec_text
    try:
        spec, status, problem = _decode_within_limits(encoded, same_spec)
    except DecodeError as error:
        spec = _EMPTY_SPEC
        status = Status()
        problem = error
    if (extensions := decode_extensions(encoded.metadata)) != spec.extensions:
        spec = replace(spec, extensions=extensions)
    watched = HorizontalPodAutoscaler(
        intern(identity.namespace),
        intern(identity.name),
        identity.uid,
        identity.resource_version,
        spec,
        status,
        encoded.metadata,
        None if problem is None else str(problem),
        tuple([StatusWrite(*write) for write in encoded.status_writes if write[0] != PROGRAM]),
        spec_text=spec_text if problem is None else b"",
        generation=identity.generation,
        exceeds_limit=isinstance(problem, LimitExceededError),
    )
    return watched, identity.resource_version


def _describe_oversized_metadata(encoded: EncodedAutoscaler) -> str:
    """Return the limit that the metadata exceeds and the fix, or ""."""
    if len(encoded.metadata) > METADATA_BYTES_MAX:
        problem = f"the metadata has {len(encoded.metadata)} bytes, and the limit is {METADATA_BYTES_MAX}"
        return f"{problem} - at `$.metadata`; shorten the annotations, labels or owner references"
    if len(encoded.status_writes) > STATUS_MANAGERS_MAX:
        problem = f"the status has {len(encoded.status_writes)} field managers, and the limit is {STATUS_MANAGERS_MAX}"
        return f"{problem} - at `$.metadata.managedFields`; remove some entries"
    return ""


def _decode_within_limits(encoded: EncodedAutoscaler, same_spec: Spec | None) -> tuple[Spec, Status, ValueError | None]:
    """Decode the spec and status. A spec beyond a limit is dropped, so that no other component has to process it."""
    try:
        check_spec_size(len(encoded.spec))
        spec, status = encoded.decode(same_spec)
        _check_spec(spec)
    except LimitExceededError as error:
        spec, status = encoded.decode(_EMPTY_SPEC)
        return spec, _limit_status(status, len(encoded.status)), error
    return spec, _limit_status(status, len(encoded.status)), None


def _limit_status(status: Status, size_bytes: int) -> Status:
    """Drop current metrics that are beyond the limits. Another controller copies them from a spec of any size."""
    if size_bytes > STATUS_BYTES_MAX:
        shortened = (replace(item, message=item.message[:EVENT_CHARACTERS_MAX]) for item in status.conditions)
        return replace(status, metrics=(), conditions=tuple(shortened))
    try:
        _check_length(status.metrics, METRICS_MAX, "status.currentMetrics")
        _check_selectors(entry.metric for entry in status.metrics if entry.metric is not None)
    except LimitExceededError:
        return replace(status, metrics=())
    return status


def _check_spec(spec: Spec) -> None:
    """Raise `LimitExceededError` if the spec has too many metrics, selector requirements or scaling policies."""
    _check_length(spec.metrics, METRICS_MAX, "spec.metrics")
    _check_selectors(item.metric for item in spec.metrics if isinstance(item, _NAMED_METRICS))
    if spec.behavior is not None:
        _check_length(spec.behavior.scale_up.policies, POLICIES_MAX, "spec.behavior.scaleUp.policies")
        _check_length(spec.behavior.scale_down.policies, POLICIES_MAX, "spec.behavior.scaleDown.policies")


def _check_selectors(metrics: Iterable[MetricIdentifier]) -> None:
    requirement_count = 0
    value_count = 0
    for metric in metrics:
        if (selector := metric.selector) is not None:
            requirement_count += len(selector.match_labels) + len(selector.match_expressions)
            value_count += len(selector.match_labels) + sum(len(entry.values) for entry in selector.match_expressions)
    if requirement_count > HPA_REQUIREMENTS_MAX or value_count > HPA_VALUES_MAX:
        raise LimitExceededError(
            f"the metric selectors have {requirement_count} requirements and {value_count} values in total, and the "
            f"limits are {HPA_REQUIREMENTS_MAX} and {HPA_VALUES_MAX} - at `$.spec.metrics`; select by fewer labels"
        )


def _check_length(entries: Sequence[object], length_max: int, path: str) -> None:
    if len(entries) > length_max:
        problem = f"{path} has {len(entries)} entries, and the limit is {length_max} - at `$.{path}`"
        raise LimitExceededError(f"{problem}; remove some entries")
