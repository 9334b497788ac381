"""hpa-controller matches the built-in controller in every scenario, and the comparison detects deliberate bugs."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
import pytest_asyncio

from tests.conformance.side_by_side.broken.builds import BUILDS
from tests.conformance.side_by_side.compare import compare, report
from tests.conformance.side_by_side.runner import (
    ATTEMPTS,
    record_broken,
    record_ours,
    record_reference,
    select_scenarios,
    start_cluster,
)
from tests.conformance.side_by_side.scenarios import SCENARIOS

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from tests.conformance.side_by_side.compare import Difference, Observation, Recording
    from tests.conformance.side_by_side.findings import Findings
    from tests.support.cluster.control_plane import ControlPlane
    from tests.support.cluster.metrics_server import MetricsServer

pytestmark = pytest.mark.needs_release("1.37")

# No build has this name, so the patched process behaves correctly in namespaces with this prefix.
_CONTROL = "control"


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def reference(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Sequence[Observation]]:
    """Record all scenarios under the built-in controller."""
    return await record_reference(tmp_path_factory)


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[tuple[ControlPlane, MetricsServer]]:
    """Start a cluster without an HPA controller."""
    async with start_cluster(tmp_path_factory.mktemp("side-by-side")) as started:
        yield started


async def test_every_step_matches_builtin_controller(
    reference: dict[str, Sequence[Observation]],
    cluster: tuple[ControlPlane, MetricsServer],
    findings: Findings,
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    recorded: dict[str, Sequence[Observation]] = {}
    pending = {scenario.name for scenario in SCENARIOS}
    for attempt in range(ATTEMPTS):
        if attempt:
            reference |= await record_reference(tmp_path_factory, pending)
        recorded |= await record_ours(*cluster, select_scenarios(pending), f"side-by-side-{attempt}")
        differences = compare(reference, recorded)
        pending = {difference.scenario for difference in differences}
        if not pending:
            break
        print(f"attempt {attempt + 1}:", *differences, sep="\n")  # noqa: T201  # shown on failure and with -s
    assert not pending, report(reference, recorded)
    assert sum(map(len, recorded.values())) == sum(len(scenario.steps) for scenario in SCENARIOS)
    assert [step.fields["observedGeneration"] for step in recorded["edited-in-flight"]] == [1, 2, 3, 4, 5]
    findings.reference = dict(reference)
    findings.ours = recorded


@pytest.mark.slow
async def test_every_broken_build_is_detected(
    reference: dict[str, Sequence[Observation]],
    cluster: tuple[ControlPlane, MetricsServer],
    findings: Findings,
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    def diff(recording: Recording) -> list[Difference]:
        return compare({name: reference[name] for name in recording}, recording)

    caught: dict[str, list[str]] = {}
    pending = list(BUILDS)
    unstable: set[str] = set()
    for attempt in range(ATTEMPTS):
        if unstable:
            reference |= await record_reference(tmp_path_factory, unstable)
        groups = {build.name: select_scenarios(build.scenarios) for build in pending}
        groups[_CONTROL] = select_scenarios({name for build in pending for name in build.scenarios})
        recordings, violations = await record_broken(*cluster, groups, f"broken-builds-{attempt}")
        assert _CONTROL not in violations
        # A difference only counts if the same scenario matches the reference without the bug.
        unstable = {difference.scenario for difference in diff(recordings.pop(_CONTROL))}
        for name, recording in recordings.items():
            caught[name] = list(dict.fromkeys(f"{item.scenario} / {item.step}" for item in diff(recording)))
            if name in violations:
                caught[name].append(f"audit log: {violations[name]}")
        pending = [build for build in pending if not caught[build.name] or unstable.intersection(build.scenarios)]
        if not pending:
            break
        print(f"attempt {attempt + 1}:", [build.name for build in pending], unstable)  # noqa: T201  # shown on failure
    assert [build.name for build in pending] == [], f"undetected builds; unstable scenarios: {unstable}"
    findings.caught = caught
