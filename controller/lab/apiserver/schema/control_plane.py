"""Schemas of Event, Lease, SelfSubjectAccessReview and CustomResourceDefinition."""

from __future__ import annotations

from controller.lab.apiserver.schema.metadata import OBJECT_REFERENCE, define_conditions, define_kind
from controller.lab.apiserver.schema.types import (
    ANY,
    BOOLEAN,
    INT32,
    MICRO_TIME,
    STRING,
    TIME,
    ListOf,
    MapOf,
    Message,
    always,
    plain,
    pointer,
)

_CORE = "io.k8s.api.core.v1"
_COORDINATION = "io.k8s.api.coordination.v1"
_AUTHORIZATION = "io.k8s.api.authorization.v1"
_EXTENSIONS = "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1"

_EVENT_SOURCE = Message(f"{_CORE}.EventSource", {"component": plain(STRING), "host": plain(STRING)})

EVENT = define_kind(
    f"{_CORE}.Event",
    {
        "involvedObject": always(OBJECT_REFERENCE, required=True),
        "reason": plain(STRING),
        "message": plain(STRING),
        "source": always(_EVENT_SOURCE),
        "firstTimestamp": always(TIME),
        "lastTimestamp": always(TIME),
        "count": plain(INT32),
        "type": plain(STRING),
        "eventTime": always(MICRO_TIME),
        "series": pointer(
            Message(f"{_CORE}.EventSeries", {"count": plain(INT32), "lastObservedTime": always(MICRO_TIME)})
        ),
        "action": plain(STRING),
        "related": pointer(OBJECT_REFERENCE),
        "reportingComponent": always(STRING),
        "reportingInstance": always(STRING),
    },
)


LEASE = define_kind(
    f"{_COORDINATION}.Lease",
    {
        "spec": always(
            Message(
                f"{_COORDINATION}.LeaseSpec",
                {
                    "holderIdentity": pointer(STRING),
                    "leaseDurationSeconds": pointer(INT32),
                    "acquireTime": pointer(MICRO_TIME),
                    "renewTime": pointer(MICRO_TIME),
                    "leaseTransitions": pointer(INT32),
                    "strategy": pointer(STRING),
                    "preferredHolder": pointer(STRING),
                },
            )
        )
    },
)

SELF_SUBJECT_ACCESS_REVIEW = define_kind(
    f"{_AUTHORIZATION}.SelfSubjectAccessReview",
    {
        "spec": always(
            Message(
                f"{_AUTHORIZATION}.SelfSubjectAccessReviewSpec",
                {
                    "resourceAttributes": pointer(
                        Message(
                            f"{_AUTHORIZATION}.ResourceAttributes",
                            {
                                "namespace": plain(STRING),
                                "verb": plain(STRING),
                                "group": plain(STRING),
                                "version": plain(STRING),
                                "resource": plain(STRING),
                                "subresource": plain(STRING),
                                "name": plain(STRING),
                                "fieldSelector": pointer(ANY),
                                "labelSelector": pointer(ANY),
                            },
                        )
                    ),
                    "nonResourceAttributes": pointer(
                        Message(
                            f"{_AUTHORIZATION}.NonResourceAttributes", {"path": plain(STRING), "verb": plain(STRING)}
                        )
                    ),
                },
            ),
            required=True,
        ),
        "status": always(
            Message(
                f"{_AUTHORIZATION}.SubjectAccessReviewStatus",
                {
                    "allowed": always(BOOLEAN, required=True),
                    "denied": plain(BOOLEAN),
                    "reason": plain(STRING),
                    "evaluationError": plain(STRING),
                },
            )
        ),
    },
)

CUSTOM_RESOURCE_DEFINITION = define_kind(
    f"{_EXTENSIONS}.CustomResourceDefinition",
    {
        "spec": always(
            Message(
                f"{_EXTENSIONS}.CustomResourceDefinitionSpec",
                {
                    "group": always(STRING, required=True),
                    "names": always(MapOf(ANY), required=True),
                    "scope": always(STRING, required=True),
                    "versions": always(ListOf(MapOf(ANY)), required=True),
                    "conversion": pointer(ANY),
                    "preserveUnknownFields": plain(BOOLEAN),
                },
            ),
            required=True,
        ),
        "status": always(
            Message(
                f"{_EXTENSIONS}.CustomResourceDefinitionStatus",
                {
                    "conditions": define_conditions(f"{_EXTENSIONS}.CustomResourceDefinition"),
                    "acceptedNames": always(MapOf(ANY)),
                    "storedVersions": always(ListOf(STRING)),
                },
                open=True,
            )
        ),
    },
)
