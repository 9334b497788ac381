"""docs/reference/side-by-side.md tells of the scenarios there are; only playing them anew can say what came of them."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.conformance.side_by_side.broken.builds import BUILDS
from tests.conformance.side_by_side.findings import COMMAND, Findings, parse_broken_builds, parse_steps, parse_verdicts
from tests.conformance.side_by_side.scenarios import SCENARIOS

DOCUMENT = Path(__file__).parents[3] / "docs/reference/side-by-side.md"
STALE = f"docs/reference/side-by-side.md does not tell of the scenarios there are; `{COMMAND}` plays them and writes it"


def test_the_document_has_every_step_of_every_scenario() -> None:
    steps = [(scenario.name, step.name) for scenario in SCENARIOS for step in scenario.steps]
    assert parse_steps(DOCUMENT.read_text()) == steps, STALE


def test_the_document_tells_of_no_difference() -> None:
    assert set(parse_verdicts(DOCUMENT.read_text())) == {"same"}


def test_the_document_tells_where_each_broken_build_was_noticed() -> None:
    builds = [*BUILDS]
    noticed = parse_broken_builds(DOCUMENT.read_text())
    assert list(noticed) == [build.name for build in builds], STALE
    for build in builds:
        assert any(one in noticed[build.name] for one in (*build.scenarios, "audit log")), build.name


def test_every_step_is_held_for_three_periods_or_more() -> None:
    short = [
        f"{scenario.name} / {step.name}" for scenario in SCENARIOS for step in scenario.steps if step.hold_periods < 3
    ]
    assert short == []


def test_half_a_run_makes_no_document() -> None:
    with pytest.raises(ValueError, match="needs all tests"):
        Findings(reference={}, ours={}).document()


def test_what_is_no_such_document_is_refused() -> None:
    with pytest.raises(ValueError, match="no table"):
        parse_steps("# Something else\n")
