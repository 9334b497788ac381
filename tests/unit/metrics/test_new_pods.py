"""Assumed values replace a failure, but never change the replica count."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from controller.algorithm.history import History
from controller.algorithm.record import SyncInputs
from controller.api.codec.autoscalers import parse_spec
from controller.api.observed import Observation, Pod, PodsReading, ReadFailure, Reading
from controller.api.spec import Autoscaler
from controller.metrics.new_pods import cover_new_pods, is_assumed
from tests.support import builders as b
from tests.support.cluster import autoscalers

REPLICAS = 4
NEW = b.pod(started_s=-20)
CRASHED = b.pod(started_s=-200, ready="False", ready_since_s=-5)


def build_hold(*values_milli: int | None) -> PodsReading:
    return replace(b.samples(*values_milli), hold_range_s=90)


def build_sync(pods: tuple[Pod, ...], load: Reading, hold: Reading, hold_target: str = "1") -> SyncInputs:
    metrics = [autoscalers.pods("hits", averageValue="10"), autoscalers.pods("hits_hold", averageValue=hold_target)]
    hpa = Autoscaler("shop", "web", parse_spec({"scaleTargetRef": {}, "maxReplicas": 20, "metrics": metrics}))
    observation = Observation(b.scale(REPLICAS), pods=pods, readings=(load, hold))
    return SyncInputs(hpa, observation, History(recommendations=()), b.now())


def cover(sync: SyncInputs) -> SyncInputs:
    return replace(sync, observation=cover_new_pods(sync.autoscaler.spec, sync.observation, sync.now.wall_ns))


PODS = st.builds(
    b.pod,
    started_s=st.sampled_from([-20, -30, -3600]),
    phase=st.sampled_from(["Running", "Running", "Pending", "Failed", "Succeeded"]),
    ready=st.sampled_from(["True", "False"]),
    deleted=st.booleans(),
)
LOADS = st.sampled_from([None, None, 1_000, 90_000])
HOLDS = st.sampled_from([None, 1_000, -999_000])


@given(st.lists(st.tuples(PODS, LOADS, HOLDS), min_size=1, max_size=2 * REPLICAS))
def test_assumed_values_never_change_the_count(rows: list[tuple[Pod, int | None, int | None]]) -> None:
    pods, loads, holds = zip(*rows, strict=True)
    named = tuple(replace(pod, name=f"web-{index}") for index, pod in enumerate(pods))
    sync = build_sync(named, b.samples(*loads), build_hold(*holds))
    assert (cover(sync).decide().desired or REPLICAS) == (sync.decide().desired or REPLICAS)


@pytest.mark.parametrize("pod", [NEW, b.pod(started_s=-400, ready_since_s=-89)], ids=["new", "slow start"])
@pytest.mark.parametrize("hold_milli", [None, 1_000], ids=["not scraped", "scraped once"])
def test_new_pod_beside_a_terminating_pod_has_both_values(pod: Pod, hold_milli: int | None) -> None:
    pods = pod, b.pod("web-1", deleted=True)
    sync = cover(build_sync(pods, b.samples(None, 9_000), build_hold(hold_milli, -999_000)))
    assert is_assumed(sync.observation.readings[0])
    assert sync.decide().desired == REPLICAS


@pytest.mark.parametrize(
    "sync",
    [
        pytest.param(build_sync((b.pod(started_s=-100),), b.samples(), build_hold()), id="older than the range"),
        pytest.param(build_sync((b.pod(ready_since_s=-5),), b.samples(), build_hold()), id="readiness flaps"),
        pytest.param(build_sync((CRASHED,), b.samples(), build_hold()), id="crashed soon after its start"),
        pytest.param(build_sync((NEW, b.pod("web-1")), b.samples(), build_hold()), id="an old pod is silent"),
        pytest.param(build_sync((NEW,), b.samples(), build_hold(-999_000)), id="released hold"),
        pytest.param(build_sync((NEW,), b.samples(), ReadFailure("down")), id="failed hold"),
        pytest.param(build_sync((NEW,), ReadFailure("down"), build_hold(1_000)), id="failed metric"),
        pytest.param(build_sync((NEW,), b.samples(), b.samples()), id="another source"),
        pytest.param(build_sync((NEW,), b.samples(), build_hold(), hold_target="100m"), id="only named like a hold"),
        pytest.param(build_sync((), b.samples(), build_hold()), id="no pods"),
    ],
)
def test_other_missing_values_stay_failures(sync: SyncInputs) -> None:
    assert cover(sync) == sync


@pytest.mark.parametrize(("window_s", "is_recorded"), [(0, True), (120, False)])
def test_new_pods_do_not_restart_a_scale_up_window(window_s: int, *, is_recorded: bool) -> None:
    sync = build_sync((NEW,), b.samples(), build_hold())
    behavior = b.behavior(up=b.rules(b.by_pods(4), window_s=window_s))
    sync = replace(sync, autoscaler=b.hpa(*sync.autoscaler.metrics, behavior=behavior))
    assert bool(cover(sync).decide().history.recommendations) == is_recorded
