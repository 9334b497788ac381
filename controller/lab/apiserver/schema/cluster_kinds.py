"""Schemas of Namespace, Node, Secret, Ingress, ConfigMap and ServiceAccount."""

from __future__ import annotations

from controller.lab.apiserver.schema.metadata import LOCAL_REFERENCE, OBJECT_REFERENCE, define_conditions, define_kind
from controller.lab.apiserver.schema.types import (
    ANY,
    BOOLEAN,
    BYTES,
    QUANTITIES,
    STRING,
    STRING_MAP,
    STRINGS,
    TIME,
    ListOf,
    MapOf,
    Message,
    always,
    plain,
    pointer,
)

_CORE = "io.k8s.api.core.v1"
_NETWORKING = "io.k8s.api.networking.v1"

NAMESPACE = define_kind(
    f"{_CORE}.Namespace",
    {
        "spec": always(Message(f"{_CORE}.NamespaceSpec", {"finalizers": plain(STRINGS)})),
        "status": always(
            Message(
                f"{_CORE}.NamespaceStatus",
                {"phase": plain(STRING), "conditions": define_conditions(f"{_CORE}.Namespace")},
            )
        ),
    },
)

NODE = define_kind(
    f"{_CORE}.Node",
    {
        "spec": always(
            Message(
                f"{_CORE}.NodeSpec",
                {
                    "podCIDR": plain(STRING),
                    "podCIDRs": plain(ListOf(STRING, merge_key="*")),
                    "providerID": plain(STRING),
                    "unschedulable": plain(BOOLEAN),
                    "taints": plain(ListOf(ANY)),
                    "configSource": pointer(ANY),
                    "externalID": plain(STRING),
                },
            )
        ),
        "status": always(
            Message(
                f"{_CORE}.NodeStatus",
                {
                    "capacity": plain(QUANTITIES),
                    "allocatable": plain(QUANTITIES),
                    "phase": plain(STRING),
                    "conditions": define_conditions(f"{_CORE}.Node", {"lastHeartbeatTime": always(TIME)}),
                    "addresses": plain(ListOf(ANY, merge_key="type")),
                    "daemonEndpoints": always(MapOf(ANY)),
                    "nodeInfo": always(MapOf(ANY)),
                },
                open=True,
            )
        ),
    },
)

SECRET = define_kind(
    f"{_CORE}.Secret",
    {
        "immutable": pointer(BOOLEAN),
        "data": plain(MapOf(BYTES)),
        "stringData": plain(STRING_MAP),
        "type": plain(STRING),
    },
)

INGRESS = define_kind(
    f"{_NETWORKING}.Ingress",
    {
        "spec": always(
            Message(
                f"{_NETWORKING}.IngressSpec",
                {
                    "ingressClassName": pointer(STRING),
                    "defaultBackend": pointer(MapOf(ANY)),
                    "tls": plain(ListOf(ANY)),
                    "rules": plain(ListOf(ANY)),
                },
            )
        ),
        "status": always(Message(f"{_NETWORKING}.IngressStatus", {"loadBalancer": always(MapOf(ANY))})),
    },
)

CONFIG_MAP = define_kind(
    f"{_CORE}.ConfigMap", {"immutable": pointer(BOOLEAN), "data": plain(STRING_MAP), "binaryData": plain(MapOf(BYTES))}
)

SERVICE_ACCOUNT = define_kind(
    f"{_CORE}.ServiceAccount",
    {
        "secrets": plain(ListOf(OBJECT_REFERENCE, merge_key="name")),
        "imagePullSecrets": plain(ListOf(LOCAL_REFERENCE)),
        "automountServiceAccountToken": pointer(BOOLEAN),
    },
)
