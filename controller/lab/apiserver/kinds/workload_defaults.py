"""Defaulting for workloads and core kinds. The functions modify their argument in place."""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from controller.lab.apiserver.objects.resources import Object


def _fill(target: Object, **defaults: object) -> None:
    for name, value in defaults.items():
        target.setdefault(name, value)


def default_pod_spec(spec: Object) -> None:
    """Default the spec of a pod or pod template."""
    _fill(
        spec,
        restartPolicy="Always",
        terminationGracePeriodSeconds=30,
        dnsPolicy="ClusterFirst",
        securityContext={},
        schedulerName="default-scheduler",
    )
    for container in (*(spec.get("initContainers") or ()), *(spec.get("containers") or ())):
        _default_container(container)


def _default_container(container: Object) -> None:
    image = container.get("image", "")
    tag = image.rpartition("/")[2].partition("@")[0].rpartition(":")[2] if ":" in image.rpartition("/")[2] else ""
    latest = tag in ("", "latest") and "@" not in image
    _fill(
        container,
        terminationMessagePath="/dev/termination-log",
        terminationMessagePolicy="File",
        imagePullPolicy="Always" if latest else "IfNotPresent",
    )
    for port in container.get("ports") or ():
        _fill(port, protocol="TCP")
    for name in ("livenessProbe", "readinessProbe", "startupProbe"):
        if name in container:
            if "httpGet" in container[name]:
                _fill(container[name]["httpGet"], path="/", scheme="HTTP")
            _fill(container[name], timeoutSeconds=1, periodSeconds=10, successThreshold=1, failureThreshold=3)


def default_pod(obj: Object) -> None:
    """Default a pod. Unlike in a template, missing requests default to the limits."""
    spec = obj["spec"]
    default_pod_spec(spec)
    _fill(spec, enableServiceLinks=True)
    for container in (*(spec.get("initContainers") or ()), *(spec.get("containers") or ())):
        limits = container["resources"].get("limits")
        if limits:
            container["resources"]["requests"] = {**limits, **container["resources"].get("requests", {})}


def init_pod_status(obj: Object) -> None:
    """Set the initial status of a new pod."""
    obj["status"] = {"phase": "Pending", "qosClass": get_qos_class(obj["spec"])}


def preserve_qos_class(new: Object, old: Object) -> None:
    """Restore `qosClass` if a status update omits it."""
    qos_class = old["status"].get("qosClass")
    if qos_class:
        new["status"].setdefault("qosClass", qos_class)


def get_qos_class(spec: Object) -> str:
    """Compute the QoS class from CPU and memory requests and limits."""
    containers = [*(spec.get("initContainers") or ()), *(spec.get("containers") or ())]
    resources = [container.get("resources", {}) for container in containers]
    relevant = [
        {name: amounts.get(name) for name in ("cpu", "memory") if amounts.get(name)}
        for resource in resources
        for amounts in (resource.get("requests") or {}, resource.get("limits") or {})
    ]
    if not any(relevant):
        return "BestEffort"
    pairs = zip(relevant[::2], relevant[1::2], strict=True)
    complete = {"cpu", "memory"}
    equal = all(set(limits) == complete and requests == limits for requests, limits in pairs)
    return "Guaranteed" if equal else "Burstable"


def default_deployment(obj: Object) -> None:
    """Default a Deployment."""
    spec = obj["spec"]
    _fill(spec, replicas=1, revisionHistoryLimit=10, progressDeadlineSeconds=600)
    _fill(spec["strategy"], type="RollingUpdate")
    if spec["strategy"]["type"] == "RollingUpdate":
        _fill(spec["strategy"], rollingUpdate={})
        _fill(spec["strategy"]["rollingUpdate"], maxUnavailable="25%", maxSurge="25%")
    default_pod_spec(spec["template"]["spec"])


def default_replica_set(obj: Object) -> None:
    """Default a ReplicaSet."""
    _fill(obj["spec"], replicas=1)
    default_pod_spec(obj["spec"]["template"]["spec"])


def default_stateful_set(obj: Object) -> None:
    """Default a StatefulSet."""
    spec = obj["spec"]
    _fill(spec, replicas=1, revisionHistoryLimit=10, podManagementPolicy="OrderedReady")
    _fill(spec, persistentVolumeClaimRetentionPolicy={"whenDeleted": "Retain", "whenScaled": "Retain"})
    if "type" not in spec["updateStrategy"]:
        _fill(spec["updateStrategy"], type="RollingUpdate", rollingUpdate={})
    rolling = spec["updateStrategy"].get("rollingUpdate")
    if rolling is not None and spec["updateStrategy"]["type"] == "RollingUpdate":
        _fill(rolling, partition=0)
    default_pod_spec(spec["template"]["spec"])


def default_replication_controller(obj: Object) -> None:
    """Default a ReplicationController. Its selector and labels default to the template's labels."""
    spec = obj["spec"]
    _fill(spec, replicas=1)
    template = spec.get("template")
    if template is None:
        return
    labels = template["metadata"].get("labels")
    if labels:
        _fill(spec, selector=dict(labels))
        _fill(obj["metadata"], labels=dict(labels))
    default_pod_spec(template["spec"])


def default_service(obj: Object) -> None:
    """Set the defaults of a Service."""
    spec = obj["spec"]
    _fill(spec, type="ClusterIP", sessionAffinity="None")
    if spec["type"] != "ExternalName":
        _fill(spec, internalTrafficPolicy="Cluster")
    for port in spec.get("ports") or ():
        _fill(port, protocol="TCP")
        if port.get("targetPort") in (None, 0, ""):
            port["targetPort"] = port["port"]


def default_namespace(obj: Object) -> None:
    """Default a Namespace's phase and add its name label."""
    _fill(obj["status"], phase="Active")
    name = obj["metadata"].get("name")
    if name:
        labels = dict(obj["metadata"].get("labels") or {})
        obj["metadata"]["labels"] = {**labels, "kubernetes.io/metadata.name": name}


def init_namespace(obj: Object) -> None:
    """Set the initial status and finalizer of a new Namespace."""
    obj["status"] = {"phase": "Active"}
    obj["spec"]["finalizers"] = ["kubernetes"]


def default_secret(obj: Object) -> None:
    """Default a Secret and merge `stringData` into `data`."""
    _fill(obj, type="Opaque")
    string_data = obj.pop("stringData", None)
    if string_data:
        encoded = {key: base64.b64encode(value.encode()).decode() for key, value in string_data.items()}
        obj["data"] = {**obj.get("data", {}), **encoded}


def default_node(obj: Object) -> None:
    """Default a Node's allocatable resources to its capacity."""
    capacity = obj["status"].get("capacity")
    if capacity:
        _fill(obj["status"], allocatable=dict(capacity))
