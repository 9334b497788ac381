"""A real Prometheus confirms that a shared query gives each HPA the same values and scrape times as its own query."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from itertools import permutations, product
from random import Random
from typing import TYPE_CHECKING

import pytest

from controller.metrics.options import ServerSettings, SourceSettings
from controller.metrics.prometheus.matchers import Matchers
from controller.metrics.prometheus.responses import PrometheusError
from controller.metrics.prometheus.rules import QUERY_FIELDS
from controller.metrics.prometheus.runner import QueryRunner
from controller.metrics.prometheus.scope import Scope, ScopedQuery
from controller.metrics.prometheus.server import PrometheusServer
from controller.metrics.prometheus.sharing import can_share, widen_query
from controller.metrics.prometheus.templates import Template
from tests.e2e.prometheus.pinning_proxy import PinningProxy
from tests.e2e.prometheus.programs import Prometheus, make_blocks

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

_AT_S = 1_700_000_000
_RULES = 400
_WORKLOADS = (("web-0", "web-1", "unscraped"), ("api.v2-0",), ("db-0", "db-1"))
_PODS = ("web-0", "web-1", "api.v2-0", "db-0", "db-1", "unwatched", "")
_SELECTORS = (
    *(f"{name}{{<<.LabelMatchers>>}}" for name in ("load", "load", "load", "sparse", "buckets")),
    'load{<<.LabelMatchers>>,container="app"} offset 1m',
    'load{namespace="shop",pod=~"<<index .LabelValuesByName "pod">>"}',
    'sparse{namespace="shop"}',
)
_GROUPINGS = (
    *("by (<<.GroupBy>>)", "by (pod)", "by (pod, le)", "without (container)"),
    *("by (container)", "without (pod)", ""),
)
_MATCHINGS = (
    *("", "", "on (pod)", "on (pod, container)", "ignoring (container)"),
    *("on ()", "on (container)", "ignoring (pod)"),
)
_JOINS = tuple(
    f"{left} {operator} {matching} {right}"
    for left, right in permutations(("load{<<.LabelMatchers>>}", "sparse{<<.LabelMatchers>>}", _SELECTORS[-1]), 2)
    for operator, matching in product(("and", "or", "unless"), ("on (pod)", "on (container)", "ignoring (pod, peer)"))
)
"""Random joins seldom have a result that depends on other pods, so these joins are enumerated."""
_FUNCTIONS = (
    *("rate((X)[3m:30s])", "max_over_time((X)[2m:30s])", "-(X)", "clamp_max(X, 90)", "timestamp(X)"),
    *("(X) * 2", "100 / (X)", "(X) > 60", "(X) < bool time() % 70", "histogram_quantile(0.5, X)"),
    *('label_replace(X, "copy", "$1", "pod", "(.*)")', 'label_replace(X, "pod", "$1-0", "pod", "(.*)-1")'),
    *('label_join(X, "pod", "", "peer")', "topk(2, X)", "bottomk(1, X)", 'count_values("pod", X)', "absent(X)"),
    *("(X) / scalar(sum(Y))", "clamp_max(X, scalar(avg(Y)))", "quantile by (pod) (1 / scalar(count(Y)), X)"),
    *("(X) / on () group_left sum(Y)", "(X) or vector(0)"),
)

Outcome = list[tuple[tuple[str, ...], int | None, int | None]] | None
"""The labels, value and scrape time of each series of a workload, or None if the query failed."""


def generate_rule(random: Random, depth: int) -> str:
    """Return a `metricsQuery`. Many of the generated queries make the pods depend on each other."""
    if depth == 0:
        selector = random.choice(_SELECTORS)
        return selector if "offset" in selector or random.random() < 0.7 else f"rate({selector}[3m])"
    left = generate_rule(random, depth - 1)
    right = generate_rule(random, random.randrange(depth))
    match random.randrange(3):
        case 0:
            return f"{random.choice(('sum', 'avg', 'max', 'count', 'stddev'))} {random.choice(_GROUPINGS)} ({left})"
        case 1:
            return random.choice(_FUNCTIONS).replace("X", left).replace("Y", right)
        case _:
            operator = random.choice(("+", "/", ">", "and", "or", "unless"))
            matching = random.choice(_MATCHINGS)
            if matching and not operator.isalpha():
                matching += random.choice(("", " group_left ()", " group_right ()", " group_left (peer)"))
            return f"({left}) {operator} {matching} ({right})"


def format_samples() -> str:
    """Format ten minutes of samples as OpenMetrics. Every series has its own values and its own scrape time."""
    random = Random(0)  # noqa: S311
    lines = []
    containers = ('container="app"', 'container="sidecar"')
    for name, pods, variants in (
        ("buckets", _PODS, ('le="1"', 'le="5"', 'le="+Inf"')),
        ("load", _PODS, containers),
        ("sparse", ("web-1", "db-0", "unwatched", ""), containers[:1]),
    ):
        for namespace, pod, variant in product(("shop", "bank"), pods, variants):
            growth = random.uniform(1, 6)
            delay_s = random.randrange(30)
            labels = f'namespace="{namespace}",pod="{pod}",peer="{_PODS[_PODS.index(pod) - 1]}",{variant}'
            labels = labels.replace('pod="",', "").replace('peer="",', "")
            lines += [f"{name}{{{labels}}} {step * growth} {_AT_S - delay_s - (20 - step) * 30}" for step in range(21)]
    return "\n".join([*lines, "# EOF", ""])


async def read(runner: QueryRunner, query: ScopedQuery, pods: Sequence[str]) -> tuple[Outcome, bool]:
    """Return the outcome of a query for the pods, and whether it came from a shared query."""
    with suppress(PrometheusError):
        vector, times = await runner.run(query, pods)
        series = [
            (tuple(point.labels.values()), point.value_milli, times.lookup(point.labels, point.at_ns))
            for point in vector.points
            if point.labels["pod"] in pods
        ]
        return sorted(series, key=str), times.is_shared
    return None, False


async def compare(server: PrometheusServer, rule: str, labels: Sequence[str]) -> str:
    """Check that sharing changes no outcome of a rule. Return `shared` or `dependent` if the rule showed either."""
    # The clock stands still, so that all reads count as simultaneous.
    sharing, separate, untimed = (
        QueryRunner(server, lambda: 0.0, 15.0, SourceSettings(share_queries=share, sample_times=times))
        for share, times in ((True, True), (False, True), (False, False))
    )
    template = Template(rule, QUERY_FIELDS)
    queries = {}
    for pods in _WORKLOADS:
        matchers = Matchers(Scope("shop", rule_line=1))
        matchers.add_objects("pod", pods)
        queries[pods] = matchers.render(template, "", labels)
    first = _WORKLOADS[0]
    if (widened := widen_query(queries[first], first)) is None:
        return ""
    if not can_share(widened):
        own, wide = [await read(untimed, query, first) for query in (queries[first], widened)]
        return "dependent" if own != wide else ""
    covered = ""
    for pods in (*_WORKLOADS, first):  # Sharing starts with the second workload.
        expected, _ = await read(separate, queries[pods], pods)
        found, is_shared = await read(sharing, queries[pods], pods)
        assert found == expected, queries[pods].text
        covered = "shared" if found and is_shared else covered
    return covered


@pytest.mark.parametrize("major_version", [pytest.param(2, marks=pytest.mark.slow), 3])
async def test_shared_and_separate_queries_give_the_same_readings(tmp_path: Path, major_version: int) -> None:
    await make_blocks(format_samples(), tmp_path)
    random = Random(0)  # noqa: S311
    covered = Counter[str]()
    async with (
        Prometheus.start(tmp_path, tmp_path / "prometheus.log", major_version=major_version) as prometheus,
        PinningProxy.start(prometheus.url, _AT_S) as proxy,
    ):
        server = PrometheusServer(ServerSettings(proxy.url))
        try:
            generated = [generate_rule(random, random.randint(1, 3)) for _ in range(_RULES)]
            for rule in dict.fromkeys((*_JOINS, *generated)):
                covered[await compare(server, rule, random.choice((("pod",), ("pod", "container"))))] += 1
        finally:
            await server.close()
    assert covered["shared"] > _RULES / 10, f"too few rules with results were shared: {covered}"
    assert covered["dependent"] > _RULES / 20, f"too few rules would expose a wrong proof: {covered}"
