"""Create an HPA for each generated scene, break it, and repair it with `doctor`. Commands are applied as printed."""

from __future__ import annotations

import asyncio
import json
import random
import re
import shlex
import textwrap
from contextlib import AsyncExitStack
from functools import partial
from typing import TYPE_CHECKING, Any

import yaml

from controller.api import quantity
from controller.api.annotations import ANNOTATION
from tests.e2e.prometheus.layouts import TARGET, Scene, World, generate_scenes
from tests.e2e.prometheus.programs import Prometheus
from tests.support.cli import Result, run_cli
from tests.support.cluster import autoscalers
from tests.support.cluster.aggregation import METRICS_VERSIONS, register_metrics_apis
from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.metrics_server import SERVICE_NAME, SERVICE_NAMESPACE
from tests.support.cluster.namespaces import create_namespace
from tests.support.cluster.programs import find_program
from tests.support.cluster.server_process import reserve_port, run_process
from tests.support.cluster.waiting import wait_until
from tests.support.cluster.workload import WorkloadSimulator
from tests.support.cluster.workload_kinds import STATEFUL_SET

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from pathlib import Path

# A total dips until Prometheus has discovered a new pod, which takes up to five seconds.
_TIMING_FLAGS = (
    "--horizontal-pod-autoscaler-sync-period=2s",
    "--horizontal-pod-autoscaler-downscale-stabilization=15s",
)
_SCRAPES_NEEDED = 12
_RESCALES_MAX = 4


def list_breakages(query: str, metric: dict[str, Any]) -> Iterator[tuple[str, str, dict[str, Any]]]:
    """Yield the ways in which users get a working query or metric wrong, each with the broken query and metric."""
    edits = {
        "no rate": (r"rate\((.*?)\[\w+\]\)", r"\1"),
        "range shorter than a scrape": (r"\[\w+\](?!.* or )", "[500ms]"),
        "copies added up": (r"max without \(", "sum without ("),
        "totals added to their parts": (r',?container!=""', ""),
        "mistyped queue": ('"orders"', '"order"'),
        "label of another layout": (r"(app\w+:?\w+)\{(?=[^}])", r'\1{kubernetes_name="web",'),
    }
    for name, (pattern, replacement) in edits.items():
        if (broken := re.sub(pattern, replacement, query, count=1).replace("{,", "{")) != query:
            yield name, broken, metric
    if metric["type"] == "External":
        target = {"type": "Value", "value": str(TARGET)}
        if "rate(" in query:
            yield "total with a Value target", query, metric | {"external": metric["external"] | {"target": target}}
    else:
        # The fallback can be inside label_replace(), whose other arguments must stay.
        main = re.sub(r' or .*?(?=, "|$)', "", query, count=1)
        yield "aggregated by another label", re.sub(r"sum by \(\w+\)", "sum by (job)", main), metric


class Run:
    """A control plane, a Prometheus and a controller for some scenes.

    Attributes:
        refused: The reason for each scene that `create` refused, by namespace.
    """

    def __init__(self, plane: ControlPlane, directory: Path, stack: AsyncExitStack, *, is_built_in: bool) -> None:
        self._plane, self._directory, self._is_built_in = plane, directory, is_built_in
        self._controller = stack.push_async_exit(AsyncExitStack())
        self._rules: dict[str, Any] = {"default": False, "custom": [], "external": []}
        self._port = 0
        self._address, self._starts = "", 0
        self.prometheus_url = ""
        self.refused: dict[str, str] = {}

    async def restart_controller(self) -> None:
        """Start the controller with the current rules, as `helm upgrade` does."""
        await self._controller.aclose()
        (path := self._directory / "rules.yaml").write_text(f"# Helm value: rules\n{yaml.safe_dump(self._rules)}")
        flags = [*_TIMING_FLAGS, *(f"--metrics-source={family}=prometheus" for family in ("custom", "external"))]
        flags += f"--prometheus-url={self.prometheus_url}", f"--prometheus-rules={path}", "--metrics-relist-interval=2s"
        if self._is_built_in:
            if not self._port:
                with reserve_port() as holder:
                    self._port = int(holder.getsockname()[1])
            flags += "--shadow", f"--metrics-api-bind-address=127.0.0.1:{self._port}"
            flags.append(f"--metrics-api-cert-dir={self._plane.files.certificates}")
        self._starts += 1
        name = f"generated-{self._starts}"
        started = ControllerProcess.start(
            self._plane, name, *flags, kubeconfig=self._plane.kubeconfig_for(name, ["system:masters"])
        )
        self._address = (await self._controller.enter_async_context(started)).address("/top")
        if self._is_built_in:
            await register_metrics_apis(
                self._plane.admin, self._port, self._plane.files.authority, METRICS_VERSIONS[1:]
            )

    async def run_command(self, *arguments: str) -> Result:
        flags = f"--kubeconfig={self._plane.admin_kubeconfig}", f"--introspection-address={self._address}"
        return await asyncio.to_thread(run_cli, *arguments, *flags)

    async def create(self, scene: Scene) -> bool:
        """Run `create`. Return whether it printed a rule, which is then added."""
        flags = "statefulset/web", f"--namespace={scene.namespace}", f"--target={TARGET}", "--max=12"
        result = await self.run_command("create", *flags, f"--metric={scene.name}")
        if choice := re.search(r"^  (--metric .*\"orders\".*)$", result.errors, re.MULTILINE):
            result = await self.run_command("create", *flags, *shlex.split(choice[1]))  # Only the user knows the queue.
        print(f"--- {scene.layout} {scene.copy} {scene.is_gappy=} {scene.is_crowded=}\n{result.output}{result.errors}")  # noqa: T201
        printed = result.output.partition("Rule:")[2].partition("Access:")[0]
        snippet = textwrap.dedent("".join(printed.partition("    helm ")[1:]))
        if result.code and not snippet:
            assert result.code == 1, result
            self.refused[scene.namespace] = result.errors
        await self.apply(snippet)
        return bool(snippet)

    async def apply(self, snippet: str) -> None:
        """Add a snippet's rule to the values, and run its kubectl commands."""
        lines = snippet.splitlines()
        values = yaml.safe_load("\n".join(line for line in lines if not line.startswith(("helm ", "kubectl ")))) or {}
        for family, rules in values.get("rules", {}).items():
            self._rules[family] += rules
        for line in lines:
            if line.startswith("kubectl "):
                (await run_process(find_program("kubectl"), *shlex.split(line)[1:])).checked_output()

    async def wait_for_counts(self, scenes: Sequence[Scene]) -> None:
        """Wait until every HPA has the right count, and reads the true load per pod at that count."""
        wrong: dict[str, Any] = {}

        async def are_right() -> bool:
            wrong.clear()
            for scene in scenes:
                status = (await self._plane.admin.get(autoscalers.path(scene.namespace, "web"))).get("status", {})
                entry = (status.get("currentMetrics") or [{}])[0]
                current = (entry.get("pods") or entry.get("external") or {}).get("current", {})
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

    async def break_metric(self, scene: Scene, rng: random.Random) -> str:
        """Break a scene's HPA or rule in one way, and return its description."""
        path = autoscalers.path(scene.namespace, "web")
        hpa = await self._plane.admin.get(path)
        [metric] = hpa["spec"]["metrics"]
        name = metric[metric["type"].lower()]["metric"]["name"]
        rule = next(
            (item for item in self._rules["custom"] + self._rules["external"] if item["name"]["as"] == name), None
        )
        query = rule["metricsQuery"] if rule else yaml.safe_load(hpa["metadata"]["annotations"][ANNOTATION])[name]
        kind, query, metric = rng.choice(list(list_breakages(query, metric)))
        patch: dict[str, Any] = {"spec": {"metrics": [metric]}}
        if rule:
            rule["metricsQuery"] = query
        else:
            patch["metadata"] = {"annotations": {ANNOTATION: json.dumps({name: query})}}
        await self._plane.admin.patch(path, patch)
        return f"{kind}: {query}"

    async def diagnose(self, scene: Scene) -> list[dict[str, Any]]:
        """Return the problems that `doctor` finds with a scene's metric or its value."""
        command = "doctor", f"--namespace={scene.namespace}", "--output=json"
        result = await self.run_command(*command)
        # A broken query can rescale the target several times. Only the printed advice justifies another attempt.
        for _ in range(_RESCALES_MAX):
            if advice := re.search(r"has just scaled, try again in (\d+)s", result.output):
                await asyncio.sleep(int(advice[1]))
                result = await self.run_command(*command)
        findings = json.loads(result.output)["findings"]
        return [item for item in findings if item["severity"] == "problem" and item["link"] in ("metric", "value")]


async def check_scenes(directory: Path, seed: int, count: int, *, is_built_in: bool) -> dict[str, str]:
    """Run scenes under hpa-controller or the built-in controller. Return the reasons for those that were refused."""
    (directory / "plane").mkdir()
    controllers = ["horizontal-pod-autoscaler-controller"] if is_built_in else []
    async with AsyncExitStack() as stack:
        started = ControlPlane.start(
            directory / "plane", controllers=controllers, controller_manager_flags=_TIMING_FLAGS
        )
        plane = await stack.enter_async_context(started)
        plane.files.authority.issue_server("tls", ["localhost", f"{SERVICE_NAME}.{SERVICE_NAMESPACE}.svc"])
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

        waiting = [scene for scene in scenes if await run.create(scene)]
        await run.restart_controller()
        for scene in waiting:
            assert not await run.create(scene), "the installed rule was not recognized"
        scenes = [scene for scene in scenes if scene.namespace not in run.refused]
        await run.wait_for_counts(scenes)
        for scene in scenes:
            assert not await run.diagnose(scene), scene

        rng = random.Random(seed)  # noqa: S311
        breakages = [await run.break_metric(scene, rng) for scene in scenes]
        await run.restart_controller()
        unfixed: list[tuple[str, str]] = []
        for scene, breakage in zip(scenes, breakages, strict=True):
            problems = await run.diagnose(scene)
            texts = (item[key] for item in problems for key in ("code", "text", "remedy", "snippet"))
            print(f"--- {scene.layout}: {breakage}", *texts, sep="\n")  # noqa: T201
            snippets = [item["snippet"] for item in problems if item["snippet"]]
            unfixed += [] if snippets else [(scene.layout, breakage)]
            await run.apply("".join(snippets[:1]))
            scene.replicas = 3 + (scene.replicas + 1) % 3  # A count that only stayed where it was proves nothing.
        assert not unfixed, unfixed
        await run.restart_controller()
        await run.wait_for_counts(scenes)
        return run.refused
