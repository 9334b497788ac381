"""The tables of `kubectl get`. HPAs, Deployments, pods and events have their own columns; others show name and age."""

from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Any, Final

import msgspec

from controller.api.codec.schemas import SOURCE_KEYS
from lab.apiserver import resources
from lab.apiserver.resources import Object, ServedResource, get_nested
from lab.apiserver.store import StoredObject
from lab.clock import parse_timestamp

_META = "meta.k8s.io/v1"
_NONE = "<none>"
_METRICS_SHOWN_MAX = 2
_UNKNOWN = "<unknown>"

_MINUTE_S = 60
_HOUR_S = 3600
_DAY_S = 86_400
_YEAR_DAYS = 365
_SKEW_S = -1

# (upper bound in seconds, major unit, its suffix, minor unit, its suffix or "" to omit it)
_STEPS = (
    (2 * _MINUTE_S, 1, "s", 1, ""),
    (10 * _MINUTE_S, _MINUTE_S, "m", 1, "s"),
    (3 * _HOUR_S, _MINUTE_S, "m", 1, ""),
    (8 * _HOUR_S, _HOUR_S, "h", _MINUTE_S, "m"),
    (2 * _DAY_S, _HOUR_S, "h", 1, ""),
    (8 * _DAY_S, _DAY_S, "d", _HOUR_S, "h"),
    (2 * _YEAR_DAYS * _DAY_S, _DAY_S, "d", 1, ""),
    (8 * _YEAR_DAYS * _DAY_S, _YEAR_DAYS * _DAY_S, "y", _DAY_S, "d"),
)


class _Printer(msgspec.Struct, frozen=True):
    """The columns of a kind, and a function that returns an object's cells. `wide` columns need `-o wide`."""

    get_cells: Callable[[Object, datetime], list[Any]]
    columns: tuple[str, ...]
    wide: tuple[str, ...] = ()


def is_requested(headers: Mapping[str, str]) -> bool:
    """Return whether a request's Accept header asks for a Table."""
    return "as=Table" in headers.get("Accept", "")


def build_table(
    resource: ServedResource, items: Sequence[StoredObject], query: Mapping[str, str], now: datetime
) -> Object:
    """Build a Table without list metadata. Each row has the object's metadata, or with `includeObject` all of it."""
    printer = _PRINTERS.get(resource, _DEFAULT_PRINTER)
    columns = [
        {
            "name": name,
            "type": "string",
            "format": "name" if name == "Name" else "",
            "priority": int(name in printer.wide),
        }
        for name in (*printer.columns, *printer.wide)
    ]
    rows = []
    for stored in items:
        if query.get("includeObject") == "Object":
            included = stored.as_object(resource)
        else:
            included = {"kind": "PartialObjectMetadata", "apiVersion": _META, "metadata": stored.value["metadata"]}
        rows.append({"cells": printer.get_cells(stored.value, now), "object": included})
    return {"kind": "Table", "apiVersion": _META, "columnDefinitions": columns, "rows": rows}


def human_duration(seconds: float) -> str:
    """Format seconds like upstream's `HumanDuration`: `45s`, `2m5s`, `4h`, `3d7h`."""
    whole = int(seconds)
    if whole < _SKEW_S:
        return "<invalid>"
    if whole < 0:
        return "0s"
    for below, unit, letter, smaller, smaller_letter in _STEPS:
        if whole < below:
            rest = whole % unit // smaller
            return f"{whole // unit}{letter}" + (f"{rest}{smaller_letter}" if smaller_letter and rest else "")
    return f"{whole // (_YEAR_DAYS * _DAY_S)}y"


def _format_age(obj: Object, now: datetime, timestamp: str | None = None) -> str:
    """Format the time since `timestamp`, or since the object was created."""
    since = parse_timestamp(timestamp or obj["metadata"]["creationTimestamp"])
    return human_duration((now - since).total_seconds())


def _print_name_and_age(obj: Object, now: datetime) -> list[Any]:
    return [obj["metadata"]["name"], _format_age(obj, now)]


def _print_deployment(obj: Object, now: datetime) -> list[Any]:
    spec = obj["spec"]
    status = obj["status"]
    return [
        obj["metadata"]["name"],
        f"{status.get('readyReplicas', 0)}/{spec['replicas']}",
        status.get("updatedReplicas", 0),
        status.get("availableReplicas", 0),
        _format_age(obj, now),
        ",".join(container["image"] for container in spec["template"]["spec"]["containers"]),
        resources.convert_label_selector(spec["selector"]).text,
    ]


def _print_pod(obj: Object, now: datetime) -> list[Any]:
    """Return a pod's cells, like upstream's `printPod` for the states that the lab's kubelet produces."""
    spec = obj["spec"]
    status = obj["status"]
    states = status.get("containerStatuses", ())
    reasons = (state.get("reason") for item in states for state in item.get("state", {}).values())
    reason = next(filter(None, reasons), status.get("phase", ""))
    return [
        obj["metadata"]["name"],
        f"{sum(item.get('ready', False) for item in states)}/{len(spec['containers'])}",
        "Terminating" if "deletionTimestamp" in obj["metadata"] else reason,
        sum(item.get("restartCount", 0) for item in states),
        _format_age(obj, now),
        status.get("podIP") or _NONE,
        spec.get("nodeName") or _NONE,
    ]


def _print_event(obj: Object, now: datetime) -> list[Any]:
    involved = obj["involvedObject"]
    return [
        _format_age(obj, now, obj.get("lastTimestamp")),
        obj.get("type", ""),
        obj.get("reason", ""),
        f"{involved.get('kind', '').lower()}/{involved.get('name', '')}",
        obj.get("message", "").strip(),
        obj.get("count") or 1,
        obj["metadata"]["name"],
    ]


def _print_hpa(obj: Object, now: datetime) -> list[Any]:
    spec = obj["spec"]
    status = obj["status"]
    reference = spec["scaleTargetRef"]
    return [
        obj["metadata"]["name"],
        f"{reference['kind']}/{reference['name']}",
        format_targets(spec["metrics"], status["currentMetrics"] or []),
        spec["minReplicas"],
        spec["maxReplicas"],
        status.get("currentReplicas", 0),
        _format_age(obj, now),
    ]


def format_targets(specs: list[Object], statuses: list[Object]) -> str:
    """Format `current/target` for the first two metrics, followed by a count of the rest."""
    texts = [_format_metric(spec, statuses[index] if index < len(statuses) else {}) for index, spec in enumerate(specs)]
    included = ", ".join(texts[:_METRICS_SHOWN_MAX])
    return included if len(texts) <= _METRICS_SHOWN_MAX else f"{included} + {len(texts) - _METRICS_SHOWN_MAX} more..."


def _format_metric(spec: Object, status: Object) -> str:
    field = SOURCE_KEYS[spec["type"]]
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


_DEFAULT_PRINTER: Final = _Printer(_print_name_and_age, ("Name", "Age"))
_PRINTERS: Final = {
    resources.HPA: _Printer(_print_hpa, ("Name", "Reference", "Targets", "MinPods", "MaxPods", "Replicas", "Age")),
    resources.DEPLOYMENT: _Printer(
        _print_deployment, ("Name", "Ready", "Up-to-date", "Available", "Age"), ("Images", "Selector")
    ),
    resources.POD: _Printer(_print_pod, ("Name", "Ready", "Status", "Restarts", "Age"), ("IP", "Node")),
    resources.EVENT: _Printer(_print_event, ("Last Seen", "Type", "Reason", "Object", "Message"), ("Count", "Name")),
}
