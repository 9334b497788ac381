"""Evaluating load curves."""

import pytest

from tests.support.simulation.curve import parse_curve

SECOND_NS = 10**9
MINUTE_NS = 60 * SECOND_NS


def test_constant() -> None:
    curve = parse_curve("4.5")
    assert [curve.at(0), curve.at(10**15), curve.mean(-SECOND_NS, 0)] == [4.5, 4.5, 4.5]


def test_wave_starts_at_first_value() -> None:
    curve = parse_curve("2~10/30m")
    assert [curve.at(minutes * MINUTE_NS) for minutes in (0, 15, 30, 45)] == pytest.approx([2, 10, 2, 10])
    assert curve.at(450 * SECOND_NS) == pytest.approx(6)
    assert parse_curve("10~2/30m").at(0) == 10


def test_points_interpolate_and_step() -> None:
    curve = parse_curve("4@1m, 4@5m, 12@5m, 6@8m")
    assert [curve.at(0), curve.at(MINUTE_NS), curve.at(5 * MINUTE_NS - 1)] == [4, 4, 4]
    assert [curve.at(seconds * SECOND_NS) for seconds in (300, 390, 480, 10**6)] == [12, 9, 6, 6]


@pytest.mark.parametrize("text", ["4", "2~10/7m", "3@0s,9@2m", "4@1m,4@5m,12@5m,6@8m", "1@3m,5@3m,2@3m"])
@pytest.mark.parametrize(("begin_s", "length_s"), [(-60, 300), (120, 60), (180, 120), (290, 20), (450, 300)])
def test_mean_matches_numerical_integration(text: str, begin_s: int, length_s: int) -> None:
    curve = parse_curve(text)
    count = 2_000
    values = [curve.at((begin_s * count + length_s * index) * SECOND_NS // count) for index in range(count)]
    mean = curve.mean(begin_s * SECOND_NS, (begin_s + length_s) * SECOND_NS)
    assert mean == pytest.approx(sum(values) / count, abs=0.05)
