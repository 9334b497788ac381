"""Checkpoints when one process loses and regains the Lease."""

import asyncio

import msgspec
import pytest

from controller.kube.errors import ServerFailure
from controller.reconciler.checkpoint.checkpointer import REFRESH_INTERVAL_S
from tests.support.control_loop.stage import PERIOD_S
from tests.support.control_loop.succession import KEEP_INTERVAL_S
from tests.unit.reconciler.checkpoint.helpers import decode, encode, get_checkpointer, replicas, scale_up_and_stop

pytestmark = pytest.mark.looptime


async def test_in_flight_save_does_not_overwrite_successor() -> None:
    succession = await scale_up_and_stop()
    succession.start(first_s=1)
    await asyncio.sleep(5)
    old, election = get_checkpointer(succession), succession.election
    successor_body = succession.histories.objects[0][0] + b""
    written: list[str] = []

    def lose_lease() -> None:
        election.lose()
        written.append(succession.histories.put(0, successor_body))

    succession.histories.before_save.append(lose_lease)
    await old.flush(complete=True)
    assert succession.histories.objects[0] == (successor_body, int(written[0]))
    await succession.kill()


async def test_leadership_is_checked_after_reading_the_version() -> None:
    succession = await scale_up_and_stop()
    succession.start(first_s=1)
    await asyncio.sleep(5)
    histories = succession.histories
    histories.faults.extend(ServerFailure("unavailable", 503) for _ in range(1_000))
    await asyncio.sleep(2 * REFRESH_INTERVAL_S)
    histories.faults.clear()
    successor_body = histories.objects[0][0] + b""
    ending = asyncio.create_task(get_checkpointer(succession).flush(complete=True))
    await asyncio.sleep(histories.delay_s / 2)
    succession.election.lose()
    version = int(histories.put(0, successor_body))
    await ending
    assert histories.objects[0] == (successor_body, version)
    await succession.kill()


async def test_consecutive_term_restores_from_memory() -> None:
    succession = await scale_up_and_stop()
    succession.start(first_s=1)
    await asyncio.sleep(5)
    succession.histories.objects.clear()
    succession.election.lose()
    await asyncio.sleep(1)
    succession.election.win()
    await asyncio.sleep(PERIOD_S)
    assert replicas(succession) == 9
    assert get_checkpointer(succession).restored_count == 2
    await succession.stop()


async def test_memory_is_discarded_after_another_leader() -> None:
    succession = await scale_up_and_stop()
    succession.start(first_s=1)
    await asyncio.sleep(5)
    succession.election.lose()
    succession.histories.objects.clear()
    succession.election.win()
    succession.election.lease_epoch = 7
    succession.stage.statuses.stored.clear()
    await asyncio.sleep(PERIOD_S)
    assert get_checkpointer(succession).restored_count == 1
    await succession.kill()


@pytest.mark.parametrize("later_s", [1, 5])
async def test_saving_continues_when_new_term_has_fewer_chunks(later_s: int) -> None:
    succession = await scale_up_and_stop()
    inherited = msgspec.structs.replace(decode(succession.histories.objects[0][0]), chunk_count=8)
    for number in range(8):
        succession.histories.put(number, encode(inherited))
    succession.start(first_s=1)
    await asyncio.sleep(PERIOD_S + later_s)
    succession.election.lose()
    succession.histories.objects.clear()
    succession.election.win()
    succession.election.lease_epoch = 7
    await asyncio.sleep(2 * REFRESH_INTERVAL_S)
    succession.histories.objects.clear()
    await asyncio.sleep(2 * REFRESH_INTERVAL_S)
    assert decode(succession.histories.objects[0][0]).chunk_count == 1
    assert get_checkpointer(succession).saves["error"] == 0
    await succession.stop()


async def test_sync_from_previous_term_does_not_replace_record() -> None:
    succession = await scale_up_and_stop()
    succession.stage.scales.write_s = 6.0
    succession.start(first_s=60)
    await asyncio.sleep(62)
    succession.election.lose()
    succession.election.win()
    await asyncio.sleep(8)
    assert replicas(succession) == 13
    assert get_checkpointer(succession).restored_count == 0
    await asyncio.sleep(PERIOD_S)
    assert get_checkpointer(succession).restored_count == 1
    await succession.stop()


async def test_standby_does_not_catch_up_on_missed_intervals() -> None:
    succession = await scale_up_and_stop()
    succession.histories.unreadable.add(0)
    succession.start(first_s=10_000)
    succession.election.lose()
    await asyncio.sleep(300)
    succession.election.win()
    await asyncio.sleep(3 * KEEP_INTERVAL_S)
    assert 2 <= get_checkpointer(succession).saves["error"] <= 5
    await succession.kill()
