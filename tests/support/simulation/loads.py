"""Generated loads for simulation tests."""

from collections.abc import Sequence
from typing import Any

from controller.api.spec import Autoscaler, get_target_per_pod, load_key
from tests.support.simulation.curve import MINUTE_NS, Curve, Samples
from tests.support.simulation.model import Demand, WorkloadModel


def build_model(autoscaler: Autoscaler, curve: Curve, capacity: float = 1e3, **fields: Any) -> WorkloadModel:
    """Build a model in which `curve` and `capacity` are multiples of each metric's target."""
    targets = {load_key(metric): get_target_per_pod(metric, 1) for metric in autoscaler.metrics}
    loads = {
        key: Demand(curve=curve, scale=target, target=target, capacity=capacity * target, limit=capacity * target)
        for key, target in targets.items()
        if target
    }
    return WorkloadModel(loads=loads, **fields)


def per_minute(values: Sequence[float]) -> Samples:
    return Samples.from_points([(minute * MINUTE_NS, value) for minute, value in enumerate(values)])


def daily_peak(days: int, start_minute: int = 600, peak: float = 10) -> list[float]:
    """Return one value per minute: `peak` for an hour of each day, and otherwise 1."""
    return [peak if (minute - start_minute) % 1440 < 60 else 1 for minute in range(days * 1440)]
