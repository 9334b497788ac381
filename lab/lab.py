"""The running lab: builds a cluster from a scenario and advances the simulation."""

import asyncio
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final, Self

import msgspec

from controller.api.gates import DEFAULT_VERSION, resolve_gates
from lab.apiserver.errors import StatusError
from lab.apiserver.resources import Object
from lab.apiserver.server import LabServer, write_kubeconfig
from lab.clock import DEFAULT_START, LabClock
from lab.cluster import Cluster
from lab.controllers.kubelet import Kubelet, is_ready
from lab.controllers.workloads import WorkloadManager
from lab.faults import NAMED_FAULTS, FaultSchedule
from lab.load import Load, LoadSpec, LoadStats, LocalReference, build_default_load
from lab.prometheus.series import Collector, SeriesStore
from lab.prometheus.server import LabPrometheus
from lab.scenario import Scenario, ScenarioError, ScenarioObject, TimelineRunner
from lab.traffic import HPAS, Traffic
from lab.units import parse_duration_s

BUILT_IN: Final = Path(__file__).with_name("scenarios") / "shop.yaml"
"""The default scenario."""

_TICK_S: Final = 0.25
_TICKS_PER_REAL_S: Final = 40
_ROUNDS_MAX: Final = 60
_DOWN_S: Final = 3.0
_FIRST: Final = ("CustomResourceDefinition", "Namespace")


class HpaView(msgspec.Struct, frozen=True):
    """An HPA and the simulated state of its target.

    Attributes:
        replicas: The target's `spec.replicas`.
        ready: The number of ready pods.
        load: The formatted load, or empty if the target has none.
        unserved_share: The fraction of all requests so far that the target did not serve.
    """

    namespace: str
    name: str
    replicas_min: int
    replicas_max: int
    replicas: int
    ready: int
    load: str = ""
    unserved_share: float = 0.0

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
        self.minimum = min(self.minimum, replicas)
        self.maximum = max(self.maximum, replicas)
        self.unserved_share = view.unserved_share
        self.observed_s += step_s
        self.replica_s += replicas * step_s
        if replicas >= view.replicas_max:
            self.at_max_s += step_s

    @property
    def average(self) -> float:
        """The time-weighted average replica count."""
        return self.replica_s / self.observed_s if self.observed_s else float(self.last or 0)


class RunSummary(msgspec.Struct, frozen=True):
    """The duration of a run in lab time, statistics by HPA, and Event counts by reason."""

    duration_s: float
    stats: Mapping[str, ReplicaStats]
    events: Counter[str]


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
        version: str = DEFAULT_VERSION,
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
        self._behind_s = parse_duration_s(settings.warm_up)
        clock = LabClock(lambda: self._loop.time() - self._behind_s, start - timedelta(seconds=self._behind_s))
        self.cluster = Cluster(clock, seed=seed, gates=resolve_gates(version, overrides))
        self.server = LabServer(self.cluster, port=port, seed=seed)
        self.prometheus = LabPrometheus(self.cluster.clock, SeriesStore())
        self.kubeconfig = directory / "kubeconfig"
        self.notes = list(scenario.notes)
        self._workloads = WorkloadManager(self.cluster)
        self._kubelet = Kubelet(self.cluster, settings.nodes, seed)
        for manifest in sorted(scenario.objects, key=lambda manifest: _get_creation_order(manifest.value)):
            self._create(manifest)
        if not self.cluster.view(HPAS):
            self.notes.append("the scenario has no HorizontalPodAutoscaler; create one with kubectl")
        loads = scenario.loads or self._build_default_loads()
        collector = Collector(self.cluster, self.prometheus.store)
        self._traffic = Traffic(self.cluster, loads, parse_duration_s(settings.scrape_interval), collector.scrape)
        self._warm_up()
        self.notes += [
            f"{load.location}: Load {load.name} has no effect: {problem}"
            for load in scenario.loads
            if (problem := self._traffic.check_target(load.namespace, load.spec.target))
        ]
        self._loads = {load.target_key: load for load in loads}
        self.namespace = next((load.namespace for load in loads), "default")
        self._timelines = TimelineRunner(
            self.cluster, self._traffic, scenario.timelines, self.namespace, self._on_timeline_step
        )
        self._faults = FaultSchedule(faults, self.server, self._restart, self._on_fault, seed)
        self._restarting: asyncio.Task[None] | None = None
        self._stats: dict[str, ReplicaStats] = {}
        self._events: Counter[str] = Counter()
        self.cluster.subscribe("events", self._on_event)

    async def __aenter__(self) -> Self:
        """Start the servers and write the kubeconfig. Raise `OSError` if the port is in use."""
        await self.server.start()
        await self.prometheus.start()
        write_kubeconfig(self.kubeconfig, self.server.url, self.namespace)
        return self

    async def __aexit__(self, *_: object) -> None:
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
            self._step_workloads()
            # Faults run after traffic, so that metrics-empty clears new samples before any client reads them.
            self._faults.step()
            if self._restarting is not None and self._restarting.done():
                self._restarting.result()
            elapsed_s = self._loop.time() - observed_s
            observed_s = self._loop.time()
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
        pods = self.cluster.view("pods")
        return [self._build_view(hpa, pods) for hpa in self.cluster.view(HPAS)]

    def set_load(self, namespace: str, load: str, value: float | None) -> None:
        """Fix a load at a constant value. None returns it to its curve."""
        self._traffic.set_load(namespace, load, value)

    def summary(self) -> RunSummary:
        """Return the statistics of the run so far."""
        return RunSummary(self.elapsed_s, dict(self._stats), Counter(self._events))

    def _create(self, manifest: ScenarioObject) -> None:
        obj = manifest.value
        group = obj["apiVersion"].rpartition("/")[0]
        endpoint = self.cluster.registry.find_by_kind(group, obj["kind"])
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
            if endpoint.namespaced and self.cluster.peek("namespaces", namespace) is None:
                self.cluster.create("namespaces", {"metadata": {"name": namespace}})
            self.cluster.create(endpoint.key, body)
        except StatusError as error:
            raise ScenarioError(f"{manifest.location}: {error}") from error

    def _build_default_loads(self) -> list[Load]:
        """Generate a load for each HPA target, for a scenario that defines no loads."""
        loads: dict[tuple[str, str, str], Load] = {}
        for hpa in self.cluster.view(HPAS):
            target = _get_target(hpa)
            spec = LoadSpec(target, equivalent=build_default_load(hpa["spec"]))
            load = Load(hpa["metadata"]["namespace"], f"default-{target.kind.lower()}-{target.name}", spec)
            loads.setdefault(load.target_key, load)
        return list(loads.values())

    def _build_view(self, hpa: Object, pods: Sequence[Object]) -> HpaView:
        namespace = hpa["metadata"]["namespace"]
        spec = hpa["spec"]
        target = _get_target(hpa)
        load = self._loads.get((namespace, target.kind, target.name))
        stats = self._traffic.stats[namespace, load.name] if load else LoadStats()
        return HpaView(
            namespace=namespace,
            name=hpa["metadata"]["name"],
            replicas_min=spec.get("minReplicas", 1),
            replicas_max=spec["maxReplicas"],
            replicas=self._traffic.get_scale(namespace, target)["spec"].get("replicas", 0),
            ready=sum(map(is_ready, self._traffic.select_pods(namespace, target, pods))),
            load=_format_load(load.spec, stats) if load else "",
            unserved_share=stats.unserved / stats.offered if stats.offered else 0.0,
        )

    def _restart(self) -> None:
        if self._restarting is None or self._restarting.done():
            self._restarting = asyncio.create_task(self.server.restart(_DOWN_S))

    def _on_timeline_step(self, subject: str, message: str) -> None:
        self._listener(LabEvent(self.elapsed_s, "timeline", subject, "Timeline", message))

    def _on_fault(self, name: str, change: str) -> None:
        text = NAMED_FAULTS[name].description if change == "begins" else "fault cleared"
        self._listener(LabEvent(self.elapsed_s, "fault", name, change, text, warning=change == "begins"))

    def _warm_up(self) -> None:
        """Simulate the time before the start, during which each load stays at its first value."""
        while self._behind_s > 0:
            self._traffic.restart_curves()
            self._step_workloads()
            self._behind_s = max(self._behind_s - 1, 0)
        self._traffic.restart_curves()

    def _step_workloads(self) -> None:
        for _ in range(_ROUNDS_MAX):
            if not any((self._workloads.step(), self._kubelet.step())):
                break
        self._traffic.step()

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


def _get_target(hpa: Object) -> LocalReference:
    reference = hpa["spec"]["scaleTargetRef"]
    return LocalReference(reference["kind"], reference["name"], reference.get("apiVersion", ""))


def _format_load(spec: LoadSpec, stats: LoadStats) -> str:
    if spec.queue is not None:
        return f"{stats.backlog:.0f} queued"
    return f"{stats.rate:.1f} pods" if spec.service is None else f"{stats.rate:.0f} req/s"
