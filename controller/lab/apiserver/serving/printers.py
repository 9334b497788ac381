"""The table columns of `kubectl get` for each kind."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec

from controller.lab.apiserver.objects import selectors
from controller.lab.apiserver.objects.resources import get_nested
from controller.lab.apiserver.serving.durations import format_age
from controller.lab.apiserver.serving.pod_state import READINESS_COLUMNS, describe_pod

if TYPE_CHECKING:
    from collections.abc import Callable
    from datetime import datetime

    from controller.lab.apiserver.objects.resources import Object

_NONE = "<none>"
_UNSET = "<unset>"


class Column(msgspec.Struct, frozen=True):
    """A table column. A `wide` column appears only with `-o wide`."""

    name: str
    type: str = "string"
    description: str = ""
    wide: bool = False
    format: str = ""


class Printer(msgspec.Struct, frozen=True):
    """The columns of a kind, and a function that returns an object's cells at a given time."""

    columns: tuple[Column, ...]
    cells: Callable[[Object, datetime], list[Any]]


NAME = Column("Name", format="name", description="Name of the object.")
AGE = Column("Age", description="Time since the object was created.")


def _define_number_columns(*names: str) -> tuple[Column, ...]:
    return tuple(Column(name, "integer") for name in names)


def _define_wide_columns(*names: str) -> tuple[Column, ...]:
    return tuple(Column(name, wide=True) for name in names)


def _format_age(obj: Object, now: datetime) -> str:
    return format_age(obj["metadata"].get("creationTimestamp"), now)


def _get_name(obj: Object) -> str:
    name: str = obj["metadata"]["name"]
    return name


def _format_containers(spec: Object | None) -> tuple[str, str]:
    containers = get_nested(spec, "containers") or []
    names = ",".join(container["name"] for container in containers)
    return names, ",".join(container.get("image", "") for container in containers)


def _format_selector(structured: Object | None) -> str:
    return selectors.convert_label_selector(structured).text or _NONE


def _format_labels(labels: dict[str, str] | None) -> str:
    return ",".join(f"{key}={value}" for key, value in sorted((labels or {}).items())) or _NONE


def _print_hpa(obj: Object, now: datetime) -> list[Any]:
    spec, status = obj["spec"], obj["status"]
    reference = spec["scaleTargetRef"]
    min_replicas = spec.get("minReplicas")
    return [
        _get_name(obj),
        f"{reference['kind']}/{reference['name']}",
        format_targets(spec.get("metrics") or [], status.get("currentMetrics") or []),
        _UNSET if min_replicas is None else str(min_replicas),
        spec["maxReplicas"],
        status.get("currentReplicas", 0),
        _format_age(obj, now),
    ]


def _print_deployment(obj: Object, now: datetime) -> list[Any]:
    spec, status = obj["spec"], obj["status"]
    return [
        _get_name(obj),
        f"{status.get('readyReplicas', 0)}/{spec['replicas']}",
        status.get("updatedReplicas", 0),
        status.get("availableReplicas", 0),
        _format_age(obj, now),
        *_format_containers(spec["template"]["spec"]),
        _format_selector(spec.get("selector")),
    ]


def _print_scale(obj: Object, now: datetime) -> list[Any]:
    replicas = get_nested(obj, "spec", "replicas") or 0, get_nested(obj, "status", "replicas") or 0
    return [_get_name(obj), *replicas, _format_age(obj, now)]


def _print_replica_set(obj: Object, now: datetime) -> list[Any]:
    spec, status = obj["spec"], obj["status"]
    selector = spec.get("selector")
    structured = selector is None or "matchLabels" in selector or "matchExpressions" in selector
    return [
        _get_name(obj),
        spec["replicas"],
        status.get("replicas", 0),
        status.get("readyReplicas", 0),
        _format_age(obj, now),
        *_format_containers(get_nested(spec, "template", "spec")),
        _format_selector(selector) if structured else _format_labels(selector),
    ]


def _print_stateful_set(obj: Object, now: datetime) -> list[Any]:
    spec, status = obj["spec"], obj["status"]
    ready = f"{status.get('readyReplicas', 0)}/{spec['replicas']}"
    return [_get_name(obj), ready, _format_age(obj, now), *_format_containers(spec["template"]["spec"])]


def _print_pod(obj: Object, now: datetime) -> list[Any]:
    state = describe_pod(obj, now)
    return [_get_name(obj), state.ready, state.reason, state.restarts, _format_age(obj, now), *state.wide]


def _print_namespace(obj: Object, now: datetime) -> list[Any]:
    return [_get_name(obj), obj["status"].get("phase", ""), _format_age(obj, now)]


def _print_event(obj: Object, now: datetime) -> list[Any]:
    first = format_age(obj.get("firstTimestamp") or obj.get("eventTime"), now)
    last = format_age(obj["lastTimestamp"], now) if obj.get("lastTimestamp") else first
    series = obj.get("series")
    if series:
        last = format_age(series.get("lastObservedTime"), now)
    involved = obj["involvedObject"]
    target = involved.get("kind", "").lower() + (f"/{involved['name']}" if involved.get("name") else "")
    source = obj.get("source") or {}
    component = source.get("component") or obj.get("reportingComponent", "")
    host = source.get("host") or obj.get("reportingInstance", "")
    return [
        last,
        obj.get("type", ""),
        obj.get("reason", ""),
        target,
        involved.get("fieldPath", ""),
        f"{component}, {host}" if host else component,
        obj.get("message", "").strip(),
        first,
        series.get("count", 0) if series else obj.get("count") or 1,
        _get_name(obj),
    ]


def _print_node(obj: Object, now: datetime) -> list[Any]:
    status = obj["status"]
    ready = [item for item in status.get("conditions") or () if item["type"] == "Ready"]
    states = [("" if item["status"] == "True" else "Not") + "Ready" for item in ready] or ["Unknown"]
    if obj["spec"].get("unschedulable"):
        states.append("SchedulingDisabled")
    prefix = "node-role.kubernetes.io/"
    labels = obj["metadata"].get("labels") or {}
    roles = sorted(label.removeprefix(prefix) for label in labels if label.startswith(prefix))
    information = status.get("nodeInfo") or {}
    addresses = {item["type"]: item["address"] for item in reversed(status.get("addresses") or ())}
    return [
        _get_name(obj),
        ",".join(states),
        ",".join(roles) or _NONE,
        _format_age(obj, now),
        information.get("kubeletVersion", ""),
        addresses.get("InternalIP", _NONE),
        addresses.get("ExternalIP", _NONE),
        *(information.get(name) or "<unknown>" for name in ("osImage", "kernelVersion", "containerRuntimeVersion")),
    ]


def _print_service(obj: Object, now: datetime) -> list[Any]:
    spec = obj["spec"]
    ports = ",".join(f"{port['port']}/{port.get('protocol', 'TCP')}" for port in spec.get("ports") or ())
    external = spec.get("externalName") or ",".join(spec.get("externalIPs") or ())
    return [
        _get_name(obj),
        spec.get("type", ""),
        spec.get("clusterIP") or _NONE,
        external or _NONE,
        ports or _NONE,
        _format_age(obj, now),
        _format_labels(spec.get("selector")),
    ]


def _print_secret(obj: Object, now: datetime) -> list[Any]:
    return [_get_name(obj), obj.get("type", ""), len(obj.get("data") or {}), _format_age(obj, now)]


def _print_config_map(obj: Object, now: datetime) -> list[Any]:
    return [_get_name(obj), len(obj.get("data") or {}) + len(obj.get("binaryData") or {}), _format_age(obj, now)]


def _print_lease(obj: Object, now: datetime) -> list[Any]:
    return [_get_name(obj), obj["spec"].get("holderIdentity", ""), _format_age(obj, now)]


def _print_name_and_age(obj: Object, now: datetime) -> list[Any]:
    return [_get_name(obj), _format_age(obj, now)]


def _print_created_at(obj: Object, _: datetime) -> list[Any]:
    return [_get_name(obj), obj["metadata"].get("creationTimestamp", "")]


def _define_string_columns(*names: str) -> tuple[Column, ...]:
    return tuple(Column(name) for name in names)


_REPLICAS = _define_number_columns("Desired", "Current", "Ready")
_TEMPLATE = _define_wide_columns("Containers", "Images", "Selector")

FALLBACK = Printer((NAME, Column("Created At", "date")), _print_created_at)
"""The printer for built-in kinds that are not in `PRINTERS`."""

PRINTERS: dict[str, Printer] = {
    "horizontalpodautoscalers.autoscaling": Printer(
        (NAME, *_define_string_columns("Reference", "Targets", "MinPods", "MaxPods", "Replicas"), AGE), _print_hpa
    ),
    "deployments.apps": Printer(
        (NAME, *_define_string_columns("Ready", "Up-to-date", "Available"), AGE, *_TEMPLATE), _print_deployment
    ),
    "replicasets.apps": Printer((NAME, *_REPLICAS, AGE, *_TEMPLATE), _print_replica_set),
    "replicationcontrollers": Printer((NAME, *_REPLICAS, AGE, *_TEMPLATE), _print_replica_set),
    "statefulsets.apps": Printer(
        (NAME, *_define_string_columns("Ready"), AGE, *_define_wide_columns("Containers", "Images")),
        _print_stateful_set,
    ),
    "pods": Printer(
        (NAME, *_define_string_columns("Ready", "Status", "Restarts"), AGE, *_define_wide_columns(*READINESS_COLUMNS)),
        _print_pod,
    ),
    "namespaces": Printer((NAME, *_define_string_columns("Status"), AGE), _print_namespace),
    "events": Printer(
        (
            *_define_string_columns("Last Seen", "Type", "Reason", "Object"),
            *_define_wide_columns("Subobject", "Source"),
            *_define_string_columns("Message"),
            *_define_wide_columns("First Seen", "Count"),
            Column("Name", wide=True, format="name"),
        ),
        _print_event,
    ),
    "nodes": Printer(
        (
            NAME,
            *_define_string_columns("Status", "Roles"),
            AGE,
            *_define_string_columns("Version"),
            *_define_wide_columns("Internal-IP", "External-IP", "OS-Image", "Kernel-Version", "Container-Runtime"),
        ),
        _print_node,
    ),
    "services": Printer(
        (
            NAME,
            *_define_string_columns("Type", "Cluster-IP", "External-IP", "Port(s)"),
            AGE,
            *_define_wide_columns("Selector"),
        ),
        _print_service,
    ),
    "secrets": Printer((NAME, *_define_string_columns("Type", "Data"), AGE), _print_secret),
    "configmaps": Printer((NAME, *_define_string_columns("Data"), AGE), _print_config_map),
    "serviceaccounts": Printer((NAME, AGE), _print_name_and_age),
    "leases.coordination.k8s.io": Printer((NAME, *_define_string_columns("Holder"), AGE), _print_lease),
}

SCALE = Printer((NAME, *_define_number_columns("Desired", "Available"), AGE), _print_scale)
"""The printer for the scale subresource."""

CUSTOM = Printer((NAME, Column("Age", "date")), _print_name_and_age)
"""The printer for custom resources."""


if TYPE_CHECKING:
    from controller.lab.apiserver.objects.resources import Object

_METRICS_SHOWN_MAX = 2
_UNKNOWN = "<unknown>"
_FIELD_OF_TYPE = {
    "Object": "object",
    "Pods": "pods",
    "Resource": "resource",
    "ContainerResource": "containerResource",
    "External": "external",
}


def format_targets(specs: list[Object], statuses: list[Object]) -> str:
    """Format `current/target` for the first two metrics, followed by a count of the rest."""
    if not specs:
        return "<none>"
    texts = [_format_metric(spec, statuses[index] if index < len(statuses) else {}) for index, spec in enumerate(specs)]
    included = ", ".join(texts[:_METRICS_SHOWN_MAX])
    return included if len(texts) <= _METRICS_SHOWN_MAX else f"{included} + {len(texts) - _METRICS_SHOWN_MAX} more..."


def _format_metric(spec: Object, status: Object) -> str:
    field = _FIELD_OF_TYPE.get(spec["type"])
    if field is None:
        return "<unknown type>"
    spec_target = get_nested(spec, field, "target") or {}
    current = get_nested(status, field, "current")
    if field in ("resource", "containerResource"):
        return f"{spec[field]['name']}: {_format_resource(spec_target, current)}"
    if field == "pods":
        return f"{_format_value(current, 'averageValue')}/{spec_target.get('averageValue', '0')}"
    if spec_target.get("averageValue") is not None:
        return f"{_format_value(current, 'averageValue')}/{spec_target['averageValue']} (avg)"
    return f"{_format_value(current, 'value')}/{spec_target.get('value', '0')}"


def _format_resource(spec_target: Object, current: Object | None) -> str:
    if spec_target.get("averageValue") is not None:
        return f"{_format_value(current, 'averageValue')}/{spec_target['averageValue']}"
    used = get_nested(current, "averageUtilization")
    target = spec_target.get("averageUtilization")
    return f"{_UNKNOWN if used is None else f'{used}%'}/{'<auto>' if target is None else f'{target}%'}"


def _format_value(current: Object | None, name: str) -> str:
    value = get_nested(current, name)
    return _UNKNOWN if value is None else str(value)
