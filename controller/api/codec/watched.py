"""Decode HPAs and pods into the objects that informers store."""

import sys
from collections.abc import Callable
from typing import Final

from controller.api.codec.autoscalers import decode_autoscaler
from controller.api.codec.echoes import Echoes
from controller.api.codec.errors import DecodeError
from controller.api.codec.pods import decode_pod
from controller.api.objects import HorizontalPodAutoscaler, StatusWrite, WatchedPod
from controller.api.spec import Reference, Spec
from controller.api.status import Status
from controller.util.version import PROGRAM

_EMPTY_SPEC: Final = Spec(Reference("", ""), 0)


def decode_watched_pod(body: bytes) -> tuple[WatchedPod, str]:
    """A pod for the pod cache."""
    namespace, pod, version = decode_pod(body)
    return WatchedPod(namespace, pod), version


def decode_watched_autoscaler(
    body: bytes,
    known: Callable[[str], HorizontalPodAutoscaler | None] = lambda _: None,
    echoes: Echoes | None = None,
) -> tuple[HorizontalPodAutoscaler, str]:
    """An HPA for the cache; one whose spec or status is malformed carries the problem.

    What has not changed is not decoded: `known` gives the HPA of a key as it was before, None if it was not, `echoes`
    knows what was sent. Without them everything is.

    Raises:
        DecodeError: it does not even have a name.
    """
    encoded = decode_autoscaler(body)
    identity, spec_text = encoded.identity, bytes(encoded.spec)
    before = known(identity.key)
    same_spec = None
    if before is not None and before.spec_text == spec_text:
        same_spec, spec_text = before.spec, before.spec_text
    spec, status, problem = _EMPTY_SPEC, Status(), None
    try:
        spec, status = encoded.decode(same_spec, None if echoes is None else echoes.heard(bytes(encoded.status)))
    except DecodeError as error:
        problem, spec_text = str(error), b""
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
