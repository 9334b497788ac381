"""Decode HPAs and pods into the objects that informers store."""

import sys
from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from controller.api.codec.autoscalers import decode_autoscaler
from controller.api.codec.errors import DecodeError
from controller.api.codec.pods import decode_pod
from controller.api.extensions import decode_extensions
from controller.api.objects import HorizontalPodAutoscaler, StatusWrite, WatchedPod
from controller.api.spec import Reference, Spec
from controller.api.status import Status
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
    """Return an HPA and its resourceVersion. A malformed spec or status is reported in its `problem` field.

    `known` looks up the cached HPA by key, so that an unchanged spec is not decoded again.

    Raises:
        DecodeError: The metadata is malformed.
    """
    encoded = decode_autoscaler(body)
    identity, spec_text = encoded.identity, bytes(encoded.spec)
    before = known(identity.key)
    same_spec = None
    if before is not None and before.spec_text == spec_text:
        same_spec, spec_text = before.spec, before.spec_text
    spec, status, problem = _EMPTY_SPEC, Status(), None
    try:
        spec, status = encoded.decode(same_spec)
    except DecodeError as error:
        problem, spec_text = str(error), b""
    if (extensions := decode_extensions(encoded.metadata)) != spec.extensions:
        spec = replace(spec, extensions=extensions)
    watched = HorizontalPodAutoscaler(
        sys.intern(identity.namespace),
        sys.intern(identity.name),
        identity.uid,
        identity.resource_version,
        spec,
        status,
        encoded.metadata,
        problem,
        tuple([StatusWrite(*write) for write in encoded.status_writes if write[0] != PROGRAM]),
        spec_text=spec_text,
        generation=identity.generation,
    )
    return watched, identity.resource_version
