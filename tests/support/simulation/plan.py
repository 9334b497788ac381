"""The daily forecast of a simulated workload."""

from collections import deque
from collections.abc import Mapping, Sequence
from statistics import fmean

from controller.api.observed import Forecast
from controller.api.spec import Autoscaler, get_load_metrics, get_target_per_pod, is_cpu, load_key
from controller.forecast.daily import DAY_MINUTES, NO_METRIC, DailyPlan, build_plan
from controller.forecast.warm_up import get_warm_age_s
from controller.metrics.prometheus.history import RATE_S
from controller.util.timestamps import NANOSECONDS
from tests.support.simulation.curve import MINUTE_NS
from tests.support.simulation.model import WorkloadModel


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
        warm_age_s = get_warm_age_s(model.start_up_ns, autoscaler.spec.extensions.warm_up_ns)
        self._rate_syncs = max(RATE_S * NANOSECONDS // model.sync_period_ns, 1)
        age_syncs = (warm_age_s + RATE_S) * NANOSECONDS // model.sync_period_ns
        self._recent: deque[Mapping[str, Sequence[float]]] = deque(maxlen=age_syncs + 1)
        self._first_ns: int | None = None
        self._history: list[float] = []
        self._plan = DailyPlan(problem="not enough history")

    def observe(self, t_ns: int, usage: Mapping[str, Sequence[float]]) -> Forecast:
        """Record the usage of all pods, as in `Meter.usage`, and return the forecast for `t_ns`."""
        if not self._targets:
            return Forecast(None, NO_METRIC)
        if self._first_ns is None:
            self._first_ns = t_ns
        self._recent.append(dict(usage))
        minute = (t_ns - self._first_ns) // MINUTE_NS
        for _ in range(minute - len(self._history)):
            load = max(self._get_total(key) / target for key, target in self._targets.items())
            self._history.append(round(load, 9))  # The rounding error of a sum must not add a replica.
            if len(self._history) % DAY_MINUTES == 0:
                self._plan = build_plan(self._autoscaler, [self._history], self._start_up_ns)
        return self._plan.at(minute)

    def _get_total(self, key: str) -> float:
        """Sum the usage of the warm pods, as the controller's query does."""
        # The newest pods are removed first, so the number of pods above an age is the lowest count since then.
        warm = min(len(usage[key]) for usage in self._recent)
        syncs = self._rate_syncs if key in self._rates else 1
        return fmean(sum(usage[key][:warm]) for usage in list(self._recent)[-syncs:])
