"""The result of a diagnosis rule."""

from typing import Final, Literal

import msgspec

INFLATING_CODES: Final = frozenset(("foreign-pods", "rollout-surge", "startup-usage", "metric-not-falling"))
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


def suggest_safeguard(name: str) -> str:
    """Describe how to enable a safeguard. The built-in controller ignores the annotation."""
    return f"with hpa-controller, enable the {name} safeguard (annotation hpa-controller.io/safeguards: {name})"
