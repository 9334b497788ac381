"""The predictive floor in the production wiring, in virtual time."""

import asyncio
from collections.abc import Callable
from typing import Any, cast

import pytest

from controller.api.annotations import Queries
from controller.api.limits import PREDICTIVE_QUERIES_MAX, PREDICTIVE_READ_MAX_S
from controller.api.observed import Forecast, Observation
from controller.api.spec import Autoscaler, ExternalMetric, MetricIdentifier, Spec, Target
from controller.api.status import Status
from controller.forecast.daily import DAY_MINUTES, DailyPlan
from controller.forecast.forecaster import Forecaster
from controller.metrics.prometheus.history import LoadHistory
from controller.metrics.prometheus.responses import PrometheusError
from controller.metrics.prometheus.scope import UNRESTRICTED, ScopedQuery
from controller.metrics.prometheus.server import PrometheusServer
from controller.tools.dashboard.figures import build_timeline_figure
from controller.tools.summary import build_point
from tests.support import builders as b
from tests.support.control_loop.fakes import LoopClock
from tests.support.control_loop.objects import WEB, scale
from tests.support.control_loop.stub_cluster import HPAS, StubCluster
from tests.support.control_loop.tasks import running

FLAGS = ("--prometheus-url=http://prometheus", "--allow-query-annotations")


class Cluster(StubCluster):
    """One HPA, whose load needed 50 replicas on each of the last four days, 20 minutes after the start of the test."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, mode: str) -> None:
        super().__init__(monkeypatch)
        self.add("web")
        self.objects[HPAS]["web"]["metadata"]["annotations"] = {"hpa-controller.io/predictive": mode}
        self.objects[HPAS]["web"]["spec"]["maxReplicas"] = 30
        self.is_down = False
        self._start_s = LoopClock().now().wall_ns // 10**9
        monkeypatch.setattr(PrometheusServer, "query_range", self._query_range)
        monkeypatch.setattr(LoadHistory, "build_query", self._build_query)
        monkeypatch.setattr("controller.manager.manager.LoopLag.run", lambda _: asyncio.Event().wait())  # Ticks often.
        monkeypatch.setattr(asyncio, "to_thread", self._call)  # Virtual time does not wait for threads.

    @property
    def message(self) -> str:
        conditions = self.objects[HPAS]["web"]["status"]["conditions"]
        return " ".join(item["message"] for item in conditions if item["type"] == "ExtensionActive")

    async def _build_query(self, _: object, metric: ExternalMetric, *__: object) -> ScopedQuery:
        return ScopedQuery(metric.metric.name, UNRESTRICTED)

    async def _call(self, function: Callable[..., object], *arguments: object) -> object:
        return function(*arguments)

    async def _query_range(self, query: ScopedQuery, start_s: int, end_s: int, step_s: int) -> dict[int, float]:
        if query.text != "web":
            return {}
        if self.is_down:
            await asyncio.sleep(60)
            raise PrometheusError("timed out", "timeout")
        times_s = (t_s for t_s in range(start_s, end_s, step_s) if t_s > self._start_s - 4.1 * 86_400)
        return {t_s: 50 if 1_200 <= (t_s - self._start_s) % 86_400 < 1_500 else 2 for t_s in times_s}


@pytest.mark.looptime(noop_cycles=1)
@pytest.mark.parametrize(("mode", "replicas", "message"), [("enforce", 30, "is 30"), ("observe", 2, "would be 30")])
async def test_floor_precedes_peak_within_max_replicas(
    monkeypatch: pytest.MonkeyPatch, mode: str, replicas: int, message: str
) -> None:
    cluster = Cluster(monkeypatch, mode)
    async with cluster.run_controller(*FLAGS):
        await asyncio.sleep(170)
        assert cluster.replicas("web") == 2
        await asyncio.sleep(170)
        assert message in cluster.message
        assert cluster.replicas("web") == replicas
        sync = cluster.syncs["web"][-1][1]
        figure = build_timeline_figure([build_point(0, sync.autoscaler.spec, (), sync.decision, None)], ())
        assert [trace["y"] for trace in figure["data"] if "floor" in trace["name"]] == [[30]]


@pytest.mark.looptime(noop_cycles=1)
async def test_restart_keeps_floor_until_history_is_read(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster(monkeypatch, "enforce")
    flags = (*FLAGS, "--horizontal-pod-autoscaler-downscale-stabilization=1s")
    async with cluster.run_controller(*flags):
        await asyncio.sleep(340)
    cluster.is_down = True
    async with cluster.run_controller(*flags):
        await asyncio.sleep(50)
        assert cluster.replicas("web") == 30
        await asyncio.sleep(70)
        assert cluster.replicas("web") == 2


@pytest.mark.looptime(noop_cycles=1)
async def test_skips_metric_without_history(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster(monkeypatch, "enforce")
    cluster.add("queue")
    cluster.objects[HPAS]["web"]["spec"]["metrics"] += cluster.objects[HPAS]["queue"]["spec"]["metrics"]
    async with cluster.run_controller(*FLAGS):
        await asyncio.sleep(340)
        assert cluster.replicas("web") == 30
        assert "no history for queue" in cluster.message


@pytest.mark.looptime(noop_cycles=1)
async def test_scales_as_usual_until_prometheus_recovers(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster(monkeypatch, "enforce")
    cluster.is_down = True
    cluster.demand["web"] = 4
    async with cluster.run_controller(*FLAGS):
        await asyncio.sleep(30)
        assert cluster.replicas("web") == 4
        await asyncio.sleep(90)
        assert "no daily floor: timed out" in cluster.message
        cluster.is_down = False
        await asyncio.sleep(300)
        assert cluster.replicas("web") == 30


@pytest.mark.looptime(noop_cycles=1)
async def test_recent_floor_needs_no_prometheus(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster(monkeypatch, "enforce")
    cluster.demand["web"] = 10
    async with cluster.run_controller():
        await asyncio.sleep(75)  # The floor only keeps replicas, so the HPA has to reach 8 first.
        assert "floor is 8, for the level and variation of the recent load" in cluster.message


class StubHistory:
    """A load history whose queries are the metric names. The query `hangs` never returns."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.queries: list[str] = []
        self.warm_ages_s: list[int] = []
        self.is_down = False
        self.forecaster = Forecaster(cast("Any", self), LoopClock(), query_annotations=False)
        monkeypatch.setattr(asyncio, "to_thread", self._make_plan)

    async def _make_plan(self, _: object, __: object, loads: list[list[float]], ___: object) -> DailyPlan:
        return DailyPlan((round(max(load[0] for load in loads)),) * DAY_MINUTES)

    async def build_query(self, _: object, metric: ExternalMetric, __: object, warm_age_s: int) -> str:
        self.warm_ages_s.append(warm_age_s)
        return metric.metric.name

    async def read(self, query: str, start_s: int, _: int) -> dict[int, float]:
        self.queries.append(query)
        if query == "hangs":
            await asyncio.Event().wait()
        if self.is_down:
            raise PrometheusError("timed out", "timeout")
        return {start_s: 12}

    async def get(self, key: str, *targets: tuple[str, int], wait_s: float = 10) -> Forecast:
        """Request the forecast of an HPA with these metric names and targets, and return it after `wait_s`."""
        metrics = tuple(
            ExternalMetric(MetricIdentifier(name), Target("AverageValue", average_value_milli=1000 * target))
            for name, target in targets
        )
        namespace, name = key.split("/")
        inputs = Autoscaler(namespace, name, Spec(WEB, 100, 1, metrics)), b"{}", Observation(scale(2), Status())
        self.forecaster.get(*inputs)
        await asyncio.sleep(wait_s)
        return self.forecaster.get(*inputs)


@pytest.mark.looptime
async def test_queries_are_deduplicated_and_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    history = StubHistory(monkeypatch)
    async with running(history.forecaster.run()):
        assert (await history.get("shop/same", *[("a", 4), ("a", 2), ("a", 3)] * 30)).replicas == 6
        many = await history.get("shop/many", *((f"m{index}", 1) for index in range(PREDICTIVE_QUERIES_MAX + 1)))
    assert (many.replicas, history.queries) == (None, ["a"])
    assert f"the limit is {PREDICTIVE_QUERIES_MAX}" in str(many)


@pytest.mark.looptime
async def test_histories_are_read_one_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    history = StubHistory(monkeypatch)
    async with running(history.forecaster.run()):
        for key in ("shop/a", "shop/b", "bank/a"):
            await history.get(key, ("hangs", 1), wait_s=1)
        assert history.queries == ["hangs"]


@pytest.mark.looptime
async def test_hanging_histories_delay_another_namespace_by_a_bounded_time(monkeypatch: pytest.MonkeyPatch) -> None:
    history = StubHistory(monkeypatch)
    async with running(history.forecaster.run()):
        for index in range(20):
            await history.get(f"tenant/{index}", ("hangs", 1), wait_s=0)
        assert (await history.get("shop/web", ("a", 1), wait_s=2 * PREDICTIVE_READ_MAX_S + 10)).replicas == 12
        assert "longer than the limit" in str(await history.get("tenant/0", ("hangs", 1)))


@pytest.mark.looptime(noop_cycles=1)
async def test_failed_refresh_keeps_the_plan_for_three_days(monkeypatch: pytest.MonkeyPatch) -> None:
    history = StubHistory(monkeypatch)
    async with running(history.forecaster.run()):
        await history.get("shop/web", ("a", 1))
        history.is_down = True
        floors = [(await history.get("shop/web", ("a", 1), wait_s=3_000)).replicas for _ in range(90)]
    assert floors == [12] * 87 + [None] * 3  # The refresh after 87 × 3,000 s is the first after three days.
    assert len(history.queries) > 50


def request_plan(history: StubHistory, start_ups_s: list[int], warm_up: str = "0s") -> Forecast:
    """Run the forecaster's part of a sync, with one pod for each start-up time."""
    hpa = b.annotate(b.hpa(b.external_metric(average_milli=1000)), **{"predictive": "enforce", "warm-up": warm_up})
    pods = tuple(b.pod(started_s=-90_000, ready_since_s=-90_000 + time_s) for time_s in start_ups_s)
    return history.forecaster.get(hpa, b"{}", Observation(scale(2), Status(), pods))


@pytest.mark.looptime
@pytest.mark.parametrize(
    ("start_ups_s", "warm_up", "warm_age_s"),
    [
        ([30, 30, 2_000], "0s", 2_120),
        ([1_500, 1_500], "0s", 1_620),
        ([30, 80_000, 80_000], "20m", 1_230),
        ([80_000], "0s", 3_720),
        ([], "0s", 3_720),
    ],
)
async def test_history_leaves_out_the_warm_up_of_the_workload(
    monkeypatch: pytest.MonkeyPatch, start_ups_s: list[int], warm_up: str, warm_age_s: int
) -> None:
    history = StubHistory(monkeypatch)
    async with running(history.forecaster.run()):
        request_plan(history, start_ups_s, warm_up)
        await asyncio.sleep(10)
    assert history.warm_ages_s == [warm_age_s]


@pytest.mark.looptime
async def test_new_plan_uses_the_slowest_start_since_the_last_plan(monkeypatch: pytest.MonkeyPatch) -> None:
    history = StubHistory(monkeypatch)
    async with running(history.forecaster.run()):
        for start_up_s, warm_up in ((30, "0s"), (600, "0s"), (30, "3m"), (30, "4m"), (30, "24h")):
            request_plan(history, [start_up_s], warm_up)
            await asyncio.sleep(10)
        forecast = request_plan(history, [30], "24h")
    assert history.warm_ages_s == [150, 780, 270]
    assert forecast.replicas is None
    assert "to warm up" in forecast.detail


async def test_annotated_join_has_history_only_if_it_copies_no_labels() -> None:
    history = LoadHistory(cast("Any", None))
    metric = b.pods_metric(1000, name="busy")

    query = await history.build_query(b.hpa(metric), metric, Queries({"busy": "a * on () group_left () b"}), 150)
    assert "group_left" in query.text

    with pytest.raises(PrometheusError, match="copies labels"):
        await history.build_query(b.hpa(metric), metric, Queries({"busy": "a * on () group_left (c) topk(1, b)"}), 150)
