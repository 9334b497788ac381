"""The changes that an installation needs before its controller can read a query."""

from unittest.mock import AsyncMock, Mock

import pytest

from controller.main import build_run_parser
from controller.manager.options import from_arguments
from controller.manager.recording import build_sources
from kubectl_hpa.client.prometheus import ClusterAccess
from kubectl_hpa.create.installation import assume_trust, check_installation
from kubectl_hpa.create.workload import build_settings
from kubectl_hpa.create.written import force_query
from tests.unit.kubectl_hpa.create.plans import WORKLOAD


@pytest.mark.parametrize(
    ("query", "needs_trust"), [("sum(jobs)", False), ('sum(jobs{namespace="mq"})', True), ("topk(1, jobs)", True)]
)
async def test_unreadable_installation_gives_the_annotation_and_a_warning(query: str, *, needs_trust: bool) -> None:
    cluster = ClusterAccess(Mock(), Mock(), is_forbidden=True)
    metric = force_query(WORKLOAD, query, "AverageValue", assume_trust(cluster, build_settings(cluster)))
    check = await check_installation(cluster, Mock(), WORKLOAD.namespace, metric)
    assert (metric.query, metric.value_reason, check.obstacle) == (query, "", "")
    assert ("may refuse" in check.warning) == needs_trust


async def test_shadow_installation_without_prometheus_gets_both_values_at_once() -> None:
    sources = build_sources(from_arguments(build_run_parser().parse_args(["--shadow"])))
    cluster = Mock(sources=sources, get=AsyncMock(return_value={}))
    check = await check_installation(cluster, Mock(), WORKLOAD.namespace, Mock(value_reason=""))
    assert "prometheus.url" in check.obstacle
    assert "metricsApi.enabled=true" in check.obstacle
