"""Equality of recorded and replayed outcomes."""

from typing import Any

import pytest
from msgspec.structs import replace

from tests.support.recordings.compare import UNDEFINED_AVERAGE, diff_outcomes
from tests.support.recordings.format import Outcome

METRIC = {"type": "Pods", "pods": {"metric": {"name": "m"}, "current": {"averageValue": "500m"}}}
CONDITION = {"type": "AbleToScale", "status": "True", "lastTransitionTime": "2026-01-31T12:00:00Z", "reason": "R"}
STATUS: dict[str, Any] = {
    "currentReplicas": 3,
    "desiredReplicas": 4,
    "currentMetrics": [METRIC, {"type": ""}],
    "conditions": [CONDITION],
}
OUTCOME = Outcome(4, STATUS, 1, [("Normal", "SuccessfulRescale")])


def with_status(**fields: object) -> Outcome:
    return replace(OUTCOME, status=STATUS | fields)


def without(field: str) -> Outcome:
    return replace(OUTCOME, status={name: value for name, value in STATUS.items() if name != field})


def make_outcome(average: str | None) -> Outcome:
    current = {} if average is None else {"averageValue": average}
    return with_status(currentMetrics=[{"type": "Pods", "pods": {"metric": {"name": "m"}, "current": current}}])


EQUAL: dict[str, tuple[Outcome, Outcome]] = {
    "itself": (OUTCOME, OUTCOME),
    "time in another zone": (
        OUTCOME,
        with_status(conditions=[CONDITION | {"lastTransitionTime": "2026-01-31T13:00:00+01:00"}]),
    ),
    "null and empty list": (with_status(currentMetrics=None), with_status(currentMetrics=[])),
    "absent and empty list": (with_status(currentMetrics=[]), without("currentMetrics")),
    "absent and null": (with_status(conditions=None), without("conditions")),
    "absent and zero": (with_status(currentReplicas=0), without("currentReplicas")),
    "absent and empty string": (OUTCOME, with_status(conditions=[CONDITION | {"message": ""}])),
    "undefined average, any value": (make_outcome(UNDEFINED_AVERAGE), make_outcome("5")),
    "undefined average, absent": (make_outcome(UNDEFINED_AVERAGE), make_outcome(None)),
}


@pytest.mark.parametrize(("recorded", "decided"), EQUAL.values(), ids=EQUAL)
def test_equivalent_outcomes(recorded: Outcome, decided: Outcome) -> None:
    assert diff_outcomes(recorded, decided) == []


@pytest.mark.parametrize(
    ("recorded", "decided", "field"),
    [
        (replace(OUTCOME, scaled_to=0), replace(OUTCOME, scaled_to=None), "scaledTo"),
        (OUTCOME, replace(OUTCOME, status_writes=0), "statusWrites"),
        (OUTCOME, replace(OUTCOME, events=[("Warning", "SuccessfulRescale")]), "events"),
        (OUTCOME, without("desiredReplicas"), "desiredReplicas"),
        (OUTCOME, with_status(observedGeneration=0), "observedGeneration"),
        (make_outcome("500m"), make_outcome("0.5"), "currentMetrics[0].pods.current.averageValue"),
        (make_outcome("5"), make_outcome(UNDEFINED_AVERAGE), "averageValue"),
        (OUTCOME, with_status(currentMetrics=[METRIC]), "currentMetrics"),
        (OUTCOME, with_status(conditions=[CONDITION | {"reason": "Other"}]), "conditions[0].reason"),
        (OUTCOME, with_status(conditions=[CONDITION | {"lastTransitionTime": "2026-01-31Tnoon"}]), "Time"),
        (OUTCOME, with_status(conditions=[CONDITION | {"lastTransitionTime": "2026-01-31T12:00:01Z"}]), "Time"),
    ],
)
def test_difference_names_field(recorded: Outcome, decided: Outcome, field: str) -> None:
    [line] = diff_outcomes(recorded, decided)
    assert f"{field}: recorded " in line
