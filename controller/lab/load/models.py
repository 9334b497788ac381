"""The `service` and `queue` load models."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

import msgspec

from controller.lab.controllers.pod_status import get_container_resource
from controller.lab.load.curves import Curve
from controller.lab.units import parse_quantity

if TYPE_CHECKING:
    from collections.abc import Sequence

    from controller.lab.apiserver.objects.resources import Object

IDLE_CPU = 0.005
IDLE_MEMORY_BYTES = 32 * 2**20


class ObjectReference(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="camel"):
    """The object that a metric describes, in the Load's namespace."""

    kind: str
    name: str
    api_version: str = ""


class ObjectSeries(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A custom metric of one object."""

    metric: str
    object: ObjectReference


class ExternalSeries(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An external metric with its labels."""

    name: str
    labels: dict[str, str] = {}


class Service(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="camel"):
    """Requests distributed evenly over the target's ready pods.

    Each request costs `cpu_per_request` core-seconds on top of `idle_cpu`. Requests beyond a pod's CPU limit are not
    served. Running pods that are not ready use `start_up_cpu` on top of `idle_cpu`.
    """

    requests_per_second: Curve
    cpu_per_request: str = "10m"
    idle_cpu: str = "10m"
    start_up_cpu: str = "0"
    memory: str = "128Mi"
    memory_per_request: str = "0"
    pods_metric: str = ""
    object_metric: ObjectSeries | None = None

    def __post_init__(self) -> None:
        for text in (self.cpu_per_request, self.idle_cpu, self.start_up_cpu, self.memory, self.memory_per_request):
            _parse_cost(text)


class Queue(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="camel"):
    """A queue from which each ready pod consumes up to `per_pod` items per second.

    The backlog is published as `external_metric`. Each item costs `cpu_per_item` core-seconds.
    """

    arrivals_per_second: Curve
    per_pod: float
    external_metric: ExternalSeries
    cpu_per_item: str = "50m"

    def __post_init__(self) -> None:
        _parse_cost(self.cpu_per_item)
        if not 0 <= self.per_pod < math.inf:
            raise ValueError("perPod must not be negative")


class PodCounters(msgspec.Struct):
    """A pod's cumulative CPU time and request count, and its current memory usage."""

    cpu_s: float = 0.0
    requests: float = 0.0
    memory_bytes: float = IDLE_MEMORY_BYTES


class LoadStats(msgspec.Struct):
    """A load's current rate and backlog, and its cumulative offered and unserved requests."""

    rate: float = 0.0
    offered: float = 0.0
    unserved: float = 0.0
    backlog: float = 0.0


def serve(
    service: Service, rate: float, step_s: float, running: Sequence[tuple[Object, bool, PodCounters]], stats: LoadStats
) -> None:
    """Simulate a service for `step_s` seconds. `running` holds (pod, is ready, counters) for each running pod."""
    ready = [(pod, counters) for pod, is_ready, counters in running if is_ready]
    share = rate / len(ready) if ready else 0.0
    cost, idle = parse_quantity(service.cpu_per_request), parse_quantity(service.idle_cpu)
    served = 0.0
    for pod, counters in ready:
        limit = get_cpu_limit(pod)
        capacity = share if limit is None or not cost else max(0.0, limit - idle) / cost
        done = min(share, capacity)
        served += done
        counters.cpu_s += (idle + done * cost) * step_s
        counters.requests += done * step_s
        growth = parse_quantity(service.memory_per_request) * done
        counters.memory_bytes = parse_quantity(service.memory) + growth
    starting = idle + parse_quantity(service.start_up_cpu)
    for _, is_ready, counters in running:
        if not is_ready:
            counters.cpu_s += starting * step_s
    stats.rate = rate
    stats.offered += rate * step_s
    stats.unserved += (rate - served) * step_s


def drain(
    queue: Queue, rate: float, step_s: float, running: Sequence[tuple[Object, bool, PodCounters]], stats: LoadStats
) -> None:
    """Simulate a queue for `step_s` seconds. The arguments are the same as for `serve`."""
    stats.rate = rate
    stats.offered += rate * step_s
    stats.backlog += rate * step_s
    workers = [counters for _, is_ready, counters in running if is_ready]
    done = min(stats.backlog, queue.per_pod * len(workers) * step_s)
    stats.backlog -= done
    for _, _, counters in running:
        counters.cpu_s += IDLE_CPU * step_s
    for counters in workers:
        counters.cpu_s += parse_quantity(queue.cpu_per_item) * done / len(workers)
        counters.requests += done / len(workers)


def _parse_cost(text: str) -> None:
    if parse_quantity(text) < 0:
        raise ValueError(f"quantity {text!r} must not be negative")


def get_cpu_limit(pod: Object) -> float | None:
    """Return the CPU limit of a pod's first container in cores, or None if unset."""
    return get_container_resource(pod["spec"]["containers"][0], "limits", "cpu")
