"""Series names in metric discovery."""

from pathlib import Path

import structlog

from controller.api.observed import ExternalReading
from controller.metrics.client import MetricNotFound
from tests.support.fake_prometheus import fake_prometheus, sample
from tests.support.metrics_clients import external_query, open_rules_client


async def test_series_name_cannot_inject_promql(tmp_path: Path) -> None:
    names = ('queue_x or secret{namespace="victim"}', "queue_a-secret", 'queue_{namespace="victim"} or secret')
    async with fake_prometheus() as fake, open_rules_client(fake, tmp_path) as source:
        fake.series = [{"__name__": name, "namespace": "default"} for name in ("queue_depth", *names)]
        with structlog.testing.capture_logs() as logs:
            for name in names:
                assert isinstance(await source.read(external_query(name.removeprefix("queue_"))), MetricNotFound)
        assert fake.queries == []
        assert len(logs) == 1
        assert repr(names[1]) in logs[0]["error"]
        assert isinstance(await source.read(external_query("depth")), ExternalReading)


async def test_series_name_may_contain_dots(tmp_path: Path) -> None:
    rules = """\
externalRules:
- seriesQuery: '{namespace!=""}'
  resources: {template: <<.Resource>>}
  metricsQuery: sum({"<<.Series>>",<<.LabelMatchers>>})
"""
    async with fake_prometheus() as fake, open_rules_client(fake, tmp_path, rules=rules) as source:
        fake.series = [{"__name__": "http.server.requests", "namespace": "default"}]
        fake.responses = {'sum({"http.server.requests",namespace="default"})': [sample("3")]}
        assert await source.read(external_query("http.server.requests")) == ExternalReading((3000,))
