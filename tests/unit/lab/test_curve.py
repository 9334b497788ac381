"""Evaluating load curves."""

import pytest

from lab.curve import Line, Wave

SECOND_NS = 10**9
MINUTE_NS = 60 * SECOND_NS


def test_constant() -> None:
    curve = Line(((0, 4.5),))
    assert [curve.at(0), curve.at(10**15)] == [4.5, 4.5]


def test_wave_starts_at_first_value() -> None:
    curve = Wave(2, 10, 30 * MINUTE_NS)
    assert [curve.at(minutes * MINUTE_NS) for minutes in (0, 15, 30, 45)] == pytest.approx([2, 10, 2, 10])
    assert curve.at(450 * SECOND_NS) == pytest.approx(6)
    assert Wave(10, 2, 30 * MINUTE_NS).at(0) == 10


def test_points_interpolate_and_step() -> None:
    curve = Line(((MINUTE_NS, 4), (5 * MINUTE_NS, 4), (5 * MINUTE_NS, 12), (8 * MINUTE_NS, 6)))
    assert [curve.at(0), curve.at(MINUTE_NS), curve.at(5 * MINUTE_NS - 1)] == [4, 4, 4]
    assert [curve.at(seconds * SECOND_NS) for seconds in (300, 390, 480, 10**6)] == [12, 9, 6, 6]
