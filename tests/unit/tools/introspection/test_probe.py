"""Probes are bounded, and they reveal no label values of other namespaces."""

import asyncio
from typing import cast

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from controller.algorithm.record import SyncInputs
from controller.api.observed import QueryProbe, QueryTrace, ReadFailure
from controller.api.selectors import LabelSelector
from controller.api.spec import MetricIdentifier
from controller.metrics.prometheus.catalog import Catalog, Lookup, MetricKey
from controller.metrics.prometheus.mapper import ResourceName, ResourceNames
from controller.metrics.prometheus.rules import parse_rules
from controller.metrics.prometheus.scope import ScopedQuery, enforce_scope
from controller.metrics.prometheus.server import PrometheusServer
from controller.tools.guards import describe_failing_target
from controller.tools.introspection.probe import PROBES_MAX, QueryProber
from lab.prometheus.promql import Vector, evaluate
from lab.prometheus.series import SeriesStore
from tests.support import builders as b

RULES = parse_rules(
    "rules: [{seriesQuery: depth, resources: {template: <<.Resource>>}, metricsQuery: x}]", "rules.yaml"
)
OWN = b.hpa(b.cpu(50)).namespace
LABELS = ("pod", "queue", "exported_namespace", "exported_pod")


class Source:
    """Stands in for the server and the catalog, and evaluates queries with the lab's PromQL."""

    def __init__(self, series: list[dict[str, str]]) -> None:
        self.store = SeriesStore()
        self.store.append_scrape(0, [({"__name__": "depth", **labels}, 1.0) for labels in series])
        self.queries = 0
        self.rules = RULES

    async def query_labels(self, query: ScopedQuery) -> list[dict[str, str]]:
        self.queries += 1
        with enforce_scope(query):
            return [dict(sorted(labels)) for labels in cast("Vector", evaluate(query.text, self.store, 0))]

    async def query(self, _: ScopedQuery) -> None:
        raise AssertionError("a failed metric has no sample age to look up")

    async def get_type(self, _: str) -> str:
        return ""

    async def find(self, _: MetricKey) -> Lookup:
        return Lookup()

    async def get_names(self) -> ResourceNames:
        return ResourceNames([ResourceName("", f"{name}s", name) for name in ("pod", "namespace")])


def probe(source: Source, selector: dict[str, str], rule_line: int | None, count: int = 1) -> list[QueryProbe | None]:
    identifier = MetricIdentifier("depth", LabelSelector(tuple(selector.items())))
    metric = replace(b.pods_metric(1), metric=identifier)
    matchers = "".join(f'{label}="{value}",' for label, value in selector.items())
    traces = [QueryTrace(f'depth{{{matchers}namespace="{OWN}",n!="{n}"}}', rule_line, 0) for n in range(count)]
    readings = [ReadFailure("empty", queries=(trace,)) for trace in traces]
    observation = b.observation(b.scale(1), *readings, pods=b.pods(1))
    inputs = SyncInputs(b.hpa(*[metric] * count), observation, b.history(), b.now())

    async def inspect() -> SyncInputs:
        return await QueryProber(cast("PrometheusServer", source), cast("Catalog", source)).inspect(inputs)

    return [reading.queries[0].probe for reading in asyncio.run(inspect()).observation.readings]


@settings(max_examples=60)
@given(
    foreign=st.lists(st.dictionaries(st.sampled_from(LABELS), st.sampled_from(["secret", OWN, b.pod().name]))),
    selector=st.dictionaries(st.sampled_from(["namespace", *LABELS]), st.just("secret")),
    rule_line=st.sampled_from([1, None]),
)
def test_evidence_does_not_depend_on_foreign_values(
    foreign: list[dict[str, str]], selector: dict[str, str], rule_line: int | None
) -> None:
    series = [{"namespace": "secret", **labels} for labels in foreign]
    renamed = [{label: value.replace("secret", "sacred") for label, value in item.items()} for item in series]
    assert probe(Source(series), selector, rule_line) == probe(Source(renamed), selector, rule_line)
    if rule_line is None:  # An annotation does not even learn that the series exists.
        assert probe(Source(series), selector, None) == probe(Source([]), selector, None)


def test_own_series_is_shown_for_the_first_unmatched_matcher() -> None:
    labels = {"namespace": OWN, "pod": b.pod().name, "queue": "mail"}
    [found] = probe(Source([labels]), {"queue": "email"}, 1)
    assert found is not None
    assert (found.unmatched, found.labels) == (("selector", 'queue="email"'), labels)


@pytest.mark.parametrize(
    ("namespace", "target"), [(OWN, "broker-0 (job broker)"), ("secret", 'a target of up{job="broker"}')]
)
async def test_guard_names_only_a_target_of_its_own_namespace(namespace: str, target: str) -> None:
    source = Source([])
    source.store.append_scrape(0, [({"__name__": "up", "namespace": namespace, "job": "broker", "pod": "broker-0"}, 0)])
    trace = QueryTrace('min(min_over_time(up{job="broker"}[1m])) == 1', series_count=0, value_path="prometheus.queries")
    hpa = b.hpa(*(b.external_metric(average_milli=1, name=name) for name in ("depth", "depth_guard")))
    observation = b.observation(b.scale(1), b.series(1), replace(b.series(), queries=(trace,)))

    prober = QueryProber(cast("PrometheusServer", source), None)
    inputs = await prober.inspect(SyncInputs(hpa, observation, b.history(), b.now()))
    assert describe_failing_target(inputs.observation.readings).endswith(f"Prometheus cannot scrape {target}")


def test_queries_for_one_hpa_are_bounded() -> None:
    source = Source([{"namespace": OWN, "pod": b.pod().name}])
    last = probe(source, {}, 1, count=100)[-1]
    assert 0 < source.queries <= PROBES_MAX
    assert last is not None
    assert "probing queries" in last.error
