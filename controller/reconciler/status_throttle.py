"""A budget for status writes that only report a small change of metric values (`--status-update-budget`).

The algorithm never decides from `currentMetrics`, and observers see every sync. Upstream has no counterpart.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from msgspec.structs import replace

from controller.api.objects import HorizontalPodAutoscaler
from controller.api.quantity import Quantity
from controller.api.spec import DEFAULT_METRICS, MetricSpec, UnknownMetric
from controller.api.status import MetricStatus, Status
from controller.kube.retry import Random

MINOR_CHANGE_PERCENT: Final = 10
"""A metric that differs from its stored value by this percentage of its target is written immediately."""


@dataclass
class _Namespace:
    """The HPAs of a namespace that have minor changes, stalest first, and the unused fraction of its quota."""

    carry: float
    keys: dict[str, None] = field(default_factory=dict)

    def move_to_end(self, key: str) -> None:
        self.keys.pop(key, None)
        self.keys[key] = None


class StatusThrottle:
    """Grants minor status updates once per period, to the stalest HPAs of each namespace. An event handler for HPAs.

    A namespace gets the larger of two shares of the budget. Its share of the HPAs keeps every status as fresh as a
    controller that syncs at that rate. An equal share protects it from a large namespace. Namespaces of very different
    sizes therefore use more than the budget in total, but less than twice as much.

    Attributes:
        deferred_count: The number of status writes skipped so far.
    """

    def __init__(
        self,
        rate_per_s: float,
        period_s: float,
        count_hpas: Callable[[], int],
        time_s: Callable[[], float],
        random: Random,
    ) -> None:
        self._rate_per_s = rate_per_s
        self._period_s = period_s
        self._count_hpas = count_hpas
        self._time_s = time_s
        self._random = random
        self._namespaces: dict[str, _Namespace] = {}
        self._granted: set[str] = set()
        self._spare = 0.0
        self._next_round_s = -math.inf
        self.deferred_count = 0

    def should_write(self, hpa: HorizontalPodAutoscaler, status: Status, period_s: float) -> bool:
        """Return whether `status` must replace the stored status now. Call this on every sync, with its period."""
        if status == hpa.status or not is_minor_change(hpa, status):
            self._forget(hpa)
            return status != hpa.status

        if self._time_s() >= self._next_round_s:
            self._start_round()
        if hpa.namespace not in self._namespaces:
            self._namespaces[hpa.namespace] = _Namespace(self._random())
        namespace = self._namespaces[hpa.namespace]

        if hpa.key in self._granted:
            self._granted.remove(hpa.key)
            return True
        budget_covers_all = self._count_hpas() <= self._rate_per_s * period_s
        if self._spare >= 1 or budget_covers_all:
            self._spare -= 1
            namespace.move_to_end(hpa.key)
            return True
        namespace.keys.setdefault(hpa.key)
        self.deferred_count += 1
        return False

    def on_change(self, old: HorizontalPodAutoscaler | None, new: HorizontalPodAutoscaler | None) -> None:
        """Drop the state of a deleted or recreated HPA."""
        if old is not None and not old.same_uid(new):
            self._forget(old)

    def _forget(self, hpa: HorizontalPodAutoscaler) -> None:
        self._granted.discard(hpa.key)
        if hpa.namespace in self._namespaces:
            self._namespaces[hpa.namespace].keys.pop(hpa.key, None)

    def _start_round(self) -> None:
        """Grant one period's budget. Each grant is used at the HPA's next sync, and any HPA may use the rest."""
        self._next_round_s += self._period_s
        if self._next_round_s <= self._time_s():
            self._next_round_s = self._time_s() + self._period_s

        self._namespaces = {name: namespace for name, namespace in self._namespaces.items() if namespace.keys}
        budget = self._rate_per_s * self._period_s
        unused = len(self._granted)
        total = sum(len(namespace.keys) for namespace in self._namespaces.values())
        for namespace in self._namespaces.values():
            share = max(len(namespace.keys) / total, 1 / len(self._namespaces))
            quota, namespace.carry = divmod(namespace.carry + share * budget, 1)
            waiting = (key for key in namespace.keys if key not in self._granted)
            for key in list(islice(waiting, int(quota))):
                self._granted.add(key)
                namespace.move_to_end(key)

        newly_granted = len(self._granted) - unused
        self._spare = budget - newly_granted if total <= budget else 0.0


def estimate_deferral_s(hpa_count: int, rate_per_s: float, period_s: float) -> float:
    """Return the longest time for which a controller with this budget defers a status. A rate of 0 is unlimited."""
    return hpa_count / rate_per_s + 2 * period_s if 0 < rate_per_s * period_s < hpa_count else 0.0


def is_minor_change(hpa: HorizontalPodAutoscaler, status: Status) -> bool:
    """Return whether `status` differs from the stored status only by small changes of metric values."""
    stored = hpa.status
    specs = hpa.spec.metrics or DEFAULT_METRICS
    return (
        replace(status, metrics=stored.metrics) == stored
        and len(specs) == len(stored.metrics) == len(status.metrics)
        and all(map(_is_close, specs, stored.metrics, status.metrics))
    )


def _is_close(spec: MetricSpec, old: MetricStatus, new: MetricStatus) -> bool:
    if isinstance(spec, UnknownMetric):
        return old == new
    with_old_values = replace(
        new, value=old.value, average_value=old.average_value, average_utilization=old.average_utilization
    )
    if with_old_values != old:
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
