"""Schemas of Pod, pod templates and Service. Fields that the lab does not use are stored unchecked."""

from __future__ import annotations

from controller.lab.apiserver.schema.metadata import LOCAL_REFERENCE, OBJECT_META, define_conditions, define_kind
from controller.lab.apiserver.schema.types import (
    ANY,
    BOOLEAN,
    INT32,
    INT64,
    INT_OR_STRING,
    QUANTITIES,
    STRING,
    STRING_MAP,
    STRINGS,
    TIME,
    Field,
    ListOf,
    MapOf,
    Message,
    always,
    plain,
    pointer,
)

_CORE = "io.k8s.api.core.v1"


def _define_unchecked(*names: str) -> dict[str, Field]:
    return {name: pointer(ANY) for name in names}


_REQUIREMENTS = Message(
    f"{_CORE}.ResourceRequirements",
    {"limits": plain(QUANTITIES), "requests": plain(QUANTITIES), **_define_unchecked("claims")},
)

_PROBE = Message(
    f"{_CORE}.Probe",
    {
        **_define_unchecked("exec", "httpGet", "tcpSocket", "grpc"),
        "initialDelaySeconds": plain(INT32),
        "timeoutSeconds": plain(INT32),
        "periodSeconds": plain(INT32),
        "successThreshold": plain(INT32),
        "failureThreshold": plain(INT32),
        "terminationGracePeriodSeconds": pointer(INT64),
    },
)

_PORT = Message(
    f"{_CORE}.ContainerPort",
    {
        "name": plain(STRING),
        "hostPort": plain(INT32),
        "containerPort": always(INT32, required=True),
        "protocol": plain(STRING),
        "hostIP": plain(STRING),
    },
)

_ENVIRONMENT = Message(
    f"{_CORE}.EnvVar", {"name": always(STRING, required=True), "value": plain(STRING), **_define_unchecked("valueFrom")}
)

CONTAINER = Message(
    f"{_CORE}.Container",
    {
        "name": always(STRING, required=True),
        "image": plain(STRING),
        "command": plain(STRINGS),
        "args": plain(STRINGS),
        "workingDir": plain(STRING),
        "ports": plain(ListOf(_PORT, merge_key="containerPort")),
        "env": plain(ListOf(_ENVIRONMENT, merge_key="name")),
        "resources": always(_REQUIREMENTS),
        "restartPolicy": pointer(STRING),
        "livenessProbe": pointer(_PROBE),
        "readinessProbe": pointer(_PROBE),
        "startupProbe": pointer(_PROBE),
        "terminationMessagePath": plain(STRING),
        "terminationMessagePolicy": plain(STRING),
        "imagePullPolicy": plain(STRING),
        "volumeMounts": plain(ListOf(ANY, merge_key="mountPath")),
        "stdin": plain(BOOLEAN),
        "stdinOnce": plain(BOOLEAN),
        "tty": plain(BOOLEAN),
        **_define_unchecked(
            "envFrom", "resizePolicy", "restartPolicyRules", "volumeDevices", "lifecycle", "securityContext"
        ),
    },
)

_CONTAINERS = ListOf(CONTAINER, merge_key="name")

POD_SPEC = Message(
    f"{_CORE}.PodSpec",
    {
        "volumes": plain(ListOf(ANY, merge_key="name")),
        "initContainers": plain(_CONTAINERS),
        "containers": always(_CONTAINERS, required=True),
        "ephemeralContainers": plain(ListOf(ANY, merge_key="name")),
        "restartPolicy": plain(STRING),
        "terminationGracePeriodSeconds": pointer(INT64),
        "activeDeadlineSeconds": pointer(INT64),
        "dnsPolicy": plain(STRING),
        "nodeSelector": plain(STRING_MAP),
        "serviceAccountName": plain(STRING),
        "serviceAccount": plain(STRING),
        "automountServiceAccountToken": pointer(BOOLEAN),
        "nodeName": plain(STRING),
        "hostNetwork": plain(BOOLEAN),
        "hostPID": plain(BOOLEAN),
        "hostIPC": plain(BOOLEAN),
        "shareProcessNamespace": pointer(BOOLEAN),
        "securityContext": pointer(ANY),
        "imagePullSecrets": plain(
            ListOf(LOCAL_REFERENCE, merge_key="name")
        ),
        "hostname": plain(STRING),
        "subdomain": plain(STRING),
        "schedulerName": plain(STRING),
        "priorityClassName": plain(STRING),
        "priority": pointer(INT32),
        "enableServiceLinks": pointer(BOOLEAN),
        "preemptionPolicy": pointer(STRING),
        "overhead": plain(QUANTITIES),
        "resources": pointer(_REQUIREMENTS),
        "readinessGates": plain(ListOf(ANY)),
        "tolerations": plain(ListOf(ANY)),
        **_define_unchecked(
            "affinity", "hostAliases", "dnsConfig", "runtimeClassName", "topologySpreadConstraints",
            "setHostnameAsFQDN", "os", "hostUsers", "schedulingGates", "resourceClaims", "hostnameOverride",
            "schedulingGroup", "evictionResponders",
        ),
    },
)  # fmt: skip

POD_TEMPLATE = Message(f"{_CORE}.PodTemplateSpec", {"metadata": always(OBJECT_META), "spec": always(POD_SPEC)})

_CONTAINER_STATUS = Message(
    f"{_CORE}.ContainerStatus",
    {
        "name": always(STRING, required=True),
        "state": always(MapOf(ANY)),
        "lastState": always(MapOf(ANY)),
        "ready": always(BOOLEAN, required=True),
        "restartCount": always(INT32, required=True),
        "image": always(STRING, required=True),
        "imageID": always(STRING, required=True),
        "containerID": plain(STRING),
        "started": pointer(BOOLEAN),
        "allocatedResources": plain(QUANTITIES),
        "resources": pointer(_REQUIREMENTS),
        **_define_unchecked("volumeMounts", "user", "allocatedResourcesStatus", "stopSignal"),
    },
)

POD_STATUS = Message(
    f"{_CORE}.PodStatus",
    {
        "observedGeneration": plain(INT64),
        "phase": plain(STRING),
        "conditions": define_conditions(
            f"{_CORE}.Pod",
            {
                "observedGeneration": plain(INT64),
                "lastProbeTime": always(TIME),
            },
        ),
        "message": plain(STRING),
        "reason": plain(STRING),
        "nominatedNodeName": plain(STRING),
        "hostIP": plain(STRING),
        "hostIPs": plain(ListOf(ANY)),
        "podIP": plain(STRING),
        "podIPs": plain(ListOf(ANY, merge_key="ip")),
        "startTime": pointer(TIME),
        "initContainerStatuses": plain(ListOf(_CONTAINER_STATUS)),
        "containerStatuses": plain(ListOf(_CONTAINER_STATUS)),
        "qosClass": plain(STRING),
        "allocatedResources": plain(QUANTITIES),
        "resources": pointer(_REQUIREMENTS),
        **_define_unchecked(
            "ephemeralContainerStatuses", "resize", "resourceClaimStatuses", "extendedResourceClaimStatus",
            "nodeAllocatableResourceClaimStatuses",
        ),
    },
)  # fmt: skip

POD = define_kind(f"{_CORE}.Pod", {"spec": always(POD_SPEC), "status": always(POD_STATUS)})

SERVICE = define_kind(
    f"{_CORE}.Service",
    {
        "spec": always(
            Message(
                f"{_CORE}.ServiceSpec",
                {
                    "ports": plain(
                        ListOf(
                            Message(
                                f"{_CORE}.ServicePort",
                                {
                                    "name": plain(STRING),
                                    "protocol": plain(STRING),
                                    "appProtocol": pointer(STRING),
                                    "port": always(INT32, required=True),
                                    "targetPort": always(INT_OR_STRING),
                                    "nodePort": plain(INT32),
                                },
                            ),
                            merge_key="port",
                        ),
                    ),
                    "selector": plain(STRING_MAP),
                    "clusterIP": plain(STRING),
                    "clusterIPs": plain(STRINGS),
                    "type": plain(STRING),
                    "externalIPs": plain(STRINGS),
                    "sessionAffinity": plain(STRING),
                    "externalName": plain(STRING),
                    **_define_unchecked(
                        "loadBalancerIP", "loadBalancerSourceRanges", "externalTrafficPolicy",
                        "healthCheckNodePort", "publishNotReadyAddresses", "sessionAffinityConfig",
                        "ipFamilies", "ipFamilyPolicy", "allocateLoadBalancerNodePorts", "loadBalancerClass",
                        "internalTrafficPolicy", "trafficDistribution",
                    ),
                },
            ),
        ),
        "status": always(
            Message(
                f"{_CORE}.ServiceStatus",
                {"loadBalancer": always(MapOf(ANY)), **_define_unchecked("conditions")},
            ),
        ),
    },
)  # fmt: skip
