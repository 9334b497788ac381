"""The times at which recorded usage understates demand, because the workload could not take more."""

from typing import Final

from controller.tools.simulation.curve import Samples
from controller.tools.simulation.loop import Step
from controller.tools.simulation.model import WorkloadModel
from controller.util.duration import format_duration
from controller.util.timestamps import NANOSECONDS

_AT_LIMIT: Final = 0.95
"""From this fraction of their limit, pods count as saturated. An average over two minutes rarely reaches the limit."""


class Saturation:
    """Adds up the time at maxReplicas and at the pods' limit. Without recorded replicas, it uses the simulated ones."""

    def __init__(self, model: WorkloadModel, replicas_max: int) -> None:
        self._model = model
        self._replicas_max = replicas_max
        self._recorded = [demand for demand in model.loads.values() if isinstance(demand.curve, Samples)]
        self._at_max_s = self._at_limit_s = 0.0

    def add(self, step: Step) -> None:
        """Add a step of the baseline."""
        pods = step.ready if self._model.replicas is None else self._model.replicas.at(step.t_ns)
        # The load as it was recorded, without --load-scale.
        loads = [(demand, demand.curve.at(step.t_ns)) for demand in self._recorded]
        if pods >= self._replicas_max and any(load > demand.target * pods for demand, load in loads):
            self._at_max_s += step.interval.length_s
        elif pods and any(load >= _AT_LIMIT * demand.limit * pods for demand, load in loads):
            self._at_limit_s += step.interval.length_s

    def list_warnings(self) -> list[str]:
        """Return a warning for each kind of saturation that occurred."""
        times_s = {f"maxReplicas {self._replicas_max}": self._at_max_s, "the pods' limit": self._at_limit_s}
        return [
            f"the recorded load reached {bound} for {format_duration(round(time_s) * NANOSECONDS)}, "
            "so the real demand may have been higher"
            for bound, time_s in times_s.items()
            if time_s
        ]
