"""The predictive floor: a higher minimum for load that recurs daily or that varied recently."""

from controller.algorithm.extensions.recent_load import get_floor
from controller.algorithm.history import RecentLoad
from controller.algorithm.result import Effect
from controller.api.conditions import EXTENSION_ACTIVE
from controller.api.observed import Forecast
from controller.api.status import Status


def get_effect(
    mode: str | None, forecast: Forecast | None, recent: tuple[RecentLoad, ...], replicas: int
) -> Effect | None:
    """Return the higher of the daily and the recent floor in `enforce` mode. In `observe` mode, only report it.

    `forecast` is None without Prometheus. The recent floor only keeps some of the current `replicas`: adding replicas
    for a load that is already there is up to the algorithm and `spec.behavior`.
    """
    if mode is None:
        return None

    floor = max(map(get_floor, recent), default=0)
    if mode != "observe":
        floor = min(floor, replicas)
    note = f" (no daily floor: {forecast.detail})" if forecast is not None and forecast.replicas is None else ""

    if forecast is not None and forecast.replicas is not None and forecast.replicas >= floor:
        floor = forecast.replicas
        reason = f"for the load that recurs daily (back-test: {forecast.detail})"
    elif floor:
        reason = f"for the level and variation of the recent load{note}"
    else:
        return Effect("predictive-inactive", f"the recent load needs no predictive floor{note}")

    if mode == "observe":
        return Effect("predictive-observe", f"the predictive floor would be {floor}, {reason}", observed_floor=floor)
    return Effect("predictive", f"the predictive floor is {floor}, {reason}", floor=floor)


def is_reported(status: Status) -> bool:
    """Return whether the status shows that an earlier sync enforced a floor."""
    condition = status.condition(EXTENSION_ACTIVE)
    return condition is not None and "Predictive" in condition.reason.split(",")
