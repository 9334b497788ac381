"""The running lab: builds a cluster from a scenario and advances the simulation."""

from __future__ import annotations

import asyncio
from collections import Counter
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Final, Self

import msgspec

from controller.api.gates import LATEST_VERSION, resolve_gates
from controller.lab import snapshot
from controller.lab.apiserver.objects.errors import ApiError
from controller.lab.apiserver.server import LabServer
from controller.lab.clock import DEFAULT_START, LabClock
from controller.lab.cluster import Cluster
from controller.lab.controllers.kubelet import Kubelet
from controller.lab.controllers.recorder import EventRecorder
from controller.lab.controllers.scheduler import make_node
from controller.lab.controllers.workloads import WorkloadManager
from controller.lab.load.equivalent import build_default_load
from controller.lab.load.traffic import HPAS, Traffic
from controller.lab.prometheus.collector import Collector
from controller.lab.prometheus.series import SeriesStore
from controller.lab.prometheus.server import LabPrometheus
from controller.lab.scenario import faults as named_faults
from controller.lab.scenario.model import Load, LoadSpec, Manifest, Scenario, ScenarioError, Target
from controller.lab.scenario.timeline import TimelineRunner
from controller.lab.snapshot import HpaView, ReplicaStats, Summary
from controller.lab.units import parse_duration_s

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from types import TracebackType

    from controller.lab.apiserver.objects.resources import Object

BUILT_IN: Final = Path(__file__).with_name("scenarios") / "shop.yaml"
"""The default scenario."""

_TICK_S: Final = 0.25
_TICKS_PER_REAL_S: Final = 40
_ROUNDS_MAX: Final = 60
_DOWN_S: Final = 3.0
_FIRST: Final = ("CustomResourceDefinition", "Namespace")


class LabEvent(msgspec.Struct, frozen=True):
    """An entry in the lab's event stream. `kind` is `event` (a Kubernetes Event), `timeline` or `fault`."""

    at_s: float
    kind: str
    subject: str
    reason: str
    message: str
    warning: bool = False


class Lab:
    """A simulated cluster. `async with` starts its servers, and `run` advances the simulation.

    Args:
        scenario: The objects, loads and timelines.
        directory: The directory for the kubeconfig.
        version: The Kubernetes version to emulate, such as `1.37`.
        start: The initial wall-clock time.
        speed: The event loop's speed factor. Higher speeds use longer simulation steps.
        faults: Keys of `NAMED_FAULTS` to inject periodically.
        port: The API server's port; 0 picks a free port.
        seed: The seed for names, startup times, noise and faults.
        listener: Called with every `LabEvent`.

    Raises:
        ScenarioError: The API server rejects an object of the scenario.
    """

    def __init__(
        self,
        scenario: Scenario,
        directory: Path,
        *,
        version: str = LATEST_VERSION,
        start: datetime = DEFAULT_START,
        speed: float = 1.0,
        faults: Sequence[str] = (),
        port: int = 0,
        seed: int = 1,
        listener: Callable[[LabEvent], None] = lambda _: None,
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._start_s = self._loop.time()
        self._tick_s = max(_TICK_S, speed / _TICKS_PER_REAL_S)
        self._listener = listener
        settings = scenario.settings
        overrides = {} if settings.scale_to_zero is None else {"HPAScaleToZero": settings.scale_to_zero}
        self.cluster = Cluster(LabClock(self._loop.time, start), seed=seed, gates=resolve_gates(version, overrides))
        self.server = LabServer(self.cluster, port=port, seed=seed)
        self.prometheus = LabPrometheus(self.cluster.clock, SeriesStore())
        self.kubeconfig = directory / "kubeconfig"
        self.notes = list(scenario.notes)
        recorder = EventRecorder(self.cluster)
        self._workloads = WorkloadManager(self.cluster, recorder)
        self._kubelet = Kubelet(self.cluster, recorder, seed)
        for number in range(1, settings.nodes + 1):
            self.cluster.create("nodes", make_node(number), with_status=True)
        for manifest in sorted(scenario.objects, key=lambda manifest: _get_creation_order(manifest.value)):
            self._create(manifest)
        if not self.cluster.view(HPAS):
            self.notes.append("the scenario has no HorizontalPodAutoscaler; create one with kubectl")
        loads = scenario.loads or self._build_default_loads()
        collector = Collector(self.cluster, self.prometheus.store)
        self._traffic = Traffic(self.cluster, loads, parse_duration_s(settings.scrape_interval), collector.scrape)
        self.notes += [
            f"{load.location}: Load {load.name} has no effect: {problem}"
            for load in scenario.loads
            if (problem := self._traffic.check_target(load.namespace, load.spec.target))
        ]
        self._loads = {
            load.target_key: (_get_model_name(load.spec), self._traffic.stats[load.namespace, load.name])
            for load in loads
        }
        self.namespace = next((load.namespace for load in loads), "default")
        self._timelines = TimelineRunner(
            self.cluster, self._traffic, scenario.timelines, self.namespace, self._on_timeline_step
        )
        self._faults = named_faults.FaultSchedule(faults, self.server, self._restart, self._on_fault, seed)
        self._restarting: asyncio.Task[None] | None = None
        self._stats: dict[str, ReplicaStats] = {}
        self._events: Counter[str] = Counter()
        self.cluster.subscribe("events", self._on_event)

    async def start(self) -> None:
        """Start the servers and write the kubeconfig. Raise `OSError` if the port is in use."""
        await self.server.start()
        await self.prometheus.start()
        self.server.write_kubeconfig(self.kubeconfig, self.namespace)

    async def stop(self) -> None:
        """End all faults and stop the servers."""
        self._faults.stop()
        if self._restarting is not None:
            self._restarting.cancel()
            await asyncio.gather(self._restarting, return_exceptions=True)
        await self.prometheus.stop()
        await self.server.stop()

    async def run(self) -> None:
        """Advance the simulation until cancelled. Raise `OSError` if the API server fails to restart."""
        observed_s = self._loop.time()
        while True:
            self._timelines.step()
            for _ in range(_ROUNDS_MAX):
                if not any((self._workloads.step(), self._kubelet.step())):
                    break
            self._traffic.step()
            # Faults run after traffic, so that metrics-empty clears new samples before any client reads them.
            self._faults.step()
            if self._restarting is not None and self._restarting.done():
                self._restarting.result()
            elapsed_s, observed_s = self._loop.time() - observed_s, self._loop.time()
            for view in self.snapshot():
                self._stats.setdefault(view.key, ReplicaStats()).observe(view, elapsed_s)
            await asyncio.sleep(self._tick_s)

    @property
    def elapsed_s(self) -> float:
        """Seconds of lab time since the lab was created."""
        return self._loop.time() - self._start_s

    @property
    def active_faults(self) -> tuple[str, ...]:
        """The names of the active faults."""
        return self._faults.active

    def snapshot(self) -> list[HpaView]:
        """Return the current state of every HPA and its target."""
        return snapshot.take_snapshot(self.cluster, self._traffic, self._loads)

    def set_load(self, namespace: str, load: str, value: float | None) -> None:
        """Fix a load at a constant value. None returns it to its curve."""
        self._traffic.set_load(namespace, load, value)

    def summary(self) -> Summary:
        """Return the statistics of the run so far."""
        for (namespace, kind, name), (_, stats) in self._loads.items():
            for view in self.snapshot():
                if (view.namespace, view.target) == (namespace, f"{kind}/{name}") and stats.offered:
                    self._stats.setdefault(view.key, ReplicaStats()).unserved_share = stats.unserved / stats.offered
        return Summary(self.elapsed_s, dict(self._stats), Counter(self._events))

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.stop()

    def _create(self, manifest: Manifest) -> None:
        obj = manifest.value
        group = obj["apiVersion"].rpartition("/")[0]
        endpoint = self.cluster.backend.registry.find_by_kind(group, obj["kind"])
        if endpoint is None:
            self.notes.append(
                f"{manifest.location}: skipped {manifest.display_name}: the lab does not support this kind"
            )
            return
        metadata = obj.get("metadata") or {}
        namespace = metadata.get("namespace", "default")
        if obj["kind"] == "Namespace" and self.cluster.peek("namespaces", metadata.get("name", "")) is not None:
            return
        body = {key: value for key, value in obj.items() if key != "status"}
        try:
            if endpoint.resource.namespaced and self.cluster.peek("namespaces", namespace) is None:
                self.cluster.create("namespaces", {"metadata": {"name": namespace}})
            self.cluster.create(endpoint.resource.key, body)
        except ApiError as error:
            raise ScenarioError(f"{manifest.location}: {error}") from error

    def _build_default_loads(self) -> list[Load]:
        """Generate a load for each HPA target, for a scenario that defines no loads."""
        seen = set()
        added = []
        for hpa in self.cluster.view(HPAS):
            namespace, reference = hpa["metadata"]["namespace"], hpa["spec"]["scaleTargetRef"]
            key = (namespace, reference["kind"], reference["name"])
            if key in seen:
                continue
            seen.add(key)
            target = Target(reference["kind"], reference["name"], reference.get("apiVersion", ""))
            spec = LoadSpec(target, equivalent=build_default_load(hpa["spec"]))
            added.append(Load(namespace, f"default-{reference['kind'].lower()}-{reference['name']}", spec))
        return added

    def _restart(self) -> None:
        if self._restarting is None or self._restarting.done():
            self._restarting = asyncio.create_task(self.server.restart(_DOWN_S))

    def _on_timeline_step(self, subject: str, message: str) -> None:
        self._listener(LabEvent(self.elapsed_s, "timeline", subject, "Timeline", message))

    def _on_fault(self, name: str, change: str) -> None:
        text = named_faults.NAMED_FAULTS[name].description if change == "begins" else "fault cleared"
        self._listener(LabEvent(self.elapsed_s, "fault", name, change, text, warning=change == "begins"))

    def _on_event(self, change: str, event: Object) -> None:
        if change == "DELETED":
            return
        reason = event.get("reason", "")
        self._events[reason] += 1
        involved = event["involvedObject"]
        subject = f"{involved.get('kind', '')}/{involved.get('name', '')}"
        message = event.get("message", "")
        warning = event.get("type") == "Warning"
        self._listener(LabEvent(self.elapsed_s, "event", subject, reason, message, warning))


def _get_creation_order(obj: Object) -> int:
    """Return a sort key that puts CRDs and namespaces before the objects that need them."""
    return _FIRST.index(obj["kind"]) if obj["kind"] in _FIRST else len(_FIRST)


def _get_model_name(spec: LoadSpec) -> str:
    return "service" if spec.service else "queue" if spec.queue else "equivalent"
