"""The daily forecast of a simulated workload."""

from collections import deque
from collections.abc import Mapping
from statistics import fmean
from typing import Final

from controller.api.observed import Forecast
from controller.api.spec import Autoscaler, get_load_metrics, get_target_per_pod, is_cpu, load_key
from controller.forecast.daily import DAY_MINUTES, NO_METRIC, DailyPlan, build_plan
from tests.support.simulation.curve import MINUTE_NS
from tests.support.simulation.model import WorkloadModel

_RATE_NS: Final = 2 * MINUTE_NS
"""The range of the rate in the controller's query for past CPU usage."""


class SimulatedForecaster:
    """Plans each day from the measurements of a simulation, as the controller does from Prometheus."""

    def __init__(self, autoscaler: Autoscaler, model: WorkloadModel) -> None:
        self._autoscaler = autoscaler
        self._start_up_ns = model.start_up_ns
        self._targets = {
            load_key(metric): get_target_per_pod(metric, model.loads[load_key(metric)].request)
            for metric in get_load_metrics(autoscaler)
        }
        self._rates = {load_key(metric) for metric in autoscaler.metrics if is_cpu(metric)}
        self._recent: deque[Mapping[str, float]] = deque(maxlen=max(_RATE_NS // model.sync_period_ns, 1))
        self._first_ns: int | None = None
        self._history: list[float] = []
        self._plan = DailyPlan(problem="not enough history")

    def observe(self, t_ns: int, totals: Mapping[str, float]) -> Forecast:
        """Record the latest measured totals by `load_key`, and return the forecast for `t_ns`."""
        if not self._targets:
            return Forecast(None, NO_METRIC)
        if self._first_ns is None:
            self._first_ns = t_ns
        self._recent.append(dict(totals))
        minute = (t_ns - self._first_ns) // MINUTE_NS
        for _ in range(minute - len(self._history)):
            self._history.append(max(self._get_total(key) / target for key, target in self._targets.items()))
            if len(self._history) % DAY_MINUTES == 0:
                self._plan = build_plan(self._autoscaler, [self._history], self._start_up_ns)
        return self._plan.at(minute)

    def _get_total(self, key: str) -> float:
        return fmean(totals[key] for totals in self._recent) if key in self._rates else self._recent[-1][key]
