"""Snapshots of the lab's HPAs and statistics of a run, for display."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

import msgspec

from controller.lab.apiserver.objects.errors import ApiError
from controller.lab.apiserver.serving.printers import format_targets
from controller.lab.controllers.pod_status import is_ready
from controller.lab.scenario.model import Target

if TYPE_CHECKING:
    from collections.abc import Mapping

    from controller.lab.apiserver.objects.resources import Object
    from controller.lab.cluster import Cluster
    from controller.lab.load.models import LoadStats
    from controller.lab.load.traffic import Traffic

HPAS = "horizontalpodautoscalers.autoscaling"


class Condition(msgspec.Struct, frozen=True):
    """A condition of an HPA."""

    status: str
    reason: str
    message: str


class HpaView(msgspec.Struct, frozen=True):
    """The state of an HPA and its target.

    Attributes:
        load: The formatted load, or empty if the target has none.
        replicas: The target's `spec.replicas`.
        ready: The number of ready pods.
        desired: The HPA's `status.desiredReplicas`.
        targets: The TARGETS column of `kubectl get hpa`.
    """

    namespace: str
    name: str
    target: str
    load: str
    replicas: int
    ready: int
    desired: int
    replicas_min: int
    replicas_max: int
    targets: str
    conditions: Mapping[str, Condition]
    last_scale: str

    @property
    def key(self) -> str:
        """The HPA's `namespace/name`."""
        return f"{self.namespace}/{self.name}"


class ReplicaStats(msgspec.Struct):
    """Replica statistics of one HPA's target. Durations are in seconds of lab time."""

    observed_s: float = 0.0
    replica_s: float = 0.0
    at_max_s: float = 0.0
    minimum: int = 0
    maximum: int = 0
    ups: int = 0
    downs: int = 0
    last: int | None = None
    unserved_share: float = 0.0

    def observe(self, view: HpaView, step_s: float) -> None:
        """Add an observation that covers `step_s` seconds."""
        replicas = view.replicas
        if self.last is None:
            self.minimum = self.maximum = replicas
        else:
            self.ups += replicas > self.last
            self.downs += replicas < self.last
        self.last = replicas
        self.minimum, self.maximum = min(self.minimum, replicas), max(self.maximum, replicas)
        self.observed_s += step_s
        self.replica_s += replicas * step_s
        self.at_max_s += step_s * (replicas >= view.replicas_max)

    @property
    def average(self) -> float:
        """The time-weighted average replica count."""
        return self.replica_s / self.observed_s if self.observed_s else float(self.last or 0)


class Summary(msgspec.Struct, frozen=True):
    """The duration of a run in lab time, statistics by HPA, and Event counts by reason."""

    duration_s: float
    stats: Mapping[str, ReplicaStats]
    events: Counter[str]


def take_snapshot(
    cluster: Cluster, traffic: Traffic, loads: Mapping[tuple[str, str, str], tuple[str, LoadStats]]
) -> list[HpaView]:
    """Return a snapshot of every HPA. `loads` is keyed by the target's namespace, kind and name."""
    pods = cluster.view("pods")
    views = []
    for hpa in cluster.view(HPAS):
        metadata, spec, status = hpa["metadata"], hpa["spec"], hpa.get("status") or {}
        reference = spec["scaleTargetRef"]
        target = Target(reference["kind"], reference["name"], reference.get("apiVersion", ""))
        try:
            selected = traffic.select_pods(metadata["namespace"], target, pods)
            resource = traffic.find_resource(target)
            scale = cluster.scale(resource, target.name, metadata["namespace"]) if resource else {"spec": {}}
        except (ApiError, KeyError, ValueError):
            selected, scale = [], {"spec": {}}
        load = loads.get((metadata["namespace"], target.kind, target.name))
        views.append(
            HpaView(
                namespace=metadata["namespace"],
                name=metadata["name"],
                target=f"{target.kind}/{target.name}",
                load=_format_load(*load) if load else "",
                replicas=scale["spec"].get("replicas", 0),
                ready=sum(map(is_ready, selected)),
                desired=status.get("desiredReplicas", 0),
                replicas_min=spec.get("minReplicas", 1),
                replicas_max=spec["maxReplicas"],
                targets=format_targets(spec.get("metrics") or [], status.get("currentMetrics") or []),
                conditions=_read_conditions(status),
                last_scale=status.get("lastScaleTime") or "",
            )
        )
    return views


def _format_load(kind: str, stats: LoadStats) -> str:
    match kind:
        case "queue":
            return f"{stats.backlog:.0f} queued"
        case "service":
            return f"{stats.rate:.0f} req/s"
        case _:
            return f"{stats.rate:.1f} pods"


def _read_conditions(status: Object) -> dict[str, Condition]:
    return {
        item["type"]: Condition(item["status"], item.get("reason", ""), item.get("message", ""))
        for item in status.get("conditions") or ()
    }
