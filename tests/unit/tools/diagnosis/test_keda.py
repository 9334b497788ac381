"""The findings about a ScaledObject depend on its conditions, its age and its recent Events."""

import pytest
from msgspec.structs import replace

from controller.api.events import PostedEvent
from controller.api.selectors import LabelSelector
from controller.api.spec import MetricIdentifier
from controller.tools.dashboard.index import get_state
from controller.tools.diagnosis.keda import check_scaled_object
from controller.tools.diagnosis.reports import OtherAutoscaler
from controller.tools.summary import Row
from tests.support import builders as b
from tests.unit.tools.diagnosis.test_cluster import make_hpa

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


@pytest.mark.parametrize(("label", "health"), [("scaledobject.keda.sh/name", "ok"), ("queue", "warning")])
def test_dashboard_shows_zero_replicas_under_keda_as_healthy(label: str, health: str) -> None:
    identifier = MetricIdentifier("s0-redis", LabelSelector(((label, "web"),)))
    hpa = make_hpa("web", replace(b.external_metric(average_milli=1), metric=identifier))
    assert get_state(hpa, Row("shop", "web", 0, 0, limited_by="paused", synced_s=0), ())[0] == health
