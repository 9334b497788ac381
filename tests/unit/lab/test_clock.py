import asyncio

from lab.clock import DEFAULT_START, LabClock, ScaledLoop


def test_scaled_loop_speeds_up_timers_and_wall_clock() -> None:
    with asyncio.Runner(loop_factory=lambda: ScaledLoop(1e6)) as runner:
        clock = LabClock(runner.get_loop().time)
        runner.run(asyncio.sleep(3600))
        assert (clock.now() - DEFAULT_START).total_seconds() >= 3600
