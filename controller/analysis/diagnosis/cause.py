"""The result of a diagnosis rule."""

from typing import Final, Literal

import msgspec

from controller.api.spec import Autoscaler

INFLATING_CODES: Final = frozenset(
    (
        "foreign-pods",
        "rollout-surge",
        "startup-usage",
        "metric-not-falling",
        "prometheus-selector-ignored",
        "prometheus-raw-counter",
    )
)
"""Causes that inflate the recommendation. A higher maxReplicas would make them worse."""


class Cause(msgspec.Struct, frozen=True):
    """A reason for bad scaling behavior, with its fix.

    Attributes:
        code: The stable name of the rule.
        severity: `problem` if scaling is impaired, or `advice` for a warning.
        container: The container to change, or "".
    """

    code: str
    text: str
    remedy: str
    severity: Literal["problem", "advice"] = "problem"
    container: str = ""


def suggest_safeguard(hpa: Autoscaler, name: str) -> str:
    """Return the end of a remedy that suggests a safeguard, or "" if the safeguard is already enabled."""
    if name in hpa.safeguards:
        return ""
    if hpa.is_legacy and name == "rollout":
        return "; spec.behavior and the rollout safeguard need hpa-controller.io/algorithm: standard"
    annotation = f"hpa-controller.io/safeguards: {','.join((*hpa.safeguards, name))}"
    return f"; or, with hpa-controller, enable the {name} safeguard (annotation {annotation})"
