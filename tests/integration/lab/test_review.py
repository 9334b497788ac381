"""A fix for a Prometheus metric is printed only if it keeps the metric's meaning and has returned a value."""

import json
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager

import pytest
from msgspec.structs import replace

from controller.algorithm.record import SyncInputs
from controller.api.annotations import get_queries
from controller.api.codec.watched import decode_watched_autoscaler
from controller.api.spec import Autoscaler, Reference
from controller.metrics.options import ServerSettings, SourceSettings
from controller.metrics.prometheus.server import PrometheusServer
from controller.tools.diagnosis.codes import Code
from controller.tools.diagnosis.finding import Finding
from controller.tools.diagnosis.prometheus import apply_reviews, check_queries
from controller.tools.diagnosis.snapshot import Review
from controller.tools.doctor.review import Context, review_hpa
from controller.tools.resolver.model import UnresolvedError, Workload
from controller.tools.resolver.repair import repair_query
from controller.tools.resolver.resolver import Resolver, read_metrics
from controller.tools.resolver.shape import Shape
from lab.apiserver.server import LabServer
from lab.clock import LabClock
from lab.prometheus.series import SeriesStore
from lab.prometheus.server import LabPrometheus
from tests.support import builders as b
from tests.support.kube_clients import connected_to

WORKLOAD = Workload("shop", Reference("Deployment", "web"), b.scale(3), b.pods(3))
QUEUES = {"mail": 30, "video": 500}
EXPORTER = [({"queue": queue, "instance": "exporter"}, length) for queue, length in QUEUES.items()]
EVERY_POD = [
    ({"queue": queue, "pod": pod.name, "instance": pod.name}, length)
    for queue, length in QUEUES.items()
    for pod in WORKLOAD.pods
]
Gauges = Iterable[tuple[Mapping[str, str], float]]


@asynccontextmanager
async def open_resolver(gauges: Gauges) -> AsyncIterator[Resolver]:
    """Yield a resolver for a Prometheus that has five minutes of the gauge `depth`."""
    clock, store = LabClock(lambda: 0), SeriesStore()
    samples = [({"__name__": "depth", "namespace": "shop", "job": "a", **labels}, value) for labels, value in gauges]
    for age_s in range(300, -1, -15):
        store.append_scrape(clock.now().timestamp() - age_s, samples)
    async with LabPrometheus(clock, store) as prometheus, LabServer() as api, connected_to(api.url) as client:
        settings = SourceSettings(prometheus=(connection := ServerSettings(prometheus.url)), query_annotations=True)
        server = PrometheusServer(connection)
        try:
            yield Resolver(settings, server, client)
        finally:
            await server.close()


async def review_query(gauges: Gauges, query: str) -> tuple[SyncInputs, Review]:
    """Return a sync and the review of an HPA that selects the queue `mail`, through a rule with this query."""
    rule = {"seriesQuery": "depth", "resources": {"template": "<<.Resource>>"}, "metricsQuery": query}
    rules = json.dumps({"externalRules": [rule]})
    metric = {"name": "depth", "selector": {"matchLabels": {"queue": "mail"}}}
    external = {"metric": metric, "target": {"type": "AverageValue", "averageValue": "10"}}
    spec = {"scaleTargetRef": {"kind": "Deployment", "name": "web"}, "maxReplicas": 99}
    spec |= {"metrics": [{"type": "External", "external": external}]}
    metadata = {"namespace": "shop", "name": "web", "uid": "1", "resourceVersion": "1"}
    hpa, _ = decode_watched_autoscaler(json.dumps({"metadata": metadata, "spec": spec}).encode())
    async with open_resolver(gauges) as resolver:
        async with resolver.open_router(WORKLOAD, rules) as router:
            inputs = await read_metrics(
                router, WORKLOAD, Autoscaler("shop", "web", hpa.spec), get_queries(hpa.metadata)
            )
        return inputs, await review_hpa(Context(resolver, rules, None, [hpa]), hpa, WORKLOAD, [])


async def diagnose_ignored_selector(gauges: Gauges, query: str) -> tuple[Finding, Finding]:
    """Return the finding of a sync, and that of `doctor`."""
    inputs, review = await review_query(gauges, query)
    [of_sync] = [replace(item, about=inputs.autoscaler.key) for item in check_queries(inputs, 0)]
    [of_doctor] = [item for item in apply_reviews([of_sync], {of_sync.about: review}) if item.code is of_sync.code]
    assert of_sync.code is Code.PROMETHEUS_SELECTOR_IGNORED
    return of_sync, of_doctor


@pytest.mark.parametrize(("query", "total"), [("sum(depth)", 30), ("2 * sum(depth)", 60)])
async def test_fix_for_ignored_selector_is_run_and_reads_the_selected_queue(query: str, total: int) -> None:
    of_sync, of_doctor = await diagnose_ignored_selector(EXPORTER, query)
    assert of_sync.needs_review
    assert f"({total} in total)" in of_doctor.remedy
    assert 'queue="mail"' in of_doctor.snippet


@pytest.mark.parametrize(
    ("gauges", "query", "reason"),
    [
        (EVERY_POD, "sum(depth)", "one shared queue"),
        (EVERY_POD, "2 * sum(depth)", "one shared queue"),
        (EXPORTER, 'sum(depth) / sum(depth{job="a"})', "several series"),
    ],
)
async def test_ignored_selector_has_no_fix_if_the_value_may_stay_wrong(gauges: Gauges, query: str, reason: str) -> None:
    _, finding = await diagnose_ignored_selector(gauges, query)
    assert (finding.remedy, finding.snippet) == ("", "")
    assert reason in finding.text


@pytest.mark.parametrize("operation", ["max", "min", "avg"])
async def test_repair_does_not_turn_another_aggregation_into_a_sum(operation: str) -> None:
    partitions = [
        ({"queue": "mail", "partition": str(index), "instance": "exporter"}, 10 + index) for index in range(3)
    ]
    async with open_resolver(partitions) as resolver:
        with pytest.raises(UnresolvedError, match=f"takes the {operation} over partition"):
            await repair_query(resolver, WORKLOAD, Shape(f'{operation}(depth{{queue="Mail"}})'))
        _, repaired = await repair_query(resolver, WORKLOAD, Shape('sum(depth{queue="Mail"})'))
        assert (await resolver.run(WORKLOAD, repaired, "10")).values == {"": 33}


@pytest.mark.parametrize("fallback", ["", " or 0 * min by (pod) (up)"])
async def test_repair_keeps_a_fallback_that_the_current_pods_do_not_need(fallback: str) -> None:
    labels = [{"pod": pod.name, "instance": pod.name} for pod in WORKLOAD.pods]
    gauges = [(item, 10 + index) for index, item in enumerate(labels)] + [
        (item | {"__name__": "up"}, 1) for item in labels
    ]
    async with open_resolver(gauges) as resolver:
        _, repaired = await repair_query(resolver, WORKLOAD, Shape(f'sum by (pod) (depth{{other="x"}}){fallback}'))
    assert Shape(repaired.query).has_fallback is bool(fallback)


@pytest.mark.parametrize("matcher", ["", 'other="x",'], ids=["working", "broken"])
async def test_fallback_does_not_hide_that_a_query_was_not_checked(matcher: str) -> None:
    _, review = await review_query(EVERY_POD, f"sum(depth{{{matcher}<<.LabelMatchers>>}}) or vector(0)")
    [finding] = apply_reviews([], {"shop/web": review})
    assert (finding.severity, finding.remedy) == ("advice", "")
    assert "one shared queue" in finding.text
