"""Annotations that control how a simulated pod behaves.

Under the prefix `lab.hpa-controller.io/`, `start-up`, `ready-after` and `stop-after` take durations, and `trouble`
takes `pending`, `crash` or `unready`. Set them on a template or on a running pod.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from controller.lab.rng import jitter
from controller.lab.units import parse_duration_s

if TYPE_CHECKING:
    from controller.lab.apiserver.objects.resources import Object

PREFIX = "lab.hpa-controller.io/"
TROUBLE = PREFIX + "trouble"
TROUBLES = ("pending", "crash", "unready")

_JITTER = 0.2
_PROBE_DELAY_S = 1.0


class PodBehavior(msgspec.Struct, frozen=True):
    """A pod's delays in seconds, and its simulated failure (one of `TROUBLES`, or empty)."""

    start_up_s: float
    ready_after_s: float
    stop_after_s: float
    trouble: str = ""


def parse_behavior(pod: Object, seed: int = 0) -> PodBehavior:
    """Parse a pod's annotations. Raise `ValueError` if one is invalid.

    By default a pod starts in about 2 s, is ready after its readiness probe's initial delay, and stops in 1 s.
    """
    annotations = pod["metadata"].get("annotations") or {}
    delays_s = {"start-up": 2.0, "ready-after": _get_probe_delay_s(pod["spec"]), "stop-after": 1.0}
    for name in delays_s:
        if PREFIX + name in annotations:
            try:
                delays_s[name] = parse_duration_s(annotations[PREFIX + name])
            except ValueError as error:
                raise ValueError(f"annotation {PREFIX}{name}: {error}") from error
    trouble = annotations.get(TROUBLE, "")
    if trouble and trouble not in TROUBLES:
        raise ValueError(f"annotation {TROUBLE}: invalid value {trouble!r}: expected one of {', '.join(TROUBLES)}")
    start_up_s = jitter(delays_s["start-up"], _JITTER, seed, pod["metadata"].get("uid", ""))
    return PodBehavior(start_up_s, delays_s["ready-after"], delays_s["stop-after"], trouble)


def _get_probe_delay_s(spec: Object) -> float:
    probes = [container.get("readinessProbe") for container in spec.get("containers") or ()]
    delays = [probe.get("initialDelaySeconds", 0) + _PROBE_DELAY_S for probe in probes if probe]
    return float(max(delays, default=0))


def drop_lab_annotations(pod: Object) -> Object:
    """Return a copy of the pod without the lab's annotations."""
    annotations = pod["metadata"].get("annotations") or {}
    remaining = {key: text for key, text in annotations.items() if not key.startswith(PREFIX)}
    return {**pod, "metadata": {**pod["metadata"], "annotations": remaining}}
