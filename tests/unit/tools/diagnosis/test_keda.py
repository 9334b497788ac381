"""The findings about a ScaledObject depend on its conditions, its age and its recent Events."""

import pytest
from msgspec.structs import replace

from controller.api.events import PostedEvent
from controller.tools.diagnosis.keda import check_scaled_object
from controller.tools.diagnosis.reports import OtherAutoscaler
from tests.support import builders as b

SILENT = OtherAutoscaler("ScaledObject", "web", created_ns=b.wall_ns(-3600))
READY = replace(SILENT, conditions={"Ready": "True"})


def warn(reason: str, at_s: int) -> OtherAutoscaler:
    return replace(READY, warnings=(PostedEvent("Warning", reason, "refused", 1, b.wall_ns(at_s), b.wall_ns(at_s)),))


@pytest.mark.parametrize(
    ("item", "has_hpa", "severities"),
    [
        (READY, True, []),
        (READY, False, ["problem"]),
        (SILENT, True, ["problem"]),
        (SILENT, False, ["problem"]),
        (replace(SILENT, created_ns=b.wall_ns(-5)), False, ["advice"]),
        (replace(SILENT, conditions={"Paused": "True"}, faults=("Paused=True",)), False, ["advice"]),
        (warn("KEDAScalerFailed", -300), True, ["problem"]),
        (warn("KEDAScalerFailed", -900), True, []),
        (warn("ScaledObjectCheckFailed", -30), True, []),
        (replace(warn("KEDAScalerFailed", -30), created_ns=b.wall_ns(-20)), True, []),
    ],
)
def test_severity_of_a_scaled_object(item: OtherAutoscaler, *, has_hpa: bool, severities: list[str]) -> None:
    assert [finding.severity for finding in check_scaled_object(item, b.wall_ns(0), has_hpa=has_hpa)] == severities
