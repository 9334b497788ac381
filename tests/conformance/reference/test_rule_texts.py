"""Differential tests against Go's regexp and text/template, which prometheus-adapter rules use."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from typing import TYPE_CHECKING

import pytest

from controller.metrics.prometheus.templates import TemplateError
from tests.conformance.reference.program import run_rules
from tests.conformance.reference.rule_texts import VALUES, diff_rule, generate_rule, render_template

if TYPE_CHECKING:
    from pathlib import Path

    from tests.conformance.reference.draws import Json

pytestmark = pytest.mark.needs_go

TEXTS = 20_000
SEED = 1


def test_regexes_and_templates_match_go(tmp_path: Path) -> None:
    generated = [generate_rule(SEED, number) for number in range(TEXTS)]
    outcomes: Counter[str] = Counter()
    local = 0
    for item, upstream in zip(generated, run_rules(generated, tmp_path), strict=True):
        assert diff_rule(item, upstream) is None, item
        outcomes.update(upstream.keys())
        if "filled" in upstream:
            with suppress(TemplateError):
                local += render_template(item) == upstream["filled"]
    assert min(outcomes[outcome] for outcome in ("refused", "named", "failed", "filled")) > TEXTS // 20, outcomes
    assert local > 0.85 * outcomes["filled"]


@pytest.mark.parametrize(
    ("right", "wrong"),
    [
        ({"template": "<<.Series>>"}, {"template": "<<.Series>> "}),
        ({"template": "<<.Series>>"}, {"template": "<<.Serie"}),
        ({"template": "<<index .GroupBySlice 1>>"}, {"template": "<<index .GroupBySlice 7>>"}),
        ({"expression": "(a)b", "as": "$1"}, {"expression": "(a)b", "as": "$0"}),
        ({"expression": "(a)b", "as": "$1"}, {"expression": "(a)c", "as": "$1"}),
        ({"expression": "(a)b", "as": "$1"}, {"expression": "(a", "as": "$1"}),
        ({"expression": "(a", "as": "$1"}, {"expression": "(a)", "as": "$1"}),
    ],
)
def test_diff_rule_detects_differences(right: Json, wrong: Json, tmp_path: Path) -> None:
    source: Json = {"values": VALUES} if "template" in right else {"names": ["abc", ""]}
    values, otherwise = run_rules([right | source, wrong | source], tmp_path)
    assert diff_rule(right | source, values) is None
    assert diff_rule(right | source, otherwise)
