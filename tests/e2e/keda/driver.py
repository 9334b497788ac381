"""Run one KEDA scenario in one cluster and record the state after each step."""

from __future__ import annotations

import asyncio
import dataclasses
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from tests.conformance.side_by_side.compare import Observation
from tests.e2e.keda.scenarios import (
    DOWNSCALE_STABILIZATION_S,
    HPA,
    TARGET,
    Schedule,
    TriggerContext,
    manifest,
    prometheus_trigger,
    requests,
)
from tests.support.cluster import autoscalers
from tests.support.cluster.api_client import ApiError
from tests.support.cluster.kubelet import READY_AFTER, on_node
from tests.support.cluster.kwok import Kwok
from tests.support.cluster.kwok_stages import USES_CPU
from tests.support.cluster.namespaces import create_namespace
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload_kinds import DEPLOYMENT

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from tests.e2e.keda.scenarios import Scenario, Step
    from tests.e2e.prometheus.exporter import Exporter
    from tests.support.cluster.control_plane import ControlPlane

TEST_FINALIZER = "e2e.example.com/kept"
"""A finalizer that the test adds to each HPA, because KEDA sets none."""

# Longer than the stabilization window plus KEDA's polling interval.
_QUIET_S = DOWNSCALE_STABILIZATION_S + 2.0
_POLL_S = 0.5
_APPEARS_TIMEOUT_S = 30.0
# 10% of the CPU request, low enough that CPU never asks for more than one pod.
_IDLE = "20m"
# Whether an edit conflicts with a status write depends only on timing.
_IGNORED_EVENT = "FailedUpdateStatus"
# Two KEDA components race to initialize this ScaledObject condition.
_IGNORED_CONDITION = "Fallback"
_SCALED_OBJECTS = "/apis/keda.sh/v1alpha1/namespaces/{}/scaledobjects"


@dataclasses.dataclass
class KedaCluster:
    """A cluster with KEDA. `user` is the username of its HPA controller."""

    plane: ControlPlane
    kwok: Kwok
    exporter: Exporter
    prometheus: str
    user: str
    backlogs: dict[str, int] = dataclasses.field(default_factory=dict)
    """The exported backlog by namespace."""

    def set_backlog(self, namespace: str, count: int) -> None:
        """Set a namespace's backlog metric."""
        self.backlogs[namespace] = count
        self.exporter.lines = [f'backlog{{namespace="{name}"}} {value}' for name, value in self.backlogs.items()]


class ScenarioDriver:
    """A driver for one scenario. `run` creates `namespace`."""

    def __init__(self, cluster: KedaCluster, scenario: Scenario, schedule: Schedule, prefix: str) -> None:
        self.namespace = ""
        self._cluster = cluster
        self._admin = cluster.plane.admin
        self._scenario = scenario
        self._schedule = schedule
        self._prefix = prefix

    async def run(self) -> list[Observation]:
        """Run all steps and return the observation after each."""
        scenario = self._scenario
        self.namespace = await create_namespace(self._admin, f"{self._prefix}-{scenario.name}")
        first, *others = scenario.steps
        self._set(first)
        whole = DEPLOYMENT.manifest(TARGET, scenario.minimum, requests=requests())
        annotations = {READY_AFTER: "1s"} if scenario.shared_load else {READY_AFTER: "1s", USES_CPU: _IDLE}
        target = on_node(whole, annotations, scenario.node)
        await self._admin.create(DEPLOYMENT.path(self.namespace), target)
        await self._admin.create(_SCALED_OBJECTS.format(self.namespace), manifest(scenario, self._context()))
        await self._add_finalizer()
        observed = [await self._wait_until_stable(first)]
        for step in others:
            await self._edit(step)
            self._set(step)
            observed.append(await self._wait_until_stable(step))
        return observed

    def _context(self) -> TriggerContext:
        return TriggerContext(self.namespace, self._cluster.prometheus, self._schedule)

    def _set(self, step: Step) -> None:
        if step.backlog is not None:
            self._cluster.set_backlog(self.namespace, step.backlog)

    async def _edit(self, step: Step) -> None:
        changes = dict(step.edit or {})
        if step.valid_query is not None:
            changes["triggers"] = [prometheus_trigger(self._context(), valid_query=step.valid_query)]
        if changes:
            await self._admin.patch(f"{_SCALED_OBJECTS.format(self.namespace)}/{TARGET}", {"spec": changes})

    async def _add_finalizer(self) -> None:
        """Wait for KEDA to create the HPA and add a finalizer to it."""
        path = autoscalers.path(self.namespace, HPA)

        async def add_finalizer() -> bool:
            await self._admin.patch(path, {"metadata": {"finalizers": [TEST_FINALIZER]}})
            return True

        await wait_until(add_finalizer, f"KEDA to make {path}", timeout_s=_APPEARS_TIMEOUT_S, ignoring=(ApiError,))

    async def _share(self, target: Mapping[str, Any], load_milli: int) -> None:
        """Spread the CPU load over the ready pods."""
        ready = target["status"].get("readyReplicas", 0)
        await self._cluster.kwok.set_cpu_usage(f"{load_milli // max(ready, 1)}m", self._scenario.node)

    async def _wait_until_stable(self, step: Step) -> Observation:
        """Observe the cluster once it is stable in the expected state, or when the step times out."""
        clock = asyncio.get_running_loop().time
        started_s = changed = clock()
        last: Mapping[str, object] = {}
        while True:
            seen = await self._observe(step)
            now = clock()
            if seen != last:
                last = seen
                changed = now
            at_rest = now - changed >= _QUIET_S
            if (at_rest and _has_reached(seen, step)) or now - started_s >= step.timeout_s:
                return Observation(step.name, last)
            await asyncio.sleep(_POLL_S)

    async def _observe(self, step: Step) -> Mapping[str, object]:
        target = await self._admin.get(DEPLOYMENT.path(self.namespace, TARGET))
        if step.load_milli is not None:
            await self._share(target, step.load_milli)
        scaled = await self._admin.get(f"{_SCALED_OBJECTS.format(self.namespace)}/{TARGET}")
        found: dict[str, Any] = {}
        with suppress(ApiError):
            found = await self._admin.get(autoscalers.path(self.namespace, HPA))
        status = found.get("status", {})
        fields: dict[str, object] = {
            "target": target["spec"]["replicas"],
            "ready": target["status"].get("readyReplicas", 0),
            "desired": status.get("desiredReplicas"),
            "current": status.get("currentReplicas", 0),
            "conditions": _conditions(status),
            "ScaledObject conditions": [
                item for item in _conditions(scaled.get("status", {})) if item[0] != _IGNORED_CONDITION
            ],
        }
        if self._scenario.by_cpu:
            fields["measured"] = await self._count_measured_pods() if step.replicas else 0
        else:
            fields["metrics"] = status.get("currentMetrics")
            events = await autoscalers.list_events(self._admin, self.namespace, HPA)
            fields["events"] = sorted({_format_event(event) for event in events if event["reason"] != _IGNORED_EVENT})
        return fields

    async def _count_measured_pods(self) -> int:
        """Count the pods with CPU samples. Missing samples delay the HPA's scale-down, so KEDA could act first."""
        items = (await self._admin.get(f"/apis/metrics.k8s.io/v1beta1/namespaces/{self.namespace}/pods"))["items"]
        return sum(bool(item["containers"]) for item in items)


def find_failed_steps(scenario: Scenario, steps: Sequence[Observation]) -> list[str]:
    """Describe the steps that did not reach their expected state."""
    return [
        f"{scenario.name} / {step.name}: not {step.replicas} replicas, but {dict(seen.fields)}"
        for step, seen in zip(scenario.steps, steps, strict=True)
        if not _has_reached(seen.fields, step)
    ]


def _has_reached(fields: Mapping[str, object], step: Step) -> bool:
    counted = {fields[name] for name in ("target", "ready", "desired", "current", "measured") if name in fields}
    expected = step.scaling or ("ValidMetricFound" if step.replicas else "ScalingDisabled")
    conditions = fields["conditions"]
    assert isinstance(conditions, list)
    return counted == {step.replicas} and any(item[0] == "ScalingActive" and item[2] == expected for item in conditions)


def _conditions(status: Mapping[str, Any]) -> list[list[str]]:
    return [[item["type"], item["status"], item.get("reason", "")] for item in status.get("conditions") or ()]


def _format_event(event: Mapping[str, Any]) -> str:
    """Format an event's type and reason, and the message of SuccessfulRescale."""
    text = f": {event['message']}" if event["reason"] == "SuccessfulRescale" else ""
    return f"{event['type']} {event['reason']}{text}"
