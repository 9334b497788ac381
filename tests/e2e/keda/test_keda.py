"""hpa-controller scales KEDA's HPAs like the built-in controller and preserves their metadata."""

from __future__ import annotations

import dataclasses
import json
from contextlib import AsyncExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest_asyncio

from tests.conformance.side_by_side.compare import compare, report
from tests.conformance.side_by_side.runner import ATTEMPTS, BROKEN
from tests.e2e.keda.clusters import FLAGS, run_scenarios, start_builtin_cluster, start_our_cluster, written_sizes
from tests.e2e.keda.driver import TEST_FINALIZER, KedaCluster
from tests.e2e.keda.programs import FINALIZER, USER
from tests.e2e.keda.scenarios import ANNOTATIONS, HPA, LABELS, SCENARIOS, TARGET, Writer
from tests.e2e.keda.writes import changed_metadata, list_accepted, status_writes
from tests.support.cluster import autoscalers
from tests.support.cluster.controller_process import ControllerProcess
from tests.support.cluster.waiting import wait_until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Mapping, Sequence

    import pytest

    from tests.conformance.side_by_side.compare import Observation
    from tests.support.cluster.audit_rules import AuditedRequest

NAME = "with-keda"
# The broken builds are imported from the repository root.
ENVIRONMENT = {"PYTHONPATH": str(Path(__file__).parents[3])}
PRESERVED_FIELDS = ("labels", "annotations", "ownerReferences")


@dataclasses.dataclass(frozen=True)
class Results:
    """The results from both clusters. `ours` is still running, but its controller has stopped."""

    builtin: dict[str, Sequence[Observation]]
    other: dict[str, Sequence[Observation]]
    failures: list[str]
    ours: KedaCluster
    written: list[tuple[str, AuditedRequest]]


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def results(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Results]:
    """Run the scenarios in both clusters. Retry differences, which can be caused by timing."""
    async with AsyncExitStack() as stack:
        builtin = await stack.enter_async_context(start_builtin_cluster(tmp_path_factory.mktemp("builtin")))
        ours = await stack.enter_async_context(start_our_cluster(tmp_path_factory.mktemp("ours"), NAME))
        before: dict[str, Sequence[Observation]] = {}
        after: dict[str, Sequence[Observation]] = {}
        failures: list[str] = []
        selected = SCENARIOS
        async with ControllerProcess.start(ours.plane, NAME, *FLAGS):
            for _ in range(ATTEMPTS):
                (left, right), failures = await run_scenarios((builtin, ours), selected)
                before |= left
                after |= right
                differing = {difference.scenario for difference in compare(before, after)}
                if not differing and not failures:
                    break
                print(report(before, after), *failures, sep="\n")  # noqa: T201  # seen when a test fails, and with -s
                selected = tuple(
                    scenario for scenario in selected if scenario.name in differing or _names(failures, scenario.name)
                )
        yield Results(before, after, failures, ours, list_accepted(ours.plane))


def _names(lines: Sequence[str], scenario: str) -> bool:
    return any(f": {scenario} /" in line or f": {scenario}:" in line for line in lines)


async def test_every_step_matches_builtin_controller(results: Results) -> None:
    text = "\n".join([report(results.builtin, results.other), *results.failures])
    print(text)  # noqa: T201  # shown with -s
    assert not compare(results.builtin, results.other), text
    assert not results.failures, text
    assert set(results.other) == {scenario.name for scenario in SCENARIOS}


async def test_only_keda_scales_between_zero_and_one(results: Results) -> None:
    for recording in (results.builtin, results.other):
        written = written_sizes(recording)
        for scenario in (item for item in SCENARIOS if item.minimum == 0):
            text = str(written[scenario.name])
            assert text.startswith(f"{Writer.KEDA} 1, {Writer.HPA} "), scenario.name
            assert f"{Writer.HPA} 1, {Writer.KEDA} 0" in text, scenario.name
            assert f"{Writer.HPA} 0" not in text, scenario.name
        assert all(Writer.KEDA not in str(written[scenario.name]) for scenario in SCENARIOS if scenario.minimum == 1), (
            "KEDA must not scale targets with a minimum of one"
        )


async def test_status_updates_preserve_keda_metadata(results: Results) -> None:
    written = {request.namespace for request in status_writes(results.written, NAME)}
    assert len(written) >= len(SCENARIOS)
    assert changed_metadata(results.written, NAME) == []
    created = [
        request.response_object
        for _, request in results.written
        if (request.verb, request.resource) == ("create", "horizontalpodautoscalers")
    ]
    assert {item["metadata"]["namespace"] for item in created} == written
    for first in created:
        namespace = first["metadata"]["namespace"]
        now = await results.ours.plane.admin.get(autoscalers.path(namespace, HPA))
        for field in PRESERVED_FIELDS:
            assert json.dumps(now["metadata"][field]) == json.dumps(first["metadata"][field])
        assert now["metadata"]["labels"].items() > LABELS.items()
        assert now["metadata"]["annotations"] == ANNOTATIONS
        (owner,) = now["metadata"]["ownerReferences"]
        assert (owner["kind"], owner["name"], owner["controller"]) == ("ScaledObject", TARGET, True)
        # KEDA drops other finalizers when it updates an HPA.
        if not _is_edited(namespace):
            assert now["metadata"]["finalizers"] == [TEST_FINALIZER]
        scaled = await _scaled_object(results.ours, namespace)
        assert scaled["metadata"]["finalizers"] == [FINALIZER]


async def test_keda_edits_are_not_foreign_writes(results: Results) -> None:
    edits = [
        request
        for user, request in results.written
        if (user, request.verb, request.resource) == (USER, "update", "horizontalpodautoscalers")
    ]
    assert any(_is_edited(request.namespace) for request in edits)
    events = await results.ours.plane.admin.get("/api/v1/events", {"fieldSelector": "reason=ForeignWriter"})
    assert events["items"] == []


async def test_dropped_labels_are_detected(results: Results) -> None:
    admin = results.ours.plane.admin
    namespace = next(request.namespace for request in status_writes(results.written, NAME))
    autoscaler = await admin.get(autoscalers.path(namespace, HPA))
    del autoscaler["metadata"]["labels"]
    autoscaler["status"]["desiredReplicas"] += 1
    await admin.replace(autoscalers.path(namespace, HPA, "status"), autoscaler)

    async def found() -> list[str]:
        return changed_metadata(list_accepted(results.ours.plane), "e2e-admin")

    lines = await wait_until(found, "the write in the audit log")
    assert lines is not None
    assert any(line.startswith(f"{namespace}/{HPA}: labels was ") for line in lines)


async def test_controller_that_never_pauses_is_detected(results: Results) -> None:
    whole = SCENARIOS[0]
    (first, *_) = whole.steps
    scenario = dataclasses.replace(whole, steps=(dataclasses.replace(first, timeout_s=15.0),), writes=())
    cluster = dataclasses.replace(results.ours, user="broken")
    async with ControllerProcess.start(cluster.plane, "broken", *FLAGS, program=BROKEN, environment=ENVIRONMENT):
        (recording,), failures = await run_scenarios((cluster,), (scenario,), "never-paused")
    assert any(f": {scenario.name} / {first.name}: not 0 replicas" in line for line in failures)
    shown = recording[scenario.name][0]
    expected = results.builtin[scenario.name][0]
    differing = {item.field for item in compare({scenario.name: [expected]}, {scenario.name: [shown]})}
    assert {"conditions", "ScaledObject conditions"} <= differing


def _is_edited(namespace: str) -> bool:
    """Return whether the namespace's scenario makes KEDA update its HPA."""
    return any(
        f"-{scenario.name}-" in namespace and any(step.edit for step in scenario.steps) for scenario in SCENARIOS
    )


async def _scaled_object(cluster: KedaCluster, namespace: str) -> Mapping[str, Any]:
    found: Mapping[str, Any] = await cluster.plane.admin.get(
        f"/apis/keda.sh/v1alpha1/namespaces/{namespace}/scaledobjects/{TARGET}"
    )
    return found
