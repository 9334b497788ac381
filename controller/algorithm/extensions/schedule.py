"""The schedule control: a higher minimum during cron windows."""

import math
from datetime import datetime
from functools import lru_cache
from zoneinfo import ZoneInfo

from cronsim import CronSim

from controller.algorithm.result import Effect
from controller.api.extensions import Window
from controller.util.timestamps import NANOSECONDS, Now


def get_effect(schedule: tuple[Window, ...], now: Now) -> Effect | None:
    """Return the highest minimum of the open windows, or None. A window includes its start and excludes its end."""
    minute_s = now.wall_ns // NANOSECONDS // 60 * 60
    for window in sorted(schedule, key=lambda window: -window.min_replicas):
        zone = window.time_zone
        if _find_last_match_s(window.start, zone, minute_s) > _find_last_match_s(window.end, zone, minute_s):
            message = f"the minimum is {window.min_replicas} from {window.start!r} to {window.end!r} ({zone})"
            return Effect("schedule", message, floor=window.min_replicas)
    return None


@lru_cache(maxsize=4_096)
def _find_last_match_s(expression: str, zone: str, now_s: int) -> float:
    """Return the Unix time of the latest match up to and including `now_s`."""
    local = datetime.fromtimestamp(now_s + 1, ZoneInfo(zone))
    # cronsim searches by local time. In a repeated hour, later local times have passed already, so start after it.
    repeated_s = local.timestamp() - local.replace(fold=0).timestamp()
    matches = CronSim(expression, datetime.fromtimestamp(now_s + 1 + repeated_s, local.tzinfo), reverse=True)
    return next((match.timestamp() for match in matches if match.timestamp() <= now_s), -math.inf)
