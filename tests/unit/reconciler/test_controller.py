"""The event handlers, the queue and the workers together, in virtual time."""

import asyncio
from itertools import pairwise

import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from controller.api import selectors
from controller.api.gates import parse_gates
from controller.api.observed import ReadFailure
from controller.api.spec import Reference, Settings
from controller.metrics.client import ResourceQuery
from controller.util.timestamps import NANOSECONDS
from tests.support.control_loop.foreign import another_writes, overloaded
from tests.support.control_loop.objects import KEY, NAMESPACE, autoscaler, scale
from tests.support.control_loop.stage import PERIOD_S, Stage
from tests.support.control_loop.tasks import now_s, others
from tests.support.control_loop.world import MONOTONIC_NS

pytestmark = pytest.mark.looptime


def emulate(version: str = "1.37", gates: str = "") -> Stage:
    return Stage(Settings(gates=parse_gates(gates, version)))


def create(stage: Stage, name: str = "web", *, usage_milli: int = 100, read_s: float = 0, uid: str = "") -> None:
    """Create an HPA with two pods, whose metrics take `read_s` to read."""
    stage.add(replace(autoscaler(name=name, uid=uid), generation=1), scale(2, selector=f"app={name}"))
    stage.uses(usage_milli, usage_milli, name=name)
    stage.metrics.read_s[ResourceQuery(NAMESPACE, selectors.parse(f"app={name}"))] = read_s


def decision_times_s(stage: Stage, name: str = "web") -> list[float]:
    return [(sync.now.monotonic_ns - MONOTONIC_NS) / NANOSECONDS for sync in stage.seen if sync.autoscaler.name == name]


@pytest.mark.parametrize("read_s", [0, 0.05, 0.5], ids=["fast", "at-parking-limit", "parked"])
@pytest.mark.parametrize(
    ("version", "gates", "expected_s", "observed_generation"),
    [
        ("1.37", "", [0, 15, 20, 30, 45], 2),
        ("1.37", "HPAGeneration=false", [0, 15, 30, 45], None),
        ("1.36", "", [15, 30, 45], None),
    ],
)
async def test_sync_times_of_new_and_edited_hpa(
    version: str, gates: str, expected_s: list[int], observed_generation: int | None, read_s: float
) -> None:
    stage = emulate(version, gates)
    async with stage.run_workers():
        create(stage, read_s=read_s)
        await asyncio.sleep(20)
        stage.edit_spec(replicas_max=9)
        await asyncio.sleep(5)
        stage.update(metadata=b'{"labels": {"team": "a"}}')
        await asyncio.sleep(25)
    assert decision_times_s(stage) == pytest.approx(expected_s, abs=1)
    assert stage.status().observed_generation == observed_generation


async def test_edit_during_write_is_followed_by_another_sync() -> None:
    stage = emulate()
    stage.statuses.write_s = 2
    async with stage.run_workers():
        create(stage)
        await asyncio.sleep(1)
        stage.edit_spec(replicas_max=9)
        await asyncio.sleep(9)
    assert decision_times_s(stage) == [0, 2]


async def test_edit_restarts_parked_sync_once_and_later_edits_follow_it() -> None:
    stage = emulate()
    async with stage.run_workers():
        create(stage, read_s=4)
        for replicas_max in (7, 8, 9):
            await asyncio.sleep(1)
            stage.edit_spec(replicas_max=replicas_max)
        await asyncio.sleep(10)
    assert decision_times_s(stage) == [5, 9]
    assert [sync.autoscaler.spec.replicas_max for sync in stage.seen] == [7, 9]


async def test_retry_never_scales_former_target() -> None:
    stage = emulate()
    async with stage.run_workers():
        create(stage, usage_milli=200, read_s=4)
        await asyncio.sleep(1)
        stage.edit_spec(replicas_max=9)
        await asyncio.sleep(1)
        stage.edit_spec(target=Reference("Deployment", "other", "apps/v1"))
        await asyncio.sleep(10)
    assert stage.scales.attempted_s == []
    assert stage.numbers.postponed == {"spec-changed": 2}


@pytest.mark.parametrize(("gates", "skips"), [("", 2), ("StaleControllerConsistencyHPA=false", 0)])
async def test_sync_is_skipped_until_cache_has_own_status_write(gates: str, skips: int) -> None:
    stage = emulate(gates=gates)
    stage.statuses.observers.clear()
    async with stage.run_workers():
        create(stage)
        await asyncio.sleep(40)
        assert len(stage.metrics.asked) == len(stage.numbers.reconciliations) == 3 - skips
        stage.autoscalers.put(replace(stage.get(), version="0"))  # An etcd restore can lower the resourceVersion.
        await asyncio.sleep(10)
    assert stage.numbers.stale_skips == skips
    assert len(stage.numbers.reconciliations) == 4 - skips


async def test_initial_list_is_spread_over_one_period_except_for_new_hpas() -> None:
    stage = emulate()
    for number in range(30):
        stage.add(autoscaler(namespace=f"team-{number}"))
    stage.add(replace(autoscaler(name="new"), metadata=b'{"creationTimestamp": "2025-06-15T15:06:39Z"}'))
    async with stage.run_workers():
        await asyncio.sleep(PERIOD_S - 1)
    assert len(decision_times_s(stage)) == 30
    assert len(set(decision_times_s(stage))) >= 8
    assert decision_times_s(stage, "new") == [0]


async def test_slow_metrics_do_not_occupy_worker() -> None:
    stage = emulate()
    async with stage.run_workers(1):
        for number in range(10):
            create(stage, f"slow-{number}", read_s=40)
        create(stage)
        await asyncio.sleep(70)
    assert decision_times_s(stage) == pytest.approx([0, 15, 30, 45, 60], abs=1.5)
    assert decision_times_s(stage, "slow-0") == [40]


async def test_overload_delays_all_hpas_equally_and_is_reported_as_lag() -> None:
    stage = emulate(gates="StaleControllerConsistencyHPA=false")
    stage.statuses.observers.clear()  # Every sync writes the status.
    stage.statuses.write_s = 5
    async with stage.run_workers(2):
        for number in range(12):
            create(stage, f"web-{number}")
        await asyncio.sleep(119)
    for number in range(12):
        assert [after - before for before, after in pairwise(decision_times_s(stage, f"web-{number}"))] == [30] * 3
    assert stage.numbers.lags_s[-1] == pytest.approx(15, abs=0.5)


async def test_resumed_sync_keeps_its_priority_unless_all_metrics_failed() -> None:
    stage = emulate()
    stage.statuses.write_s = 2
    async with stage.run_workers(1):
        for name, read_s in [("failed", 1), ("resumed", 1), ("writing", 0), ("later", 0)]:
            create(stage, name, read_s=read_s)
            await asyncio.sleep(0.1)
        stage.answers(ReadFailure("timeout"), name="failed")
        await asyncio.sleep(10)
    assert [sync.autoscaler.name for sync in stage.seen] == ["writing", "resumed", "later", "failed"]


async def test_result_that_waited_over_one_period_is_fetched_again() -> None:
    stage = emulate()
    stage.statuses.write_s = 20
    async with stage.run_workers(1):
        create(stage, usage_milli=200, read_s=1)
        create(stage, "writing")
        await asyncio.sleep(10)
        stage.uses(150, 150)
        await asyncio.sleep(12)
    assert [write.replicas for write in stage.scales.accepted] == [3]


@pytest.mark.parametrize("error", [RuntimeError("bug"), asyncio.CancelledError(), BaseException("panic")], ids=repr)
async def test_unexpected_error_is_logged_and_retried_next_period(error: BaseException) -> None:
    def fail() -> None:
        raise error

    stage = emulate()
    stage.scales.while_reading.append(fail)
    stage.scales.while_writing.append(fail)
    with capture_logs() as logs:
        async with stage.run_workers(1):
            create(stage, usage_milli=200)
            await asyncio.sleep(35)
    assert [line["event"] for line in logs].count("sync failed unexpectedly") == 2
    assert [write.at_s for write in stage.scales.accepted] == pytest.approx([30], abs=1)


@pytest.mark.parametrize("after_s", [0.01, 1], ids=["processing", "parked"])
async def test_deletion_cancels_reads_and_drops_all_state(after_s: float) -> None:
    stage = emulate()
    async with stage.run_workers():
        create(stage, read_s=2)
        await asyncio.sleep(5)
        stage.taken_lines()
        stage.edit_spec(replicas_max=9)
        await asyncio.sleep(after_s)
        with capture_logs() as logs:
            stage.autoscalers.remove(KEY)
            await asyncio.sleep(0.001)
            assert stage.metrics.under_way == 0
            await asyncio.sleep(4 * PERIOD_S)
    assert [line["event"] for line in logs] == ["HPA has been deleted"]
    assert (stage.taken_lines(), len(stage.histories), stage.numbers.autoscalers) == ([], 0, 0)
    assert stage.selector_index.find_matching(NAMESPACE, [{"app": "web"}]) == ()


@pytest.mark.parametrize("after_s", [0.01, 1], ids=["processing", "parked"])
async def test_recreated_hpa_starts_new_sync(after_s: float) -> None:
    stage = emulate()
    async with stage.run_workers():
        create(stage, read_s=2)
        await asyncio.sleep(after_s)
        create(stage, uid="new")
        await asyncio.sleep(20)
    assert decision_times_s(stage) == pytest.approx([after_s, 15], abs=0.5)
    assert {sync.autoscaler.uid for sync in stage.seen} == {"new"}
    assert stage.numbers.autoscalers == 1


async def test_foreign_write_triggers_sync_and_restarts_period() -> None:
    stage = emulate()
    async with stage.run_workers():
        create(stage)
        await asyncio.sleep(5)
        another_writes(stage)
        await asyncio.sleep(20)
    assert decision_times_s(stage) == pytest.approx([0, 5, 20], abs=0.5)


async def test_standby_scales_within_one_period_of_becoming_leader() -> None:
    stage = overloaded()
    stage.election.lose()
    async with stage.run_workers():
        await asyncio.sleep(100)
        assert (stage.taken_lines(), stage.scales.live_reads, stage.metrics.asked) == ([], 0, [])
        stage.election.win()
        await asyncio.sleep(PERIOD_S)
    assert stage.scales.replicas(NAMESPACE, "web") == 4


@pytest.mark.parametrize("is_graceful", [True, False])
async def test_shutdown_cancels_reads_and_finishes_writes_only_if_graceful(*, is_graceful: bool) -> None:
    stage, tasks_before = emulate(), others()
    stage.scales.write_s = 4
    async with stage.run_workers() as workers:
        create(stage, usage_milli=200)
        create(stage, "parked", read_s=100)
        await asyncio.sleep(1)
        if is_graceful:
            stage.controller.queue.shut_down()
            await workers
    assert (now_s(), list(stage.statuses.stored)) == ((4, [KEY]) if is_graceful else (1, []))
    assert others() == tasks_before
