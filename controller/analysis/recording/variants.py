"""Overrides of the recorded settings and spec, for `replay --set`, `--hpa` and `--variant`."""

import math
from collections.abc import Iterable
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from controller.api.extensions import Extensions, parse_algorithm, parse_safeguards
from controller.api.gates import GATES
from controller.api.spec import Settings
from controller.util.duration import parse_duration

_DURATIONS: Final = {
    "downscaleStabilization": "downscale_stabilization_ns",
    "cpuInitializationPeriod": "cpu_initialization_period_ns",
    "initialReadinessDelay": "initial_readiness_delay_ns",
}
_BOOLEANS: Final = {"true": True, "false": False}
NAMES: Final = ("tolerance", "safeguards", "algorithm", *_DURATIONS, *GATES)


class VariantError(ValueError):
    """A `NAME=VALUE` override is invalid."""


class Variant(msgspec.Struct, frozen=True):
    """An alternative configuration.

    Attributes:
        assignments: `NAME=VALUE` strings for `override_settings`.
        spec: An autoscaling/v2 spec as JSON, or None to keep the recorded spec.
        extensions: The annotations that go with `spec`, or None to keep the recorded annotations.
    """

    label: str
    assignments: tuple[str, ...] = ()
    spec: dict[str, Any] | None = None
    extensions: Extensions | None = None

    def get_extensions(self, recorded: Extensions) -> Extensions:
        """Return the variant's annotations. Unlike controller flags, assignments override annotations."""
        extensions = self.extensions or recorded
        names = {assignment.partition("=")[0] for assignment in self.assignments}
        return replace(extensions, **dict.fromkeys(names & {"safeguards", "algorithm"}))


AS_RECORDED: Final = Variant("recorded")


def override_settings(recorded: Settings, assignments: Iterable[str]) -> Settings:
    """Apply `NAME=VALUE` overrides. `NAMES` lists the valid names; durations use Go syntax.

    Raises:
        VariantError: A name is unknown or a value is malformed.
    """
    changed = recorded
    for assignment in assignments:
        name, separator, value = assignment.partition("=")
        if not separator or name not in NAMES:
            raise VariantError(f"{assignment!r}: expected NAME=VALUE, where NAME is one of {', '.join(NAMES)}")
        try:
            changed = _assign(changed, name, value)
        except ValueError as error:
            raise VariantError(f"{assignment!r}: {error}") from error
    return changed


def _assign(settings: Settings, name: str, value: str) -> Settings:
    if name == "tolerance":
        return replace(settings, tolerance=_parse_tolerance(value))
    if name == "safeguards":
        return replace(settings, safeguards=parse_safeguards(value))
    if name == "algorithm":
        return replace(settings, algorithm=parse_algorithm(value))
    if name in _DURATIONS:
        duration_ns = parse_duration(value)
        if duration_ns < 0:
            raise ValueError("expected a non-negative duration, such as 300s")
        return replace(settings, **{_DURATIONS[name]: duration_ns})
    if value.lower() not in _BOOLEANS:
        raise ValueError("expected true or false")
    return replace(settings, gates=replace(settings.gates, **{GATES[name]: _BOOLEANS[value.lower()]}))


def _parse_tolerance(text: str) -> float:
    try:
        tolerance = float(text)
    except ValueError:
        tolerance = math.nan
    if not 0.0 <= tolerance < math.inf:
        raise ValueError("expected a finite, non-negative number, such as 0.1")
    return tolerance
