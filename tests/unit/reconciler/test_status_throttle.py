"""`--status-update-interval` in the control loop, in virtual time."""

import asyncio
import random
from collections import Counter
from itertools import pairwise

import pytest
from msgspec.structs import replace

from controller.api.observed import ReadFailure
from controller.api.quantity import from_milli
from controller.api.spec import DEFAULT_METRICS, MetricSpec
from controller.api.status import MetricStatus, Status
from controller.kube.errors import ServerFailure
from controller.reconciler.status_throttle import StatusThrottle, is_minor_change
from tests.support.control_loop.fixture import PERIOD_S, ControllerFixture
from tests.support.control_loop.foreign import build_overloaded, write_foreign_status
from tests.support.control_loop.objects import HITS, KEY, autoscaler, scale
from tests.support.control_loop.tasks import now_s

pytestmark = pytest.mark.looptime

INTERVAL_S = 120


def build_throttle() -> StatusThrottle:
    return StatusThrottle(INTERVAL_S, now_s, random.Random(0).random)  # noqa: S311 - reproducible jitter


async def sync_at(fixture: ControllerFixture, usage_milli: int) -> bool:
    """Sync after one period, and return whether the status was written."""
    before = fixture.statuses.writes
    fixture.set_usage(usage_milli, usage_milli)
    await fixture.sync_periods(1)
    return fixture.statuses.writes > before


async def test_small_changes_accumulate_to_an_immediate_write() -> None:
    fixture = build_overloaded(throttle=build_throttle())
    assert [await sync_at(fixture, milli) for milli in (95, 99, 104, 105, 96)] == [True, False, False, True, False]
    assert fixture.records[-1].result.status.metrics[0].average_value == from_milli(96)
    fixture.set_reading(ReadFailure("down"))
    await fixture.sync()
    assert fixture.condition("ScalingActive")[0] == "False"


async def test_decisions_replicas_and_conditions_match_an_unthrottled_controller() -> None:
    throttled, plain = build_overloaded(throttle=build_throttle()), build_overloaded()
    for milli in (100, 103, 109, 111, 112, 108, 200, 201, 202, 52, 49, 48, 47):
        await asyncio.gather(sync_at(throttled, milli), sync_at(plain, milli))
        assert throttled.records[-1].decision == plain.records[-1].decision
        assert replace(throttled.status(), metrics=()) == replace(plain.status(), metrics=())
    assert throttled.statuses.writes < plain.statuses.writes


async def test_minor_writes_are_one_interval_apart_and_spread() -> None:
    fixture = ControllerFixture(throttle=build_throttle())
    times_s: dict[str, list[float]] = {f"app{number}": [] for number in range(24)}
    fixture.statuses.observers.append(lambda hpa, _: times_s[hpa.name].append(now_s()))
    for name in times_s:
        fixture.add(autoscaler(name=name), scale(1, selector=f"app={name}"))
    for period in range(30):
        await asyncio.sleep(PERIOD_S)
        for name in times_s:
            fixture.set_usage(100 + period % 9, name=name)
            await fixture.sync(f"shop/{name}")
    for writes_s in times_s.values():
        assert len(writes_s) >= 2
        assert min(after - before for before, after in pairwise(writes_s)) >= INTERVAL_S
    assert max(Counter(writes_s[1] for writes_s in times_s.values()).values()) <= 8


async def test_failed_write_is_retried_on_the_next_sync() -> None:
    fixture = build_overloaded(throttle=build_throttle())
    await sync_at(fixture, 100)
    await asyncio.sleep(2 * INTERVAL_S)
    fixture.statuses.faults.append(ServerFailure("down", 500))
    assert [await sync_at(fixture, 101) for _ in range(2)] == [False, True]


async def test_foreign_writers_are_detected_while_writes_are_deferred() -> None:
    fixture = build_overloaded(throttle=build_throttle())
    assert [await sync_at(fixture, milli) for milli in (100, 101)] == [True, False]
    fixture.update(status=fixture.records[-1].result.status)
    assert fixture.foreign_writers.duplicates == [KEY]
    write_foreign_status(fixture, replicas_desired=3)
    assert not await sync_at(fixture, 300)
    assert fixture.foreign_writers.yielded == {KEY: "kube-controller-manager"}


@pytest.mark.parametrize(
    ("spec", "old", "new", "expected"),
    [
        (DEFAULT_METRICS[0], MetricStatus(average_utilization=1), MetricStatus(average_utilization=8), True),
        (DEFAULT_METRICS[0], MetricStatus(average_utilization=9), MetricStatus(average_utilization=1), False),
        (HITS, MetricStatus(value=from_milli(0)), MetricStatus(value=from_milli(99)), True),
        (HITS, MetricStatus(value=from_milli(0)), MetricStatus(value=from_milli(100)), False),
        (HITS, MetricStatus("Object", value=from_milli(0)), MetricStatus(), False),
    ],
)
def test_minor_change_is_relative_to_the_target(
    spec: MetricSpec, old: MetricStatus, new: MetricStatus, *, expected: bool
) -> None:
    hpa = autoscaler(spec, status=Status(metrics=(old,)))
    assert is_minor_change(hpa, Status(metrics=(new,))) is expected
    assert not is_minor_change(hpa, Status(metrics=(new,), observed_generation=2))
