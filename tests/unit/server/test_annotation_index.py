"""The index of annotated queries."""

import json
import tracemalloc
from typing import TYPE_CHECKING, cast

import pytest
from msgspec.structs import replace

from controller.api import selectors
from controller.api.annotations import ANNOTATION
from controller.api.codec.autoscalers import parse_spec
from controller.api.spec import MetricIdentifier
from controller.metrics.client import PodsQuery
from controller.server.metrics_api.annotations import AnnotationIndex
from tests.support import builders as b
from tests.support.cluster import autoscalers
from tests.support.introspection import make_hpa

if TYPE_CHECKING:
    from controller.informer.scales import CachedScaleClient


@pytest.mark.parametrize(("characters", "bytes_max"), [(31_000, 300_000), (250_000, 150_000)])
def test_metrics_share_one_bounded_copy_of_the_annotation(characters: int, bytes_max: int) -> None:
    metric = b.external_metric(average_milli=1000)
    metrics = (replace(metric, metric=replace(metric.metric, name=f"m{index}")) for index in range(100))
    metadata = json.dumps({"annotations": {ANNOTATION: "\U0001f600" + "a" * characters}}).encode()
    hpa = replace(make_hpa(), spec=b.hpa(*metrics).spec, metadata=metadata)
    index = AnnotationIndex(cast("CachedScaleClient", None))
    tracemalloc.start()
    try:
        index.on_change(None, hpa)
        assert tracemalloc.get_traced_memory()[0] < bytes_max
    finally:
        tracemalloc.stop()


def test_metric_counts_as_held_only_while_all_of_its_hpas_have_the_hold() -> None:
    names = "hits", "hits_hold"
    metrics = [autoscalers.pods(name, averageValue="1") for name in names]
    held = replace(make_hpa(), spec=parse_spec({"scaleTargetRef": {}, "maxReplicas": 9, "metrics": metrics}))
    plain = replace(held, name="plain", spec=replace(held.spec, metrics=held.spec.metrics[:1]))
    queries = [PodsQuery(held.namespace, MetricIdentifier(name), selectors.parse("app=web")) for name in names]
    index = AnnotationIndex(cast("CachedScaleClient", None))

    for old, new, roles in (
        (None, held, ["held", "hold"]),
        (held, held, ["held", "hold"]),
        (None, plain, ["plain", "hold"]),
        (plain, None, ["held", "hold"]),
        (held, None, ["plain", "plain"]),
    ):
        index.on_change(old, new)
        assert list(map(index.get_role, queries)) == roles
