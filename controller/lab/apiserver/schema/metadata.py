"""Schemas that all kinds share: metadata, label selectors, references, conditions."""

from __future__ import annotations

from controller.lab.apiserver.schema.types import (
    ANY,
    BOOLEAN,
    INT32,
    INT64,
    STRING,
    STRING_MAP,
    STRINGS,
    TIME,
    Field,
    ListOf,
    Message,
    always,
    plain,
    pointer,
)

_META = "io.k8s.apimachinery.pkg.apis.meta.v1"

OWNER_REFERENCE = Message(
    f"{_META}.OwnerReference",
    {
        "apiVersion": always(STRING, required=True),
        "kind": always(STRING, required=True),
        "name": always(STRING, required=True),
        "uid": always(STRING, required=True),
        "controller": pointer(BOOLEAN),
        "blockOwnerDeletion": pointer(BOOLEAN),
    },
)

MANAGED_FIELDS = Message(
    f"{_META}.ManagedFieldsEntry",
    {
        "manager": plain(STRING),
        "operation": plain(STRING),
        "apiVersion": plain(STRING),
        "time": pointer(TIME),
        "fieldsType": plain(STRING),
        "fieldsV1": pointer(ANY),
        "subresource": plain(STRING),
    },
)

OBJECT_META = Message(
    f"{_META}.ObjectMeta",
    {
        "name": plain(STRING),
        "generateName": plain(STRING),
        "namespace": plain(STRING),
        "selfLink": plain(STRING),
        "uid": plain(STRING),
        "resourceVersion": plain(STRING),
        "generation": plain(INT64),
        "creationTimestamp": pointer(TIME),
        "deletionTimestamp": pointer(TIME),
        "deletionGracePeriodSeconds": pointer(INT64),
        "labels": plain(STRING_MAP),
        "annotations": plain(STRING_MAP),
        "ownerReferences": plain(ListOf(OWNER_REFERENCE, merge_key="uid")),
        "finalizers": plain(ListOf(STRING, merge_key="*")),
        "managedFields": plain(ListOf(MANAGED_FIELDS)),
    },
)

LABEL_SELECTOR = Message(
    f"{_META}.LabelSelector",
    {
        "matchLabels": plain(STRING_MAP),
        "matchExpressions": plain(
            ListOf(
                Message(
                    f"{_META}.LabelSelectorRequirement",
                    {
                        "key": always(STRING, required=True),
                        "operator": always(STRING, required=True),
                        "values": plain(STRINGS),
                    },
                )
            )
        ),
    },
)

LOCAL_REFERENCE = Message("io.k8s.api.core.v1.LocalObjectReference", {"name": plain(STRING)})

OBJECT_REFERENCE = Message(
    "io.k8s.api.core.v1.ObjectReference",
    {
        "kind": plain(STRING),
        "namespace": plain(STRING),
        "name": plain(STRING),
        "uid": plain(STRING),
        "apiVersion": plain(STRING),
        "resourceVersion": plain(STRING),
        "fieldPath": plain(STRING),
    },
)


def define_conditions(owner: str, extra: dict[str, Field] | None = None) -> Field:
    """Build a `status.conditions` field. `extra` holds the condition fields that are specific to this kind."""
    fields = {
        "type": always(STRING, required=True),
        "status": always(STRING, required=True),
        **(extra or {}),
        "lastTransitionTime": always(TIME),
        "reason": plain(STRING),
        "message": plain(STRING),
    }
    message = Message(f"{owner}Condition", fields)
    return plain(ListOf(message, merge_key="type"))


def define_kind(name: str, fields: dict[str, Field]) -> Message:
    """Build the schema of a kind by adding apiVersion, kind and metadata to `fields`."""
    return Message(
        name, {"kind": plain(STRING), "apiVersion": plain(STRING), "metadata": always(OBJECT_META), **fields}
    )


DELETE_OPTIONS = Message(
    f"{_META}.DeleteOptions",
    {
        "kind": plain(STRING),
        "apiVersion": plain(STRING),
        "gracePeriodSeconds": pointer(INT64),
        "preconditions": pointer(
            Message(f"{_META}.Preconditions", {"uid": pointer(STRING), "resourceVersion": pointer(STRING)})
        ),
        "orphanDependents": pointer(BOOLEAN),
        "propagationPolicy": pointer(STRING),
        "dryRun": plain(STRINGS),
        "ignoreStoreReadErrorWithClusterBreakingPotential": pointer(BOOLEAN),
    },
)

SCALE = define_kind(
    "io.k8s.api.autoscaling.v1.Scale",
    {
        "spec": always(Message("io.k8s.api.autoscaling.v1.ScaleSpec", {"replicas": plain(INT32)})),
        "status": always(
            Message(
                "io.k8s.api.autoscaling.v1.ScaleStatus",
                {"replicas": always(INT32, required=True), "selector": plain(STRING)},
            )
        ),
    },
)
