"""Metrics and behaviors shared by the scenarios."""

from __future__ import annotations

from typing import Final

from tests.conformance.side_by_side.scenario import ExternalValue
from tests.support.cluster import autoscalers

CPU_50_PERCENT: Final = autoscalers.resource("cpu", averageUtilization=50)
QUEUE: Final = autoscalers.external("queue", averageValue="10")
SERVICE: Final = {"apiVersion": "v1", "kind": "Service", "name": "front"}
NO_STABILIZATION: Final = {"scaleDown": {"stabilizationWindowSeconds": 0}}


def queue(value: str) -> ExternalValue:
    """Build an action that sets the QUEUE metric."""
    return ExternalValue("queue", [value])
