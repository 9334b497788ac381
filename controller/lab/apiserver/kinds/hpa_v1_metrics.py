"""Conversion of metric specs and statuses for the autoscaling/v1 round-trip annotations."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable

    from controller.lab.apiserver.objects.resources import Object

_SOURCES = ("object", "pods", "resource", "containerResource", "external")


def metric_from_hub(metric: Object) -> Object:
    """Convert a v2 metric spec to v1. Unset values that v1 requires become zero."""
    return _from_hub(metric, _source_from_hub)


def _source_from_hub(name: str, source: Object) -> Object:
    target, metric = source["target"], source.get("metric", {})
    value, average = target.get("value"), target.get("averageValue")
    match name:
        case "object":
            return {
                "target": source["describedObject"],
                "metricName": metric["name"],
                "targetValue": value or "0",
                **_without_none(selector=metric.get("selector"), averageValue=average),
            }
        case "pods":
            return {
                "metricName": metric["name"],
                "targetAverageValue": average or "0",
                **_without_none(selector=metric.get("selector")),
            }
        case "external":
            return _without_none(
                metricName=metric["name"],
                metricSelector=metric.get("selector"),
                targetValue=value,
                targetAverageValue=average,
            )
        case _:
            return _without_none(
                name=source["name"],
                targetAverageUtilization=target.get("averageUtilization"),
                targetAverageValue=average,
                container=source.get("container"),
            )


def current_to_hub(metric: Object) -> Object:
    """Convert a v1 metric status to v2."""
    converted: Object = {"type": metric.get("type", "")}
    for name in _SOURCES:
        source = metric.get(name)
        if not isinstance(source, dict):
            continue
        average = source.get("averageValue", source.get("currentAverageValue"))
        current = _without_none(
            value=source.get("currentValue"),
            averageValue=average,
            averageUtilization=source.get("currentAverageUtilization"),
        )
        if name in ("resource", "containerResource"):
            content = _without_none(name=source.get("name", ""), current=current, container=source.get("container"))
        else:
            selector = "metricSelector" if name == "external" else "selector"
            content = {"metric": _identifier(source, selector), "current": current}
            if name == "object":
                content["describedObject"] = source.get("target") or {"kind": "", "name": ""}
        converted[name] = content
    return converted


def current_from_hub(metric: Object) -> Object:
    """Convert a v2 metric status to v1."""
    return _from_hub(metric, _current_source_from_hub)


def _current_source_from_hub(name: str, source: Object) -> Object:
    current, metric = source["current"], source.get("metric", {})
    value, average = current.get("value"), current.get("averageValue")
    match name:
        case "object":
            return {
                "target": source["describedObject"],
                "metricName": metric["name"],
                "currentValue": value or "0",
                **_without_none(selector=metric.get("selector"), averageValue=average),
            }
        case "pods":
            return {
                "metricName": metric["name"],
                "currentAverageValue": average or "0",
                **_without_none(selector=metric.get("selector")),
            }
        case "external":
            return {
                "metricName": metric["name"],
                **_without_none(metricSelector=metric.get("selector")),
                "currentValue": value or "0",
                **_without_none(currentAverageValue=average),
            }
        case _:
            return {
                "name": source["name"],
                **_without_none(currentAverageUtilization=current.get("averageUtilization")),
                "currentAverageValue": average or "0",
                **_without_none(container=source.get("container")),
            }


def _from_hub(metric: Object, source_from_hub: Callable[[str, Object], Object]) -> Object:
    sources = {name: metric[name] for name in _SOURCES if metric.get(name) is not None}
    return {"type": metric["type"], **{name: source_from_hub(name, source) for name, source in sources.items()}}


def _identifier(source: Object, selector: str = "selector") -> Object:
    return _without_none(name=source.get("metricName", ""), selector=source.get(selector))


def _without_none(**fields: Any) -> Object:
    return {name: value for name, value in fields.items() if value is not None}
