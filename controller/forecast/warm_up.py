"""The age from which a pod's usage counts as load in the history of the daily floor."""

import math
from collections.abc import Iterable
from typing import Final

from controller.algorithm.extensions.recent_load import WARM_UP_MIN_NS
from controller.api.observed import Pod
from controller.util.timestamps import NANOSECONDS

START_UP_MAX_NS: Final = 3_600 * NANOSECONDS
"""A pod that became ready later than this after its start is taken to have recovered from a failure."""

WARM_AGE_MAX_S: Final = 6 * 3_600
"""Limits the range of the history's queries, because a tenant chooses the warm-up."""


def list_start_ups_ns(pods: Iterable[Pod], limit_ns: int = START_UP_MAX_NS) -> list[int]:
    """Return the time from start to readiness of each pod that became ready within `limit_ns`."""
    times_ns = (
        pod.ready.since_ns - pod.started_ns
        for pod in pods
        if pod.started_ns and pod.ready and pod.ready.status == "True"
    )
    return [time_ns for time_ns in times_ns if 0 <= time_ns <= limit_ns]


def get_warm_age_s(start_up_ns: int | None, warm_up_ns: int) -> int:
    """Return the age at which a pod is warm.

    Args:
        start_up_ns: The time until a pod is ready. None counts as the longest time, which can only lower the floor.
        warm_up_ns: The `warm-up` annotation, which is the time for which a ready pod stays busy.
    """
    until_ready_ns = START_UP_MAX_NS if start_up_ns is None else start_up_ns
    return math.ceil((until_ready_ns + max(warm_up_ns, WARM_UP_MIN_NS)) / NANOSECONDS)
