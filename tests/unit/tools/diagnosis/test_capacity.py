"""Advice about requests, limits and maxReplicas leads to the count that it states."""

import re
from collections.abc import Mapping

import pytest
from hypothesis import given
from hypothesis import strategies as st

from controller.algorithm.record import SyncInputs
from controller.api.observed import ContainerUsage, ExternalReading, PodUsage, ResourceReading
from controller.api.spec import Autoscaler
from controller.tools.diagnosis.capacity import suggest_cure
from controller.tools.diagnosis.outcomes import Outcome, describe_other_target_type, predict
from controller.tools.diagnosis.snapshot import DecidedSync, Workload
from controller.tools.explain.report import explain_sync
from tests.support import builders as b
from tests.unit.tools.diagnosis.test_chain import diagnose

MEBIBYTE_MILLI = 1000 * 2**20
Resources = Mapping[str, Mapping[str, int]]


def build_sync(hpa: Autoscaler, replicas: int, requested: Resources, used: Resources) -> DecidedSync:
    pods = b.pods(replicas, requests=b.requests(*(b.container(*item) for item in requested.items())))
    usage = tuple(ContainerUsage(name, dict(amounts)) for name, amounts in used.items())
    reading = ResourceReading(tuple(PodUsage(pod.name, b.wall_ns(0), 0, usage) for pod in pods))
    observation = b.observation(b.scale(replicas), *[reading] * len(hpa.metrics), pods=pods)
    return DecidedSync(SyncInputs(hpa, observation, b.history((1, -1000)), b.now()))


def build_cpu_sync(hpa: Autoscaler, replicas: int, request_milli: int, used_milli: int) -> DecidedSync:
    return build_sync(hpa, replicas, {"app": {"cpu": request_milli}}, {"app": {"cpu": used_milli}})


def test_higher_maximum_is_offered_with_its_condition_and_the_other_fix() -> None:
    sync = build_cpu_sync(b.hpa(b.cpu(80), replicas_max=5), 5, 10, 20)
    explained = explain_sync(sync.inputs, None)
    [cause] = explained.causes
    [offer] = [item.description for item in explained.alternatives if "maxReplicas" in item.description]
    assert "every pod uses 20m of a 10m cpu request" in cause.text
    assert "raise the cpu request" in cause.remedy
    for text in (offer, cause.remedy):
        assert "settles at 13 replicas if the pods share the load, but stays above its target" in text


@given(st.integers(1, 12), st.integers(1, 20), st.integers(30, 95), st.integers(10, 2000), st.floats(1.2, 9))
def test_suggested_request_releases_an_idle_workload(
    minimum: int, extra: int, target: int, request_milli: int, factor: float
) -> None:
    replicas = minimum + extra
    used_milli = round(request_milli * factor)
    hpa = b.hpa(b.cpu(target), replicas_min=minimum, replicas_max=replicas)
    cure = suggest_cure(build_cpu_sync(hpa, replicas, request_milli, used_milli))
    [raised_milli] = re.findall(r"to (\d+)m per pod", cure)
    for _ in range(extra):
        replicas += build_cpu_sync(hpa, replicas, int(raised_milli), used_milli).change
    assert replicas == minimum == int(re.findall(r"settles at (\d+)", cure)[-1])


@given(st.integers(1, 20), st.integers(2, 5))
def test_only_shared_load_settles_below_the_maximum(replicas: int, factor: int) -> None:
    sync = build_cpu_sync(b.hpa(b.cpu(50), replicas_max=200), replicas, 1000, 500 * factor)
    assert predict(sync.inputs) == (Outcome(replicas * factor, is_capped=False), Outcome(200, is_capped=True))


def test_prediction_for_a_huge_maximum_gives_up() -> None:
    assert predict(build_cpu_sync(b.hpa(b.cpu(50), replicas_max=2**31 - 1), 2, 10, 20).inputs) is None


@pytest.mark.parametrize(
    ("replicas", "request_mib", "cpu_milli", "is_reported"),
    [(5, 1024, 10, True), (5, 2544, 10, True), (9, 2170, 10, True), (9, 2170, 240, False)],
)
def test_memory_that_alone_holds_the_maximum_is_reported(
    replicas: int, request_mib: int, cpu_milli: int, *, is_reported: bool
) -> None:
    hpa = b.hpa(b.cpu(50), b.resource_metric("memory", 80), replicas_max=replicas)
    requested = {"app": {"cpu": 500, "memory": request_mib * MEBIBYTE_MILLI}}
    used = {"app": {"cpu": cpu_milli, "memory": 1700 * MEBIBYTE_MILLI}}
    findings = diagnose([build_sync(hpa, replicas, requested, used)])
    assert [item.code for item in findings] == ["metric-not-falling"] * is_reported
    assert all("remove the metric for memory: the HPA settles at 1 replica;" in item.remedy for item in findings)


@pytest.mark.parametrize("sidecar_limit", [{}, {"cpu": 10**9}])
@pytest.mark.parametrize(("app_milli", "is_reported"), [(490, True), (400, False)])
def test_each_container_is_compared_with_its_own_limit(
    sidecar_limit: dict[str, int], app_milli: int, *, is_reported: bool
) -> None:
    requested = {"app": {"cpu": 500}, "proxy": {"cpu": 500}}
    sync = build_sync(b.hpa(b.cpu(70), replicas_min=2), 2, requested, {"app": {"cpu": app_milli}, "proxy": {"cpu": 20}})
    workload = Workload(
        requests=sync.pods[0].requests, limits_nano={"app": {"cpu": 500 * 10**6}, "proxy": sidecar_limit}
    )
    explained = explain_sync(sync.inputs, None, workload=workload)
    assert [(item.code, item.container) for item in explained.causes] == [
        ("utilization-unreachable", "app")
    ] * is_reported
    assert all("ContainerResource" in item.remedy and "sees 51%" in item.text for item in explained.causes)
    assert any("rises above" in item.description for item in explained.alternatives) != is_reported


@pytest.mark.parametrize(("target", "app_milli", "helper_milli"), [(70, 300, 10), (90, 460, 1)])
def test_small_sidecar_hides_nothing(target: int, app_milli: int, helper_milli: int) -> None:
    used = {"app": {"cpu": app_milli}, "helper": {"cpu": helper_milli}}
    sync = build_sync(b.hpa(b.cpu(target)), 2, {"app": {"cpu": 500}, "helper": {"cpu": 10}}, used)
    limits_nano = {"app": {"cpu": 500 * 10**6}, "helper": {"cpu": 10**7}}
    assert not diagnose([sync], Workload(requests=sync.pods[0].requests, limits_nano=limits_nano))


@pytest.mark.parametrize(
    ("field", "outcome"),
    [
        ("value_milli", "the HPA settles at 3 replicas"),
        ("average_milli", "settles at 6 replicas if the pods share the load, but stays above its target"),
    ],
)
def test_other_target_type_states_its_result(field: str, outcome: str) -> None:
    metric = b.external_metric(value_milli=10) if field == "value_milli" else b.external_metric(average_milli=10)
    observation = b.observation(b.scale(2), ExternalReading((30,)), pods=b.pods(2))
    inputs = SyncInputs(b.hpa(metric, replicas_max=10), observation, b.history(), b.now())
    assert outcome in describe_other_target_type(inputs, metric)
