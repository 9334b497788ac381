"""`doctor` offers to derive a query again only if the result keeps the meaning of the metric."""

import json
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager

import pytest
import yaml
from msgspec.structs import replace

from controller.algorithm.record import SyncInputs
from controller.api.annotations import get_queries
from controller.api.codec.watched import decode_watched_autoscaler
from controller.api.observed import QueryTrace, ReadFailure
from controller.api.spec import Autoscaler, Reference
from controller.kube.rest.client import RestClient
from controller.metrics.options import ServerSettings, SourceSettings
from controller.metrics.prometheus.promql.selectors import Matcher
from controller.metrics.prometheus.rules import parse_rules
from controller.metrics.prometheus.server import PrometheusServer
from controller.tools.diagnosis.codes import Code
from controller.tools.diagnosis.finding import Finding
from controller.tools.diagnosis.prometheus import apply_review, apply_reviews, check_queries
from controller.tools.diagnosis.snapshot import Review
from controller.tools.doctor.queries import ReviewInputs, review_hpa
from controller.tools.doctor.rules import review_usage
from controller.tools.explain.report import explain_sync
from controller.tools.explain.response import format_alternatives
from controller.tools.query_shape import MetricSelector, QueryShape
from controller.tools.resolver.emptiness import explain_empty
from controller.tools.resolver.manifests import dump_yaml
from controller.tools.resolver.model import Overrides, UnresolvedError, WorkloadFacts
from controller.tools.resolver.resolver import Resolver
from controller.tools.resolver.trial import TrialRunner
from controller.tools.shell import Command, format_commands, kubectl
from lab.apiserver.server import LabServer
from lab.clock import LabClock
from lab.prometheus.series import SeriesStore
from lab.prometheus.server import LabPrometheus
from tests.support import builders as b
from tests.support.kube_clients import connected_to
from tests.support.shell import ATTACKS, paste

WORKLOAD = WorkloadFacts("shop", Reference("Deployment", "web"), b.scale(3), b.pods(3))
QUEUES = {"mail": 30, "video": 500}
EXPORTER = [({"queue": queue, "instance": "exporter"}, length) for queue, length in QUEUES.items()]
EVERY_POD = [
    ({"queue": queue, "pod": pod.name, "instance": pod.name}, length)
    for queue, length in QUEUES.items()
    for pod in WORKLOAD.pods
]
Gauges = Iterable[tuple[Mapping[str, str], float]]


@asynccontextmanager
async def open_resolver(gauges: Gauges, silence_s: int = 0) -> AsyncIterator[tuple[Resolver, RestClient]]:
    """Yield a resolver for a Prometheus that has five minutes of the gauge `depth`, and then `silence_s`."""
    clock = LabClock(lambda: 0)
    store = SeriesStore()
    samples = [({"__name__": "depth", "namespace": "shop", "job": "a", **labels}, value) for labels, value in gauges]
    for age_s in range(300, -1, -15):
        store.append_scrape(clock.now().timestamp() - age_s - silence_s, samples)
    async with LabPrometheus(clock, store) as prometheus, LabServer() as api, connected_to(api.url) as client:
        settings = SourceSettings(prometheus=(connection := ServerSettings(prometheus.url)), query_annotations=True)
        server = PrometheusServer(connection)
        try:
            yield Resolver(settings, server), client
        finally:
            await server.close()


async def review_query(
    gauges: Gauges, query: str, *, series_query: str = "depth", is_installed: bool = True
) -> tuple[SyncInputs, Review]:
    """Return a sync and the review of an HPA that selects the queue `mail`, through a rule with this query."""
    rule = {"seriesQuery": series_query, "resources": {"template": "<<.Resource>>"}, "metricsQuery": query}
    rules = parse_rules(json.dumps({"externalRules": [rule]}), "the rules")
    metric = {"name": "depth", "selector": {"matchLabels": {"queue": "mail"}}}
    external = {"metric": metric, "target": {"type": "AverageValue", "averageValue": "10"}}
    spec = {"scaleTargetRef": {"kind": "Deployment", "name": "web"}, "maxReplicas": 99}
    spec |= {"metrics": [{"type": "External", "external": external}]}
    metadata = {"namespace": "shop", "name": "web", "uid": "1", "resourceVersion": "1"}
    hpa, _ = decode_watched_autoscaler(json.dumps({"metadata": metadata, "spec": spec}).encode())
    async with open_resolver(gauges) as (resolver, client):
        runner = TrialRunner(resolver, client, WORKLOAD)
        inputs = await runner.read(Autoscaler("shop", "web", hpa.spec), get_queries(hpa.metadata), rules=rules)
        shared = ReviewInputs(resolver, client, rules, is_installed=is_installed)
        return inputs, await review_hpa(shared, hpa, WORKLOAD, {})


async def diagnose_ignored_selector(query: str) -> Finding:
    """Return the one finding that remains of those of a sync and of the review."""
    inputs, review = await review_query(EXPORTER, query)
    [of_sync] = [replace(item, about=inputs.autoscaler.key) for item in check_queries(inputs, 0)]
    assert (of_sync.code, of_sync.needs_review) == (Code.PROMETHEUS_WRONG_VALUE, True)
    [of_doctor] = [item for item in apply_reviews([of_sync], {of_sync.about: review}) if item.code is of_sync.code]
    return of_doctor


async def test_command_for_ignored_selector_reads_the_selected_queue() -> None:
    flags = "--namespace=shop", "--replace-metric=depth", '--metric=depth{queue="mail"}', "--dry-run"
    finding = await diagnose_ignored_selector("sum(depth)")
    assert finding.snippet == (kubectl("hpa", "create", "deployment/web", *flags),)


@pytest.mark.parametrize("is_installed", [True, False])
async def test_command_promises_a_change_only_with_an_installation(*, is_installed: bool) -> None:
    _, review = await review_query(EXPORTER, "sum(depth)", is_installed=is_installed)
    [remedy] = [item.remedy for item in review.findings if item.snippet]
    assert ("changes the HPA" in remedy) == is_installed
    assert remedy.startswith("add <<.LabelMatchers>> to the rule, with resources.namespaced") != is_installed


@pytest.mark.parametrize(("query", "is_kept"), [("sum(depth)", False), ("sum(depth{<<.LabelMatchers>>})", True)])
async def test_wrong_value_withdraws_the_advice_to_raise_the_maximum(query: str, *, is_kept: bool) -> None:
    _, review = await review_query(EXPORTER, query)
    symptom = Finding(
        Code.FAR_FROM_TARGET, "far above its target", "raise maxReplicas", link="response", about="shop/web"
    )
    assert (symptom in apply_reviews([symptom], {symptom.about: review})) == is_kept


async def test_adapter_rule_that_lists_no_series_is_explained() -> None:
    query = "sum(depth{<<.LabelMatchers>>})"
    _, review = await review_query(EXPORTER, query, series_query='depth{job="other"}', is_installed=False)
    [finding] = review.findings
    assert finding.code is Code.PROMETHEUS_NO_RULE
    assert 'no series of depth has job="other"' in finding.text


@pytest.mark.parametrize("labels", [{}, {"instance": "exporter"}])
async def test_vanished_series_without_an_instance_may_be_recorded(labels: dict[str, str]) -> None:
    async with open_resolver([(labels, 5)], silence_s=600) as (resolver, _):
        cause = await explain_empty(resolver, WORKLOAD, QueryShape("depth"))
    assert ("recording rule" in cause.text) == (not labels)


@pytest.mark.parametrize(("pod", "is_reported"), [("web-2", True), ("web-7", False)], ids=["running", "deleted"])
async def test_failed_scrape_is_reported_only_for_an_existing_pod(pod: str, *, is_reported: bool) -> None:
    scraped = [{"pod": name, "instance": name} for name in ("web-0", "web-1")]
    gauges = [({"__name__": name, **labels}, 1) for name in ("depth", "up") for labels in scraped]
    gauges.append(({"__name__": "up", "pod": pod, "instance": pod}, 0))
    _, review = await review_query(gauges, 'sum(depth{namespace="shop"})')
    assert any(f"cannot scrape {pod}" in item.text for item in review.findings) == is_reported


async def test_metric_that_no_adapter_rule_names_has_no_finding() -> None:
    _, review = await review_query(EXPORTER, "sum(<<.Series>>)", series_query="other", is_installed=False)
    assert not review.findings


@pytest.mark.parametrize("query", ["2 * sum(depth)", 'sum(depth) / sum(depth{job="a"})'])
async def test_query_with_another_unit_gets_no_command(query: str) -> None:
    assert not (await diagnose_ignored_selector(query)).snippet


@pytest.mark.parametrize("operation", ["sum", "max", "min", "avg"])
async def test_command_does_not_turn_another_aggregation_into_a_sum(operation: str) -> None:
    partitions = [({"queue": "mail", "partition": str(index), "instance": "e"}, 10 + index) for index in range(3)]
    _, review = await review_query(partitions, f'{operation}(depth{{job="other",<<.LabelMatchers>>}})')
    [finding] = review.findings
    assert (finding.code, bool(finding.snippet)) == (Code.PROMETHEUS_NO_DATA, operation == "sum")


async def test_fallback_does_not_hide_a_selector_without_series() -> None:
    _, review = await review_query(EXPORTER, 'sum(depth{other="x",<<.LabelMatchers>>}) or vector(0)')
    [finding] = review.findings
    assert (finding.code, finding.severity) == (Code.PROMETHEUS_NO_DATA, "problem")
    assert "only its fallback: depth has no label other" in finding.text


async def test_zero_without_a_guard_is_reported() -> None:
    _, review = await review_query(EXPORTER, "sum(depth{<<.LabelMatchers>>}) or (vector(0) and on () min(up) == 1)")
    assert [(item.code, bool(item.snippet)) for item in review.findings] == [(Code.PROMETHEUS_UNGUARDED, True)]


@pytest.mark.parametrize(("operation", "name"), [("avg", "the query result for"), ("sum", "the total of")])
async def test_explain_does_not_call_an_average_a_total(operation: str, name: str) -> None:
    inputs, _ = await review_query(EVERY_POD, f"{operation}(depth{{<<.LabelMatchers>>}})")
    explained = explain_sync(inputs, None)
    assert f"if {name} external depth" in " ".join(format_alternatives(explained))
    assert any("divides by the replicas again" in cause.text for cause in explained.causes) == (operation == "avg")


async def test_healthy_metric_offers_no_command_for_the_findings_of_others() -> None:
    _, review = await review_query(EXPORTER, "sum(depth{<<.LabelMatchers>>})")
    assert (review.findings, review.commands) == ([], {})


def test_failed_lookup_of_a_rule_is_no_missing_rule() -> None:
    reading = ReadFailure("timed out", "prometheus", kind="unavailable", lookup_error="timed out")
    inputs = SyncInputs(b.hpa(b.pods_metric(1)), b.observation(b.scale(1), reading), b.history(), b.now())
    assert [finding.code for finding in check_queries(inputs, 0)] == [Code.PROMETHEUS_UNAVAILABLE]


async def test_sum_of_a_queue_that_every_pod_reports_is_doubted() -> None:
    _, review = await review_query(EVERY_POD, "sum(depth{<<.LabelMatchers>>})")
    assert ["one shared queue" in item.text for item in review.findings] == [True]


@pytest.mark.parametrize("start", range(0, len(ATTACKS), 8))
async def test_hostile_label_values_survive_the_choices_of_create_and_its_query(start: int) -> None:
    values = ATTACKS[start : start + 8]
    async with open_resolver([({"queue": value, "instance": "e"}, 5) for value in values]) as (resolver, _):
        with pytest.raises(UnresolvedError) as question:
            await resolver.resolve(WORKLOAD, MetricSelector("depth"), Overrides())
        for value, choice in zip(sorted(values), question.value.choices, strict=False):
            command = kubectl("hpa", "create", *choice)
            assert paste(format_commands(command)) == [Command(command.arguments)]
            [use] = QueryShape(choice[1]).uses
            assert use.selector.matchers == (Matcher("queue", "=", value),)

            metric = await resolver.resolve(WORKLOAD, use.selector, Overrides())
            [use] = QueryShape(yaml.safe_load(dump_yaml(metric.queries))[metric.name]).uses
            assert Matcher("queue", "=", value) in use.selector.matchers


@pytest.mark.parametrize(
    ("labels", "query", "cause"),
    [
        ({"namespace": "a", "exported_namespace": "shop"}, "", "namespace is in the label exported_namespace"),
        ({"namespace": "a", "job": "shop"}, "", "it holds a instead of shop"),
        ({"queue": "post"}, "", 'the label queue holds "post"'),
        ({}, " >= 99", "a comparison"),
        ({}, " and on () lost", "no series named lost"),
    ],
)
async def test_empty_result_names_its_cause(labels: dict[str, str], query: str, cause: str) -> None:
    _, review = await review_query([({"queue": "mail", **labels}, 5)], "sum(depth{<<.LabelMatchers>>})" + query)
    [finding] = apply_review([], review)
    assert cause in finding.text


async def test_command_does_not_repeat_the_matcher_that_matches_nothing() -> None:
    _, review = await review_query([({"queue": "post"}, 5)], "sum(depth{<<.LabelMatchers>>})")
    assert [item.snippet for item in apply_review([], review)] == [""]


@pytest.mark.parametrize("series_query", ["depth", 'depth{job="other"}'])
async def test_invalid_query_does_not_hide_a_wrong_mapping(series_query: str) -> None:
    query = "sum(depth{<<.LabelMatchers>>}) by"
    _, review = await review_query([({"namespace": "store"}, 5)], query, series_query=series_query, is_installed=False)
    problems = {item.code: item.text for item in apply_review([], review) if item.severity == "problem"}
    assert "the rule at line 1" in problems[Code.PROMETHEUS_INVALID_QUERY]
    assert "it holds store instead of shop" in problems[Code.PROMETHEUS_NO_RULE]
    assert not review.skipped


@pytest.mark.parametrize(
    ("other", "fault"),
    [({"job": "b"}, "differ in the label job"), ({"container": ""}, "total"), ({"container": "proxy"}, "")],
)
async def test_resource_rule_that_counts_twice_is_reported(other: dict[str, str], fault: str) -> None:
    labels = {"pod": "web-0", "container": "app", "instance": "node"}
    async with open_resolver([(labels, 5), (labels | other, 5)]) as (resolver, _):
        finding = await review_usage(resolver, WORKLOAD, QueryTrace("sum by (pod) (depth)", 1, 1), [])
    assert fault in finding.text if finding else not fault
    assert bool(finding) == bool(fault)


CODES = (Code.FAR_FROM_TARGET, Code.PROMETHEUS_WRONG_VALUE, Code.PROMETHEUS_NO_DATA, Code.PROMETHEUS_DOUBTFUL)


@pytest.mark.parametrize("code", CODES)
@pytest.mark.parametrize("other", CODES)
def test_warning_of_a_review_never_replaces_a_problem(code: Code, other: Code) -> None:
    merged = apply_review([Finding(code, "", "", needs_review=True)], Review([Finding(other, "", "", "advice")]))
    assert [item.severity for item in merged] == ["problem", "advice"]
