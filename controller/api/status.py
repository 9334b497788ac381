"""The status of a HorizontalPodAutoscaler."""

import msgspec

from controller.api.quantity import Quantity
from controller.api.spec import MetricIdentifier, Reference


class Condition(msgspec.Struct, frozen=True, gc=False):
    """An entry of `status.conditions`. `changed_ns` is its lastTransitionTime."""

    type: str
    status: str
    reason: str
    message: str
    changed_ns: int
    observed_generation: int | None = None


class MetricStatus(msgspec.Struct, frozen=True, gc=False):
    """An entry of `status.currentMetrics`. Only the fields for its `type` are set.

    A failed metric has an entry with an empty `type`, so that the indexes match `spec.metrics`.
    """

    type: str = ""
    resource: str = ""
    container: str = ""
    metric: MetricIdentifier | None = None
    described: Reference | None = None
    value: Quantity | None = None
    average_value: Quantity | None = None
    average_utilization: int | None = None


class Status(msgspec.Struct, frozen=True, gc=False):
    """A HorizontalPodAutoscalerStatus. Equality is semantic, so an equal status need not be written."""

    replicas_current: int = 0
    replicas_desired: int = 0
    last_scale_ns: int | None = None
    metrics: tuple[MetricStatus, ...] = ()
    conditions: tuple[Condition, ...] = ()
    observed_generation: int | None = None

    def condition(self, condition_type: str) -> Condition | None:
        """Return the condition of the given type, or None."""
        for condition in self.conditions:
            if condition.type == condition_type:
                return condition
        return None
