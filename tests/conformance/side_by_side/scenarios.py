"""The list of all side-by-side scenarios."""

from __future__ import annotations

from typing import Final

from tests.conformance.side_by_side.behavior_scenarios import RULES
from tests.conformance.side_by_side.lifecycle_scenarios import FAILURES, LIFECYCLE, ROLLOUTS, TO_ZERO
from tests.conformance.side_by_side.metric_scenarios import METRIC_KINDS, PODS

SCENARIOS: Final = [*METRIC_KINDS, *PODS, *RULES, *FAILURES, *LIFECYCLE, *ROLLOUTS, *TO_ZERO]
