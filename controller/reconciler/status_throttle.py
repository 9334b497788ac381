"""Defer status writes that only report a small change of metric values (`--status-update-interval`).

The algorithm never decides from `currentMetrics`, and observers see every sync. Upstream has no counterpart.
"""

from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from controller.api.objects import HorizontalPodAutoscaler
from controller.api.quantity import Quantity
from controller.api.spec import DEFAULT_METRICS, MetricSpec, UnknownMetric
from controller.api.status import MetricStatus, Status
from controller.kube.retry import Random

MINOR_CHANGE_PERCENT: Final = 10
"""A metric that differs from its stored value by this percentage of its target is written immediately."""


class StatusThrottle:
    """Allows each HPA one minor status update per interval. An event handler for HPAs.

    Attributes:
        deferred_count: The number of status writes skipped so far.
    """

    def __init__(self, interval_s: float, time_s: Callable[[], float], random: Random) -> None:
        self._interval_s = interval_s
        self._time_s = time_s
        self._random = random
        self._due_s: dict[str, float] = {}
        self.deferred_count = 0

    def should_write(self, hpa: HorizontalPodAutoscaler, status: Status) -> bool:
        """Return whether `status` must replace the HPA's stored status now. Call this on every sync."""
        now_s = self._time_s()
        if status == hpa.status:
            if self._due_s.get(hpa.key, now_s) <= now_s:
                self._due_s.pop(hpa.key, None)  # Otherwise, idle HPAs would all write at once when traffic returns.
            return False
        if hpa.key not in self._due_s:
            self._due_s[hpa.key] = now_s + self._random() * self._interval_s
        if now_s >= self._due_s[hpa.key] or not is_minor_change(hpa, status):
            return True
        self.deferred_count += 1
        return False

    def record_write(self, key: str) -> None:
        """Start the next interval after a successful write."""
        if (due_s := self._due_s.get(key)) is not None:
            now_s = self._time_s()
            # Immediate writes come in bursts, for example after an outage. Jitter keeps the burst from repeating.
            jitter = self._random() if now_s < due_s else 0.0
            self._due_s[key] = now_s + (1 + jitter) * self._interval_s

    def on_change(self, old: HorizontalPodAutoscaler | None, new: HorizontalPodAutoscaler | None) -> None:
        """Drop the state of a deleted or recreated HPA."""
        if old is not None and not old.same_uid(new):
            self._due_s.pop(old.key, None)


def is_minor_change(hpa: HorizontalPodAutoscaler, status: Status) -> bool:
    """Return whether `status` differs from the stored status only by small changes of metric values."""
    stored, specs = hpa.status, hpa.spec.metrics or DEFAULT_METRICS
    return (
        replace(status, metrics=stored.metrics) == stored
        and len(specs) == len(stored.metrics) == len(status.metrics)
        and all(map(_is_close, specs, stored.metrics, status.metrics))
    )


def _is_close(spec: MetricSpec, old: MetricStatus, new: MetricStatus) -> bool:
    if isinstance(spec, UnknownMetric):
        return old == new
    if (
        replace(new, value=old.value, average_value=old.average_value, average_utilization=old.average_utilization)
        != old
    ):
        return False
    for target, before, after in (
        (spec.target.average_utilization, old.average_utilization, new.average_utilization),
        (spec.target.average_value_milli, _to_milli(old.average_value), _to_milli(new.average_value)),
        (spec.target.value_milli, _to_milli(old.value), _to_milli(new.value)),
    ):
        if target is None or before == after:
            continue
        if before is None or after is None or abs(after - before) * 100 >= MINOR_CHANGE_PERCENT * target:
            return False
    return True


def _to_milli(quantity: Quantity | None) -> int | None:
    return None if quantity is None else quantity.milli()
