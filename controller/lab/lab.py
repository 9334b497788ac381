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
from controller.lab.controllers.recorder import Recorder
from controller.lab.controllers.scheduler import make_node
from controller.lab.controllers.workloads import Workloads
from controller.lab.load.equivalent import default_for
from controller.lab.load.traffic import HPAS, Traffic
from controller.lab.prometheus.collector import Collector
from controller.lab.prometheus.series import SeriesStore
from controller.lab.prometheus.server import LabPrometheus
from controller.lab.scenario import faults as named_faults
from controller.lab.scenario.model import Load, LoadSpec, Placed, Scenario, ScenarioError, Target
from controller.lab.scenario.timeline import Steps
from controller.lab.snapshot import HpaView, Summary, Tally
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


class Happening(msgspec.Struct, frozen=True):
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
        folder: Path,
        *,
        version: str = LATEST_VERSION,
        start: datetime = DEFAULT_START,
        speed: float = 1.0,
        faults: Sequence[str] = (),
        port: int = 0,
        seed: int = 1,
        listener: Callable[[Happening], None] = lambda _: None,
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._begin_s = self._loop.time()
        self._tick_s = max(_TICK_S, speed / _TICKS_PER_REAL_S)
        self._listener = listener
        settings = scenario.settings
        overrides = {} if settings.scale_to_zero is None else {"HPAScaleToZero": settings.scale_to_zero}
        self.cluster = Cluster(LabClock(self._loop.time, start), seed=seed, gates=resolve_gates(version, overrides))
        self.server = LabServer(self.cluster, port=port, seed=seed)
        self.prometheus = LabPrometheus(self.cluster.clock, SeriesStore())
        self.kubeconfig = folder / "kubeconfig"
        self.notes: list[str] = []
        recorder = Recorder(self.cluster)
        self._workloads = Workloads(self.cluster, recorder)
        self._kubelet = Kubelet(self.cluster, recorder, seed)
        for number in range(1, settings.nodes + 1):
            self.cluster.create("nodes", make_node(number), with_status=True)
        for placed in sorted(scenario.objects, key=lambda placed: _rank(placed.value)):
            self._create(placed)
        if not self.cluster.view(HPAS):
            self.notes.append("the scenario has no HorizontalPodAutoscaler; create one with kubectl")
        loads = scenario.loads or self._default_loads()
        collector = Collector(self.cluster, self.prometheus.store)
        self._traffic = Traffic(self.cluster, loads, parse_duration_s(settings.scrape_interval), collector.scrape)
        self.notes += [
            f"{load.where}: Load {load.name} has no effect: {absent}"
            for load in scenario.loads
            if (absent := self._traffic.absence_of(load.namespace, load.spec.target))
        ]
        self._loads = {
            load.target_key: (_kind(load.spec), self._traffic.outcomes[load.namespace, load.name]) for load in loads
        }
        self.namespace = next((load.namespace for load in loads), "default")
        self._steps = Steps(self.cluster, self._traffic, scenario.timelines, self.namespace, self._stepped)
        self._faults = named_faults.FaultSchedule(faults, self.server, self._restart, self._faulted, seed)
        self._restarting: asyncio.Task[None] | None = None
        self._tallies: dict[str, Tally] = {}
        self._events: Counter[str] = Counter()
        self.cluster.subscribe("events", self._event)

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
        looked_s = self._loop.time()
        while True:
            self._steps.step()
            for _ in range(_ROUNDS_MAX):
                if not any((self._workloads.step(), self._kubelet.step())):
                    break
            self._traffic.step()
            # Faults run after traffic, so that metrics-empty clears new samples before any client reads them.
            self._faults.step()
            if self._restarting is not None and self._restarting.done():
                self._restarting.result()
            passed_s, looked_s = self._loop.time() - looked_s, self._loop.time()
            for view in self.look():
                self._tallies.setdefault(view.key, Tally()).note(view, passed_s)
            await asyncio.sleep(self._tick_s)

    @property
    def passed_s(self) -> float:
        """Seconds of lab time since the lab was created."""
        return self._loop.time() - self._begin_s

    @property
    def active_faults(self) -> tuple[str, ...]:
        """The names of the active faults."""
        return self._faults.active

    def look(self) -> list[HpaView]:
        """Return the current state of every HPA and its target."""
        return snapshot.look(self.cluster, self._traffic, self._loads)

    def hold(self, namespace: str, load: str, value: float | None) -> None:
        """Fix a load at a constant value. None returns it to its curve."""
        self._traffic.hold(namespace, load, value)

    def summary(self) -> Summary:
        """Return the statistics of the run so far."""
        for (namespace, kind, name), (_, outcome) in self._loads.items():
            for view in self.look():
                if (view.namespace, view.target) == (namespace, f"{kind}/{name}") and outcome.offered:
                    self._tallies.setdefault(view.key, Tally()).unserved_share = outcome.unserved / outcome.offered
        return Summary(self.passed_s, dict(self._tallies), Counter(self._events))

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.stop()

    def _create(self, placed: Placed) -> None:
        obj = placed.value
        group = obj["apiVersion"].rpartition("/")[0]
        endpoint = self.cluster.world.registry.by_kind(group, obj["kind"])
        if endpoint is None:
            self.notes.append(f"{placed.where}: skipped {placed.described}: the lab does not support this kind")
            return
        metadata = obj.get("metadata") or {}
        namespace = metadata.get("namespace", "default")
        if obj["kind"] == "Namespace" and self.cluster.glance("namespaces", metadata.get("name", "")) is not None:
            return
        body = {key: value for key, value in obj.items() if key != "status"}
        try:
            if endpoint.resource.namespaced and self.cluster.glance("namespaces", namespace) is None:
                self.cluster.create("namespaces", {"metadata": {"name": namespace}})
            self.cluster.create(endpoint.resource.key, body)
        except ApiError as error:
            raise ScenarioError(f"{placed.where}: {error}") from error

    def _default_loads(self) -> list[Load]:
        """Generate a load for each HPA target, for a scenario that defines no loads."""
        known = set()
        added = []
        for hpa in self.cluster.view(HPAS):
            namespace, reference = hpa["metadata"]["namespace"], hpa["spec"]["scaleTargetRef"]
            key = (namespace, reference["kind"], reference["name"])
            if key in known:
                continue
            known.add(key)
            target = Target(reference["kind"], reference["name"], reference.get("apiVersion", ""))
            spec = LoadSpec(target, equivalent=default_for(hpa["spec"]))
            added.append(Load(namespace, f"default-{reference['kind'].lower()}-{reference['name']}", spec))
        return added

    def _restart(self) -> None:
        if self._restarting is None or self._restarting.done():
            self._restarting = asyncio.create_task(self.server.restart(_DOWN_S))

    def _stepped(self, subject: str, message: str) -> None:
        self._listener(Happening(self.passed_s, "timeline", subject, "Timeline", message))

    def _faulted(self, name: str, change: str) -> None:
        text = named_faults.NAMED[name].text if change == "begins" else "fault cleared"
        self._listener(Happening(self.passed_s, "fault", name, change, text, warning=change == "begins"))

    def _event(self, change: str, event: Object) -> None:
        if change == "DELETED":
            return
        reason = event.get("reason", "")
        self._events[reason] += 1
        about = event["involvedObject"]
        subject = f"{about.get('kind', '')}/{about.get('name', '')}"
        message = event.get("message", "")
        warning = event.get("type") == "Warning"
        self._listener(Happening(self.passed_s, "event", subject, reason, message, warning))


def _rank(obj: Object) -> int:
    """Return a sort key that puts CRDs and namespaces before the objects that need them."""
    return _FIRST.index(obj["kind"]) if obj["kind"] in _FIRST else len(_FIRST)


def _kind(spec: LoadSpec) -> str:
    return "service" if spec.service else "queue" if spec.queue else "equivalent"
