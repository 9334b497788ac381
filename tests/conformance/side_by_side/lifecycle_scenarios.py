"""Scenarios for failures, user edits, rollouts and scale to zero."""

from __future__ import annotations

from typing import Final

from tests.conformance.side_by_side.common import CPU_50_PERCENT, NO_STABILIZATION, QUEUE, SERVICE, queue
from tests.conformance.side_by_side.scenario import (
    AddDuplicate,
    Break,
    CreateAutoscaler,
    CreateTarget,
    DeleteAutoscaler,
    DeleteTarget,
    EditAutoscaler,
    ObjectValue,
    RemoveDuplicate,
    Repair,
    RollOut,
    Scenario,
    SetReplicas,
    Step,
    Usage,
)
from tests.support.cluster import autoscalers
from tests.support.cluster.kubelet import READY, READY_AFTER
from tests.support.cluster.metrics_server import Fault, MetricsApi
from tests.support.cluster.workload_kinds import DEPLOYMENT, FLEET, SWARM

FAILURES: Final = [
    Scenario(
        "largest-wins",
        [CPU_50_PERCENT, QUEUE, autoscalers.object_metric(SERVICE, "parcels", averageValue="10")],
        [
            Step("second metric is highest", [Usage(100), queue("60"), ObjectValue("parcels", "30")]),
            Step("third metric is highest", [queue("30"), ObjectValue("parcels", "80")]),
        ],
        behavior=NO_STABILIZATION,
    ),
    Scenario(
        "partial-failure",
        [QUEUE, CPU_50_PERCENT],
        [
            Step("both work", [queue("40"), Usage(100)]),
            Step("one fails, low", [Break(MetricsApi.RESOURCE, Fault.INTERNAL_ERROR), queue("20")]),
            Step("one fails, high", [queue("60")]),
            Step("both fail", [Break(MetricsApi.EXTERNAL, Fault.FORBIDDEN)]),
            Step("both recover", [Repair(MetricsApi.RESOURCE), Repair(MetricsApi.EXTERNAL)]),
        ],
        replicas=4,
        behavior=NO_STABILIZATION,
    ),
    Scenario(
        "ambiguous-selector",
        [QUEUE],
        [
            Step("single HPA", [queue("40")]),
            Step("duplicate HPA added", [AddDuplicate(), queue("80")]),
            Step("duplicate HPA removed", [RemoveDuplicate()], hold_periods=4),
        ],
    ),
    Scenario("no-selector", [QUEUE], [Step("selector required", [queue("40")])], kind=SWARM),
    Scenario(
        "custom-resource",
        [QUEUE],
        [Step("up", [queue("40")]), Step("down", [queue("10")])],
        kind=FLEET,
        behavior=NO_STABILIZATION,
    ),
]

LIFECYCLE: Final = [
    Scenario(
        "paused-at-zero",
        [QUEUE],
        [
            Step("paused", [queue("40")]),
            Step("resumed by hand", [SetReplicas(1)]),
            Step("paused again", [SetReplicas(0)]),
        ],
        replicas=0,
    ),
    Scenario(
        "target-deleted",
        [QUEUE],
        [
            Step("active", [queue("40")]),
            Step("deleted", [DeleteTarget()]),
            Step("recreated", [CreateTarget(1), queue("60")], hold_periods=5),
        ],
    ),
    Scenario(
        "autoscaler-deleted",
        [QUEUE],
        [
            Step("active", [queue("60")]),
            Step("deleted", [DeleteAutoscaler()]),
            Step("recreated with empty history", [CreateAutoscaler(), queue("20")]),
        ],
        behavior={"scaleDown": {"stabilizationWindowSeconds": 300}},
    ),
    Scenario(
        "edited-in-flight",
        [QUEUE],
        [
            Step("active", [queue("80")]),
            Step("a lower maximum", [EditAutoscaler({"maxReplicas": 6})]),
            Step("another target value", [EditAutoscaler({"metrics": [autoscalers.external("queue", value="40")]})]),
            Step("a higher minimum", [EditAutoscaler({"minReplicas": 6}), queue("20")]),
            Step("behavior added", [EditAutoscaler({"minReplicas": 1, "behavior": NO_STABILIZATION})], hold_periods=6),
        ],
    ),
]

ROLLOUTS: Final = [
    Scenario(
        "rolling-update",
        [CPU_50_PERCENT],
        [
            Step("steady state", [Usage(100)]),
            Step("a new revision changes nothing", [RollOut({"revision": "2"})], hold_periods=8),
            Step("rollout with less load", [RollOut({"revision": "3"}), Usage(60)], hold_periods=8),
        ],
        kind=DEPLOYMENT,
        replicas=3,
        minimum=2,
        behavior=NO_STABILIZATION,
        annotations={READY_AFTER: "1s"},
        sample_window="1s",
    ),
    Scenario(
        "stuck-rollout",
        [CPU_50_PERCENT],
        [
            Step("steady state", [Usage(100)]),
            Step("a revision that never gets ready", [RollOut({READY: "false"})]),
            Step("more load while it is stuck", [Usage(150)], hold_periods=8),
            Step("healthy revision", [RollOut({READY: None, READY_AFTER: None})], hold_periods=4),
            Step("less load", [Usage(20)]),
        ],
        # The healthy revision replaces all pods at once. A sync in that second finds no usable CPU sample.
        ignored_events=("FailedGetResourceMetric", "FailedComputeMetricsReplicas"),
        kind=DEPLOYMENT,
        replicas=3,
        minimum=2,
        # Stay within the default policy of four pods per 15 s, so that the result does not depend on timing.
        maximum=7,
        behavior=NO_STABILIZATION,
        annotations={READY_AFTER: "1s"},
        sample_window="1s",
    ),
    Scenario(
        "young-pods",
        [CPU_50_PERCENT],
        [
            Step("all pods initializing", [Usage(190)]),
            Step("initialized, on target", [Usage(100)], hold_periods=16),
            Step("high load, one pod initializing", [Usage(150)]),
        ],
        kind=DEPLOYMENT,
        annotations={},
        maximum=3,
        behavior=NO_STABILIZATION,
    ),
    Scenario(
        "rolling-update-and-a-queue",
        [QUEUE],
        [
            Step("three are needed", [queue("30")]),
            Step("scale up during rollout", [RollOut({"revision": "2"}), queue("50")], hold_periods=10),
            Step("scale down during rollout", [RollOut({"revision": "3"}), queue("20")], hold_periods=10),
        ],
        kind=DEPLOYMENT,
        annotations={READY_AFTER: "1s"},
        behavior=NO_STABILIZATION,
    ),
]

TO_ZERO: Final = [
    Scenario(
        "to-zero-and-back",
        [QUEUE],
        [
            Step("active", [queue("30")]),
            Step("empty queue", [queue("0")]),
            Step("queue fills", [queue("15")]),
            Step("empty queue again", [queue("0")]),
            Step("a higher minimum", [EditAutoscaler({"minReplicas": 2})]),
        ],
        minimum=0,
        behavior=NO_STABILIZATION,
    ),
    Scenario(
        "object-from-zero",
        [autoscalers.object_metric(SERVICE, "hits", value="10"), CPU_50_PERCENT],
        [
            Step("idle", [ObjectValue("hits", "0"), Usage(0)]),
            Step("one hit", [ObjectValue("hits", "1")]),
            Step("many, to the maximum", [ObjectValue("hits", "25"), Usage(100)], hold_periods=4),
        ],
        ignored_events=("FailedGetObjectMetric", "FailedComputeMetricsReplicas"),
        minimum=0,
        maximum=4,
        behavior=NO_STABILIZATION,
    ),
    Scenario(
        "paused-with-a-minimum-of-zero",
        [QUEUE],
        [
            Step("paused from the beginning", [queue("40")]),
            Step("resumed by hand", [SetReplicas(1)]),
            Step("paused by hand", [SetReplicas(0)]),
            Step("resumed, and scaled to zero", [SetReplicas(1), queue("0")], hold_periods=4),
            Step("wakes from zero", [queue("20")]),
        ],
        replicas=0,
        minimum=0,
        behavior=NO_STABILIZATION,
    ),
    Scenario(
        "cpu-cannot-reach-zero",
        [CPU_50_PERCENT, QUEUE],
        [
            Step("cpu keeps one", [Usage(10), queue("0")], hold_periods=4),
            Step("zero by hand", [SetReplicas(0)]),
        ],
        minimum=0,
        behavior=NO_STABILIZATION,
    ),
]
