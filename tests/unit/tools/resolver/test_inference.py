"""The pure inference, on the layouts whose right answer is a refusal or depends on one detail."""

from collections.abc import Callable, Sequence

import pytest

from controller.api.observed import Scale
from controller.api.spec import Reference
from controller.metrics.options import SourceSettings
from controller.metrics.prometheus.promql.selectors import parse_series_selector
from controller.tools.query_shape import MetricSelector, QueryShape
from controller.tools.resolver.combination import combine
from controller.tools.resolver.definition import DerivedMetric, define
from controller.tools.resolver.model import Overrides, Series, UnresolvedError, WorkloadFacts
from controller.tools.resolver.ownership import select_series
from controller.tools.resolver.samples import ChangeCounts, classify
from controller.tools.resolver.scraping import add_targets, decide_zero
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
    plan = decide_zero(add_targets(plan, WORKLOAD, targets, {}), None)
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
            (
                'max by (pod) (sum by (pod, job) (rate(work{pod!=""}[68s] offset 5s)))\n'
                'and max by (pod) (count_over_time(work{pod!=""}[83s] offset 5s)) >= 5\n'
                'and max by (pod) (count_over_time(work{pod!=""}[83s] offset 12s)) >= 5'
            ),
        ),
        ("work_total", "", [own(moving)], 'max by (pod) (sum by (pod, job) (work_total{pod!=""}))'),
        ("work", "gauge", [own(5, worker="1"), own(5, worker="2")], 'max by (pod) (sum by (pod, job) (work{pod!=""}))'),
        (
            "work",
            "gauge",
            [own(5, endpoint="a"), own(5, endpoint="b")],
            'max by (pod) (sum by (pod, job) (work{pod!=""}))',
        ),
        ("work", "gauge", [own(5), own(5, instance=f"{A}:81")], 'max by (pod) (sum by (pod, job) (work{pod!=""}))'),
        (
            "work",
            "gauge",
            [own(5), own(5, job="b", service="c")],
            'max by (pod) (sum by (pod, job, service) (work{pod!=""}))',
        ),
        (
            "work",
            "gauge",
            [own(5, model="a"), own(5, model="b"), own(10, model="total")],
            'max by (pod) (sum by (pod, job) (work{model!="total",pod!=""}))',
        ),
        ("gpu_util", "gauge", [own(50, gpu="0"), own(70, gpu="1")], 'avg by (pod) (gpu_util{pod!=""})'),
        (
            "work",
            "gauge",
            [own(5, cluster="a", instance="10.0.0.1:80"), own(9, cluster="b")],
            'max by (pod) (sum by (pod, job) (work{cluster="a",pod!=""}))',
        ),
        ("depth", "gauge", exporters(moving, moving), 'sum(max without (instance) (depth{job="q",queue="a"}))'),
        ("depth", "gauge", exporters(10, 90), 'sum(depth{job="q",queue="a"})'),
        (
            'depth{queue="a"}',
            "gauge",
            [series(5, namespace="shop", job="q", instance="e", queue="a", vhost="/", policy="ha")],
            'sum(max without (instance) (depth{queue="a",job="q",vhost="/"}))',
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
    assert resolve_after(4 * interval_s).query == 'sum(work{job="app"})'


def test_zero_needs_an_up_series_of_the_exporter_alone() -> None:
    exporter = {"namespace": "shop", "job": "pods", "instance": "e0"}
    found = [Series(exporter | {"queue": "a"}, [(0.0, 5), (15.0, 4)])]
    up = series(1, **exporter)
    assert resolve("depth", "gauge", found, [up]).query.endswith('or 0 * (min(up{job="pods"}) == 1)')
    shared = resolve("depth", "gauge", found, [up, series(1, **exporter | {"instance": "other"})])
    assert ("or 0" in shared.query, "not read as 0" in shared.warnings[0]) == (False, True)


def test_series_from_elsewhere_is_pinned_and_its_origin_named() -> None:
    metric = resolve("depth", "gauge", [series(5, queue="<<.X>>", job="broker", namespace="mq")])
    assert metric.query == 'sum(depth{job="broker",namespace="mq",queue="<<.X>>"})'
    assert "scraped in the namespace mq, by the job broker" in " ".join(metric.evidence)
    assert metric.describe_access() == "the query reads series of the namespace mq"
    assert "not limited" in resolve("depth", "gauge", [series(5, queue="a")]).describe_access()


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
    assert resolve('behind{group="a"}', "gauge", found).query.startswith("sum(clamp_min(")


def test_external_average_gets_a_value_target_and_latency_a_warning() -> None:
    definition = resolve("latency_p99", "gauge", [series(moving, namespace="shop", service="web")])
    assert definition.build_metrics("2")[0]["external"]["target"] == {"type": "Value", "value": "2"}
    assert "does not fall" in definition.warnings[0]


@pytest.mark.parametrize(
    ("query", "kind", "keeps_unit"),
    [
        ("sum(rate(a[1m])) or vector(0)", "total", True),
        ("sum(rate(a[1m])) * 60", "total", False),
        ("sum(increase(a[1m]))", "total", False),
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
    assert (
        bool(select_series(WORKLOAD, MetricSelector("work", (matcher,)), found, (), is_written=True).foreign)
        == is_foreign
    )


@pytest.mark.parametrize("other", ['0 * count(target_info{namespace="shop"})', 'sum(work{namespace="shop"})'])
def test_access_names_every_namespace_of_a_written_query(other: str) -> None:
    metric = DerivedMetric("load", f'sum(secret{{namespace="bank"}}) + {other}', is_per_pod=False)
    assert metric.describe_access() == "the query reads series of the namespaces bank, shop"


@pytest.mark.parametrize(("value", "is_zero"), [(moving, True), (lambda step: step % 3, False)])
def test_exporter_without_health_gets_a_zero_only_with_a_warning(
    value: Callable[[int], float], *, is_zero: bool
) -> None:
    up = series(1, namespace="shop", job="q", instance="e0")
    metric = resolve("depth", "gauge", exporters(value), [up])
    assert ("\nor 0 *" in metric.query) is is_zero
    assert any("--absent-as-zero=false" in text for text in metric.warnings) is is_zero
