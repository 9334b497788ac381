"""Schemas of Deployment, ReplicaSet, StatefulSet and ReplicationController."""

from __future__ import annotations

from controller.lab.apiserver.schema.metadata import LABEL_SELECTOR, define_conditions, define_kind
from controller.lab.apiserver.schema.pods import POD_TEMPLATE
from controller.lab.apiserver.schema.types import (
    ANY,
    BOOLEAN,
    INT32,
    INT64,
    INT_OR_STRING,
    STRING,
    STRING_MAP,
    TIME,
    Field,
    ListOf,
    Message,
    always,
    plain,
    pointer,
)

_APPS = "io.k8s.api.apps.v1"
_CORE = "io.k8s.api.core.v1"

_REPLICAS = pointer(INT32)
_SELECTOR = pointer(LABEL_SELECTOR, required=True)
_TEMPLATE = always(POD_TEMPLATE, required=True)
_MIN_READY = plain(INT32)
_HISTORY = pointer(INT32)
_COLLISIONS = pointer(INT32)
_OBSERVED = plain(INT64)
_READY = plain(INT32)
_AVAILABLE = plain(INT32)
_UPDATED = plain(INT32)
_TERMINATING = pointer(INT32)


def _define_workload(package: str, kind: str, spec: dict[str, Field], status: dict[str, Field]) -> Message:
    return define_kind(
        f"{package}.{kind}",
        {
            "spec": always(Message(f"{package}.{kind}Spec", spec)),
            "status": always(Message(f"{package}.{kind}Status", status)),
        },
    )


def _define_update_strategy(owner: str, rolling_update: str, fields: dict[str, Field]) -> Message:
    return Message(
        f"{_APPS}.{owner}",
        {"type": plain(STRING), "rollingUpdate": pointer(Message(f"{_APPS}.{rolling_update}", fields))},
    )


DEPLOYMENT = _define_workload(
    _APPS,
    "Deployment",
    {
        "replicas": _REPLICAS,
        "selector": _SELECTOR,
        "template": _TEMPLATE,
        "strategy": always(
            _define_update_strategy(
                "DeploymentStrategy",
                "RollingUpdateDeployment",
                {"maxUnavailable": pointer(INT_OR_STRING), "maxSurge": pointer(INT_OR_STRING)},
            )
        ),
        "minReadySeconds": _MIN_READY,
        "revisionHistoryLimit": _HISTORY,
        "paused": plain(BOOLEAN),
        "progressDeadlineSeconds": pointer(INT32),
    },
    {
        "observedGeneration": _OBSERVED,
        "replicas": plain(INT32),
        "updatedReplicas": _UPDATED,
        "readyReplicas": _READY,
        "availableReplicas": _AVAILABLE,
        "unavailableReplicas": plain(INT32),
        "terminatingReplicas": _TERMINATING,
        "conditions": define_conditions(f"{_APPS}.Deployment", {"lastUpdateTime": always(TIME)}),
        "collisionCount": _COLLISIONS,
    },
)

REPLICA_SET = _define_workload(
    _APPS,
    "ReplicaSet",
    {"replicas": _REPLICAS, "minReadySeconds": _MIN_READY, "selector": _SELECTOR, "template": _TEMPLATE},
    {
        "replicas": always(INT32, required=True),
        "fullyLabeledReplicas": plain(INT32),
        "readyReplicas": _READY,
        "availableReplicas": _AVAILABLE,
        "terminatingReplicas": _TERMINATING,
        "observedGeneration": _OBSERVED,
        "conditions": define_conditions(f"{_APPS}.ReplicaSet"),
    },
)

STATEFUL_SET = _define_workload(
    _APPS,
    "StatefulSet",
    {
        "replicas": _REPLICAS,
        "selector": _SELECTOR,
        "template": _TEMPLATE,
        "volumeClaimTemplates": plain(ListOf(ANY)),
        "serviceName": always(STRING),
        "podManagementPolicy": plain(STRING),
        "updateStrategy": always(
            _define_update_strategy(
                "StatefulSetUpdateStrategy",
                "RollingUpdateStatefulSetStrategy",
                {"partition": pointer(INT32), "maxUnavailable": pointer(INT_OR_STRING)},
            )
        ),
        "revisionHistoryLimit": _HISTORY,
        "minReadySeconds": _MIN_READY,
        "persistentVolumeClaimRetentionPolicy": pointer(ANY),
        "ordinals": pointer(ANY),
    },
    {
        "observedGeneration": _OBSERVED,
        "replicas": always(INT32, required=True),
        "readyReplicas": _READY,
        "currentReplicas": plain(INT32),
        "updatedReplicas": _UPDATED,
        "currentRevision": plain(STRING),
        "updateRevision": plain(STRING),
        "collisionCount": _COLLISIONS,
        "conditions": define_conditions(f"{_APPS}.StatefulSet"),
        "availableReplicas": always(INT32),
    },
)

REPLICATION_CONTROLLER = _define_workload(
    _CORE,
    "ReplicationController",
    {
        "replicas": _REPLICAS,
        "minReadySeconds": _MIN_READY,
        "selector": plain(STRING_MAP),
        "template": pointer(POD_TEMPLATE),
    },
    {
        "replicas": always(INT32, required=True),
        "fullyLabeledReplicas": plain(INT32),
        "readyReplicas": _READY,
        "availableReplicas": _AVAILABLE,
        "observedGeneration": _OBSERVED,
        "conditions": define_conditions(f"{_CORE}.ReplicationController"),
    },
)
