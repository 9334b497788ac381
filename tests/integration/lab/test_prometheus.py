"""PromQL evaluation and the HTTP API of the lab's Prometheus."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import aiohttp
import pytest

from lab.clock import DEFAULT_START, LabClock
from lab.prometheus.promql import PromQLError, UnsupportedPromQLError, evaluate, extrapolate_increase
from lab.prometheus.series import LOOK_BACK_S, RETENTION_S, SeriesStore
from lab.prometheus.server import LabPrometheus
from tests.support.lab.clock import ManualClock

BEGIN_S = DEFAULT_START.timestamp()


def build_store(**rates: float) -> SeriesStore:
    """Build one minute of samples, 5 s apart: a counter per pod with the given rate, and a gauge."""
    store = SeriesStore()
    for step in range(13):
        counters = [
            ({"__name__": "served_total", "pod": pod, "zone": pod[0]}, rate * step * 5) for pod, rate in rates.items()
        ]
        store.append_scrape(BEGIN_S + step * 5, [*counters, ({"__name__": "depth", "queue": "a.b"}, 7.5)])
    return store


def run_query(query: str, store: SeriesStore, after_s: float = 60.0) -> dict[str, float]:
    """Evaluate a query and return its values by formatted labels."""
    vector = evaluate(query, store, BEGIN_S + after_s)
    assert isinstance(vector, dict)
    return {",".join(map("=".join, sorted(labels))): round(value, 6) for labels, value in vector.items()}


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("depth", {"__name__=depth,queue=a.b": 7.5}),
        ('{__name__=~"dep.*",queue="a.b",queue!="b",none="",queue!~"b|c"}', {"__name__=depth,queue=a.b": 7.5}),
        ('depth{queue="a\\u002eb"}', {"__name__=depth,queue=a.b": 7.5}),
        ('sum(depth{queue=~"a\\\\.b"})', {"": 7.5}),
        ("depth{queue=`a.b`,}", {"__name__=depth,queue=a.b": 7.5}),
        ('depth{queue=~"a"}', {}),
        ('depth{queue!~".+"}', {}),
        ("served_total", {f"__name__=served_total,pod={pod},zone={pod[0]}": value for pod, value in
                          (("a1", 60.0), ("a2", 120.0), ("b1", 240.0))}),
        ("rate(served_total[20s])", {"pod=a1,zone=a": 1.0, "pod=a2,zone=a": 2.0, "pod=b1,zone=b": 4.0}),
        ("increase(served_total{pod='a2'}[ 30s ])", {"pod=a2,zone=a": 60.0}),
        ("sum(rate(served_total[20s])) by (zone)", {"zone=a": 3.0, "zone=b": 4.0}),
        ("SUM BY (zone, nothing) (rate(served_total[20s]))", {"zone=a": 3.0, "zone=b": 4.0}),
        ("sum without (pod) (rate(served_total[20s]))", {"zone=a": 3.0, "zone=b": 4.0}),
        ("max(sum(rate(served_total[20s])) by (zone))", {"": 4.0}),
        ("avg((rate(served_total[20s])))", {"": round(7 / 3, 6)}),
        ("min(served_total) by ()", {"": 60.0}),
        ("count(served_total) by (zone)", {"zone=a": 2.0, "zone=b": 1.0}),
        ("timestamp(depth)", {"queue=a.b": BEGIN_S + 60}),
        ("min by (zone) (timestamp(served_total))", {"zone=a": BEGIN_S + 60, "zone=b": BEGIN_S + 60}),
        ("sum(nothing)", {}),
        ("sum(nothing) or vector(0)", {"": 0}),
        ("sum(depth) or vector(0)", {"": 7.5}),
        ("depth or on () vector(0)", {"__name__=depth,queue=a.b": 7.5}),
        ("sum(served_total and on (zone) served_total{pod='a1'})", {"": 180}),
        ("sum(served_total unless ignoring (pod) served_total{pod='a1'})", {"": 240}),
        ("sum by (zone) (served_total) / count by (zone) (served_total)", {"zone=a": 90, "zone=b": 240}),
        ("20 - depth * (1 + 1)", {"queue=a.b": 5}),
        ("depth / 0", {"queue=a.b": float("inf")}),
    ],
)  # fmt: skip
def test_query_results(query: str, expected: dict[str, float]) -> None:
    assert run_query(query, build_store(a1=1.0, a2=2.0, b1=4.0)) == expected


@pytest.mark.parametrize(
    "query",
    [
        "histogram_quantile(0.9, served_total)",
        "served_total[5m]",
        "rate(served_total[5m:1m])",
        "bottomk(2, served_total)",
        "depth @ 5",
        "served_total * on () group_left depth",
    ],
)
def test_valid_query_outside_subset_is_reported_as_unsupported(query: str) -> None:
    with pytest.raises(UnsupportedPromQLError, match="the lab does not support"):
        run_query(query, build_store(a1=1.0))


@pytest.mark.parametrize("query", ["", "rate(served_total)", "sum(depth", "{}", 'depth{queue=~"("}'])
def test_invalid_query_is_parse_error(query: str) -> None:
    with pytest.raises(PromQLError, match="parse error"):
        run_query(query, build_store(a1=1.0))


@pytest.mark.parametrize(
    ("samples", "expected"),
    [
        ([], None),
        ([(5.0, 1.0)], None),
        # Both edges are far from the samples, so each side is extended by half an interval.
        ([(10.0, 100.0), (15.0, 105.0), (20.0, 110.0)], 15.0),
        # Extrapolation stops where the counter would be zero.
        ([(10.0, 1.0), (15.0, 6.0), (20.0, 11.0)], 13.5),
        # A counter reset.
        ([(2.0, 100.0), (11.0, 109.0), (20.0, 5.0), (29.0, 14.0)], 23.0 * 30 / 27),
        ([(2.0, 4.0), (28.0, 4.0)], 0.0),
    ],
)
def test_increase_is_extrapolated_to_range(samples: list[tuple[float, float]], expected: float | None) -> None:
    assert extrapolate_increase(samples, 0.0, 30.0) == (None if expected is None else pytest.approx(expected))


def test_series_expire_by_staleness_lookback_and_retention() -> None:
    store = build_store(a1=1.0)
    assert len(run_query("depth", store, 60.0 + LOOK_BACK_S - 1)) == 1
    assert run_query("depth", store, 60.0 + LOOK_BACK_S) == {}
    store.append_scrape(BEGIN_S + 65, [({"__name__": "served_total", "pod": "a1", "zone": "a"}, 65.0)])
    assert run_query("depth", store, 66.0) == {}
    assert len(run_query("depth", store, 64.0)) == 1
    assert len(run_query("served_total", store, 66.0)) == 1
    store.append_scrape(BEGIN_S + 66 + RETENTION_S, [])
    assert [series.labels["__name__"] for series in store] == ["served_total"]


def test_rate_rejects_duplicate_label_sets() -> None:
    store = SeriesStore()
    for step in range(3):
        store.append_scrape(
            BEGIN_S + step, [({"__name__": name, "pod": "a"}, float(step)) for name in ("x_total", "y_total")]
        )
    with pytest.raises(PromQLError, match="same labelset"):
        run_query('rate({pod="a"}[10s])', store, 2.0)


class PrometheusClient:
    def __init__(self, session: aiohttp.ClientSession) -> None:
        self._session = session

    async def get(self, path: str, **parameters: str | list[str]) -> tuple[int, Any]:
        pairs = [(key, one) for key, many in parameters.items() for one in ([many] if isinstance(many, str) else many)]
        async with self._session.get(path, params=pairs) as result:
            return result.status, await result.json()

    async def post(self, path: str, **parameters: str) -> tuple[int, Any]:
        async with self._session.post(path, data=parameters) as result:
            return result.status, await result.json()


@asynccontextmanager
async def serve(store: SeriesStore) -> AsyncIterator[PrometheusClient]:
    """Serve the store with the clock at the time of its last sample."""
    source = ManualClock()
    clock = LabClock(source)
    source.now_s += 60.0
    async with LabPrometheus(clock, store) as prometheus, aiohttp.ClientSession(prometheus.url) as session:
        yield PrometheusClient(session)


async def test_queries_over_http() -> None:
    async with serve(build_store(a1=1.0, b1=2.0)) as client:
        result = {"resultType": "vector", "result": [{"metric": {"zone": "a"}, "value": [BEGIN_S + 60, "60"]}]}
        query = 'sum(served_total{zone="a"}) by (zone)'
        for status, body in (
            await client.get("/api/v1/query", query=query),
            await client.post("/api/v1/query", query=query),
            await client.get("/api/v1/query", query=query, time=f"{BEGIN_S + 60}"),
            await client.get("/api/v1/query", query=query, time="2026-01-01T00:01:00Z"),
        ):
            assert (status, body) == (200, {"status": "success", "data": result})
            assert (await client.get("/api/v1/query", query="0 / 0"))[1]["data"]["result"][1] == "NaN"


async def test_series_endpoint() -> None:
    async with serve(build_store(a1=1.0, b1=2.0)) as client:
        match = {"match[]": ['served_total{zone="a"}', "depth"]}
        _, series = await client.get("/api/v1/series", **match)
        assert series["data"] == [
            {"__name__": "served_total", "pod": "a1", "zone": "a"},
            {"__name__": "depth", "queue": "a.b"},
        ]
        assert (await client.get("/api/v1/series", start=f"{BEGIN_S + 61}", **match))[1]["data"] == []


@pytest.mark.parametrize(
    ("path", "parameters", "status", "kind", "part"),
    [
        ("/api/v1/query", {"query": "bottomk(1, depth)"}, 422, "execution", "bottomk"),
        ("/api/v1/query", {}, 400, "bad_data", "parse error"),
        ("/api/v1/query", {"query": "depth", "time": "soon"}, 400, "bad_data", "cannot parse 'soon'"),
        ("/api/v1/series", {"match[]": "sum(depth)"}, 400, "bad_data", "selector"),
        ("/api/v1/series", {}, 400, "bad_data", "match[]"),
        ("/api/v1/query_range", {"query": "depth"}, 404, "not_found", "does not support"),
    ],
)
async def test_error_responses(path: str, parameters: dict[str, str], status: int, kind: str, part: str) -> None:
    async with serve(build_store(a1=1.0)) as client:
        got, body = await client.get(path, **parameters)
        assert (got, body["status"], body["errorType"]) == (status, "error", kind)
        assert part in body["error"]
