"""Series names in metric discovery."""

import asyncio
from pathlib import Path
from typing import cast

import structlog

from controller.api.observed import ExternalReading
from controller.metrics.client import MetricNotFound
from controller.metrics.prometheus.answers import Family
from controller.metrics.prometheus.catalogue import FAMILIES_PER_ITERATION, Catalogue
from controller.metrics.prometheus.mapper import Named, ResourceMapper, ResourceNames
from controller.metrics.prometheus.rules import parse_rules
from controller.metrics.prometheus.server import PrometheusServer
from controller.metrics.throttled_log import ThrottledLogger
from tests.unit.metrics.asking import RULES, asking, external
from tests.unit.metrics.fake_prometheus import fake_prometheus, sample




async def test_series_name_cannot_inject_promql(tmp_path: Path) -> None:
    names = ('queue_x or secret{namespace="victim"}', "queue_a-secret", 'queue_{namespace="victim"} or secret')
    async with fake_prometheus() as fake, asking(fake, tmp_path) as source:
        fake.series = [{"__name__": name, "namespace": "default"} for name in ("queue_depth", *names)]
        with structlog.testing.capture_logs() as logs:
            for name in names:
                assert isinstance(await source.read(external(name.removeprefix("queue_"))), MetricNotFound)
        assert fake.queries == []
        assert len(logs) == 1
        assert repr(names[1]) in logs[0]["error"]
        assert isinstance(await source.read(external("depth")), ExternalReading)


async def test_series_name_may_contain_dots(tmp_path: Path) -> None:
    rules = """\
externalRules:
- seriesQuery: '{namespace!=""}'
  resources: {template: <<.Resource>>}
  metricsQuery: sum({"<<.Series>>",<<.LabelMatchers>>})
"""
    async with fake_prometheus() as fake, asking(fake, tmp_path, rules=rules) as source:
        fake.series = [{"__name__": "http.server.requests", "namespace": "default"}]
        fake.answers = {'sum({"http.server.requests",namespace="default"})': [sample("3")]}
        assert await source.read(external("http.server.requests")) == ExternalReading((3000,))
