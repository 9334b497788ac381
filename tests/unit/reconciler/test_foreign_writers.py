"""Detection of other controllers and of duplicate installations."""

import asyncio
from typing import Any

import msgspec
import pytest
from structlog.testing import capture_logs

from controller.api.objects import StatusWrite
from controller.api.status import Status
from controller.reconciler.foreign_writers import ForeignWriterDetector
from controller.reconciler.modes import Modes, ModeStore
from controller.server.routes.shadow import collect
from controller.util.timestamps import NANOSECONDS
from tests.support.control_loop.foreign import SILENCE_S, another_writes, overloaded
from tests.support.control_loop.objects import KEY, autoscaler, scale
from tests.support.control_loop.stage import PERIOD_S, Stage
from tests.support.control_loop.world import Election, LoopClock, MemorySink

pytestmark = pytest.mark.looptime


async def test_foreign_write_blocks_all_writes() -> None:
    stage = overloaded()
    another_writes(stage, replicas_current=2, replicas_desired=2)
    await stage.sync()
    await stage.syncs(3)
    assert stage.taken_lines() == ["event ForeignWriter"]


async def test_event_names_writer_and_fix() -> None:
    stage = overloaded()
    another_writes(stage)
    await stage.sync()
    [(key, event)] = stage.sink.events
    assert key == KEY
    assert event.type == "Warning"
    for part in ("kube-controller-manager", "60s", "--controllers", "--shadow"):
        assert part in event.message


@pytest.mark.parametrize("order", [1, -1])
async def test_latest_writer_is_reported_regardless_of_managed_fields_order(order: int) -> None:
    stage = overloaded()
    earlier, later = StatusWrite("earlier", "2026-01-01T00:00:01Z"), StatusWrite("later", "2026-01-01T00:00:05Z")
    written = msgspec.structs.replace(autoscaler(), version="2", foreign_writes=(earlier, later)[::order])
    stage.autoscalers.put(written)
    await stage.sync()
    assert stage.company.yielded == {KEY: "later"}


async def test_managed_fields_of_newly_seen_hpa_are_ignored() -> None:
    stage = Stage()
    old = StatusWrite("kube-controller-manager", "2026-01-01T00:00:00Z")
    stage.add(msgspec.structs.replace(autoscaler(), foreign_writes=(old,)), scale(2))
    stage.uses(200, 200)
    await stage.sync()
    assert stage.scales.replicas("shop", "web") == 4


async def test_own_writes_and_spec_edits_are_not_foreign() -> None:
    stage = overloaded()
    await stage.sync()
    stage.edit_spec(replicas_max=3)
    await stage.syncs(1)
    assert stage.scales.replicas("shop", "web") == 3
    assert stage.company.yielded == {}
    assert stage.company.duplicates == []


async def test_removed_managed_fields_entry_is_not_a_write() -> None:
    stage = overloaded()
    another_writes(stage)
    await asyncio.sleep(SILENCE_S)
    stage.update(foreign_writes=())
    await stage.sync()
    assert stage.scales.replicas("shop", "web") == 4


async def test_takes_over_after_silence_period() -> None:
    stage = overloaded()
    another_writes(stage)
    await stage.sync()
    await stage.syncs(3)
    assert stage.company.yielded == {KEY: "kube-controller-manager"}
    stage.taken_lines()
    await stage.syncs(1)
    assert stage.taken_lines() == ["event ForeignWriterSilent", "scale 4", "event SuccessfulRescale", "status 2→4"]
    assert stage.company.yielded == {}


async def test_each_foreign_write_restarts_silence_period() -> None:
    stage = overloaded()
    for _ in range(8):
        another_writes(stage)
        await stage.sync()
        await asyncio.sleep(SILENCE_S - PERIOD_S)
    assert stage.taken_lines() == ["event ForeignWriter"]


async def test_other_hpas_are_not_blocked() -> None:
    stage = overloaded()
    stage.add(autoscaler(name="shop"), scale(2, selector="app=shop"))
    stage.uses(200, 200, name="shop")
    another_writes(stage)
    await stage.sync()
    await stage.sync("shop/shop")
    assert (stage.scales.replicas("shop", "web"), stage.scales.replicas("shop", "shop")) == (2, 4)


async def test_any_status_change_of_blocked_hpa_is_foreign() -> None:
    stage = overloaded()
    another_writes(stage)
    await stage.sync()
    await asyncio.sleep(SILENCE_S - 1)
    duplicate_writes(stage, replicas_current=7)
    await asyncio.sleep(SILENCE_S - 1)
    await stage.sync()
    assert stage.scales.replicas("shop", "web") == 2


async def test_recreated_hpa_is_not_blocked() -> None:
    stage = overloaded()
    another_writes(stage)
    await stage.sync()
    stage.autoscalers.remove(autoscaler().key)
    stage.add(autoscaler(uid="another"))
    await stage.sync()
    assert stage.scales.replicas("shop", "web") == 4


async def test_foreign_writer_is_not_reported_in_shadow_mode() -> None:
    stage = overloaded()
    another_writes(stage)
    await stage.sync()
    assert list(stage.company.yielded) == ["shop/web"]
    stage.orders.put(Modes("shadow"))
    await stage.sync()
    assert stage.company.yielded == {}
    stage.orders.put(Modes("write"))
    await stage.sync()
    assert list(stage.company.yielded) == ["shop/web"]


async def test_own_write_observed_after_freeze_is_not_foreign() -> None:
    stage = overloaded()
    stage.statuses.write_s = 2.0
    sync = asyncio.create_task(stage.sync())
    await asyncio.sleep(1)
    stage.autoscalers.put(stage.get())  # A relist must not be mistaken for the pending write.
    stage.orders.put(Modes("freeze"))
    await sync
    assert stage.taken_lines()[-1] == "status 2→4"
    assert stage.company.pending_rescales(KEY) == ()
    stage.orders.put(Modes("write"))
    await stage.syncs(1)
    assert stage.company.yielded == {}


async def test_write_before_modes_are_loaded_is_not_foreign() -> None:
    stage = overloaded()
    stage.orders = ModeStore(None)
    detector = ForeignWriterDetector(
        LoopClock(), stage.sink, stage.orders, stage.election, shadow=False, silence_ns=NANOSECONDS
    )
    before = autoscaler()
    detector.changed(before, msgspec.structs.replace(before, version="2", status=Status(2, 4, last_scale_ns=1)))
    assert detector.pending_rescales(KEY) == ()


async def test_next_leader_is_not_foreign_for_hpa_blocked_in_earlier_term() -> None:
    stage = overloaded()
    another_writes(stage)
    await stage.sync()
    assert list(stage.company.yielded) == [KEY]
    stage.election.lose()
    assert stage.company.yielded == {}
    await asyncio.sleep(SILENCE_S + 1)
    stage.update(status=Status(2, 3, last_scale_ns=1))
    stage.election.win()
    await stage.sync()
    assert stage.scales.replicas("shop", "web") == 4
    assert stage.company.yielded == {}


async def test_blocked_hpa_gets_no_metric_failure_events() -> None:
    stage = Stage()
    stage.add(autoscaler(), scale(2))
    another_writes(stage)
    await stage.sync()
    await stage.syncs(2)
    assert stage.taken_lines() == ["event ForeignWriter"]


async def test_spec_edit_does_not_restart_silence_period() -> None:
    stage = overloaded()
    another_writes(stage)
    await stage.sync()
    await asyncio.sleep(SILENCE_S - 1)
    stage.edit_spec(replicas_max=9)
    await asyncio.sleep(2)
    await stage.sync()
    assert stage.scales.replicas("shop", "web") == 4


async def test_deleted_hpa_is_no_longer_reported() -> None:
    stage = overloaded()
    another_writes(stage)
    await stage.sync()
    stage.autoscalers.remove(KEY)
    assert stage.company.yielded == {}


async def test_zero_silence_period_disables_blocking() -> None:
    sink, orders = MemorySink(Stage().journal), ModeStore(Modes())
    detector = ForeignWriterDetector(LoopClock(), sink, orders, Election(), shadow=False, silence_ns=0)
    before = autoscaler()
    after = msgspec.structs.replace(before, foreign_writes=(StatusWrite("kcm", "2026-01-01T00:00:00Z"),))
    detector.changed(before, after)
    assert detector.block_reason(after) is None


def duplicate_writes(stage: Stage, **status: Any) -> None:
    """Deliver a status write by a second installation, which uses the same field manager."""
    stage.update(status=msgspec.structs.replace(stage.status(), **status))


async def test_duplicate_is_reported_once_and_does_not_block() -> None:
    stage = overloaded()
    await stage.sync()
    stage.taken_lines()
    with capture_logs() as lines:
        for desired in (7, 8):
            duplicate_writes(stage, replicas_desired=desired)
    assert stage.taken_lines() == ["event ForeignWriter"]
    assert [line["hpa"] for line in lines] == [KEY]
    [_, event] = stage.sink.events[-1]
    for part in ("Warning", "another hpa-controller", "--shadow"):
        assert part in f"{event.type} {event.message}"
    assert (stage.company.duplicates, stage.company.yielded) == ([KEY], {})
    samples = {
        sample.name: sample.value for family in collect(stage.shadow, stage.company) for sample in family.samples
    }
    assert (samples["hpa_controller_twin_writers"], samples["hpa_controller_foreign_writers"]) == (1, 0)
    stage.uses(400, 400, 400, 400)
    await stage.syncs(1)
    assert stage.scales.replicas("shop", "web") == 8


async def test_duplicate_is_reported_again_after_silence() -> None:
    stage = overloaded()
    await stage.sync()
    duplicate_writes(stage, replicas_desired=7)
    await asyncio.sleep(SILENCE_S + 1)
    assert stage.company.duplicates == []
    duplicate_writes(stage, replicas_desired=8)
    assert stage.sink.reasons().count("ForeignWriter") == 2


async def test_late_write_by_previous_leader_is_not_a_duplicate() -> None:
    stage = overloaded()
    duplicate_writes(stage, replicas_desired=7)
    await stage.sync()
    assert stage.sink.reasons() == ["SuccessfulRescale"]
    assert stage.company.duplicates == []


async def test_leader_between_own_terms_is_not_a_duplicate() -> None:
    stage = overloaded()
    await stage.sync()
    stage.election.lose()
    duplicate_writes(stage, replicas_desired=7)
    stage.election.win()
    duplicate_writes(stage, replicas_desired=8)
    assert stage.company.duplicates == []
    assert "ForeignWriter" not in stage.sink.reasons()
    await stage.syncs(2)
    duplicate_writes(stage, replicas_desired=9)
    assert stage.company.duplicates == [KEY]
    stage.election.lose()
    assert stage.company.duplicates == []


async def test_recreated_hpa_has_no_duplicate() -> None:
    stage = overloaded()
    await stage.sync()
    duplicate_writes(stage, replicas_desired=7)
    stage.autoscalers.remove(KEY)
    stage.add(autoscaler(uid="another"))
    duplicate_writes(stage, replicas_desired=8)
    assert stage.company.duplicates == []


async def test_zero_silence_period_disables_duplicate_detection() -> None:
    stage = overloaded()
    detector = ForeignWriterDetector(LoopClock(), stage.sink, stage.orders, stage.election, shadow=False, silence_ns=0)
    before = autoscaler()
    detector.expect_own_write(before)
    own = msgspec.structs.replace(
        before, version="2", status=msgspec.structs.replace(before.status, replicas_desired=4)
    )
    detector.changed(before, own)
    duplicate = msgspec.structs.replace(
        own, version="3", status=msgspec.structs.replace(own.status, replicas_desired=5)
    )
    detector.changed(own, duplicate)
    assert (detector.duplicates, stage.sink.events) == ([], [])
