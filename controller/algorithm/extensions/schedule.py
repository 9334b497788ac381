"""The schedule control: a higher minimum during cron windows."""

from controller.algorithm.result import Effect
from controller.api.cron import load_time_zone
from controller.api.extensions import Window
from controller.util.timestamps import NANOSECONDS, Now


def get_effect(schedule: tuple[Window, ...], now: Now) -> Effect | None:
    """Return the highest minimum of the open windows, or None. A window includes its start and excludes its end."""
    now_s = now.wall_ns // NANOSECONDS
    for window in sorted(schedule, key=lambda window: -window.min_replicas):
        zone = load_time_zone(window.time_zone)
        start, end = window.crons
        if start.find_last_match(zone, now_s) > end.find_last_match(zone, now_s):
            message = f"the minimum is {window.min_replicas} from {window.start!r} to {window.end!r} ({zone})"
            return Effect("schedule", message, floor=window.min_replicas)
    return None
