"""Schemas of HorizontalPodAutoscaler in autoscaling/v2 and autoscaling/v1."""

from __future__ import annotations

from functools import cache

from controller.lab.apiserver.schema.metadata import LABEL_SELECTOR, define_conditions, define_kind
from controller.lab.apiserver.schema.types import (
    INT32,
    INT64,
    QUANTITY,
    STRING,
    TIME,
    ListOf,
    Message,
    Type,
    always,
    plain,
    pointer,
)

_V1 = "io.k8s.api.autoscaling.v1"
_V2 = "io.k8s.api.autoscaling.v2"


@cache
def _define_reference(package: str) -> Message:
    return Message(
        f"{package}.CrossVersionObjectReference",
        {
            "kind": always(STRING, "Kind of the referenced object.", required=True),
            "name": always(STRING, "Name of the object.", required=True),
            "apiVersion": plain(STRING, "API version of the referenced object. Only the group is used."),
        },
    )


_IDENTIFIER = Message(
    f"{_V2}.MetricIdentifier",
    {
        "name": always(STRING, "Name of the metric.", required=True),
        "selector": pointer(LABEL_SELECTOR, "Label selector for the metric's series."),
    },
)

_TARGET = Message(
    f"{_V2}.MetricTarget",
    {
        "type": always(STRING, "Utilization, Value or AverageValue.", required=True),
        "value": pointer(QUANTITY, "Target total value."),
        "averageValue": pointer(QUANTITY, "Average value per pod."),
        "averageUtilization": pointer(INT32, "Average usage as a percentage of the pods' requests."),
    },
)

_CURRENT = Message(
    f"{_V2}.MetricValueStatus",
    {
        "value": pointer(QUANTITY, "Total value."),
        "averageValue": pointer(QUANTITY, "Average value per pod."),
        "averageUtilization": pointer(INT32, "Average usage as a percentage of the pods' requests."),
    },
)


def _define_sources(measure_name: str, measure: Message, suffix: str) -> dict[str, Type]:
    value_field = always(measure, "Target or current value.", required=True)
    metric = always(_IDENTIFIER, "The metric.", required=True)
    resource_name = always(STRING, "cpu, memory or another resource.", required=True)
    described = always(_define_reference(_V2), "The object that the metric describes.", required=True)
    container = always(STRING, "Name of the container.", required=True)
    return {
        "object": Message(
            f"{_V2}.ObjectMetric{suffix}", {"describedObject": described, measure_name: value_field, "metric": metric}
        ),
        "pods": Message(f"{_V2}.PodsMetric{suffix}", {"metric": metric, measure_name: value_field}),
        "resource": Message(f"{_V2}.ResourceMetric{suffix}", {"name": resource_name, measure_name: value_field}),
        "containerResource": Message(
            f"{_V2}.ContainerResourceMetric{suffix}",
            {"name": resource_name, measure_name: value_field, "container": container},
        ),
        "external": Message(f"{_V2}.ExternalMetric{suffix}", {"metric": metric, measure_name: value_field}),
    }


def _define_metric(name: str, sources: dict[str, Type]) -> Message:
    kinds = "Object, Pods, Resource, ContainerResource or External. The matching field must be set."
    return Message(
        f"{_V2}.{name}",
        {"type": always(STRING, kinds, required=True), **{key: pointer(source) for key, source in sources.items()}},
    )


_RULES = Message(
    f"{_V2}.HPAScalingRules",
    {
        "stabilizationWindowSeconds": pointer(INT32, "How long past recommendations are considered, from 0 to 3600."),
        "selectPolicy": pointer(STRING, "Max (default), Min or Disabled."),
        "policies": pointer(
            ListOf(
                Message(
                    f"{_V2}.HPAScalingPolicy",
                    {
                        "type": always(STRING, "Pods or Percent.", required=True),
                        "value": always(INT32, "Maximum change per period.", required=True),
                        "periodSeconds": always(INT32, "Length of the period, from 1 to 1800.", required=True),
                    },
                )
            ),
            "Limits on the rate of change.",
        ),
        "tolerance": pointer(QUANTITY, "Relative deviation from the target that is ignored, such as 0.05."),
    },
)

BEHAVIOR = Message(
    f"{_V2}.HorizontalPodAutoscalerBehavior",
    {
        "scaleUp": pointer(_RULES, "Rules for adding replicas."),
        "scaleDown": pointer(_RULES, "Rules for removing replicas."),
    },
)

METRIC_SPEC = _define_metric("MetricSpec", _define_sources("target", _TARGET, "Source"))
METRIC_STATUS = _define_metric("MetricStatus", _define_sources("current", _CURRENT, "Status"))

HPA_V2 = define_kind(
    f"{_V2}.HorizontalPodAutoscaler",
    {
        "spec": always(
            Message(
                f"{_V2}.HorizontalPodAutoscalerSpec",
                {
                    "scaleTargetRef": always(_define_reference(_V2), "The workload to scale.", required=True),
                    "minReplicas": pointer(INT32, "Minimum replica count. Defaults to 1."),
                    "maxReplicas": always(INT32, "Maximum replica count.", required=True),
                    "metrics": plain(
                        ListOf(METRIC_SPEC),
                        "Metrics to scale on; the highest recommendation wins. Defaults to 80% CPU.",
                    ),
                    "behavior": pointer(BEHAVIOR, "Stabilization windows and rate limits."),
                },
            ),
            "Desired state.",
        ),
        "status": always(
            Message(
                f"{_V2}.HorizontalPodAutoscalerStatus",
                {
                    "observedGeneration": pointer(INT64, "Generation that the controller last synced."),
                    "lastScaleTime": pointer(TIME, "Time of the last rescale."),
                    "currentReplicas": plain(INT32, "Replica count at the last sync."),
                    "desiredReplicas": always(INT32, "Replica count computed by the last sync.", required=True),
                    "currentMetrics": always(ListOf(METRIC_STATUS), "Metric values at the last sync."),
                    "conditions": define_conditions(
                        f"{_V2}.HorizontalPodAutoscaler", {"observedGeneration": pointer(INT64)}
                    ),
                },
            ),
            "Observed state.",
        ),
    },
)

HPA_V1 = define_kind(
    f"{_V1}.HorizontalPodAutoscaler",
    {
        "spec": always(
            Message(
                f"{_V1}.HorizontalPodAutoscalerSpec",
                {
                    "scaleTargetRef": always(_define_reference(_V1), "The workload to scale.", required=True),
                    "minReplicas": pointer(INT32, "Minimum replica count. Defaults to 1."),
                    "maxReplicas": always(INT32, "Maximum replica count.", required=True),
                    "targetCPUUtilizationPercentage": pointer(INT32, "Target CPU usage as a percentage of requests."),
                },
            ),
            "Desired state.",
        ),
        "status": always(
            Message(
                f"{_V1}.HorizontalPodAutoscalerStatus",
                {
                    "observedGeneration": pointer(INT64, "Generation that the controller last synced."),
                    "lastScaleTime": pointer(TIME, "Time of the last rescale."),
                    "currentReplicas": always(INT32, "Replica count at the last sync.", required=True),
                    "desiredReplicas": always(INT32, "Replica count computed by the last sync.", required=True),
                    "currentCPUUtilizationPercentage": pointer(INT32, "CPU usage as a percentage of requests."),
                },
            ),
            "Observed state.",
        ),
    },
)
