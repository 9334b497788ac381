"""Create an HPA for each generated scene, check it with `doctor`, and restart Prometheus."""

from __future__ import annotations

import asyncio
import json
from contextlib import AsyncExitStack, suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from controller.api import quantity
from tests.e2e.prometheus.layouts import TARGET, Scene, World, generate_scenes
from tests.e2e.prometheus.printed import Queries, needs_administrator, run_create
from tests.e2e.prometheus.programs import Prometheus
from tests.support.cli import run_cli
from tests.support.cluster import autoscalers
from tests.support.cluster.aggregation import METRICS_VERSIONS, prepare_served_api, register_metrics_apis
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.namespaces import create_namespace
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload import WorkloadSimulator
from tests.support.cluster.workload_kinds import STATEFUL_SET

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

# A total dips until Prometheus has discovered a new pod, which takes up to five seconds.
TIMING_FLAGS = (
    "--horizontal-pod-autoscaler-sync-period=2s",
    "--horizontal-pod-autoscaler-downscale-stabilization=15s",
)

_SCRAPES_NEEDED = 12
_OUTAGE_S = 20
_LINKS = ("metric", "value")


def _list_overrides(scene: Scene) -> list[str]:
    """Return the flag with which the user says that a silent pod is idle. Only a counter with labels shows that."""
    is_inferred = scene.is_counter and len(scene.parts) > 1
    return ["--absent-as-zero=true"] if scene.is_gappy and not is_inferred else []


class Run:
    """A control plane, a Prometheus and a controller for some scenes.

    Attributes:
        refused: The reason for each scene that `create` refused, by namespace.
    """

    def __init__(self, plane: ControlPlane, directory: Path, stack: AsyncExitStack, *, is_built_in: bool) -> None:
        self._plane = plane
        self._directory = directory
        self._is_built_in = is_built_in
        self._controller = stack.push_async_exit(AsyncExitStack())
        self._queries: Queries = {}
        self._served = prepare_served_api(plane.files)
        self._address = ""
        self._starts = 0
        self.prometheus_url = ""
        self.refused: dict[str, str] = {}

    async def restart_controller(self) -> None:
        """Start the controller with the current chart values, as `helm upgrade` does."""
        await self._controller.aclose()
        path = self._directory / "queries.json"
        path.write_text(json.dumps(self._queries))
        flags = [*TIMING_FLAGS, f"--prometheus-url={self.prometheus_url}", f"--prometheus-queries={path}"]
        if self._is_built_in:
            flags += ["--shadow", *self._served.flags]
        self._starts += 1
        name = f"generated-{self._starts}"
        started = ControllerProcess.start(
            self._plane, name, *flags, kubeconfig=self._plane.kubeconfig_for(name, ["system:masters"])
        )
        self._address = (await self._controller.enter_async_context(started)).address("/top")
        if self._is_built_in:
            await register_metrics_apis(
                self._plane.admin, self._served.port, self._plane.files.authority, METRICS_VERSIONS[1:]
            )

    @property
    def flags(self) -> tuple[str, str]:
        return f"--kubeconfig={self._plane.admin_kubeconfig}", f"--introspection-address={self._address}"

    async def create_all(self, commands: Mapping[str, Sequence[str]]) -> None:
        """Run `create` for each namespace, add the queries that it prints, and run it again for those."""
        waiting = []
        for namespace, arguments in commands.items():
            result = await run_create(arguments, self.flags, self._queries)
            if needs_administrator(result):
                waiting.append(arguments)
            elif result.code:
                assert result.code == 1, result
                self.refused[namespace] = result.errors
        if waiting:
            await self.restart_controller()
        for arguments in waiting:
            result = await run_create(arguments, self.flags, self._queries)
            assert result.code == 0, result

    async def check_warns_of_silent_pod(self, arguments: Sequence[str]) -> None:
        """Check that `create` reports the pod without a value, and names the flag that reads it as 0."""
        result = await run_create([*arguments, "--dry-run"], self.flags, {})
        text = " ".join((result.output + result.errors).split())
        assert "no value for 1 of the pods, which can block a scale-down; pass --absent-as-zero=true" in text, result

    async def list_rescales(self, scenes: Sequence[Scene]) -> list[str | None]:
        """Return the time of each HPA's last rescale."""
        hpas = [await self._plane.admin.get(autoscalers.path(scene.namespace, "web")) for scene in scenes]
        return [hpa["status"].get("lastScaleTime") for hpa in hpas]

    async def wait_for_counts(self, scenes: Sequence[Scene]) -> None:
        """Wait until every HPA has the right count, and reads the true load per pod at that count."""
        wrong: dict[str, Any] = {}

        async def are_right() -> bool:
            wrong.clear()
            for scene in scenes:
                status = (await self._plane.admin.get(autoscalers.path(scene.namespace, "web"))).get("status", {})
                entry = (status.get("currentMetrics") or [{}])[0]
                current = (entry.get("pods") or entry.get("object") or {}).get("current", {})
                total = quantity.milli(current.get("averageValue", "0")) / 1000 * scene.replicas
                counts = {status.get("currentReplicas"), status.get("desiredReplicas"), len(scene.pods)}
                if counts != {scene.replicas} or abs(total / scene.load - 1) > 0.06:
                    wrong[scene.namespace] = (
                        scene.layout,
                        scene.replicas,
                        counts,
                        current,
                        status.get("conditions", [])[1:2],
                    )
            return not wrong

        try:
            await wait_until(are_right, "the right counts", timeout_s=120, poll_s=1)
        except TimeoutError:
            raise AssertionError(wrong) from None

    async def diagnose(self, scene: Scene) -> list[dict[str, Any]]:
        """Return the problems with a scene's metric or its value, once `doctor` finds none or the time is up."""
        problems: list[dict[str, Any]] = []

        # While pods come and go, a target can be down or a series can lack its pod, which `doctor` rightly reports.
        async def has_settled() -> bool:
            command = "doctor", f"--namespace={scene.namespace}", "--output=json"
            findings = json.loads((await asyncio.to_thread(run_cli, *command, *self.flags)).output)["findings"]
            problems[:] = (item for item in findings if item["severity"] == "problem" and item["link"] in _LINKS)
            return not problems

        with suppress(TimeoutError):
            await wait_until(has_settled, "the diagnosis", timeout_s=60, poll_s=3)
        return problems


async def restart_prometheus(prometheus: Prometheus) -> None:
    """Stop Prometheus for longer than the stabilization window, and wait until every hold can have ended."""
    await prometheus.process.stop()
    await asyncio.sleep(_OUTAGE_S)
    await prometheus.start_process()
    enough = f"min(count_over_time(up[{_OUTAGE_S + 10}s])) >= {_SCRAPES_NEEDED}"
    await asyncio.sleep(10)
    await wait_until(lambda: prometheus.query(enough), "enough samples", timeout_s=120, poll_s=1)


async def check_scenes(directory: Path, seed: int, count: int, *, is_built_in: bool) -> dict[str, str]:
    """Run scenes under hpa-controller or the built-in controller. Return the reasons for those that were refused."""
    (directory / "plane").mkdir()
    controllers = ["horizontal-pod-autoscaler-controller"] if is_built_in else []
    async with AsyncExitStack() as stack:
        started = ControlPlane.start(
            directory / "plane", controllers=controllers, controller_manager_flags=TIMING_FLAGS
        )
        plane = await stack.enter_async_context(started)
        scenes = generate_scenes(seed, [await create_namespace(plane.admin, "scene") for _ in range(count)])
        world = await stack.enter_async_context(World.serving(scenes))
        for scene in scenes:
            await plane.admin.create(STATEFUL_SET.path(scene.namespace), STATEFUL_SET.manifest("web", 2))
            simulator = WorkloadSimulator(
                plane.admin,
                STATEFUL_SET,
                scene.namespace,
                "web",
                pod_status=world.start_pod,
                on_pods=partial(setattr, scene, "pods"),
            )
            await (await stack.enter_async_context(simulator)).wait_for_replicas(2)
        prometheus = await stack.enter_async_context(
            Prometheus.start(directory, directory / "log", world.configuration())
        )
        run = Run(plane, directory, stack, is_built_in=is_built_in)
        run.prometheus_url = prometheus.url
        await run.restart_controller()
        enough = f"min(count_over_time(up[5m])) >= {_SCRAPES_NEEDED}"
        await wait_until(lambda: prometheus.query(enough), "enough samples", timeout_s=120, poll_s=1)

        flags = "create", "statefulset/web", f"--target={TARGET}", "--max=12", "--yes"
        commands = {}
        for scene in scenes:
            arguments = *flags, f"--namespace={scene.namespace}", f"--metric={scene.name}"
            if overrides := _list_overrides(scene):
                await run.check_warns_of_silent_pod(arguments)
            commands[scene.namespace] = *arguments, *overrides
        await run.create_all(commands)
        scenes = [scene for scene in scenes if scene.namespace not in run.refused]
        await run.wait_for_counts(scenes)
        for scene in scenes:
            problems = await run.diagnose(scene)
            assert not problems, (problems, scene)

        rescales = await run.list_rescales(scenes)
        await restart_prometheus(prometheus)
        await run.wait_for_counts(scenes)
        assert await run.list_rescales(scenes) == rescales, "the restart of Prometheus caused a rescale"

        for scene in scenes:
            scene.replicas = 3 + (scene.replicas + 1) % 3  # A count that only stayed where it was proves nothing.
        await run.wait_for_counts(scenes)
        return run.refused
