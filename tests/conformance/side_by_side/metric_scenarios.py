"""Scenarios for each metric type and for missing and unready pods."""

from __future__ import annotations

from typing import Final

from tests.conformance.side_by_side.common import CPU_50_PERCENT, NO_STABILIZATION, QUEUE, SERVICE, queue
from tests.conformance.side_by_side.scenario import (
    ExternalValue,
    ObjectValue,
    PodStates,
    PodValue,
    Scenario,
    Step,
    Surge,
    Usage,
)
from tests.support.cluster import autoscalers

METRIC_KINDS: Final = [
    Scenario(
        "cpu-utilization",
        [CPU_50_PERCENT],
        [
            Step("within tolerance", [Usage(105)]),
            Step("at the upper edge", [Usage(110)]),
            Step("1.15 times the target, to the maximum", [Usage(115)]),
            Step("above", [Usage([180, 181])]),
            Step("nothing used", [Usage(0)], hold_periods=4),
        ],
        behavior=NO_STABILIZATION,
        maximum=3,
    ),
    Scenario(
        "memory-average",
        [autoscalers.resource("memory", averageValue="64Mi")],
        [
            Step("above", [Usage(134_217_728_000 + 1, resource="memory")]),
            Step("on target", [Usage(67_108_864_000, resource="memory")]),
            Step("below", [Usage(16_777_216_000, resource="memory")]),
        ],
        behavior=NO_STABILIZATION,
        maximum=5,
    ),
    Scenario(
        "container-utilization",
        [autoscalers.container_resource("app", "cpu", averageUtilization=50)],
        [
            Step("the sidecar is busy", [Usage(100), Usage(900, container="sidecar")]),
            Step("the container is busy", [Usage(190)]),
            Step("only the sidecar has samples", [Usage([None])]),
        ],
        containers=("app", "sidecar"),
        behavior=NO_STABILIZATION,
        maximum=4,
    ),
    Scenario(
        "pods-metric",
        [autoscalers.pods("requests", averageValue="10")],
        [
            Step("above", [PodValue("requests", [25_000, 15_001])]),
            Step("one sample missing", [PodValue("requests", [10_000, None, 2_000])]),
            Step("all samples missing", [PodValue("requests", [None])]),
            Step("low", [PodValue("requests", 1_000)]),
        ],
        behavior=NO_STABILIZATION,
        maximum=5,
    ),
    Scenario(
        "object-value",
        [autoscalers.object_metric(SERVICE, "hits", value="10")],
        [
            Step("on target", [ObjectValue("hits", "10")]),
            Step("above, to the maximum", [ObjectValue("hits", "16500m")]),
            Step("below", [ObjectValue("hits", "1")], hold_periods=5),
        ],
        behavior=NO_STABILIZATION,
        maximum=4,
    ),
    Scenario(
        "object-average",
        [autoscalers.object_metric(SERVICE, "parcels", averageValue="10")],
        [
            Step("above", [ObjectValue("parcels", "33")]),
            Step("fractional value", [ObjectValue("parcels", "37777m")]),
            Step("below", [ObjectValue("parcels", "9")]),
        ],
        behavior=NO_STABILIZATION,
    ),
    Scenario(
        "external-value",
        [autoscalers.external("backlog", value="10")],
        [
            Step("sum of series on target", [ExternalValue("backlog", ["4", "6"])]),
            Step("above, to the maximum", [ExternalValue("backlog", ["14", "6"])]),
            Step("no series", [ExternalValue("backlog", [])]),
        ],
        maximum=4,
    ),
    Scenario(
        "external-average",
        [QUEUE],
        [
            Step("above", [ExternalValue("queue", ["20", "11"])]),
            Step("within tolerance", [queue("43")]),
            Step("far above", [queue("400")], hold_periods=4),
            Step("below", [queue("5")]),
        ],
        behavior=NO_STABILIZATION,
        # Stay within the default policy of four pods per 15 s, so that the result does not depend on timing.
        maximum=6,
    ),
]

PODS: Final = [
    Scenario(
        "missing-pods",
        [CPU_50_PERCENT],
        [
            Step("one of four missing, high", [Usage([150, 150, 150, None])]),
            Step("one of four missing, low", [Usage([70, 70, 70, None])]),
            Step("superfluous samples", [Usage(100, extra_samples=2)]),
            Step("no samples", [Usage([None])]),
        ],
        replicas=4,
        behavior=NO_STABILIZATION,
    ),
    Scenario(
        "unready-pods",
        [CPU_50_PERCENT],
        [
            Step("two of four unready, high", [Usage([160, 160, 0, 0]), PodStates(["ready", "ready", "unready"])]),
            Step("unready pods are busy", [Usage([100, 100, 190, 190])]),
            Step("ready again", [Usage(100), PodStates(["ready"])]),
            Step("two pending, low", [Usage([60, 60, None]), PodStates(["ready", "ready", "pending"])]),
        ],
        replicas=4,
        behavior=NO_STABILIZATION,
        maximum=6,
    ),
    Scenario(
        "object-counts-ready-pods",
        [autoscalers.object_metric(SERVICE, "hits", value="10")],
        [
            Step("half unready", [ObjectValue("hits", "15"), PodStates(["ready", "ready", "unready"])]),
            Step("all ready", [ObjectValue("hits", "10"), PodStates(["ready"])]),
        ],
        replicas=4,
        behavior=NO_STABILIZATION,
        maximum=8,
    ),
    Scenario(
        "surge-pods",
        [CPU_50_PERCENT],
        [
            Step("steady state", [Usage(100)]),
            # Add the pods in a separate step, because pods and metrics cannot change atomically.
            Step("two old pods, unmeasured", [Surge(2)]),
            Step("more load", [Usage(150)]),
            Step("old pods removed", [Surge(0), Usage(100)]),
        ],
        replicas=3,
        maximum=4,
        behavior=NO_STABILIZATION,
    ),
]
