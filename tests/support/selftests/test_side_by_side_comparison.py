"""Test the side-by-side comparison on hand-written observations."""

from __future__ import annotations

import pytest

from tests.conformance.side_by_side.compare import Difference, Observation, compare, report

_REFERENCE = {"grow": [Observation("first", {"desired": 2, "conditions": []}), Observation("second", {"desired": 4})]}


def test_equal_observations_have_no_differences() -> None:
    again = {"grow": [Observation("first", {"conditions": [], "desired": 2}), Observation("second", {"desired": 4})]}
    assert compare(_REFERENCE, again) == []
    assert "1 scenarios, 2 steps, 0 of them differ" in report(_REFERENCE, again)


def test_difference_has_both_values() -> None:
    other = {"grow": [_REFERENCE["grow"][0], Observation("second", {"desired": 5})]}
    assert compare(_REFERENCE, other) == [Difference("grow", "second", "desired", 4, 5)]
    lines = report(_REFERENCE, other).splitlines()
    assert lines[2].split() == ["grow", "second", "4", "5", "differs", "in", "desired"]
    assert lines[1].endswith("same")


@pytest.mark.parametrize("fields", [{}, {"desired": 4, "duplicate desired": None}])
def test_missing_field_is_a_difference(fields: dict[str, object]) -> None:
    other = {"grow": [_REFERENCE["grow"][0], Observation("second", fields)]}
    (found,) = compare(_REFERENCE, other)
    assert found.field in ("desired", "duplicate desired")


def test_missing_step_or_scenario_is_a_difference() -> None:
    assert [found.step for found in compare(_REFERENCE, {})] == ["first", "second"]
    assert [found.step for found in compare({}, _REFERENCE)] == ["first", "second"]
    shorter = {"grow": _REFERENCE["grow"][:1]}
    assert compare(_REFERENCE, shorter) == [Difference("grow", "second", "step", "second", None)]
