"""`hpa-controller doctor` finds every problem in a deliberately misconfigured cluster."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import pytest
import pytest_asyncio

from tests.e2e.doctor_cluster import DoctorScene

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

# (code, subject) of each expected finding.
FINDINGS = [
    ("request-missing", "no-requests"),
    ("container-missing", "containers"),
    ("selectors-overlap", "broad"),
    ("selectors-overlap", "narrow"),
    ("same-target", "duplicate-a"),
    ("same-target", "duplicate-b"),
    ("target-missing", "orphan"),
    ("target-not-scalable", "agent"),
    ("foreign-writer", "contested"),
    ("metrics-stale", "stale"),
    ("api-missing", "custom.metrics.k8s.io"),
    ("scaling-inactive", "no-adapter"),
    ("zero-without-signal", "cpu-only"),
    ("gate-differs", "HPAScaleToZero"),
    ("replicas-set", "applied"),
    ("pinned-at-max", "pinned"),
]


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def scene(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[DoctorScene]:
    """Share one cluster between the tests, which only read from it."""
    async with DoctorScene.set_up(tmp_path_factory.mktemp("doctor")) as scene:
        yield scene


async def test_reports_exactly_the_expected_findings(scene: DoctorScene) -> None:
    result = await scene.doctor("--output=json", namespace=scene.namespace)
    assert (result.status, result.errors) == (1, "")
    report = json.loads(result.output)
    findings = report["findings"]
    actual = [(finding["code"], finding["about"].removeprefix(f"{scene.namespace}/")) for finding in findings]
    assert sorted(actual) == sorted(FINDINGS)
    assert all(finding["text"] and finding["remedy"] for finding in findings)
    warnings = {finding["code"] for finding in findings if finding["severity"] != "problem"}
    assert warnings == {"replicas-set", "pinned-at-max"}
    assert (report["hpas"], report["missing"]) == (15, [])


async def test_healthy_namespace_has_no_findings(scene: DoctorScene) -> None:
    report = json.loads((await scene.doctor("--output=json", namespace=scene.sound)).checked_output())
    assert (report["hpas"], report["findings"]) == (1, [])
