"""The example scenario of the predictive floor."""

import asyncio
from pathlib import Path

from lab.scenario import load_scenario
from tests.integration.lab.harness import start_lab
from tests.integration.lab.test_diagnosis import run
from tests.support.lab.clock import run_in_virtual_time


def test_floor_keeps_replicas_through_a_lull() -> None:
    async def main() -> None:
        async with start_lab(load_scenario(Path(__file__).parents[3] / "examples/lab/noisy.yaml")) as harness:
            await asyncio.sleep(820)
            assert harness.replicas()["with-floor"] >= harness.replicas()["plain"] + 2
            output = " ".join((await run(harness, "explain", "shop/with-floor")).output.split())
            assert "for the level and variation of the recent load" in output

    run_in_virtual_time(main)
