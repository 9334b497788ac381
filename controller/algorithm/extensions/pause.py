"""The pause control: stop scaling in one or both directions."""

from controller.algorithm.result import Effect
from controller.api.extensions import Pause
from controller.util.timestamps import Now, parse_rfc3339


def get_effect(pause: Pause | None, replicas: int, now: Now) -> Effect | None:
    """Return the bounds that keep the current `replicas`, or None if there is no pause or it has expired."""
    if pause is None or (pause.until is not None and now.wall_ns >= parse_rfc3339(pause.until)):
        return None
    return Effect(
        "pause",
        describe_pause(pause),
        floor=None if pause.direction == "up" else replicas,
        ceiling=None if pause.direction == "down" else replicas,
    )


def describe_pause(pause: Pause) -> str:
    """Describe the direction and the end of a pause."""
    return f"{describe_direction(pause)} until {pause.until or 'it is resumed'}"


def describe_direction(pause: Pause) -> str:
    """Describe a pause without its end."""
    return "scaling is paused" if pause.direction == "both" else f"scaling {pause.direction} is paused"
