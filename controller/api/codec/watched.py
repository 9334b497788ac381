"""Decode HPAs and pods into the objects that informers store."""

from collections.abc import Callable, Sequence
from typing import Final

from msgspec.structs import replace

from controller.api.codec.autoscalers import EncodedAutoscaler, decode_autoscaler
from controller.api.codec.errors import DecodeError
from controller.api.codec.pods import decode_pod
from controller.api.extensions import decode_extensions
from controller.api.limits import METRICS_MAX, POLICIES_MAX, LimitExceededError, check_spec_size
from controller.api.objects import HorizontalPodAutoscaler, StatusWrite, WatchedPod
from controller.api.spec import Reference, Spec
from controller.api.status import Status
from controller.util.text import intern
from controller.util.version import PROGRAM

_EMPTY_SPEC: Final = Spec(Reference("", ""), 0)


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


def _decode_within_limits(encoded: EncodedAutoscaler, same_spec: Spec | None) -> tuple[Spec, Status, ValueError | None]:
    """Decode the spec and status. A spec beyond a limit is dropped, so that no other component has to process it."""
    try:
        check_spec_size(len(encoded.spec))
        spec, status = encoded.decode(same_spec)
        _check_spec(spec)
    except LimitExceededError as error:
        return *encoded.decode(_EMPTY_SPEC), error
    return spec, status, None


def _check_spec(spec: Spec) -> None:
    """Raise `LimitExceededError` if the spec has too many metrics or scaling policies."""
    _check_length(spec.metrics, METRICS_MAX, "spec.metrics")
    if spec.behavior is not None:
        _check_length(spec.behavior.scale_up.policies, POLICIES_MAX, "spec.behavior.scaleUp.policies")
        _check_length(spec.behavior.scale_down.policies, POLICIES_MAX, "spec.behavior.scaleDown.policies")


def _check_length(entries: Sequence[object], length_max: int, path: str) -> None:
    if len(entries) > length_max:
        problem = f"{path} has {len(entries)} entries, and the limit is {length_max} - at `$.{path}`"
        raise LimitExceededError(f"{problem}; remove some entries")
