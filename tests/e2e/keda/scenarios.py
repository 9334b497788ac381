"""ScaledObjects, changes to their triggers and the expected replica counts."""

from __future__ import annotations

import dataclasses
import datetime as dt
import enum
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Mapping

TARGET = "web"
HPA = f"keda-hpa-{TARGET}"
"""The name that KEDA gives the HPA of a ScaledObject ``web``."""

DOWNSCALE_STABILIZATION_S = 5
# Long enough for the HPA to reach one replica before KEDA scales to zero.
_COOLDOWN_S = 15
_BACKLOG_PER_POD = 10
_CPU_REQUEST_MILLI = 200
_CRON_REPLICAS = 3
_LEAD = dt.timedelta(minutes=2)

LABELS = {"app.kubernetes.io/component": "worker", "shop.example.com/team": "checkout"}
ANNOTATIONS = {
    "shop.example.com/notes": 'two lines,\n\twith "quotes", umläuten and an empty neighbour',
    "shop.example.com/empty": "",
    "kubectl.kubernetes.io/last-applied-configuration": '{"apiVersion":"keda.sh/v1alpha1","kind":"ScaledObject"}\n',
}
"""KEDA copies a ScaledObject's labels and annotations to its HPA."""


class Writer(enum.StrEnum):
    """The component that updated a scale."""

    KEDA = "KEDA"
    HPA = "HPA"


class Trigger(enum.Enum):
    """A ScaledObject trigger type."""

    PROMETHEUS = enum.auto()
    CRON = enum.auto()
    CPU = enum.auto()


@dataclasses.dataclass(frozen=True)
class Schedule:
    """The start and end expressions of a cron trigger."""

    start: str
    end: str

    @classmethod
    def soon(cls) -> Schedule:
        """Build a one-minute window that starts in one to two minutes."""
        now = dt.datetime.now(dt.UTC)  # noqa: TID251  # KEDA's cron trigger goes by the wall clock
        start = (now + _LEAD).replace(second=0, microsecond=0)
        return cls(*(f"{at.minute} {at.hour} * * *" for at in (start, start + dt.timedelta(minutes=1))))


@dataclasses.dataclass(frozen=True)
class TriggerContext:
    """The run-specific values that triggers refer to."""

    namespace: str
    prometheus: str
    schedule: Schedule


@dataclasses.dataclass(frozen=True)
class Step:
    """A change and the expected replica count afterwards."""

    name: str
    replicas: int
    backlog: int | None = None
    """The new Prometheus backlog. The target is 10 per pod."""
    load_milli: int | None = None
    """The new total CPU load. The target is 100m per pod."""
    edit: Mapping[str, Any] | None = None
    """A merge patch of the ScaledObject's spec."""
    valid_query: bool | None = None
    """If set, switches the trigger to a valid or an invalid PromQL query."""
    scaling: str = ""
    """The expected ScalingActive reason. Defaults to ValidMetricFound, or ScalingDisabled at zero replicas."""
    timeout_s: float = 60.0


@dataclasses.dataclass(frozen=True)
class Scenario:
    """A ScaledObject and the steps applied to it."""

    name: str
    minimum: int
    triggers: tuple[Trigger, ...]
    steps: tuple[Step, ...]
    writes: tuple[tuple[Writer, int], ...]
    """The expected scale updates in order. With `shared_load`, only the turning points."""
    maximum: int = 6
    advanced: Mapping[str, Any] = dataclasses.field(default_factory=dict)

    @property
    def by_cpu(self) -> bool:
        """Whether there is a CPU trigger, whose values and events depend on scrape timing."""
        return Trigger.CPU in self.triggers

    @property
    def shared_load(self) -> bool:
        """Whether pods share a CPU load, which makes intermediate replica counts depend on scrape timing."""
        return any(step.load_milli is not None for step in self.steps)

    @property
    def node(self) -> str:
        """The pods' node. CPU load is set per node, so a shared load gets its own node."""
        return "node-1" if self.shared_load else "node-0"


def manifest(scenario: Scenario, context: TriggerContext) -> dict[str, Any]:
    """Build the scenario's ScaledObject."""
    spec: dict[str, Any] = {
        "scaleTargetRef": {"name": TARGET},
        "pollingInterval": 1,
        "cooldownPeriod": _COOLDOWN_S,
        "minReplicaCount": scenario.minimum,
        "maxReplicaCount": scenario.maximum,
        "triggers": [_trigger(trigger, context) for trigger in scenario.triggers],
    }
    if scenario.advanced:
        spec["advanced"] = dict(scenario.advanced)
    metadata = {"name": TARGET, "labels": LABELS, "annotations": ANNOTATIONS}
    return {"apiVersion": "keda.sh/v1alpha1", "kind": "ScaledObject", "metadata": metadata, "spec": spec}


def requests() -> dict[str, str]:
    """Return each pod's resource requests."""
    return {"cpu": f"{_CPU_REQUEST_MILLI}m"}


def prometheus_trigger(context: TriggerContext, *, valid_query: bool = True) -> dict[str, Any]:
    """Build a trigger with the backlog query or with invalid PromQL."""
    query = f'sum(backlog{{namespace="{context.namespace}"}})' if valid_query else "sum("
    metadata = {"serverAddress": context.prometheus, "query": query, "threshold": str(_BACKLOG_PER_POD)}
    return {"type": "prometheus", "metadata": metadata}


def _trigger(trigger: Trigger, context: TriggerContext) -> dict[str, Any]:
    match trigger:
        case Trigger.PROMETHEUS:
            return prometheus_trigger(context)
        case Trigger.CRON:
            at = context.schedule
            times = {"timezone": "UTC", "start": at.start, "end": at.end, "desiredReplicas": str(_CRON_REPLICAS)}
            return {"type": "cron", "metadata": times}
        case Trigger.CPU:
            return {"type": "cpu", "metricType": "Utilization", "metadata": {"value": "50"}}


_CRON_TIMEOUT_S = 150.0
_CPU_TIMEOUT_S = 120.0
_FAST_DOWN = {"scaleDown": {"stabilizationWindowSeconds": 3}}

SCENARIOS: tuple[Scenario, ...] = (
    Scenario(
        "prometheus-from-zero",
        0,
        (Trigger.PROMETHEUS,),
        (
            Step("empty queue", 0, backlog=0),
            Step("backlog grows", 4, backlog=35),
            Step("backlog halves", 2, backlog=18),
            Step("backlog drained", 0, backlog=0),
            Step("backlog grows again", 3, backlog=25),
        ),
        (
            (Writer.KEDA, 1),
            (Writer.HPA, 4),
            (Writer.HPA, 2),
            (Writer.HPA, 1),
            (Writer.KEDA, 0),
            (Writer.KEDA, 1),
            (Writer.HPA, 3),
        ),
    ),
    Scenario(
        "prometheus-from-one",
        1,
        (Trigger.PROMETHEUS,),
        (
            Step("empty queue", 1, backlog=0),
            Step("backlog grows", 4, backlog=35),
            Step("query fails", 4, valid_query=False, scaling="FailedGetExternalMetric"),
            Step("query recovers", 5, backlog=48, valid_query=True),
            Step("at most three are allowed", 3, edit={"maxReplicaCount": 3}),
            Step("backlog drained", 1, backlog=0),
        ),
        ((Writer.HPA, 4), (Writer.HPA, 5), (Writer.HPA, 3), (Writer.HPA, 1)),
        advanced={"horizontalPodAutoscalerConfig": {"behavior": _FAST_DOWN}},
    ),
    Scenario(
        "cron-from-zero",
        0,
        (Trigger.CRON,),
        (
            Step("before the window", 0),
            Step("during the window", _CRON_REPLICAS, timeout_s=_CRON_TIMEOUT_S),
            Step("after the window", 0, timeout_s=_CRON_TIMEOUT_S),
        ),
        ((Writer.KEDA, 1), (Writer.HPA, _CRON_REPLICAS), (Writer.HPA, 1), (Writer.KEDA, 0)),
    ),
    Scenario(
        "cron-from-one",
        1,
        (Trigger.CRON,),
        (
            Step("before the window", 1),
            Step("during the window", _CRON_REPLICAS, timeout_s=_CRON_TIMEOUT_S),
            Step("after the window", 1, timeout_s=_CRON_TIMEOUT_S),
        ),
        ((Writer.HPA, _CRON_REPLICAS), (Writer.HPA, 1)),
    ),
    Scenario(
        "cpu-from-one",
        1,
        (Trigger.CPU,),
        (
            Step("idle", 1, load_milli=50, timeout_s=_CPU_TIMEOUT_S),
            Step("busy", 4, load_milli=400, timeout_s=_CPU_TIMEOUT_S),
            Step("idle again", 1, load_milli=50, timeout_s=_CPU_TIMEOUT_S),
        ),
        ((Writer.HPA, 4), (Writer.HPA, 1)),
        maximum=4,
    ),
    Scenario(
        "cpu-and-prometheus-from-zero",
        0,
        (Trigger.CPU, Trigger.PROMETHEUS),
        (
            Step("empty queue", 0, backlog=0),
            Step("backlog grows", 3, backlog=25, timeout_s=_CPU_TIMEOUT_S),
            Step("backlog drained", 0, backlog=0, timeout_s=_CPU_TIMEOUT_S),
        ),
        ((Writer.KEDA, 1), (Writer.HPA, 3), (Writer.HPA, 1), (Writer.KEDA, 0)),
    ),
)
