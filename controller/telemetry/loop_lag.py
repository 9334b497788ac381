"""Event loop lag metrics. A blocked loop delays every sync and the Lease renewal."""

import asyncio
import time
from collections.abc import Callable
from typing import Final

from prometheus_client import CollectorRegistry, Histogram

PROBE_INTERVAL_S: Final = 0.05
"""Time between probes. Shorter stalls can go unnoticed."""
BUCKETS: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0)


class LoopLag:
    """Probe that measures how late a timer fires, and how much CPU time the loop used meanwhile.

    Lag without CPU time means that the process was throttled or the node is overloaded.
    """

    def __init__(self, registry: CollectorRegistry, cpu_time_s: Callable[[], float] = time.thread_time) -> None:
        self._cpu_time_s = cpu_time_s
        self._lag = Histogram(
            "hpa_controller_event_loop_lag_seconds",
            "Delay with which the event loop runs a timer.",
            buckets=BUCKETS,
            registry=registry,
        )
        self._held = Histogram(
            "hpa_controller_event_loop_held_seconds",
            "Upper bound on the event loop lag caused by the loop's own CPU use.",
            buckets=BUCKETS,
            registry=registry,
        )

    async def run(self) -> None:
        """Measure until cancelled."""
        loop = asyncio.get_running_loop()
        while True:
            deadline_s, cpu_start_s = loop.time() + PROBE_INTERVAL_S, self._cpu_time_s()
            await asyncio.sleep(PROBE_INTERVAL_S)
            lag_s = max(0.0, loop.time() - deadline_s)
            self._lag.observe(lag_s)
            self._held.observe(min(lag_s, self._cpu_time_s() - cpu_start_s))
