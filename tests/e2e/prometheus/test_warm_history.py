"""On a real Prometheus, the history of the daily floor leaves out containers that are starting."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from controller.api.annotations import Queries
from controller.metrics.options import ServerSettings
from controller.metrics.prometheus.history import LoadHistory
from controller.metrics.prometheus.server import PrometheusServer
from controller.util.clock import SystemClock
from tests.e2e.prometheus.programs import Prometheus, make_blocks
from tests.support import builders as b

HOUR_S = 3_600
SPIKE_S = 1_200
LIVES = {
    "old": [("a", -2 * HOUR_S, 4 * HOUR_S)],
    "new": [("a", HOUR_S, 4 * HOUR_S)],
    "restarted": [("a", 0, HOUR_S), ("b", HOUR_S + 20, 4 * HOUR_S)],
    "restarted without an id": [("", 0, HOUR_S + 600), ("", HOUR_S + 620, 4 * HOUR_S)],
    "recreated without an id": [("", 0, HOUR_S), ("", HOUR_S + 1_500, 4 * HOUR_S)],
    "crashing": [("", start_s, start_s + 600) for start_s in range(0, 4 * HOUR_S, 720)],
}
"""The ID, start and end of each life of a container. It uses 10 cores during its start, and then one core."""


def build_samples(zero_s: int) -> Iterator[str]:
    for name in ("container_cpu_usage_seconds_total", "busy"):
        for number, lives in enumerate(LIVES.values()):
            for identity, start_s, end_s in lives:
                labels = f'namespace="default",pod="web-5d9c7b-x7k2{"bcdfgh"[number]}",container="app"'
                labels += f',id="{identity}"' if identity else ""
                for age_s in range(7, end_s - start_s, 30):
                    total = age_s + 9 * min(age_s, SPIKE_S)
                    if name != "busy":
                        yield f"{name}{{{labels}}} {total} {zero_s + start_s + age_s}"
                    elif number < 2:  # A gauge does not show a restart.
                        yield f"{name}{{{labels}}} {10 if age_s < SPIKE_S else 1} {zero_s + start_s + age_s}"
    yield "# EOF\n"


@pytest.mark.parametrize("major_version", [2, 3])
async def test_start_up_usage_is_not_in_the_history(tmp_path: Path, major_version: int) -> None:
    zero_s = (SystemClock().now().wall_ns // 10**9 // HOUR_S - 8) * HOUR_S
    await make_blocks("\n".join(build_samples(zero_s)), tmp_path)
    annotation = Queries({"busy": "sum by (pod) (busy)"})
    async with Prometheus.start(tmp_path, tmp_path / "log", major_version=major_version) as prometheus:
        history = LoadHistory(PrometheusServer(ServerSettings(prometheus.url)))
        try:
            for metric, warm, counted in ((b.cpu(70), 5, 3), (b.pods_metric(1000, name="busy"), 2, 2)):
                totals = []
                for warm_age_s in (SPIKE_S, 120):
                    query = await history.build_query(b.hpa(metric), metric, annotation, warm_age_s)
                    totals.append(await history.read(query, zero_s - 2 * HOUR_S, zero_s + 3 * HOUR_S))
                fitting, too_short = totals

                assert max(fitting.values()) == pytest.approx(warm, rel=0.01)
                assert fitting[zero_s + HOUR_S + 900] == pytest.approx(1, rel=0.01), "only the old pod is warm"
                # With a longer warm-up than declared, a busy pod counts only as much as a mature one.
                assert too_short[zero_s + HOUR_S + 900] == pytest.approx(counted, rel=0.01)
                assert min(too_short) > zero_s - HOUR_S, "no pod is mature before that"
        finally:
            await history.close()
