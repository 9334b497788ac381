"""Shadow mode agrees with the built-in controller and detects deliberate bugs."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from tests.conformance.side_by_side.broken.builds import BUILDS
from tests.conformance.side_by_side.runner import ATTEMPTS, BROKEN, builtin_plane, run_groups, start_shadow
from tests.conformance.side_by_side.scenarios import SCENARIOS

if TYPE_CHECKING:
    import pytest

_CONTROL = "control"
_UNDETECTABLE = {
    "percent-cut-off": "affects only the first decision, before the shadow has any observations",
    "windows-a-second-longer": "needs a metric value that is served only once",
    "no-resource-version": "a shadow never writes",
    "unready-counted-when-stuck": "the decision changes the pods, so the controllers see different inputs",
    "rescales-forgotten": "a shadow never rescales",
    "zero-is-always-pause": "scale-to-zero scenarios are not shadowed",
    "zero-is-never-pause": "scale-to-zero scenarios are not shadowed",
}
"""Broken builds that this test cannot detect, with the reason."""


async def test_shadow_reports_logic_differences_only_for_broken_builds(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    by_name = {scenario.name: scenario for scenario in SCENARIOS}
    groups = {
        build.name: [by_name[name] for name in build.scenarios] for build in BUILDS if build.name not in _UNDETECTABLE
    }
    # Both shadows watch all namespaces, so the builds' scenarios also exercise the unmodified shadow.
    included = {name for build in BUILDS if build.name in groups for name in build.scenarios}
    groups[_CONTROL] = [
        item for item in SCENARIOS if item.name not in included and not item.has_one_shot_value and item.minimum > 0
    ]
    expected, compared = {build.name for build in BUILDS} - set(_UNDETECTABLE), 0
    for _ in range(ATTEMPTS):
        async with (
            builtin_plane(tmp_path_factory.mktemp("shadowed")) as (plane, server),
            start_shadow(plane, "shadow") as unmodified,
            start_shadow(plane, "broken-shadow", BROKEN) as broken,
        ):
            await run_groups(plane, server, groups)
            ours, broken_report = await unmodified.shadow_report(), await broken.shadow_report()
            requests = unmodified.requests()
        assert [request for request in requests if request.is_write] == []
        compared += ours["comparisons"]
        problems = _logic_differences(ours)
        expected -= {name for name in expected if _logic_differences(broken_report, f"{name}-")}
        if not problems and not expected:
            break
        groups = {
            part: [item for item in included if part in expected or _logic_differences(ours, f"{part}-{item.name}-")]
            for part, included in groups.items()
        }
    assert problems == []
    assert expected == set(), "the shadow did not detect these builds"
    assert compared > 2 * len(SCENARIOS)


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
