"""Run one scenario and record the cluster state after each step."""

from __future__ import annotations

import asyncio
import datetime as dt
from contextlib import suppress
from typing import TYPE_CHECKING, Any, TypeAlias

from tests.conformance.side_by_side import scenario as play
from tests.conformance.side_by_side.compare import Observed
from tests.support.cluster import autoscalers
from tests.support.cluster.api_client import ApiClient, ApiError
from tests.support.cluster.kwok import on_node, roll_out
from tests.support.cluster.kwok_workload import KwokWorkload, one_by_one
from tests.support.cluster.metrics_values import DescribedObject, PodUsage, Series, pod_object
from tests.support.cluster.pods import running_status
from tests.support.cluster.workload import WorkloadSimulator

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from tests.support.cluster.metrics_server import MetricsServer

_Value: TypeAlias = (
    play.Usage | play.PodValue | play.ObjectValue | play.ExternalValue | play.Glimpse | play.Break | play.Repair
)

PERIOD_S = 1.0
"""The sync period of the controllers under comparison."""

# One process polls all scenarios, so faster polling would dominate the load.
_POLL_S = 0.5
_QUIET_PERIODS = 2
_UNTOLD_PERIODS = 3
# A step that does not settle within this many extra periods is recorded as it is.
_RESTLESS_PERIODS = 30
_OLD = dt.timedelta(minutes=10)
# Whether an edit conflicts with a status write depends only on timing.
_BY_CHANCE = "FailedUpdateStatus"


class Stage:
    """A driver for one scenario in one namespace."""

    def __init__(self, admin: ApiClient, server: MetricsServer, namespace: str, scenario: play.Scenario) -> None:
        self._admin = admin
        self._server = server
        self._namespace = namespace
        self._scenario = scenario
        self._target = scenario.kind.path(namespace, play.TARGET)
        self._autoscaler = autoscalers.path(namespace, play.TARGET)
        self._pods_path = f"/api/v1/namespaces/{namespace}/pods"
        self._pods: list[str] = []
        self._labels = {"app": play.TARGET}
        self._usages: dict[tuple[str, str], play.Usage] = {}
        self._pod_values: dict[str, play.PodValue] = {}
        self._states: Sequence[str] = ("ready",)
        self._known: set[str] = set()
        self._player: WorkloadSimulator | KwokWorkload = (
            WorkloadSimulator(
                admin, scenario.kind, namespace, play.TARGET, pod_status=self._status_of_pod, on_pods=self._seen
            )
            if scenario.annotations is None
            else KwokWorkload(admin, namespace, play.TARGET, self._seen)
        )

    async def run(self) -> list[Observed]:
        """Run all steps and return the observation after each."""
        scenario = self._scenario
        observed = []
        player = self._player
        first, *others = scenario.steps
        await self._act(first.actions)
        await self._create_target(scenario.replicas)
        async with player:
            if scenario.replicas:
                await player.wait_for_replicas(scenario.replicas, timeout_s=60.0)
            await self._create_autoscaler()
            observed.append(await self._hold(first))
            for step in others:
                await self._act(step.actions)
                observed.append(await self._hold(step))
        return observed

    async def _act(self, actions: Sequence[play.Action]) -> None:
        """Apply all metric changes atomically, then send the API requests."""
        for action in actions:
            self._set(action)
        self._publish()
        for action in actions:
            await self._request(action)

    def _set(self, action: play.Action) -> None:
        namespace, server = self._namespace, self._server
        match action:
            case play.Usage():
                self._usages[action.container, action.resource] = action
            case play.PodValue():
                self._pod_values[action.metric] = action
            case play.ObjectValue(metric, value):
                described = DescribedObject(namespace, "services", "front", "Service", "v1")
                server.values.set_custom(described, metric, Series(value))
            case play.ExternalValue(metric, values):
                series = [Series(value, {"part": str(index)}) for index, value in enumerate(values)]
                server.values.set_external(namespace, metric, *series)
            case play.Glimpse(metric, value, then):
                server.values.set_external(namespace, metric, Series(value))
                server.after_next_response(
                    namespace, lambda: server.values.set_external(namespace, metric, Series(then))
                )
            case play.Break(api, fault):
                server.fail(api, fault, namespace)
            case play.Repair(api):
                server.recover(api, namespace)
            case play.PodStates(states):
                self._states = states
            case _:
                pass

    async def _request(self, action: play.Action) -> None:
        admin = self._admin
        match action:
            case play.EditAutoscaler(spec):
                await admin.patch(self._autoscaler, {"spec": dict(spec)})
            case play.SetReplicas(replicas):
                await admin.patch(self._target, {"spec": {"replicas": replicas}})
            case play.DeleteTarget():
                await admin.delete(self._target, {"propagationPolicy": "Background"})
                await admin.delete(self._pods_path, {"gracePeriodSeconds": "0"})
            case play.CreateTarget(replicas):
                await self._create_target(replicas)
            case play.DeleteAutoscaler():
                await admin.delete(self._autoscaler)
            case play.CreateAutoscaler():
                await self._create_autoscaler()
            case play.AddRival():
                await self._create_autoscaler("duplicate")
            case play.RemoveRival():
                await admin.delete(autoscalers.path(self._namespace, "duplicate"))
            case play.PodStates():
                await self._restate()
            case play.Surge(pods):
                await self._surge(pods)
            case play.RollOut(annotations):
                await roll_out(admin, self._target, annotations)
            case _:
                self._check_is_value(action)

    @staticmethod
    def _check_is_value(action: _Value) -> None:
        """Let mypy verify that every action is handled."""

    async def _create_target(self, replicas: int) -> None:
        scenario = self._scenario
        target = scenario.kind.manifest(
            play.TARGET, replicas, requests=scenario.requests, containers=scenario.containers
        )
        if scenario.annotations is not None:
            target = on_node(one_by_one(target), scenario.annotations)
        await self._admin.create(scenario.kind.path(self._namespace), target)

    async def _create_autoscaler(self, name: str = play.TARGET) -> None:
        scenario = self._scenario
        manifest = autoscalers.manifest(
            name,
            autoscalers.reference(scenario.kind, play.TARGET),
            scenario.metrics,
            minimum=scenario.minimum,
            maximum=scenario.maximum,
            behavior=scenario.behavior,
        )
        await self._admin.create(autoscalers.path(self._namespace), manifest)

    async def _surge(self, pods: int) -> None:
        """Replace the extra ready pods, which match the selector but have no owner."""
        present = await self._admin.get(self._pods_path, {"labelSelector": "revision=old"})
        for pod in present["items"]:
            await self._admin.delete(f"{self._pods_path}/{pod['metadata']['name']}", {"gracePeriodSeconds": "0"})
        for index in range(pods):
            container = {"name": "app", "image": "unused", "resources": {"requests": dict(self._scenario.requests)}}
            metadata = {"name": f"old-{index}", "labels": {**self._labels, "revision": "old"}}
            spec = {"containers": [container], "nodeName": "fake-node"}
            pod = await self._admin.create(self._pods_path, {"metadata": metadata, "spec": spec})
            status = running_status(pod, since=_moment() - _OLD)
            await self._admin.patch(f"{self._pods_path}/old-{index}/status", {"status": status})

    def _state(self, name: str) -> str:
        """Return a pod's state by StatefulSet ordinal. Pods of other kinds get the first state."""
        number = name.removeprefix(f"{play.TARGET}-")
        index = int(number) if number.isdecimal() else 0
        return self._states[min(index, len(self._states) - 1)]

    def _status_of_pod(self, pod: Mapping[str, Any]) -> Mapping[str, Any] | None:
        """Build a pod status that is backdated beyond the CPU initialization period."""
        state = self._state(pod["metadata"]["name"])
        if state == "pending":
            return None
        return running_status(pod, ready=state == "ready", since=_moment() - _OLD)

    async def _restate(self) -> None:
        for pod in (await self._admin.get(self._pods_path))["items"]:
            status = self._status_of_pod(pod) or {"phase": "Pending", "conditions": []}
            with suppress(ApiError):  # the pod may have been deleted
                await self._admin.patch(f"{self._pods_path}/{pod['metadata']['name']}/status", {"status": status})

    def _seen(self, pods: Sequence[Mapping[str, Any]]) -> None:
        self._pods = sorted(str(pod["metadata"]["name"]) for pod in pods)
        self._publish()

    def _publish(self) -> None:
        """Publish samples for the current pods and remove the samples of deleted pods."""
        values, namespace = self._server.values, self._namespace
        containers: dict[str, dict[str, dict[str, str]]] = {}
        for (container, resource), usage in self._usages.items():
            names = [*self._pods, *(f"absent-{index}" for index in range(usage.superfluous))]
            for index, name in enumerate(names):
                milli = _at(usage.milli, index if index < len(self._pods) else 0)
                if milli is not None:
                    containers.setdefault(name, {}).setdefault(container, {})[resource] = f"{milli}m"
        for gone in self._known - containers.keys():
            values.remove_pod(namespace, gone)
        for name, used in containers.items():
            values.set_pod(namespace, name, PodUsage(used, self._labels, window=self._scenario.sample_window))
        self._known = set(containers)
        for metric, value in self._pod_values.items():
            values.forget_custom(namespace, "pods", metric)
            for index, name in enumerate(self._pods):
                milli = _at(value.milli, index)
                if milli is not None:
                    values.set_custom(pod_object(namespace, name, self._labels), metric, Series(f"{milli}m"))

    async def _hold(self, step: play.Step) -> Observed:
        """Wait for the step's periods and until the state stops changing.

        Periods are also counted in metrics requests, because a CPU-starved controller syncs less often.
        """
        clock = asyncio.get_running_loop().time
        began = changed = clock()
        reads_before = reads_changed = self._server.request_counts[self._namespace]
        reads_per_sync = len(self._scenario.metrics)
        last: Mapping[str, object] = {}
        while True:
            seen = await self._look()
            now, reads = clock(), self._server.request_counts[self._namespace]
            if seen != last:
                last, changed, reads_changed = seen, now, reads
            held = now - began >= (step.hold_periods + 0.5) * PERIOD_S
            if reads > reads_before:
                held = held and reads - reads_before >= step.hold_periods * reads_per_sync
                quiet = now - changed >= _QUIET_PERIODS * PERIOD_S
                quiet = quiet and reads - reads_changed >= _QUIET_PERIODS * reads_per_sync
            else:
                # Without metrics requests to count, require that every HPA has been synced at least once.
                held = held and all(seen[name] for name in seen if name.endswith("conditions"))
                quiet = now - changed >= _UNTOLD_PERIODS * PERIOD_S
            if (held and quiet) or now - began >= (step.hold_periods + _RESTLESS_PERIODS) * PERIOD_S:
                return Observed(step.name, last)
            await asyncio.sleep(_POLL_S)

    async def _look(self) -> Mapping[str, object]:
        fields: dict[str, object] = {"target": await self._replicas()}
        if isinstance(self._player, KwokWorkload):
            fields |= await self._player.count_pods()
        listed = (await self._admin.get(autoscalers.path(self._namespace)))["items"]
        for item in listed:
            name = item["metadata"]["name"]
            prefix = "" if name == play.TARGET else f"{name} "
            status = item.get("status", {})
            fields[f"{prefix}desired"] = status.get("desiredReplicas")
            fields[f"{prefix}current"] = status.get("currentReplicas")
            fields[f"{prefix}observedGeneration"] = status.get("observedGeneration")
            fields[f"{prefix}conditions"] = [
                [one["type"], one["status"], one["reason"]] for one in status.get("conditions", ())
            ]
            fields[f"{prefix}metrics"] = _measured(status)
        for name in (play.TARGET, *(["duplicate"] if self._scenario.has_rival else [])):
            events = await autoscalers.events_of(self._admin, self._namespace, name)
            by_chance = (_BY_CHANCE, *self._scenario.by_chance)
            fields[f"{name} events"] = sorted({_told(event) for event in events if event["reason"] not in by_chance})
        return fields

    async def _replicas(self) -> object:
        with suppress(ApiError):
            return (await self._admin.get(self._target))["spec"].get("replicas")
        return None


def _measured(status: Mapping[str, Any]) -> object:
    """Return currentMetrics, omitting per-pod averages at zero replicas, where upstream divides by zero."""
    metrics = status.get("currentMetrics")
    if status.get("currentReplicas", 0) > 0 or metrics is None:
        return metrics
    for source in (metric.get("external") or metric.get("object") for metric in metrics):
        if source is not None:
            source["current"].pop("averageValue", None)
    return metrics


def _told(event: Mapping[str, Any]) -> str:
    """Format an event's type and reason. Only the SuccessfulRescale message must match upstream."""
    if event["reason"] == "SuccessfulRescale":
        return f"{event['type']} {event['reason']}: {event['message']}"
    return f"{event['type']} {event['reason']}"


def _at(milli: int | Sequence[int | None], index: int) -> int | None:
    return milli if isinstance(milli, int) else milli[min(index, len(milli) - 1)]


def _moment() -> dt.datetime:
    return dt.datetime.now(dt.UTC)  # noqa: TID251  # pods are dated by the wall clock
