"""Run one scenario and record the cluster state after each step."""

from __future__ import annotations

import asyncio
import datetime as dt
from contextlib import suppress
from typing import TYPE_CHECKING, Any, TypeAlias

from tests.conformance.side_by_side import scenario as model
from tests.conformance.side_by_side.compare import Observation
from tests.support.cluster import autoscalers
from tests.support.cluster.api_client import ApiClient, ApiError
from tests.support.cluster.kubelet import on_node, roll_out
from tests.support.cluster.metrics_values import DescribedObject, PodUsage, Series, pod_object
from tests.support.cluster.observed_deployment import ObservedDeployment, with_surge_of_one
from tests.support.cluster.pods import running_status
from tests.support.cluster.workload import WorkloadSimulator

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from tests.support.cluster.metrics_server import MetricsServer

_Value: TypeAlias = (
    model.Usage
    | model.PodValue
    | model.ObjectValue
    | model.ExternalValue
    | model.OneShotValue
    | model.Break
    | model.Repair
)

PERIOD_S = 1.0
"""The sync period of the controllers under comparison."""

# One process polls all scenarios, so faster polling would dominate the load.
_POLL_S = PERIOD_S
_QUIET_PERIODS = 2
_QUIET_PERIODS_WITHOUT_READS = 3
# A step that does not settle within this many extra periods is recorded as it is.
_TIMEOUT_PERIODS = 30
_OLD = dt.timedelta(minutes=10)
# KWOK pods are not backdated. They must be older than a 1 s sample window, or the first sync fails in some runs only.
_KWOK_POD_AGE_S = 2.0
# Whether an edit conflicts with a status write depends only on timing.
_IGNORED_EVENT = "FailedUpdateStatus"


class ScenarioDriver:
    """A driver for one scenario in one namespace."""

    def __init__(self, admin: ApiClient, server: MetricsServer, namespace: str, scenario: model.Scenario) -> None:
        self._admin = admin
        self._server = server
        self._namespace = namespace
        self._scenario = scenario
        self._target = scenario.kind.path(namespace, model.TARGET)
        self._autoscaler = autoscalers.path(namespace, model.TARGET)
        self._pods_path = f"/api/v1/namespaces/{namespace}/pods"
        self._pods: list[str] = []
        self._labels = {"app": model.TARGET}
        self._usages: dict[tuple[str, str], model.Usage] = {}
        self._pod_values: dict[str, model.PodValue] = {}
        self._states: Sequence[str] = ("ready",)
        self._known: set[str] = set()
        self._workload: WorkloadSimulator | ObservedDeployment = (
            WorkloadSimulator(
                admin, scenario.kind, namespace, model.TARGET, pod_status=self._status_of_pod, on_pods=self._on_pods
            )
            if scenario.annotations is None
            else ObservedDeployment(admin, namespace, model.TARGET, self._on_pods)
        )

    async def run(self) -> list[Observation]:
        """Run all steps and return the observation after each."""
        scenario = self._scenario
        observed = []
        workload = self._workload
        first, *others = scenario.steps
        await self._apply(first.actions)
        await self._create_target(scenario.replicas)
        async with workload:
            if scenario.replicas:
                await workload.wait_for_replicas(scenario.replicas, timeout_s=60.0)
            if isinstance(workload, ObservedDeployment):
                await asyncio.sleep(_KWOK_POD_AGE_S)
            await self._create_autoscaler()
            observed.append(await self._wait_until_stable(first))
            for step in others:
                await self._apply(step.actions)
                observed.append(await self._wait_until_stable(step))
        return observed

    async def _apply(self, actions: Sequence[model.Action]) -> None:
        """Apply all metric changes atomically, then send the API requests."""
        for action in actions:
            self._set(action)
        self._publish()
        for action in actions:
            await self._request(action)

    def _set(self, action: model.Action) -> None:
        namespace = self._namespace
        server = self._server
        match action:
            case model.Usage():
                self._usages[action.container, action.resource] = action
            case model.PodValue():
                self._pod_values[action.metric] = action
            case model.ObjectValue(metric, value):
                described = DescribedObject(namespace, "services", "front", "Service", "v1")
                server.values.set_custom(described, metric, Series(value))
            case model.ExternalValue(metric, values):
                series = [Series(value, {"part": str(index)}) for index, value in enumerate(values)]
                server.values.set_external(namespace, metric, *series)
            case model.OneShotValue(metric, value, then):
                server.values.set_external(namespace, metric, Series(value))
                server.after_next_response(
                    namespace, lambda: server.values.set_external(namespace, metric, Series(then))
                )
            case model.Break(api, fault):
                server.fail(api, fault, namespace)
            case model.Repair(api):
                server.recover(api, namespace)
            case model.PodStates(states):
                self._states = states
            case _:
                pass

    async def _request(self, action: model.Action) -> None:
        admin = self._admin
        match action:
            case model.EditAutoscaler(spec):
                await admin.patch(self._autoscaler, {"spec": dict(spec)})
            case model.SetReplicas(replicas):
                await admin.patch(self._target, {"spec": {"replicas": replicas}})
            case model.DeleteTarget():
                await admin.delete(self._target, {"propagationPolicy": "Background"})
                await admin.delete(self._pods_path, {"gracePeriodSeconds": "0"})
            case model.CreateTarget(replicas):
                await self._create_target(replicas)
            case model.DeleteAutoscaler():
                await admin.delete(self._autoscaler)
            case model.CreateAutoscaler():
                await self._create_autoscaler()
            case model.AddDuplicate():
                await self._create_autoscaler("duplicate")
            case model.RemoveDuplicate():
                await admin.delete(autoscalers.path(self._namespace, "duplicate"))
            case model.PodStates():
                await self._update_pod_statuses()
            case model.Surge(pods, phase):
                await self._surge(pods, phase)
            case model.RollOut(annotations):
                await roll_out(admin, self._target, annotations)
            case _:
                self._check_is_value(action)

    @staticmethod
    def _check_is_value(action: _Value) -> None:
        """Let mypy verify that every action is handled."""

    async def _create_target(self, replicas: int) -> None:
        scenario = self._scenario
        target = scenario.kind.manifest(
            model.TARGET, replicas, requests=scenario.requests, containers=scenario.containers
        )
        if scenario.pod_requests is not None:
            target["spec"]["template"]["spec"]["resources"] = {"requests": dict(scenario.pod_requests)}
        if scenario.annotations is not None:
            target = on_node(with_surge_of_one(target), scenario.annotations)
        await self._admin.create(scenario.kind.path(self._namespace), target)

    async def _create_autoscaler(self, name: str = model.TARGET) -> None:
        scenario = self._scenario
        manifest = autoscalers.manifest(
            name,
            autoscalers.reference(scenario.kind, model.TARGET),
            scenario.metrics,
            minimum=scenario.minimum,
            maximum=scenario.maximum,
            behavior=scenario.behavior,
        )
        await self._admin.create(autoscalers.path(self._namespace), manifest)

    async def _surge(self, pods: int, phase: str) -> None:
        """Replace the extra pods, which match the selector but have no owner."""
        present = await self._admin.get(self._pods_path, {"labelSelector": "revision=old"})
        for pod in present["items"]:
            await self._admin.delete(f"{self._pods_path}/{pod['metadata']['name']}", {"gracePeriodSeconds": "0"})
        for index in range(pods):
            container = {"name": "app", "image": "unused", "resources": {"requests": dict(self._scenario.requests)}}
            metadata = {"name": f"old-{index}", "labels": {**self._labels, "revision": "old"}}
            spec = {"containers": [container], "nodeName": "fake-node"}
            pod = await self._admin.create(self._pods_path, {"metadata": metadata, "spec": spec})
            status = running_status(pod, ready=phase == "Running", since=_now() - _OLD) | {"phase": phase}
            await self._admin.patch(f"{self._pods_path}/old-{index}/status", {"status": status})

    def _state(self, name: str) -> str:
        """Return a pod's state by StatefulSet ordinal. Pods of other kinds get the first state."""
        number = name.removeprefix(f"{model.TARGET}-")
        index = int(number) if number.isdecimal() else 0
        return self._states[min(index, len(self._states) - 1)]

    def _status_of_pod(self, pod: Mapping[str, Any]) -> Mapping[str, Any] | None:
        """Build a pod status that is backdated beyond the CPU initialization period."""
        state = self._state(pod["metadata"]["name"])
        if state == "pending":
            return None
        return running_status(pod, ready=state == "ready", since=_now() - _OLD)

    async def _update_pod_statuses(self) -> None:
        for pod in (await self._admin.get(self._pods_path))["items"]:
            status = self._status_of_pod(pod) or {"phase": "Pending", "conditions": []}
            with suppress(ApiError):  # the pod may have been deleted
                await self._admin.patch(f"{self._pods_path}/{pod['metadata']['name']}/status", {"status": status})

    def _on_pods(self, pods: Sequence[Mapping[str, Any]]) -> None:
        self._pods = sorted(str(pod["metadata"]["name"]) for pod in pods)
        self._publish()

    def _publish(self) -> None:
        """Publish samples for the current pods and remove the samples of deleted pods."""
        values = self._server.values
        namespace = self._namespace
        containers: dict[str, dict[str, dict[str, str]]] = {}
        for (container, resource), usage in self._usages.items():
            names = [*self._pods, *(f"absent-{index}" for index in range(usage.extra_samples))]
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

    async def _wait_until_stable(self, step: model.Step) -> Observation:
        """Wait for the step's periods and until the state stops changing.

        Periods are also counted in metrics requests, because a CPU-starved controller syncs less often.
        """
        clock = asyncio.get_running_loop().time
        started_s = changed = clock()
        own_reads_before = self._server.request_counts[self._namespace]
        reads_before = reads_changed = self._count_reads()
        reads_per_sync = len(self._scenario.metrics)
        last: Mapping[str, object] = {}
        # Only the end of the step matters, so do not poll before then.
        await asyncio.sleep((step.hold_periods + 0.5 - _QUIET_PERIODS) * PERIOD_S)
        while True:
            seen = await self._observe()
            now = clock()
            reads = self._count_reads()
            if seen != last:
                last = seen
                changed = now
                reads_changed = reads
            held = now - started_s >= (step.hold_periods + 0.5) * PERIOD_S
            if self._server.request_counts[self._namespace] > own_reads_before:
                held = held and reads - reads_before >= step.hold_periods * reads_per_sync
                quiet = now - changed >= _QUIET_PERIODS * PERIOD_S
                quiet = quiet and reads - reads_changed >= _QUIET_PERIODS * reads_per_sync
            else:
                # Without metrics requests to count, require that every HPA has been synced at least once.
                held = held and all(seen[name] for name in seen if name.endswith("conditions"))
                quiet = now - changed >= _QUIET_PERIODS_WITHOUT_READS * PERIOD_S
            if (held and quiet) or now - started_s >= (step.hold_periods + _TIMEOUT_PERIODS) * PERIOD_S:
                return Observation(step.name, last)
            await asyncio.sleep(_POLL_S)

    def _count_reads(self) -> int:
        """Count the requests for this scenario's metrics. hpa-controller can switch to cluster-wide lists of usage."""
        counts = self._server.request_counts
        shared = counts[""] if self._usages else 0
        return counts[self._namespace] + shared

    async def _observe(self) -> Mapping[str, object]:
        fields: dict[str, object] = {"target": await self._replicas()}
        if isinstance(self._workload, ObservedDeployment):
            fields |= await self._workload.count_pods()
        listed = (await self._admin.get(autoscalers.path(self._namespace)))["items"]
        for item in listed:
            name = item["metadata"]["name"]
            prefix = "" if name == model.TARGET else f"{name} "
            status = item.get("status", {})
            fields[f"{prefix}desired"] = status.get("desiredReplicas")
            fields[f"{prefix}current"] = status.get("currentReplicas")
            fields[f"{prefix}observedGeneration"] = status.get("observedGeneration")
            fields[f"{prefix}conditions"] = [
                [one["type"], one["status"], one["reason"]] for one in status.get("conditions", ())
            ]
            fields[f"{prefix}metrics"] = _current_metrics(status)
        for name in (model.TARGET, *(["duplicate"] if self._scenario.has_duplicate else [])):
            events = await autoscalers.list_events(self._admin, self._namespace, name)
            ignored_events = (_IGNORED_EVENT, *self._scenario.ignored_events)
            fields[f"{name} events"] = sorted(
                {_format_event(event) for event in events if _get_reason(event) not in ignored_events}
            )
        return fields

    async def _replicas(self) -> object:
        with suppress(ApiError):
            return (await self._admin.get(self._target))["spec"].get("replicas")
        return None


def _current_metrics(status: Mapping[str, Any]) -> object:
    """Return currentMetrics, omitting per-pod averages at zero replicas, where upstream divides by zero."""
    metrics = status.get("currentMetrics")
    if status.get("currentReplicas", 0) > 0 or metrics is None:
        return metrics
    for source in (metric.get("external") or metric.get("object") for metric in metrics):
        if source is not None:
            source["current"].pop("averageValue", None)
    return metrics


def _get_reason(event: Mapping[str, Any]) -> str:
    is_conflict = event["reason"] == "FailedRescale" and "the object has been modified" in event["message"]
    return model.SCALE_CONFLICT if is_conflict else str(event["reason"])


def _format_event(event: Mapping[str, Any]) -> str:
    """Format an event's type and reason. Only the SuccessfulRescale message must match upstream."""
    if event["reason"] == "SuccessfulRescale":
        return f"{event['type']} {event['reason']}: {event['message']}"
    return f"{event['type']} {_get_reason(event)}"


def _at(milli: int | Sequence[int | None], index: int) -> int | None:
    return milli if isinstance(milli, int) else milli[min(index, len(milli) - 1)]


def _now() -> dt.datetime:
    return dt.datetime.now(dt.UTC)  # noqa: TID251  # pods are dated by the wall clock
