"""The pure inference, on the layouts whose right answer is a refusal or depends on one detail."""

import re
from collections.abc import Callable, Sequence

import pytest
from msgspec.structs import replace

from controller.api.observed import Scale
from controller.api.spec import Reference
from controller.metrics.options import SourceSettings
from controller.metrics.prometheus.promql.patterns import is_allowed_pattern
from controller.metrics.prometheus.promql.selectors import parse_series_selector
from controller.tools.query_shape import MetricSelector, QueryShape
from controller.tools.resolver import manifests
from controller.tools.resolver.combination import combine
from controller.tools.resolver.definition import DerivedMetric, define
from controller.tools.resolver.model import Overrides, Series, UnresolvedError, WorkloadFacts
from controller.tools.resolver.ownership import build_mention_pattern, select_series
from controller.tools.resolver.pod_names import build_pod_name_pattern, match_pods
from controller.tools.resolver.samples import ChangeCounts, classify
from controller.tools.resolver.scraping import add_targets
from tests.support import builders as b

PODS = b.pods(2)
A, B = (pod.name for pod in PODS)
WORKLOAD = WorkloadFacts("shop", Reference("Deployment", "web"), Scale(2, 2, "app=web"), tuple(PODS), {"10.0.0.1": A})


def series(value: float | Callable[[int], float], **labels: str) -> Series:
    return Series(labels, [(15.0 * step, value(step) if callable(value) else value) for step in range(20)])


def own(value: float | Callable[[int], float], pod: str = A, **labels: str) -> Series:
    return series(value, **{"namespace": "shop", "pod": pod, "job": "pods", "instance": f"{pod}:80"} | labels)


def rising(step: int) -> float:
    return 100.0 * step


def moving(step: int) -> float:
    return 50.0 + 7 * (step // 3 % 4)


def resolve(text: str, declared: str, found: Sequence[Series], targets: Sequence[Series] = ()) -> DerivedMetric:
    name, *matchers = parse_series_selector(text)
    selection = select_series(WORKLOAD, MetricSelector(name.value, tuple(matchers)), found, targets)
    plan = combine(selection, classify(name.value, declared, selection.series, ChangeCounts()), WORKLOAD, targets)
    plan = add_targets(plan, targets, {})
    return define(plan, WORKLOAD, SourceSettings(query_annotations=True), Overrides())


def exporters(*values: float | Callable[[int], float]) -> list[Series]:
    return [
        series(value, namespace="shop", queue="a", job="q", instance=f"e{index}") for index, value in enumerate(values)
    ]


@pytest.mark.parametrize(
    ("name", "declared", "found", "query"),
    [
        (
            "work",
            "counter",
            [own(rising), own(rising, B)],
            'max by (pod) (sum by (pod, job) (rate(work{pod!=""}[1m])))',
        ),
        (
            "work_total",
            "",
            [own(moving)],
            'sum_over_time(max by (pod) (sum by (pod, job) (work_total{pod!=""}))[1m:15s]) / 4',
        ),
        (
            "work",
            "gauge",
            [own(5, worker="1"), own(5, worker="2")],
            'sum_over_time(max by (pod) (sum by (pod, job) (work{pod!=""}))[1m:15s]) / 4',
        ),
        (
            "work",
            "gauge",
            [own(5, endpoint="a"), own(5, endpoint="b")],
            'sum_over_time(max by (pod) (sum by (pod, job) (work{pod!=""}))[1m:15s]) / 4',
        ),
        (
            "work",
            "gauge",
            [own(5), own(5, instance=f"{A}:81")],
            'sum_over_time(max by (pod) (sum by (pod, job) (work{pod!=""}))[1m:15s]) / 4',
        ),
        (
            "work",
            "gauge",
            [own(5), own(5, job="b", service="c")],
            'sum_over_time(max by (pod) (sum by (pod, job, service) (work{pod!=""}))[1m:15s]) / 4',
        ),
        (
            "work",
            "gauge",
            [own(5, model="a"), own(5, model="b"), own(10, model="total")],
            'sum_over_time(max by (pod) (sum by (pod, job) (work{model!="total",pod!=""}))[1m:15s]) / 4',
        ),
        (
            "gpu_util",
            "gauge",
            [own(50, gpu="0"), own(70, gpu="1")],
            'sum_over_time(avg by (pod) (gpu_util{pod!=""})[1m:15s]) / 4',
        ),
        (
            "work",
            "gauge",
            [own(5, cluster="a", instance="10.0.0.1:80"), own(9, cluster="b")],
            'sum_over_time(max by (pod) (sum by (pod, job) (work{cluster="a",pod!=""}))[1m:15s]) / 4',
        ),
        ("depth", "gauge", exporters(moving, moving), 'max(depth{job="q",queue="a"})'),
        ("depth", "gauge", exporters(10, 90), 'sum(max by (instance) (depth{job="q",queue="a"}))'),
        (
            'depth{queue="a"}',
            "gauge",
            [series(5, namespace="shop", job="q", instance="e", queue="a", vhost="/", policy="ha")],
            'max(depth{queue="a",job="q",vhost="/"})',
        ),
    ],
)
def test_query_is_derived(name: str, declared: str, found: list[Series], query: str) -> None:
    assert resolve(name, declared, found).query == query


@pytest.mark.parametrize(
    ("name", "declared", "found", "reason"),
    [
        ("depth", "gauge", exporters(15, 15), "may be copies or may add up"),
        ('sent_total{queue="a"}', "counter", exporters(rising), "may repeat its count or may have its own share"),
        ("work", "", [own(rising)], "may be a counter or a gauge"),
        ("work_total", "", [own(5000)], "may be a counter or a gauge"),
        ("work_total", "gauge", [own(rising)], "may be a counter or a gauge"),
        ("work", "counter", [own(rising, "api-0")], "another workload's series"),
        ("requests_in_flight", "gauge", [own(5, "api-0")], "another workload's series"),
        ("work", "gauge", [own(5, namespace="staging")], "another"),
        ("work", "counter", [series(rising, ingress="web", exported_namespace="staging")], "another namespace"),
        ("work_bucket", "counter", [own(rising, le="1"), own(rising, le="+Inf")], "work_count"),
        ("work", "gauge", [own(5, state="busy"), own(9, state="idle")], "the label state"),
        ("work", "gauge", [own(5, cluster="a"), own(9, cluster="b")], "several values of cluster"),
        ("depth", "gauge", [own(moving, queue="a"), own(moving, B, queue="a")], "one shared queue"),
        ("outbox_pending", "gauge", [own(moving), own(moving, B)], "one shared queue"),
        ("lag", "gauge", [series(5, topic="web", group="a"), series(9, topic="web", group="b")], "the label group"),
    ],
)
def test_ambiguous_data_is_refused(name: str, declared: str, found: list[Series], reason: str) -> None:
    with pytest.raises(UnresolvedError, match=reason):
        resolve(name, declared, found)


@pytest.mark.parametrize("interval_s", [1, 15, 60])
def test_deleted_pod_is_refused_only_for_the_printed_time(interval_s: int) -> None:
    def resolve_after(elapsed_s: int) -> DerivedMetric:
        found = [
            Series({"job": "app", "instance": instance}, [(at_s, 5) for at_s in range(-300, end_s + 1, interval_s)])
            for instance, end_s in (("10.0.0.1:80", elapsed_s), ("10.0.0.2:80", 0))
        ]
        return resolve("work", "gauge", found)

    with pytest.raises(UnresolvedError, match=f"has just scaled, try again in {4 * interval_s}s"):
        resolve_after(0)
    assert 'sum(work{job="app",namespace=""})' in resolve_after(4 * interval_s).query


def test_zero_needs_an_up_series_of_the_exporter_alone() -> None:
    exporter = {"namespace": "shop", "job": "pods", "instance": "e0"}
    found = [Series(exporter | {"queue": "a"}, [(0.0, 5), (15.0, 4)])]
    up = series(1, **exporter)
    assert resolve("depth", "gauge", found, [up]).query.endswith('or 0 * max(up{job="pods"} == 1)')
    shared = resolve("depth", "gauge", found, [up, series(1, **exporter | {"instance": "other"})])
    assert ("or 0" in shared.query, "not read as 0" in shared.warnings[0]) == (False, True)


def test_series_from_elsewhere_is_pinned_and_its_origin_named() -> None:
    metric = resolve("depth", "gauge", [series(5, queue="<<.X>>", job="broker", namespace="mq")])
    assert metric.query == 'max(depth{job="broker",namespace="mq",queue="<<.X>>"})'
    assert "scraped in the namespace mq, by the job broker" in " ".join(metric.evidence)
    assert metric.describe_access() == "the query reads series of the namespace mq"
    assert "without a namespace" in resolve("depth", "gauge", [series(5, queue="a")]).describe_access()


@pytest.mark.parametrize("claim", [{"service": "web", "exported_namespace": "shop"}, {"x": "web"}, {"exported_pod": A}])
def test_series_from_elsewhere_never_replaces_a_local_one(claim: dict[str, str]) -> None:
    local = series(300, namespace="shop", job="exporter", instance="e0", queue="a")
    foreign = series(1, namespace="evil", job="evil", instance="e1", queue="a", **claim)
    try:
        metric = resolve('depth{queue="a"}', "gauge", [local, foreign])
    except UnresolvedError as error:
        assert [choice[1] for choice in error.choices] == [  # noqa: PT017
            'depth{queue="a",namespace="evil"}',
            'depth{queue="a",namespace="shop"}',
        ]
    else:
        assert metric.plans[0].selection.series == [local]


def test_own_gauge_with_gaps_is_not_read_as_zero() -> None:
    gauge = Series(own(5).labels, own(5).samples[10:])
    metric = resolve("busy", "gauge", [gauge], [own(1)])
    assert "or 0" not in metric.query
    assert "saturated" in metric.warnings[0]


def test_negative_parts_are_clamped() -> None:
    found = [series(value, namespace="shop", group="a", partition=str(value)) for value in (-120, 30)]
    assert resolve('behind{group="a"}', "gauge", found).query.startswith("sum(max by (partition) (clamp_min(")


def test_external_average_gets_a_value_target_and_latency_a_warning() -> None:
    definition = resolve("latency_p99", "gauge", [series(moving, namespace="shop", service="web")])
    assert definition.build_metrics("2")[0]["object"]["target"] == {"type": "Value", "value": "2"}
    assert "does not fall" in definition.warnings[0]


@pytest.mark.parametrize(
    ("query", "kind", "keeps_unit"),
    [
        ("sum(rate(a[1m])) or vector(0)", "total", True),
        ("sum(rate(a[1m])) * 60", "total", False),
        ("sum(increase(a[1m]))", "total", False),
        ("sum_over_time(sum(a)[1m:15s]) / 4", "total", True),
        ("sum_over_time(sum(a)[1m:15s]) / 2", "total", False),
        ("avg(a)", "average", True),
        ("sum(a) / count(a)", "average", False),
        ("sum(a) / scalar(kube_deployment_status_replicas)", "average", False),
        ("sum(backlog) / max(capacity)", "unknown", False),
        ("sum(heap_used) / sum(heap_max)", "quotient", False),
        ('sum(a{pod=~"*web*"})', "total", True),
        (r'sum(a{queue=~"(?P<a>x)(?P<a>y)\\C[[:foo:]]"})', "total", True),
        ("avg(a) * count(a)", "total", False),
        ("sum(a) + sum(b)", "total", False),
        ("sum(rate(a_sum[1m])) / sum(rate(a_count[1m]))", "ratio", False),
        ("histogram_quantile(0.9, sum by (le) (rate(a[1m])))", "ratio", False),
    ],
)
def test_shape_of_written_query(query: str, kind: str, *, keeps_unit: bool) -> None:
    assert (QueryShape(query).kind, QueryShape(query).keeps_unit) == (kind, keeps_unit)


def test_average_length_of_a_queue_is_a_total() -> None:
    found = [series(45, namespace="shop", queue_name="a", job="cloudwatch", instance="e0")]
    assert resolve("sqs_messages_visible_average", "gauge", found).target_type == "AverageValue"
    assert resolve("sqs_age_of_oldest_message_average", "gauge", found).target_type == "Value"
    assert resolve("pool_saturation", "gauge", [series(1.3, namespace="shop", job="r")]).target_type is None


def test_samples_with_their_own_timestamps_are_never_read_as_zero() -> None:
    exporter = {"namespace": "shop", "job": "q", "instance": "e0"}

    def delay(delay_s: float) -> DerivedMetric:
        found = Series(exporter | {"queue": "a"}, [(15.0 * step - delay_s, 300) for step in range(20)])
        return resolve("depth", "gauge", [found], [series(1, **exporter)])

    assert "or 0" not in delay(61).query
    with pytest.raises(UnresolvedError, match="10 minutes back"):
        delay(601)


@pytest.mark.parametrize(("pattern", "is_foreign"), [("web-.*", True), (f"{A}|web-v2-canary", False)])
def test_prefix_that_matches_another_workload_is_no_choice(pattern: str, *, is_foreign: bool) -> None:
    [_, matcher] = parse_series_selector(f'work{{pod=~"{pattern}"}}')
    found = [own(rising), own(rising, "web-v2-canary")]
    assert bool(select_series(WORKLOAD, MetricSelector("work", (matcher,)), found, ()).foreign) == is_foreign


@pytest.mark.parametrize("other", ['0 * count(target_info{namespace="shop"})', 'sum(work{namespace="shop"})'])
def test_access_names_every_namespace_of_a_written_query(other: str) -> None:
    metric = DerivedMetric("load", f'sum(secret{{namespace="bank"}}) + {other}', WORKLOAD.target, is_per_pod=False)
    assert metric.describe_access() == "the query reads series of the namespaces bank, shop"


@pytest.mark.parametrize(("value", "is_zero"), [(moving, True), (lambda step: step % 3, False)])
def test_exporter_without_health_gets_a_zero_only_with_a_warning(
    value: Callable[[int], float], *, is_zero: bool
) -> None:
    up = series(1, namespace="shop", job="q", instance="e0")
    metric = resolve("depth", "gauge", exporters(value), [up])
    assert (" or 0 *" in metric.query) is is_zero
    assert any("--absent-as-zero=false" in text for text in metric.warnings) is is_zero


@pytest.mark.parametrize(
    ("selector", "labels", "start"),
    [
        ("pending", [{"consumer_name": "mail", "server_id": "a", "is_consumer_leader": "true"}], "max(pending"),
        ('pending{group="a"}', [{"group": "a", "partition": "0", "broker_id": "1"}], "sum(max by (partition) ("),
        ('pending{key=~"a|b"}', [{"key": "a"}], "sum(max by (key) ("),
        (
            'pending{leader=~".*"}',
            [{"shard": "0", "leader": "a"}, {"shard": "1", "leader": "b"}],
            "sum(max by (shard) (",
        ),
    ],
)
def test_queue_adds_up_only_its_known_parts(selector: str, labels: list[dict[str, str]], start: str) -> None:
    found = [series(39, namespace="shop", job="q", instance="e0", **item) for item in labels]
    assert resolve(selector, "gauge", found).query.startswith(start)


def test_name_depends_only_on_the_queries() -> None:
    def derive(key: str) -> DerivedMetric:
        return resolve(f'key_size{{key="{key}"}}', "gauge", [series(5, namespace="shop", key=key)])

    emails = derive("emails")
    assert replace(emails, workload=Reference("Deployment", "other")).name == emails.name
    assert len({emails.name, derive("invoices").name, replace(emails, hold="vector(0)").name}) == 3


@pytest.mark.parametrize(
    ("kind", "interval_s", "window_s"),
    [("counter", 25, None), ("counter", 60, 720), ("gauge", 15, None), ("gauge", 30, 600), ("gauge", 300, 3600)],
)
def test_window_is_set_only_if_the_default_is_too_short(kind: str, interval_s: int, window_s: int | None) -> None:
    found = Series(own(0).labels, [(step * interval_s, step) for step in range(6)])
    manifest = manifests.build_manifest("web", WORKLOAD, (1, 5), [], {})
    manifests.extend_default_window(manifest, resolve("work", kind, [found]).window_min_s)
    assert manifests.get_window_s(manifest) == window_s


@pytest.mark.parametrize("kind", ["Deployment", "CloneSet"])
def test_patterns_follow_the_grammar_for_names_of_any_length(kind: str) -> None:
    for length in range(1, 120):
        target = Reference(kind, ("my.web-app" * 12)[:length])
        pod = f"{target.name}-7d9f8b6c55-"[:58] + "x2kbb"
        workload = replace(WORKLOAD, target=target, pods=(b.pod(pod),))
        for pattern in (build_pod_name_pattern(target), build_mention_pattern(workload)):
            assert is_allowed_pattern(pattern)
            assert re.fullmatch(pattern, pod)


def test_prefix_selects_pods_only_if_no_other_pod_has_it() -> None:
    workload = replace(WORKLOAD, pods=(b.pod("web-blue"),))
    assert match_pods(workload, "pod", ["api-0"]) == ("pod", "=~", "web-.+")
    assert match_pods(workload, "pod", ["web-admin-0"]) is None
