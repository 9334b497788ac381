"""Flushing the checkpoint at shutdown, and recovering from failed saves."""

import asyncio

import pytest

from controller.api.observed import ScaleFailure
from controller.kube.errors import NotLeading, ServerFailure
from controller.reconciler.checkpoint.checkpointer import FLUSH_TIMEOUT_S
from tests.support.control_loop.stage import PERIOD_S
from tests.support.control_loop.succession import KEEP_INTERVAL_S, Succession
from tests.support.control_loop.tasks import now_s
from tests.unit.reconciler.checkpoint.helpers import (
    decode,
    get_checkpointer,
    last_history,
    replicas,
    scale_up_and_stop,
    web,
)

pytestmark = pytest.mark.looptime


def recommended(succession: Succession) -> list[int]:
    return [entry.replicas for entry in last_history(succession).recommendations or ()]


async def test_clean_shutdown_adds_no_initial_recommendation() -> None:
    succession = await scale_up_and_stop()
    succession.start(first_s=1)
    await asyncio.sleep(13)
    assert 9 not in recommended(succession)
    await succession.stop()


async def test_incomplete_flush_adds_initial_recommendation() -> None:
    succession = await scale_up_and_stop()
    succession.start(first_s=1)
    await asyncio.sleep(5)
    await get_checkpointer(succession).flush(complete=False)
    assert not decode(succession.histories.objects[0][0]).complete
    await succession.kill()
    succession.start(first_s=1)
    await asyncio.sleep(13)
    assert 9 in recommended(succession)
    await succession.kill()


async def test_flush_times_out() -> None:
    succession = await scale_up_and_stop()
    succession.start(first_s=1)
    await asyncio.sleep(5)
    succession.histories.delay_s = 1000.0
    began_s = now_s()
    await get_checkpointer(succession).flush(complete=True)
    assert now_s() - began_s == pytest.approx(FLUSH_TIMEOUT_S)
    await succession.kill()


async def test_flush_does_not_raise() -> None:
    succession = await scale_up_and_stop()
    succession.start(first_s=1)
    await asyncio.sleep(5)
    keeper = get_checkpointer(succession)
    before = keeper.saves["error"]
    succession.histories.faults.append(RuntimeError("broken"))
    await keeper.flush(complete=True)
    assert keeper.saves["error"] == before + 1
    await succession.kill()


async def test_save_from_previous_term_is_not_retried() -> None:
    succession = await scale_up_and_stop()
    succession.start(first_s=1)
    await asyncio.sleep(5)
    election, successor_body = succession.election, succession.histories.objects[0][0] + b""
    versions: list[str] = []

    def another_term() -> None:
        versions.append(succession.histories.put(0, successor_body))
        election.lease_epoch = 9
        election.win()

    succession.histories.before_save.append(another_term)
    await get_checkpointer(succession).flush(complete=True)
    assert succession.histories.objects[0] == (successor_body, int(versions[0]))
    await succession.kill()


@pytest.mark.parametrize(
    ("fault", "errors"),
    [(ServerFailure("down", 503), 1), (NotLeading("renewal is overdue"), 0)],
    ids=["server-error", "not-leading"],
)
async def test_failed_save_is_retried_in_next_interval(fault: Exception, errors: int) -> None:
    succession = Succession(keep=True)
    succession.add(web(), 5, lambda _: 20)
    succession.start(first_s=5)
    await asyncio.sleep(8)
    assert replicas(succession) == 9
    succession.histories.faults.append(fault)
    before = len(succession.histories.saves)
    await asyncio.sleep(2 * KEEP_INTERVAL_S + 2)
    assert get_checkpointer(succession).saves["error"] == errors
    assert len(succession.histories.saves) > before
    await succession.kill()


async def test_failed_scale_read_does_not_consume_record() -> None:
    succession = await scale_up_and_stop()
    succession.stage.scales.read_failures.append(ScaleFailure("gone"))
    succession.start(first_s=1)
    await asyncio.sleep(PERIOD_S - 3)
    assert succession.stage.sink.reasons()[-1] == "FailedGetScale"
    assert get_checkpointer(succession).restored_count == 0
    await succession.stop()


async def test_record_has_replica_count_after_scaling() -> None:
    succession = Succession(keep=True)
    succession.add(web(), 5, lambda _: 20)
    succession.start(first_s=1)
    await asyncio.sleep(PERIOD_S - 3)
    await get_checkpointer(succession).flush(complete=True)
    [record] = decode(succession.histories.objects[0][0]).records.values()
    assert (record.replicas, replicas(succession)) == (9, 9)
    await succession.kill()
