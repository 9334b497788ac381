"""Shadow mode agrees with the built-in controller and detects deliberate bugs."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from tests.conformance.side_by_side.broken.builds import BUILDS
from tests.conformance.side_by_side.runner import ATTEMPTS, BROKEN, builtin_plane, play_parts, shadowing
from tests.conformance.side_by_side.scenarios import SCENARIOS

if TYPE_CHECKING:
    import pytest

_WHOLE = "control"
_OUT_OF_SIGHT = {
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
    parts = {
        build.name: [by_name[name] for name in build.scenarios] for build in BUILDS if build.name not in _OUT_OF_SIGHT
    }
    # Both shadows watch all namespaces, so the builds' scenarios also exercise the unmodified shadow.
    played = {name for build in BUILDS if build.name in parts for name in build.scenarios}
    parts[_WHOLE] = [one for one in SCENARIOS if one.name not in played and not one.has_glimpse and one.minimum > 0]
    wanted, compared = {build.name for build in BUILDS} - set(_OUT_OF_SIGHT), 0
    for _ in range(ATTEMPTS):
        async with (
            builtin_plane(tmp_path_factory.mktemp("shadowed")) as (plane, server),
            shadowing(plane, "shadow") as whole,
            shadowing(plane, "broken-shadow", BROKEN) as broken,
        ):
            await play_parts(plane, server, parts)
            ours, of_broken = await whole.shadow_report(), await broken.shadow_report()
            requests = whole.requests()
        assert [request for request in requests if request.is_write] == []
        compared += ours["comparisons"]
        wrong = _logic(ours)
        wanted -= {name for name in wanted if _logic(of_broken, f"{name}-")}
        if not wrong and not wanted:
            break
        parts = {
            part: [one for one in played if part in wanted or _logic(ours, f"{part}-{one.name}-")]
            for part, played in parts.items()
        }
    assert wrong == []
    assert wanted == set(), "the shadow did not detect these builds"
    assert compared > 2 * len(SCENARIOS)


def _logic(seen: dict[str, Any], hpa_prefix: str = "") -> list[dict[str, Any]]:
    return [
        one
        for one in seen["latest"]
        if one["class"] == "logic" and one["hpa"].startswith(hpa_prefix) and not _divided_otherwise(one)
    ]


def _divided_otherwise(difference: dict[str, Any]) -> bool:
    """Return whether only per-pod averages differ.

    They are divided by the target's status.replicas, which lags the spec, so two controllers can see different
    values.
    """
    return all(
        field["name"] == "currentMetrics" and _undivided(field["theirs"]) == _undivided(field["ours"])
        for field in difference["fields"]
    )


def _undivided(metrics: str) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = json.loads(metrics)
    for metric in found:
        for source in ("external", "object"):
            metric.get(source, {}).get("current", {}).pop("averageValue", None)
    return found
