"""The reads of a sync."""

import asyncio

import pytest
from msgspec.structs import replace

from controller.api import selectors
from controller.api.gates import resolve_gates
from controller.api.observed import ExternalReading, ObjectReading, PodsReading, ReadFailure
from controller.api.selectors import LabelSelector, LabelSelectorRequirement
from controller.api.spec import Autoscaler, MetricIdentifier, MetricSpec, Settings, UnknownMetric
from controller.api.status import Status
from controller.metrics.client import ExternalQuery, ObjectQuery, PodsQuery, ResourceQuery
from controller.reconciler.fetch import MetricsReader
from tests.support.control_loop.objects import (
    BACKLOG,
    CPU,
    HITS,
    NAMESPACE,
    REQUESTS_PER_POD,
    autoscaler,
    scale,
    usage,
    watched_pod,
)
from tests.support.control_loop.stage import Stage
from tests.support.control_loop.tasks import now_s

pytestmark = pytest.mark.looptime

SELECTOR = selectors.parse("app=web")
RESOURCE = ResourceQuery(NAMESPACE, SELECTOR)
PODS = PodsQuery(NAMESPACE, REQUESTS_PER_POD.metric, SELECTOR)
OBJECT = ObjectQuery(NAMESPACE, HITS.metric, HITS.described)
EXTERNAL = ExternalQuery(NAMESPACE, BACKLOG.metric)
METADATA = b'{"annotations":{"hpa-controller.io/queries":"%s"}}'


def with_metrics(*metrics: MetricSpec) -> Stage:
    """Return a fixture with one HPA whose metrics each take one second to read."""
    stage = Stage()
    stage.add(autoscaler(*metrics), scale(2))
    stage.metrics.answers = {
        RESOURCE: usage(1, 2),
        PODS: PodsReading({}),
        OBJECT: ObjectReading(7),
        EXTERNAL: ExternalReading((1, 2)),
    }
    stage.metrics.read_s = dict.fromkeys(stage.metrics.answers, 1.0)
    return stage


def failures(stage: Stage) -> list[bool]:
    return [isinstance(reading, ReadFailure) for reading in stage.seen[-1].observation.readings]


async def test_distinct_queries_run_concurrently_and_results_keep_spec_order() -> None:
    stage = with_metrics(BACKLOG, CPU, HITS, REQUESTS_PER_POD, CPU)
    await stage.sync()
    assert (now_s(), len(stage.metrics.asked)) == (1, 4)
    expected = tuple(stage.metrics.answers[query] for query in (EXTERNAL, RESOURCE, OBJECT, PODS, RESOURCE))
    assert stage.seen[0].observation.readings == expected


@pytest.mark.parametrize("error", [ZeroDivisionError(), asyncio.CancelledError()], ids=repr)
async def test_client_exception_fails_only_its_metric(error: BaseException) -> None:
    stage = with_metrics(CPU, HITS)
    stage.metrics.raises[RESOURCE] = error
    await stage.sync()
    assert failures(stage) == [True, False]


async def test_invalid_metric_fails_without_request() -> None:
    selector = LabelSelector((), (LabelSelectorRequirement("a", "Near", ("b",)),))
    stage = with_metrics(replace(BACKLOG, metric=MetricIdentifier("backlog", selector)), UnknownMetric("Moon"), CPU)
    await stage.sync()
    assert (failures(stage), stage.metrics.asked) == ([True, True, False], [RESOURCE])


async def test_pods_are_listed_after_samples_are_read() -> None:
    stage = with_metrics(CPU)
    stage.metrics.while_reading.append(lambda: stage.pods.put(watched_pod("web-9")))
    await stage.sync()
    assert [pod.name for pod in stage.seen[0].observation.pods] == ["web-0", "web-1", "web-9"]


async def test_resumed_sync_uses_latest_status_and_resource_version() -> None:
    stage = with_metrics(CPU)
    stage.metrics.while_reading.append(lambda: stage.update(status=Status(7, 7)))
    await stage.sync()
    assert (stage.seen[0].autoscaler.version, stage.seen[0].observation.status) == ("2", Status(7, 7))


async def test_metrics_are_fetched_if_scaled_to_zero_condition_arrives_during_sync() -> None:
    stage = Stage(Settings(downscale_stabilization_ns=0, gates=resolve_gates()))
    stage.add(autoscaler(BACKLOG, replicas_min=0), scale(1))
    stage.metrics.otherwise = ExternalReading((0,))
    await stage.syncs(2)
    status_at_zero = stage.status()
    stage.update(status=Status())
    stage.scales.while_reading.append(lambda: stage.update(status=status_at_zero))
    stage.metrics.otherwise = ExternalReading((3000,))
    await stage.syncs(1)
    assert [write.replicas for write in stage.scales.accepted] == [0, 3]


async def test_annotation_sets_promql_of_named_metrics() -> None:
    stage = with_metrics(CPU, HITS, BACKLOG, REQUESTS_PER_POD)
    stage.update(metadata=METADATA % rb"hits: a\nbacklog: b\nrequests: c\nother: d")
    await stage.sync()
    assert [getattr(query, "promql", None) for query in stage.metrics.asked] == [None, "a", "b", "c"]


async def test_invalid_annotation_fails_all_but_resource_metrics() -> None:
    stage = with_metrics(CPU, BACKLOG, HITS)
    stage.update(metadata=METADATA % b"[")
    await stage.sync()
    assert (failures(stage), stage.metrics.asked) == ([False, True, True], [RESOURCE])
    assert "hpa-controller.io/queries" in stage.sink.events[0][1].message


async def test_annotation_is_ignored_by_default() -> None:
    stage = with_metrics(BACKLOG)
    hpa = replace(stage.get(), metadata=METADATA % b"backlog: up")
    reader = MetricsReader(stage.pods, stage.metrics, stage.selector_index)
    await reader.observe(Autoscaler(hpa.namespace, hpa.name, hpa.spec, Settings()), hpa, scale(2))
    assert stage.metrics.asked == [EXTERNAL]
