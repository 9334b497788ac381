"""Durations and quantities as floats, for the simulation's arithmetic."""

from controller.api import quantity
from controller.util import duration


def parse_duration_s(text: str) -> float:
    """Parse a Go duration such as `1m30s` into seconds. Raise `ValueError` if it is invalid or negative."""
    seconds = duration.parse_duration(text) / 1e9
    if seconds < 0:
        raise ValueError(f"invalid duration {text!r}: must not be negative")
    return seconds


def format_duration_s(seconds: float) -> str:
    """Format seconds as a Go duration, rounded to a tenth of a second."""
    return duration.format_duration(round(seconds * 10) * 10**8)


def parse_quantity(text: str) -> float:
    """Parse a quantity such as `500m` into base units (cores, bytes). Raise `ValueError` if it is invalid."""
    return quantity.parse(text).nano() / 1e9
