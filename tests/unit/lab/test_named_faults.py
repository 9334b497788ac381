"""The schedule of the named faults."""

import itertools

import pytest

from lab.apiserver.server import LabServer
from lab.clock import LabClock
from lab.cluster import Cluster
from lab.faults import NAMED_FAULTS, RESTART, FaultSchedule
from tests.support.lab.clock import ManualClock

STEP_S = 0.25
LASTING = ["throttle", "metrics-empty"]
MOMENTARY = sorted(name for name, named in NAMED_FAULTS.items() if named.once)


class ScheduleHarness:
    """Steps a `FaultSchedule` and records its transitions and restarts."""

    def __init__(self, *names: str, seed: int = 1) -> None:
        self.clock = ManualClock()
        self.server = LabServer(Cluster(LabClock(self.clock)))
        self.changes: list[tuple[float, str, str]] = []
        self.restarts = 0
        self.schedule = FaultSchedule(names, self.server, self.restart, self.notify, seed)

    def restart(self) -> None:
        self.restarts += 1

    def notify(self, name: str, change: str) -> None:
        self.changes.append((self.clock.now_s, name, change))

    def injected(self) -> int:
        return len(self.server.faults._injections)

    def run(self, seconds: float) -> "ScheduleHarness":
        for _ in range(round(seconds / STEP_S)):
            self.clock.now_s += STEP_S
            self.schedule.step()

        return self


@pytest.mark.parametrize("name", LASTING)
async def test_fault_alternates_with_quiet_periods(name: str) -> None:
    harness = ScheduleHarness(name).run(300)
    assert [change for _, _, change in harness.changes[:4]] == ["begins", "ends", "begins", "ends"]
    times = [0.0, *(at_s for at_s, _, _ in harness.changes)]
    lengths = [later - earlier for earlier, later in itertools.pairwise(times)]
    assert all(15 <= length <= 25.25 for length in lengths[::2])
    assert all(6 <= length <= 10.25 for length in lengths[1::2])
    assert len(set(lengths)) > 2


@pytest.mark.parametrize("name", MOMENTARY)
async def test_momentary_fault_ends_quickly(name: str) -> None:
    harness = ScheduleHarness(name).run(200)
    times = [at_s for at_s, _, _ in harness.changes]
    assert all(end_s - begin_s <= 1.5 for begin_s, end_s in zip(times[::2], times[1::2], strict=False))
    assert harness.restarts == (len(times[::2]) if name == RESTART else 0)


async def test_schedule_depends_on_seed_and_fault() -> None:
    def times(name: str, seed: int) -> list[float]:
        return [at_s for at_s, _, _ in ScheduleHarness(name, seed=seed).run(200).changes]

    assert times("throttle", 1) == times("throttle", 1)
    assert times("throttle", 1) != times("throttle", 2)
    assert times("throttle", 1) != times("api-slow", 1)


async def test_stop_ends_faults_permanently() -> None:
    harness = ScheduleHarness("metrics-fail")
    harness.run(26)
    assert harness.schedule.active == ("metrics-fail",)
    assert harness.injected() > 0
    harness.schedule.stop()
    assert not harness.schedule.active
    assert harness.injected() == 0
    assert harness.changes[-1][2] == "ends"
    harness.run(200)
    assert harness.changes[-1][0] == 26
