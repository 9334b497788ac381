"""A sync must stop when it loses the Lease, its caches or its HPA, at any point before a write is sent."""

import asyncio
from collections.abc import Callable

import pytest

from controller.reconciler.controller import RequeueAfter, Synced
from controller.reconciler.modes import Modes
from tests.support.control_loop.foreign import another_writes, overloaded
from tests.support.control_loop.objects import KEY, autoscaler
from tests.support.control_loop.stage import PERIOD_S, Stage
from tests.support.control_loop.world import conflict, slow

pytestmark = pytest.mark.looptime

# Each change, and the reason for which it postpones the sync.
CHANGES: dict[str, tuple[Callable[[Stage], None], str | None]] = {
    "lease-lost": (lambda stage: stage.election.lose(), "not-leading"),
    "new-term": (lambda stage: stage.election.win(), "not-leading"),
    "watch-lost": (lambda stage: setattr(stage, "is_fresh", False), "cache-not-alive"),
    "edited": (lambda stage: stage.edit_spec(replicas_max=3), "spec-changed"),
    "deleted": (lambda stage: stage.autoscalers.remove(KEY), None),
    "recreated": (lambda stage: stage.add(autoscaler(uid="new")), None),
    "frozen": (lambda stage: stage.orders.put(Modes("freeze")), None),
    "foreign-write": (another_writes, None),
}


@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize("phase", ["reading", "parked", "throttled", "retrying"])
async def test_change_before_scale_write_stops_all_writes(change: str, phase: str) -> None:
    stage, loop = overloaded(), asyncio.get_running_loop()
    apply, reason = CHANGES[change]
    if phase == "reading":
        stage.metrics.while_reading.append(lambda: apply(stage))
    elif phase == "retrying":
        stage.scales.write_faults.append(conflict())
        stage.scales.while_writing.append(lambda: apply(stage))
    else:
        stage.scales.gate = slow(2)  # The read is sent at 2 s and the write at 4 s.
        loop.call_later(1 if phase == "parked" else 3, apply, stage)
    await stage.sync()
    assert stage.taken_lines() == (["event ForeignWriter"] if change == "foreign-write" else [])
    assert stage.numbers.postponed == ({reason: 1} if reason else {})


@pytest.mark.parametrize("change", ["lease-lost", "new-term", "deleted", "recreated", "frozen", "foreign-write"])
@pytest.mark.parametrize("at_s", [1.5, 3], ids=["scale-in-flight", "status-throttled"])
async def test_change_after_scale_write_stops_status_but_rescale_is_reported(change: str, at_s: float) -> None:
    stage = overloaded()
    stage.scales.write_s, stage.statuses.gate = 2, slow(2)
    asyncio.get_running_loop().call_later(at_s, CHANGES[change][0], stage)
    await stage.sync()
    assert set(stage.taken_lines()) - {"event ForeignWriter"} == {"scale 4", "event SuccessfulRescale"}
    assert [action for action, _ in stage.numbers.reconciliations] == ["scale_up"]


@pytest.mark.parametrize("change", ["new-term", "watch-lost", "edited"])
async def test_change_during_reads_stops_sync_that_would_not_rescale(change: str) -> None:
    stage = overloaded()
    stage.uses(100, 100)
    stage.metrics.while_reading.append(lambda: CHANGES[change][0](stage))
    await stage.sync()
    assert (stage.taken_lines(), len(stage.histories)) == ([], 0)


async def test_stale_cache_is_retried_early_once_per_outage() -> None:
    stage = overloaded()
    for _ in range(2):
        stage.is_fresh = False
        assert await stage.sync() == RequeueAfter(PERIOD_S / 4)
        assert isinstance(await stage.sync(), Synced)
        assert stage.taken_lines() == []
        stage.is_fresh = True
        await stage.sync()
        assert stage.taken_lines()
