"""The events and metric labels that report the result of a sync. Their values equal upstream's."""

from typing import Final, Literal

import msgspec

Action = Literal["scale_up", "scale_down", "none"]
"""The values of the `action` label on the reconciliation metrics."""

Cause = Literal["spec", "internal", "none"]
"""The values of the `error` label on the reconciliation metrics."""

ABOVE_MAX = "Current number of replicas above Spec.MaxReplicas"
BELOW_MIN = "Current number of replicas below Spec.MinReplicas"
COMBINED_PREFIX = "(combined from similar events): "


class Event(msgspec.Struct, frozen=True, gc=False):
    """An event about an HPA, before aggregation and rate limiting."""

    type: Literal["Normal", "Warning"]
    reason: str
    message: str


class PostedEvent(msgspec.Struct, frozen=True):
    """An Event object from the API server. It occurred `count` times between two Unix times.

    `is_series` is set if it was repeated through events.k8s.io, whose clients update `last_ns` only every 30 minutes.
    """

    type: str
    reason: str
    message: str
    count: int
    first_ns: int
    last_ns: int
    is_series: bool = False


DUPLICATE_CONTROLLER_FIX: Final = (
    "find it with `kubectl get pods -A -l app.kubernetes.io/part-of=hpa-controller` and `kubectl get leases -A`; "
    "uninstall one of the two, or run it with --shadow"
)
"""The fix for two installations that scale the same HPAs."""
