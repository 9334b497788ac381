"""The lifetime of an HPA's history."""

import asyncio

import pytest

from controller.api.spec import Behavior, Policy, Rules, Settings
from controller.reconciler.checkpoint.records import POLICY_PERIOD_MAX_NS
from controller.util.timestamps import NANOSECONDS
from tests.support.control_loop.foreign import another_writes, overloaded
from tests.support.control_loop.objects import KEY, autoscaler, scale
from tests.support.control_loop.stage import AT_ONCE, Stage
from tests.support.control_loop.world import LoopClock, slow

pytestmark = pytest.mark.looptime


def idle() -> Stage:
    """Return a fixture with five replicas, load for three, and the default stabilization window of 300 s."""
    stage = Stage(Settings())
    stage.add(autoscaler(), scale(5))
    stage.uses(60, 60, 60, 60, 60)
    return stage


async def test_initial_recommendation_holds_for_whole_window() -> None:
    stage = idle()
    await stage.sync()
    await stage.syncs(19)
    assert stage.scales.accepted == []
    await stage.syncs(2)
    assert [write.replicas for write in stage.scales.accepted] == [3]


async def test_zero_window_allows_scale_down_on_first_sync() -> None:
    stage = Stage(AT_ONCE)
    stage.add(autoscaler(), scale(5))
    stage.uses(60, 60, 60, 60, 60)
    stage.metrics.gate = slow(0.01)
    await stage.sync()
    assert [write.replicas for write in stage.scales.accepted] == [3]
    assert stage.recommended() == [3]


async def test_each_sync_adds_one_recommendation() -> None:
    stage = idle()
    await stage.sync()
    await stage.syncs(3)
    assert stage.recommended() == [5, 3, 3, 3, 3]


async def test_history_is_dropped_when_sync_finds_hpa_deleted() -> None:
    stage = idle()
    await stage.sync()
    stage.autoscalers.remove(autoscaler().key)
    await stage.sync()
    assert stage.history() is None
    stage.add(autoscaler(uid="another"))
    await asyncio.sleep(350)
    await stage.sync()
    assert stage.scales.accepted == []


async def test_hpa_recreated_between_syncs_inherits_history() -> None:
    stage = idle()
    await stage.sync()
    stage.autoscalers.remove(autoscaler().key)
    stage.add(autoscaler(uid="another"))
    await asyncio.sleep(350)
    await stage.sync()
    assert [write.replicas for write in stage.scales.accepted] == [3]


async def test_new_leader_term_starts_with_empty_history() -> None:
    stage = idle()
    await stage.sync()
    stage.election.lose()
    await asyncio.sleep(350)
    await stage.sync()
    stage.election.win()
    await stage.sync()
    assert stage.scales.accepted == []
    assert stage.recommended() == [5, 3]


async def test_postponed_sync_keeps_history() -> None:
    stage = idle()
    await stage.sync()
    before = stage.history()
    stage.is_fresh = False
    await stage.syncs(3)
    assert stage.history() is before


def limited_behavior() -> Behavior:
    """Allow four more pods per minute, and any scale-down."""
    return Behavior(Rules(0, (Policy("Pods", 4, 60),)), Rules(0, (Policy("Percent", 100, 15),)))


@pytest.mark.parametrize("shadow", [False, True])
async def test_foreign_rescale_is_added_to_history_once(*, shadow: bool) -> None:
    stage = Stage(shadow=shadow)
    stage.add(autoscaler(behavior=limited_behavior()), scale(2))
    stage.uses(100, 100)
    another_writes(stage, replicas_current=2, replicas_desired=5, last_scale_ns=1)
    await stage.sync()
    another_writes(stage, replicas_current=5, replicas_desired=5)
    await stage.syncs(2)
    history = stage.history()
    assert history is not None
    assert [event.change for event in history.scale_ups] == [3]


@pytest.mark.parametrize(("ago_s", "expected_ago_s"), [(4, 4), (0, 0), (3600, 0), (-5, 0)])
async def test_foreign_rescale_uses_last_scale_time_unless_clock_is_skewed(ago_s: int, expected_ago_s: int) -> None:
    stage = Stage()
    stage.add(autoscaler(behavior=limited_behavior()), scale(2))
    stage.uses(100, 100)
    now = LoopClock().now()
    last_scale_ns = now.wall_ns - ago_s * NANOSECONDS
    another_writes(stage, replicas_current=2, replicas_desired=5, last_scale_ns=last_scale_ns)
    [rescale] = stage.company.pending_rescales(KEY)
    assert (now.monotonic_ns - rescale.at_ns) // NANOSECONDS == expected_ago_s


async def test_foreign_rescale_during_sync_stays_pending() -> None:
    stage = overloaded(shadow=True)
    another_writes(stage, replicas_current=2, replicas_desired=3, last_scale_ns=1)
    loaded = stage.company.pending_rescales(KEY)
    await asyncio.sleep(POLICY_PERIOD_MAX_NS / NANOSECONDS + 1)
    another_writes(stage, replicas_current=3, replicas_desired=5, last_scale_ns=2)
    stage.company.acknowledge_rescales(KEY, loaded)
    assert [rescale.change for rescale in stage.company.pending_rescales(KEY)] == [2]


async def test_unacknowledged_foreign_rescales_expire() -> None:
    stage = overloaded(shadow=True)
    for number in range(5):
        another_writes(stage, replicas_current=2, replicas_desired=3, last_scale_ns=number + 1)
        await asyncio.sleep(POLICY_PERIOD_MAX_NS / NANOSECONDS / 2)
    assert len(stage.company.pending_rescales(KEY)) == 2


async def test_foreign_rescale_keeps_its_time_in_history() -> None:
    stage = Stage()
    stage.add(autoscaler(behavior=limited_behavior()), scale(2))
    stage.uses(100, 100)
    await stage.sync()
    another_writes(stage, replicas_current=2, replicas_desired=5, last_scale_ns=1)
    seen_ns = LoopClock().now().monotonic_ns
    await stage.syncs(1)
    history = stage.history()
    assert history is not None
    assert [event.at_ns for event in history.scale_ups] == [seen_ns]


async def test_deletion_drops_pending_foreign_rescales() -> None:
    stage = overloaded(shadow=True)
    another_writes(stage, replicas_current=2, replicas_desired=3, last_scale_ns=1)
    stage.autoscalers.remove(KEY)
    assert stage.company.pending_rescales(KEY) == ()
