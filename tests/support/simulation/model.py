"""The inputs of a simulation: demand in real units, and the size and timing of pods."""

import math
from collections.abc import Mapping
from typing import Final

import msgspec

from controller.api.spec import (
    Autoscaler,
    MetricSpec,
    is_cpu,
    load_key,
)
from controller.util.timestamps import NANOSECONDS
from tests.support.simulation.curve import Curve

START_NS: Final = 946_684_800 * NANOSECONDS
"""The default wall time at the start of a simulation, 2000-01-01T00:00:00Z."""


class Demand(msgspec.Struct, frozen=True, kw_only=True):
    """The load on one metric. All amounts are in the metric's unit, such as cores or requests per second.

    Attributes:
        curve: The total over all pods, which is multiplied by `scale`.
        target: The load per pod at the baseline's target. It is the same for all variants, to keep them comparable.
        capacity: The most that one pod can serve. Load above it counts as unserved.
        limit: The most that one pod can report, such as its CPU limit.
        request: The resource request of one pod.
    """

    curve: Curve
    target: float
    capacity: float
    limit: float = math.inf
    request: float = 1.0
    scale: float = 1.0

    def at(self, t_ns: int) -> float:
        """Return the total load at `t_ns`."""
        return self.curve.at(t_ns) * self.scale


class WorkloadModel(msgspec.Struct, frozen=True, kw_only=True):
    """The parameters of a simulated workload and its metrics.

    Attributes:
        loads: The demand by `load_key`.
        start_ns: The wall time at the start.
        start_up_ns: The time until a new pod is ready.
        start_up_usage: The resource usage of an unready pod, as a multiple of the baseline's target.
        resolution_ns: The measurement interval. CPU is averaged over it; other metrics are instantaneous.
        noise: The maximum relative measurement error, in [0, 1).
    """

    loads: Mapping[str, Demand]
    start_ns: int = START_NS
    sync_period_ns: int = 15 * NANOSECONDS
    start_up_ns: int = 30 * NANOSECONDS
    start_up_usage: float = 0.0
    resolution_ns: int = 15 * NANOSECONDS
    noise: float = 0.0

    def load(self, metric: MetricSpec, t_ns: int) -> float:
        """Return the total load that a measurement of `metric` at `t_ns` covers."""
        demand = self.loads[load_key(metric)]
        return demand.curve.mean(t_ns - self.resolution_ns, t_ns) * demand.scale if is_cpu(metric) else demand.at(t_ns)

    def pods_at_target(self, t_ns: int) -> float:
        """Return the number of pods that keeps every metric at or below the baseline's target."""
        return max(demand.at(t_ns) / demand.target for demand in self.loads.values())

    def pods_at_capacity(self, t_ns: int) -> float:
        """Return the number of fully loaded pods that serves all load."""
        return max(demand.at(t_ns) / demand.capacity for demand in self.loads.values())

    def initial_replicas(self, autoscaler: Autoscaler, t_ns: int = 0) -> int:
        """Return the replicas that the load needs within the HPA's bounds. Zero would pause autoscaling."""
        needed = math.ceil(round(self.pods_at_target(t_ns), 6))
        return min(max(needed, autoscaler.replicas_min, 1), autoscaler.spec.replicas_max)
