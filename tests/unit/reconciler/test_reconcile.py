"""The writes, events and metrics of each path through `reconcile_autoscaler`."""

import itertools
from functools import partial

import pytest
from hypothesis import given
from hypothesis import settings as hypothesis_settings
from hypothesis import strategies as st
from structlog.testing import capture_logs

from controller.api.observed import ScaleFailure
from controller.api.spec import Settings, UnknownMetric
from controller.kube.errors import TransportError
from controller.reconciler.controller import Synced
from tests.support.control_loop.objects import BACKLOG, CPU, NAMESPACE, autoscaler, scale, watched_pod
from tests.support.control_loop.stage import Stage
from tests.support.control_loop.world import api_error, conflict

pytestmark = pytest.mark.looptime


def with_usage(replicas: int, *milli: int) -> Stage:
    """Return a fixture with one HPA, given its replica count and the CPU usage of each pod. The target is 100m."""
    stage = Stage()
    stage.add(autoscaler(), scale(replicas))
    stage.uses(*milli)
    return stage


async def test_scale_up_writes_scale_then_event_then_status() -> None:
    stage = with_usage(2, 200, 200)
    await stage.sync()
    assert stage.taken_lines() == ["scale 4", "event SuccessfulRescale", "status 2→4"]
    assert stage.numbers.reconciliations == [("scale_up", "none")]
    assert stage.numbers.computations == [("scale_up", "none", "Resource")]
    assert stage.numbers.desired == {("shop", "web"): 4}
    assert stage.condition("AbleToScale") == ("True", "SucceededRescale")
    assert stage.status().last_scale_ns is not None


async def test_scale_down_waits_for_initial_recommendation_to_expire() -> None:
    stage = with_usage(4, 50, 50, 50, 50)
    await stage.sync()
    assert stage.taken_lines() == ["status 4→4"]
    await stage.syncs(1)
    assert stage.taken_lines() == ["scale 2", "event SuccessfulRescale", "status 4→2"]
    assert stage.numbers.reconciliations == [("none", "none"), ("scale_down", "none")]


async def test_unchanged_status_is_not_written() -> None:
    stage = with_usage(2, 100, 100)
    await stage.sync()
    assert stage.taken_lines() == ["status 2→2"]
    await stage.syncs(3)
    assert stage.taken_lines() == []
    assert stage.numbers.reconciliations == [("none", "none")] * 4


async def test_changed_metric_value_updates_status() -> None:
    stage = with_usage(2, 100, 100)
    await stage.sync()
    stage.uses(101, 101)
    await stage.syncs(1)
    assert stage.taken_lines() == ["status 2→2", "status 2→2"]


@pytest.mark.parametrize(("replicas", "desired"), [(9, 5), (1, 3)])
async def test_out_of_bounds_target_is_rescaled_without_metrics(replicas: int, desired: int) -> None:
    stage = Stage()
    stage.add(autoscaler(replicas_min=3, replicas_max=5), scale(replicas))
    await stage.sync()
    assert stage.taken_lines() == [f"scale {desired}", "event SuccessfulRescale", f"status {replicas}→{desired}"]
    assert stage.metrics.asked == []
    assert [condition.type for condition in stage.status().conditions] == ["AbleToScale"]
    assert stage.numbers.computations == []


async def test_target_scaled_to_zero_manually_is_not_scaled() -> None:
    stage = with_usage(0)
    await stage.sync()
    assert stage.taken_lines() == ["status 0→0"]
    assert stage.metrics.asked == []
    assert stage.condition("ScalingActive") == ("False", "ScalingDisabled")
    assert stage.numbers.desired == {("shop", "web"): 0}
    assert stage.numbers.reconciliations == [("none", "none")]


@pytest.mark.parametrize("cause", ["spec", "internal"])
async def test_unreadable_scale_reports_failed_get_scale(cause: str) -> None:
    stage = with_usage(2, 200, 200)
    stage.scales.read_failures.append(ScaleFailure("no such kind", "spec" if cause == "spec" else "internal"))
    await stage.sync()
    assert stage.taken_lines() == ["event FailedGetScale", "status 0→0"]
    assert stage.condition("AbleToScale") == ("False", "FailedGetScale")
    assert stage.numbers.reconciliations == [("none", cause)]
    assert (stage.metrics.asked, stage.numbers.desired) == ([], {})


async def test_metric_failure_events_surround_status_write() -> None:
    stage = Stage()
    stage.add(autoscaler(), scale(2))
    await stage.sync()
    assert stage.taken_lines() == [
        "event FailedGetResourceMetric",
        "status 2→0",
        "event FailedComputeMetricsReplicas",
    ]
    assert stage.condition("ScalingActive") == ("False", "FailedGetResourceMetric")
    assert stage.numbers.reconciliations == [("none", "internal")]
    assert stage.numbers.computations == [("none", "internal", "Resource")]
    assert stage.numbers.desired == {}


@pytest.mark.parametrize(("selector", "reason"), [("", "SelectorRequired"), ("cheddar cheese", "InvalidSelector")])
async def test_invalid_selector_is_reported_without_reading_metrics(selector: str, reason: str) -> None:
    stage = Stage()
    stage.add(autoscaler(), scale(2, selector=selector))
    await stage.sync()
    assert stage.taken_lines() == [f"event {reason}", "status 2→0", "event FailedComputeMetricsReplicas"]
    assert stage.condition("ScalingActive") == ("False", "InvalidSelector")
    assert stage.metrics.asked == []
    assert stage.numbers.computations == []


async def test_overlapping_hpas_stop_once_both_have_synced() -> None:
    stage = with_usage(2, 200, 200)
    stage.add(autoscaler(name="other"), scale(1))
    stage.scales.put("shop", "other", scale(1, selector="tier=front"))
    stage.pods.put(watched_pod("web-0", {"app": "web", "tier": "front"}))
    await stage.sync()
    assert stage.taken_lines()[0] == "scale 4"
    await stage.sync("shop/other")
    assert stage.taken_lines() == ["event AmbiguousSelector", "status 1→0", "event FailedComputeMetricsReplicas"]
    await stage.syncs(1)
    assert stage.taken_lines() == ["event AmbiguousSelector", "status 4→4", "event FailedComputeMetricsReplicas"]
    assert stage.scales.replicas("shop", "web") == 4
    assert len(stage.metrics.asked) == 1


async def test_partial_metric_failure_allows_scale_up_and_counts_as_error() -> None:
    stage = Stage()
    stage.add(autoscaler(UnknownMetric("Moon"), CPU), scale(2))
    stage.uses(200, 200)
    await stage.sync()
    assert stage.taken_lines() == [
        "scale 4",
        "event InvalidMetricSourceType",
        "event SuccessfulRescale",
        "status 2→4",
    ]
    assert stage.numbers.reconciliations == [("scale_up", "internal")]
    assert stage.numbers.computations == [("none", "spec", "Moon"), ("scale_up", "none", "Resource")]


async def test_partial_metric_failure_prevents_scale_down() -> None:
    stage = Stage()
    stage.add(autoscaler(BACKLOG, CPU), scale(2))
    stage.uses(10, 10)
    await stage.sync()
    assert stage.taken_lines() == [
        "event FailedGetExternalMetric",
        "status 2→0",
        "event FailedComputeMetricsReplicas",
    ]


async def test_metric_action_label_compares_with_previous_status() -> None:
    stage = with_usage(2, 200, 200)
    await stage.sync()
    stage.uses(200, 200, 0, 0)
    await stage.syncs(1)
    # The target stays at 4 replicas, but status.currentReplicas was 2 when the second sync started.
    assert stage.numbers.computations[1] == ("scale_up", "none", "Resource")
    assert stage.numbers.reconciliations[1] == ("none", "none")


async def test_rejected_scale_write_is_reported_and_not_retried() -> None:
    stage = with_usage(2, 200, 200)
    stage.scales.write_faults.append(api_error("quota exceeded", 403))
    await stage.sync()
    assert stage.taken_lines() == ["event FailedRescale", "status 2→0"]
    assert stage.sink.events[0][1].message.startswith("New size: 4; reason: cpu resource above target; error: ")
    assert "quota exceeded" in stage.sink.events[0][1].message
    assert stage.condition("AbleToScale") == ("False", "FailedUpdateScale")
    assert stage.condition("ScalingActive") == ("True", "ValidMetricFound")
    assert stage.numbers.reconciliations == [("none", "internal")]
    assert (len(stage.scales.attempted_s), stage.numbers.desired) == (1, {})
    assert stage.status().last_scale_ns is None


async def test_failed_status_write_becomes_sync_error() -> None:
    stage = with_usage(2, 200, 200)
    stage.statuses.faults.append(api_error("etcd is full"))
    with capture_logs() as logs:
        await stage.sync()
    assert stage.taken_lines() == ["scale 4", "event SuccessfulRescale", "event FailedUpdateStatus"]
    assert stage.numbers.reconciliations == [("scale_up", "internal")]
    assert stage.numbers.desired == {("shop", "web"): 4}
    assert [line["error"] for line in logs if line["log_level"] == "error"] == [
        "failed to update status for web: etcd is full"
    ]


async def test_failed_status_write_does_not_hide_metric_error() -> None:
    stage = Stage()
    stage.add(autoscaler(), scale(2))
    stage.statuses.faults.append(api_error("etcd is full"))
    with capture_logs() as logs:
        await stage.sync()
    assert stage.sink.reasons() == ["FailedGetResourceMetric", "FailedUpdateStatus", "FailedComputeMetricsReplicas"]
    (line,) = (line for line in logs if line["event"] == "sync ended with an error")
    assert "the metrics API is down" in line["error"]
    assert line["log_level"] == "debug", "the metrics client logs read failures"


async def test_failed_status_write_is_repeated_by_next_sync() -> None:
    stage = with_usage(2, 100, 100)
    stage.statuses.faults.append(api_error())
    await stage.sync()
    await stage.syncs(1)
    assert stage.taken_lines() == ["event FailedUpdateStatus", "status 2→2"]


async def test_undecodable_hpa_is_logged_and_requeued() -> None:
    stage = Stage()
    stage.add(autoscaler(problem="spec.maxReplicas: missing"), scale(2))
    with capture_logs() as logs:
        assert isinstance(await stage.sync(), Synced)
    assert stage.numbers.reconciliations == [("none", "internal")]
    assert stage.taken_lines() == []
    assert stage.scales.live_reads == 0
    assert [line["error"] for line in logs] == ["spec.maxReplicas: missing"]


@pytest.mark.parametrize("conflicts", [1, 4])
async def test_conflict_is_retried_after_ten_milliseconds(conflicts: int) -> None:
    stage = with_usage(2, 200, 200)
    stage.scales.write_faults.extend(conflict() for _ in range(conflicts))
    await stage.sync()
    assert stage.taken_lines() == ["scale 4", "event SuccessfulRescale", "status 2→4"]
    gaps_s = [after_s - before_s for before_s, after_s in itertools.pairwise(stage.scales.attempted_s)]
    assert gaps_s == pytest.approx([0.0105] * conflicts, abs=0.0006)


async def test_rescale_fails_after_five_conflicts() -> None:
    stage = with_usage(2, 200, 200)
    stage.scales.write_faults.extend(conflict() for _ in range(20))
    await stage.sync()
    assert len(stage.scales.attempted_s) == 5
    assert stage.taken_lines() == ["event FailedRescale", "status 2→0"]
    assert stage.condition("AbleToScale") == ("False", "FailedUpdateScale")
    assert stage.numbers.reconciliations == [("none", "internal")]


async def test_other_error_after_conflict_is_not_retried() -> None:
    stage = with_usage(2, 200, 200)
    stage.scales.write_faults.extend([conflict(), TransportError("connection reset"), conflict()])
    await stage.sync()
    assert len(stage.scales.attempted_s) == 2
    assert stage.sink.reasons() == ["FailedRescale"]


async def test_failed_read_after_conflict_does_not_stop_retries() -> None:
    stage = with_usage(2, 200, 200)

    def break_reads() -> None:
        stage.scales.read_failures.append(ScaleFailure("connection reset"))

    stage.scales.while_writing.append(break_reads)
    stage.scales.write_faults.append(conflict())
    await stage.sync()
    assert stage.taken_lines()[0] == "scale 4"
    assert len(stage.scales.attempted_s) == 2


async def test_concurrent_manual_scale_causes_new_decision() -> None:
    stage = with_usage(2, 200, 200)
    stage.scales.while_writing.append(partial(stage.scales.by_hand, NAMESPACE, "web", 7))
    await stage.sync()
    # The new decision records 7 as the initial recommendation, which delays the scale-down.
    assert stage.taken_lines() == ["status 7→7"]
    assert len(stage.scales.attempted_s) == 1
    await stage.syncs(1)
    assert [(write.before, write.replicas) for write in stage.scales.accepted] == [(7, 4)]


async def test_recreated_target_of_same_size_causes_new_decision() -> None:
    stage = with_usage(2, 200, 200)
    stage.scales.while_writing.append(lambda: stage.scales.put(NAMESPACE, "web", scale(2, uid="another")))
    await stage.sync()
    assert len(stage.scales.attempted_s) == len(stage.metrics.asked) == 2


async def test_only_first_sync_of_each_term_reads_live_scale() -> None:
    stage = with_usage(2, 100, 100)
    stage.scales.cache(NAMESPACE, "web")
    await stage.sync()
    assert stage.scales.live_reads == 1
    await stage.syncs(3)
    assert stage.scales.live_reads == 1
    stage.election.lose()
    await stage.syncs(1)
    stage.election.win()
    await stage.syncs(1)
    assert stage.scales.live_reads == 2


async def test_cached_scale_is_written_without_live_read() -> None:
    stage = with_usage(2, 100, 100)
    stage.scales.cache(NAMESPACE, "web")
    await stage.sync()
    stage.uses(200, 200)
    await stage.syncs(1)
    assert stage.scales.live_reads == 1
    assert stage.scales.replicas(NAMESPACE, "web") == 4


async def test_irrelevant_target_change_retries_write_without_new_fetch() -> None:
    stage = with_usage(2, 100, 100)
    stage.scales.cache(NAMESPACE, "web")
    await stage.sync()
    stage.uses(200, 200)
    stage.scales.by_hand(NAMESPACE, "web", 2)
    await stage.syncs(1)
    assert [(write.before, write.replicas) for write in stage.scales.accepted] == [(2, 4)]
    assert len(stage.scales.attempted_s) == 2
    assert len(stage.metrics.asked) == 2, "once in each sync"


async def test_outdated_cached_scale_decides_twice_but_stores_one_recommendation() -> None:
    stage = Stage(Settings())
    stage.add(autoscaler(), scale(2))
    stage.uses(100, 100)
    stage.scales.cache(NAMESPACE, "web")
    await stage.sync()
    stage.uses(200, 200)
    stage.scales.by_hand(NAMESPACE, "web", 4)
    stage.taken_lines()
    await stage.syncs(1)
    assert stage.taken_lines() == ["status 4→4"]
    assert stage.recommended() == [2, 2, 4]
    assert len(stage.metrics.asked) == 3, "once in the first sync, twice in the second"
    assert len(stage.scales.attempted_s) == 1


async def test_deleted_target_still_in_cache_reports_failed_get_scale() -> None:
    stage = with_usage(2, 100, 100)
    stage.scales.cache(NAMESPACE, "web")
    await stage.sync()
    stage.taken_lines()
    stage.uses(200, 200)
    stage.scales.delete(NAMESPACE, "web")
    await stage.syncs(1)
    assert stage.taken_lines() == ["event FailedGetScale", "status 2→2"]


async def test_constantly_changing_target_fails_after_five_writes() -> None:
    stage = with_usage(2, 200, 200)
    counts = itertools.cycle((3, 2))

    def change_target() -> None:
        stage.scales.by_hand(NAMESPACE, "web", next(counts))

    stage.scales.while_writing.extend([change_target] * 50)
    await stage.sync()
    assert stage.scales.accepted == []
    assert len(stage.scales.attempted_s) == 5
    assert stage.sink.reasons() == ["FailedRescale"]


@hypothesis_settings(max_examples=50)
@given(
    replicas=st.integers(1, 6),
    usage_milli=st.integers(0, 400),
    at_reads=st.lists(st.sampled_from((None, 1, 2, 3, 5, 8)), max_size=8),
    at_writes=st.lists(st.sampled_from((None, 1, 2, 3, 5, 8, "conflict")), max_size=8),
    at_samples=st.lists(st.sampled_from((None, 1, 2, 3, 5, 8)), max_size=4),
    cached=st.booleans(),
)
async def test_write_never_overwrites_unseen_manual_scale(
    replicas: int,
    usage_milli: int,
    at_reads: list[int | None],
    at_writes: list[int | str | None],
    at_samples: list[int | None],
    *,
    cached: bool,
) -> None:
    stage = with_usage(replicas, *[usage_milli] * replicas)
    if cached:
        stage.scales.cache(NAMESPACE, "web")
        await stage.sync()
    attempted, accepted = len(stage.scales.attempted_s), len(stage.scales.accepted)

    def change_target(count: int | str | None) -> None:
        if isinstance(count, str):
            stage.scales.write_faults.append(conflict())
        elif count is not None:
            stage.scales.by_hand(NAMESPACE, "web", count)

    stage.scales.while_reading.extend(partial(change_target, count) for count in at_reads)
    stage.scales.while_writing.extend(partial(change_target, count) for count in at_writes)
    stage.metrics.while_reading.extend(partial(change_target, count) for count in at_samples)
    await stage.syncs(1)
    assert len(stage.scales.attempted_s) - attempted <= 5
    written = stage.scales.accepted[accepted:]
    assert len(written) <= 1
    for write in written:
        # The write must replace the replica count that the decision was based on.
        assert (stage.status().replicas_current, stage.status().replicas_desired) == (write.before, write.replicas)
