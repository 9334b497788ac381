"""The findings that `doctor` reports, and helpers for their messages."""

from collections.abc import Sequence
from typing import Final, Literal

import msgspec

from controller.analysis.doctor.snapshot import CheckedHPA

_SHOWN: Final = 3


class Finding(msgspec.Struct, frozen=True):
    """A problem or warning with its fix, as printed by `doctor -o json`.

    Attributes:
        severity: `problem` if scaling is impaired, or `advice` for a warning.
        code: The stable name of the check.
        about: The subject, such as an HPA key, an API group or a feature gate.
        hpas: The keys of the affected HPAs, if the subject is not a single HPA.
    """

    severity: Literal["problem", "advice"]
    code: str
    about: str
    text: str
    remedy: str
    hpas: tuple[str, ...] = ()


def format_target(hpa: CheckedHPA) -> str:
    """Format the HPA's scale target, such as `Deployment web`."""
    return f"{hpa.spec.target.kind} {hpa.spec.target.name}"


def problem(hpa: CheckedHPA, code: str, text: str, remedy: str) -> Finding:
    """Build a finding for a fault that impairs the scaling of one HPA."""
    return Finding("problem", code, hpa.key, text, remedy)


def warning(hpa: CheckedHPA, code: str, text: str, remedy: str) -> Finding:
    """Build a warning for one HPA."""
    return Finding("advice", code, hpa.key, text, remedy)


def format_hpas(keys: Sequence[str]) -> str:
    """Format a count with the first few keys, such as `2 HPAs (shop/api, shop/web)`."""
    shown = ", ".join(sorted(keys)[:_SHOWN])
    more = f" and {len(keys) - _SHOWN} more" if len(keys) > _SHOWN else ""
    return f"{len(keys)} HPA{'s' if len(keys) > 1 else ''} ({shown}{more})"
