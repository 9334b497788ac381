"""Shadow mode agrees with the built-in controller and detects deliberate bugs."""

from __future__ import annotations

import asyncio
import dataclasses
import itertools
import json
import signal
from functools import partial
from typing import TYPE_CHECKING, Any

import pytest

from tests.conformance.side_by_side.broken.builds import BUILDS
from tests.conformance.side_by_side.common import QUEUE, queue
from tests.conformance.side_by_side.driver import ScenarioDriver
from tests.conformance.side_by_side.runner import (
    ATTEMPTS,
    BROKEN,
    builtin_plane,
    run_groups,
    select_scenarios,
    start_shadow,
)
from tests.conformance.side_by_side.scenario import TARGET, Scenario, Step
from tests.conformance.side_by_side.scenarios import SCENARIOS
from tests.support.cluster.metrics_values import Series
from tests.support.cluster.namespaces import create_namespace
from tests.support.cluster.waiting import wait_until

if TYPE_CHECKING:
    from pathlib import Path

    from tests.support.cluster.control_plane import ControlPlane
    from tests.support.cluster.controller_process import ControllerProcess

pytestmark = pytest.mark.needs_release("1.37")

_EXPOSED_BY = {
    "no-stabilization": ("scale-down-window", "two are needed, six are kept"),
    "no-flag-window": ("flag-window", "two are needed, six are kept"),
    "wide-tolerance": ("cpu-utilization", "1.15 times the target, to the maximum"),
    "missing-unfilled": ("missing-pods", "one of four missing, low"),
    "unready-counted": ("unready-pods", "two of four unready, high"),
    "young-counted": ("young-pods", "all pods initializing"),
    "last-metric-wins": ("largest-wins", "second metric is highest"),
    "shrinks-on-failure": ("partial-failure", "one fails, low"),
    "overlap-ignored": ("ambiguous-selector", "duplicate HPA added"),
    "smallest-is-largest": ("smallest-policy", "smaller scale-up limit"),
    "every-pod-ready": ("object-counts-ready-pods", "half unready"),
    "never-paused": ("paused-at-zero", "paused"),
}
"""The scenario and step after which each broken build decides differently in every sync."""

_UNDETECTABLE = {
    "percent-cut-off": "affects only the first decision, which changes the pods",
    "windows-a-second-longer": "needs a metric value that is served only once",
    "no-resource-version": "a shadow never writes",
    "unready-counted-when-stuck": "the decision changes the pods, so the controllers see different inputs",
    "rescales-forgotten": "a shadow never rescales",
    "zero-is-always-pause": "scale-to-zero scenarios are not shadowed",
    "zero-is-never-pause": "scale-to-zero scenarios are not shadowed",
}
"""Broken builds that this test cannot detect, with the reason."""

# These periods must not expire while the test waits for a difference.
_LONG_PERIOD = "5m"
_LONG_PERIOD_FLAGS = (
    f"--horizontal-pod-autoscaler-downscale-stabilization={_LONG_PERIOD}",
    f"--horizontal-pod-autoscaler-cpu-initialization-period={_LONG_PERIOD}",
)


class _ShadowFirstDriver(ScenarioDriver):
    """A driver that suspends the built-in controller until the shadow has synced each new HPA.

    A shadow that misses an HPA's first decision reports no logic difference until the longest stabilization window or
    policy period has passed, which takes longer than a scenario.
    """

    _suspension = asyncio.Lock()

    def __init__(self, plane: ControlPlane, shadow: ControllerProcess, *arguments: Any) -> None:
        super().__init__(*arguments)
        assert plane.controller_manager is not None
        self._builtin = plane.controller_manager
        self._shadow = shadow

    async def _create_autoscaler(self, name: str = TARGET) -> None:
        async def has_synced() -> bool:
            synced = (row for row in await self._shadow.rows() if row["syncAgeSeconds"] is not None)
            return any((row["namespace"], row["name"]) == (self._namespace, name) for row in synced)

        async with self._suspension:
            self._builtin.signal(signal.SIGSTOP)
            try:
                await super()._create_autoscaler(name)
                await wait_until(has_synced, f"the shadow to sync {self._namespace}/{name}", poll_s=0.02)
            finally:
                self._builtin.signal(signal.SIGCONT)


async def test_shadow_reports_no_logic_differences(tmp_path_factory: pytest.TempPathFactory) -> None:
    pending = [item for item in SCENARIOS if not item.has_one_shot_value and item.minimum > 0]
    compared = 0
    for attempt in range(ATTEMPTS):
        async with (
            builtin_plane(tmp_path_factory.mktemp("shadowed")) as (plane, server),
            start_shadow(plane, "shadow") as shadow,
        ):
            await run_groups(plane, server, {"control": pending}, partial(_ShadowFirstDriver, plane, shadow))
            report = await shadow.shadow_report()
            assert [request for request in shadow.requests() if request.is_write] == []
        compared += report["comparisons"]
        pending = [item for item in pending if _logic_differences(report, f"control-{item.name}-")]
        if not pending:
            break
        print(f"attempt {attempt + 1}:", *_logic_differences(report), sep="\n")  # noqa: T201  # shown on failure
    assert _logic_differences(report) == []
    assert compared > 2 * len(SCENARIOS)


@pytest.mark.slow
async def test_shadow_reports_logic_differences_for_broken_builds(tmp_path: Path) -> None:
    assert {*_EXPOSED_BY, *_UNDETECTABLE} == {build.name for build in BUILDS}
    scenarios = {build: _truncate_scenario(*where) for build, where in _EXPOSED_BY.items()}
    scenarios["heartbeat"] = Scenario("heartbeat", [QUEUE], [Step("on target", [queue("20")])])
    async with (
        builtin_plane(tmp_path, *_LONG_PERIOD_FLAGS) as (plane, server),
        start_shadow(plane, "broken-shadow", *_LONG_PERIOD_FLAGS, program=BROKEN) as shadow,
    ):
        namespaces = {build: await create_namespace(plane.admin, build) for build in scenarios}
        async with asyncio.TaskGroup() as group:
            for build, scenario in scenarios.items():
                group.create_task(
                    _ShadowFirstDriver(plane, shadow, plane.admin, server, namespaces[build], scenario).run()
                )
        undetected = set(_EXPOSED_BY)
        values_milli = itertools.count(20_000)

        async def has_detected_all() -> bool:
            # The shadow reports an outdated status only while the built-in controller keeps writing other statuses.
            server.values.set_external(namespaces["heartbeat"], "queue", Series(f"{next(values_milli)}m"))
            report = await shadow.shadow_report()
            undetected.difference_update(build for build in _EXPOSED_BY if _logic_differences(report, f"{build}-"))
            assert undetected == set()
            return True

        await wait_until(has_detected_all, "the shadow to detect every build", ignoring=(AssertionError,))


def _truncate_scenario(name: str, last_step: str) -> Scenario:
    """Return a scenario that ends after `last_step` and then stays in that state."""
    [scenario] = select_scenarios([name])
    end = [step.name for step in scenario.steps].index(last_step) + 1
    return dataclasses.replace(scenario, steps=scenario.steps[:end], sample_window=_LONG_PERIOD)


def _logic_differences(seen: dict[str, Any], hpa_prefix: str = "") -> list[dict[str, Any]]:
    return [
        item
        for item in seen["latest"]
        if item["class"] == "logic" and item["hpa"].startswith(hpa_prefix) and not _only_averages_differ(item)
    ]


def _only_averages_differ(difference: dict[str, Any]) -> bool:
    """Return whether only per-pod averages differ.

    They are divided by the target's status.replicas, which lags the spec, so two controllers can see different
    values.
    """
    return all(
        field["name"] == "currentMetrics" and _without_averages(field["theirs"]) == _without_averages(field["ours"])
        for field in difference["fields"]
    )


def _without_averages(metrics: str) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = json.loads(metrics)
    for metric in found:
        for source in ("external", "object"):
            metric.get(source, {}).get("current", {}).pop("averageValue", None)
    return found
