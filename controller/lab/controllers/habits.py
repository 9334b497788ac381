"""Annotations that control how a simulated pod behaves.

Under the prefix `lab.hpa-controller.io/`, `start-up`, `ready-after` and `stop-after` take durations, and `trouble`
takes `pending`, `crash` or `unready`. Set them on a template or on a running pod.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from controller.lab.chance import spread
from controller.lab.units import parse_duration_s

if TYPE_CHECKING:
    from controller.lab.apiserver.objects.resources import Object

PREFIX = "lab.hpa-controller.io/"
TROUBLE = PREFIX + "trouble"
TROUBLES = ("pending", "crash", "unready")

_JITTER = 0.2
_PROBE_DELAY_S = 1.0


class Habits(msgspec.Struct, frozen=True):
    """A pod's delays in seconds, and its simulated failure (one of `TROUBLES`, or empty)."""

    start_up_s: float
    ready_after_s: float
    stop_after_s: float
    trouble: str = ""


def habits(pod: Object, seed: int = 0) -> Habits:
    """Parse a pod's annotations. Raise `ValueError` if one is invalid.

    By default a pod starts in about 2 s, is ready after its readiness probe's initial delay, and stops in 1 s.
    """
    annotations = pod["metadata"].get("annotations") or {}
    found = {"start-up": 2.0, "ready-after": _probe_delay_s(pod["spec"]), "stop-after": 1.0}
    for name in found:
        if PREFIX + name in annotations:
            try:
                found[name] = parse_duration_s(annotations[PREFIX + name])
            except ValueError as error:
                raise ValueError(f"annotation {PREFIX}{name}: {error}") from error
    trouble = annotations.get(TROUBLE, "")
    if trouble and trouble not in TROUBLES:
        raise ValueError(f"annotation {TROUBLE}: invalid value {trouble!r}: expected one of {', '.join(TROUBLES)}")
    start_up_s = spread(found["start-up"], _JITTER, seed, pod["metadata"].get("uid", ""))
    return Habits(start_up_s, found["ready-after"], found["stop-after"], trouble)


def _probe_delay_s(spec: Object) -> float:
    probes = [container.get("readinessProbe") for container in spec.get("containers") or ()]
    delays = [probe.get("initialDelaySeconds", 0) + _PROBE_DELAY_S for probe in probes if probe]
    return float(max(delays, default=0))


def without_habits(pod: Object) -> Object:
    """Return a copy of the pod without the lab's annotations."""
    annotations = pod["metadata"].get("annotations") or {}
    kept = {key: text for key, text in annotations.items() if not key.startswith(PREFIX)}
    return {**pod, "metadata": {**pod["metadata"], "annotations": kept}}
