"""The `equivalent` load model: demand in pods.

Every metric of the HPA reports the value at which the HPA recommends that many pods. This works for any metric type,
so it is the default for scenarios that define no loads.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec

from controller.lab.controllers.pod_status import get_container_resource
from controller.lab.load.curves import Curve, Wave
from controller.lab.units import parse_quantity

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from controller.lab.apiserver.objects.resources import Object

_LOW, _HIGH = 0.6, 0.8
_PERIOD = "10m"
_DEFAULTS = {"cpu": 0.1, "memory": 128 * 2**20}
_AVERAGE = 50


class Equivalent(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Demand expressed as the number of pods that would run exactly at the HPA's target."""

    pods: Curve


def build_default_load(spec: Mapping[str, Any]) -> Equivalent:
    """Build a ten-minute wave from below the HPA's `minReplicas` to near its `maxReplicas`."""
    minimum = max(1, spec.get("minReplicas", 1))
    maximum = max(minimum + 1, spec["maxReplicas"])
    return Equivalent(Curve(wave=Wave(_LOW * minimum, minimum + _HIGH * (maximum - minimum), _PERIOD)))


def usage(spec: Mapping[str, Any], pod: Object, load: float, ready: int) -> dict[str, dict[str, float]]:
    """Return a pod's usage by container and resource, in cores or bytes, when `ready` pods share `load`."""
    share = load / max(1, ready)
    used = {container["name"]: {"cpu": 0.005, "memory": 32 * 2.0**20} for container in pod["spec"]["containers"]}
    for metric in spec.get("metrics") or ():
        source = metric.get("resource") or metric.get("containerResource")
        if source is None or source["name"] not in _DEFAULTS:
            continue
        name = source["name"]
        containers = [
            item for item in pod["spec"]["containers"] if source.get("container", item["name"]) == item["name"]
        ]
        for container in containers:
            used[container["name"]][name] = share * _compute_usage_at_target(source, container, len(containers))
    return used


def _compute_usage_at_target(source: Object, container: Object, containers: int) -> float:
    """Return a container's usage when its pod is exactly at the target."""
    target, name = source["target"], source["name"]
    if target.get("averageValue") is not None:
        return parse_quantity(target["averageValue"]) / containers
    requested = get_container_resource(container, "requests", name) or _DEFAULTS[name]
    return requested * float(target.get("averageUtilization", _AVERAGE)) / 100


def compute_pod_value(metric: Object, load: float, ready: int) -> float:
    """Return the value of a Pods metric for each ready pod."""
    return load / max(1, ready) * parse_quantity(metric["target"]["averageValue"])


def compute_total_value(metric: Object, load: float, ready: int) -> float:
    """Return the value of an Object or External metric."""
    target = metric["target"]
    if target.get("averageValue") is not None:
        return load * parse_quantity(target["averageValue"])
    return load / max(1, ready) * parse_quantity(target["value"])


def build_matching_labels(selector: Object | None) -> dict[str, str]:
    """Return labels that satisfy a metric selector."""
    labels = dict((selector or {}).get("matchLabels") or {})
    for requirement in (selector or {}).get("matchExpressions") or ():
        values: Sequence[str] = requirement.get("values") or ()
        if requirement["operator"] in ("In", "Exists"):
            labels.setdefault(requirement["key"], values[0] if values else "any")
    return labels
