"""A freeze of the lab's controller, which has neither a Lease nor a ConfigMap at first."""

import asyncio

from controller.tools.client.modes import run_command
from controller.tools.client.options import ControllerLocation
from lab.scenario import load_scenario
from tests.integration.lab.harness import start_lab
from tests.integration.lab.test_manifest_sets import QUEUES
from tests.support.lab.clock import run_in_virtual_time


def test_freeze_stops_scaling_and_emits_events() -> None:
    async def main() -> None:
        async with start_lab(load_scenario(QUEUES)) as harness:
            await harness.wait_until(lambda: bool(harness.activity.syncs))
            location = ControllerLocation(kubeconfig=str(harness.lab.kubeconfig))
            assert (await run_command(location, "", "freeze", (), dry_run=False)).is_watched
            await asyncio.sleep(90)
            assert (harness.replicas(), harness.lab.summary().events["ScalingFrozen"]) == ({"video": 1}, 1)
            await run_command(location, "", "unfreeze", (), dry_run=False)
            await harness.wait_until(lambda: harness.replicas()["video"] > 1)
            await harness.wait_until(lambda: harness.lab.summary().events["ScalingUnfrozen"] == 1)

    run_in_virtual_time(main)
