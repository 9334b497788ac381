"""Doctor's checks on broken and healthy cluster snapshots."""

import json

import pytest
from msgspec.structs import replace

from controller.api import selectors
from controller.api.annotations import ANNOTATION
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.spec import (
    ContainerResourceMetric,
    Gates,
    Reference,
    ResourceMetric,
    Rules,
    Spec,
    Target,
)
from controller.api.status import MetricStatus
from controller.recorder.rows import Row
from controller.util.text import format_count
from kubectl_hpa.diagnosis.diagnose import diagnose
from kubectl_hpa.diagnosis.finding import Finding
from kubectl_hpa.diagnosis.snapshot import ServedApis, Snapshot, Workload, get_target_key
from kubectl_hpa.diagnosis.workload import find_missing_requests
from tests.support.builders import (
    behavior,
    condition,
    container,
    cpu,
    external_metric,
    now,
    pods_metric,
    requests,
    resource_metric,
    status,
)
from tests.unit.kubectl_hpa.diagnosis.clusters import SERVED, WEB, WORKING, cluster, make_hpa, target

API = make_hpa("api")
HEALTHY = cluster(WEB, API, make_hpa("queue", external_metric(average_milli=1000)))


def with_target(target: Workload) -> Snapshot:
    return cluster(WEB, targets={get_target_key(WEB): target})


def with_row(**fields: object) -> Snapshot:
    [(key, row)] = (cluster(WEB).rows or {}).items()
    return replace(cluster(WEB), rows={key: replace(row, **fields)})


def with_spec(**fields: object) -> HorizontalPodAutoscaler:
    return replace(WEB, spec=replace(WEB.spec, **fields))


_TOLERANT = behavior(up=Rules(0, (), tolerance=0.05))
_UNREQUESTED = requests(container("app", {}), container("proxy", {"cpu": 100}))
_PINNED = status(condition("ScalingLimited", reason="TooManyReplicas", since_s=-3600), current=10, desired=10)
_FAILING = status(condition("ScalingActive", "False", reason="FailedGetResourceMetric", message="no answer"))
_CONTAINER_METRIC = ContainerResourceMetric("cpu", "ap", Target("Utilization", average_utilization=60))

BROKEN = {
    "request-missing": with_target(replace(target("web"), requests=_UNREQUESTED)),
    "container-missing": cluster(replace(WEB, spec=replace(WEB.spec, metrics=(_CONTAINER_METRIC,)))),
    "same-target": cluster(WEB, replace(WEB, name="web-too")),
    "selectors-overlap": cluster(WEB, API, targets={get_target_key(API): target("api", selects="web")}),
    "replicas-set": with_target(replace(target("web"), replicas_from="the manifest that argocd applies")),
    "target-missing": with_target(Workload(exists=False, is_scalable=True)),
    "target-not-scalable": cluster(make_hpa("web", kind="DaemonSet")),
    "api-missing": replace(cluster(WEB), apis=ServedApis(frozenset(("apps/v1",)))),
    "api-unavailable": replace(
        cluster(WEB), apis=ServedApis(SERVED, {"metrics.k8s.io/v1beta1": "MissingEndpoints: none"})
    ),
    "metrics-stale": with_row(data_age_s=1000.0),
    "zero-without-signal": replace(cluster(make_hpa("web", minimum=0)), gates=Gates(scale_to_zero=True)),
    "pinned-at-max": cluster(replace(WEB, status=_PINNED)),
    "foreign-writer": with_row(left_to_others="foreign-writer"),
    "shadow": with_row(left_to_others="shadow"),
    "twin-writer": with_row(twin=True),
    "metric-failing": with_row(error="invalid metrics (1 invalid out of 2), first error is: no answer"),
    "gate-differs": replace(cluster(with_spec(behavior=_TOLERANT)), gates=Gates(configurable_tolerance=False)),
    "not-understood": cluster(replace(WEB, problem="spec.metrics[0].type is missing")),
    "scaling-inactive": cluster(replace(WEB, status=_FAILING)),
}
_UNREADABLE = status(condition("AbleToScale", "False", reason="FailedGetScale", message="forbidden"))
_READ = status(condition("ScalingActive"), metrics=(MetricStatus("External"),))
_ONLY_CPU = status(condition("ScalingActive"), metrics=(MetricStatus("Resource"), MetricStatus()))
_UNDATED = replace(condition("ScalingLimited", reason="TooManyReplicas"), changed_ns=0)
_MESHED = requests(container("app", {"cpu": 100}), init=(container("ap", {"cpu": 100}, restartable=True),))
_UNKNOWN_LABELS = {
    get_target_key(WEB): replace(target("web"), labels={}),
    get_target_key(API): replace(target("api"), selector=selectors.parse("app!=web")),
}
_WITHOUT_EXTERNAL = SERVED - {"external.metrics.k8s.io/v1beta1"}


def check(snapshot: Snapshot) -> tuple[Finding, ...]:
    return tuple(diagnose(replace(snapshot, now_ns=now().wall_ns)))


@pytest.mark.parametrize("code", BROKEN)
def test_each_fault_is_reported_with_a_fix(code: str) -> None:
    findings = check(BROKEN[code])
    assert {finding.code for finding in findings} == {code}
    is_unexplained = code in ("metric-failing", "scaling-inactive", "pinned-at-max")
    assert all(item.text and item.about and bool(item.remedy) != is_unexplained for item in findings)


@pytest.mark.parametrize(
    "snapshot",
    [
        HEALTHY,
        Snapshot(()),
        replace(HEALTHY, rows=None, gates=None, apis=None),
        Snapshot((WEB,)),
        cluster(
            make_hpa("web", resource_metric("cpu", average_milli=500)),
            targets={get_target_key(WEB): replace(target("web"), requests=_UNREQUESTED)},
        ),
        with_target(replace(target("web"), requests=requests(container("app", {}), pod_level_milli={"cpu": 500}))),
        cluster(WEB, replace(WEB, namespace="other")),
        cluster(
            replace(WEB, status=status(condition("ScalingLimited", reason="TooManyReplicas", since_s=-60), current=10))
        ),
        cluster(replace(WEB, status=status(condition("ScalingActive", "False", reason="ScalingDisabled")))),
        replace(cluster(make_hpa("web", external_metric(average_milli=1), minimum=0)), gates=Gates(scale_to_zero=True)),
        replace(
            cluster(make_hpa("web", cpu(60), external_metric(average_milli=1), minimum=0)),
            gates=Gates(scale_to_zero=True),
        ),
        cluster(with_spec(behavior=_TOLERANT)),
        replace(cluster(with_spec(behavior=behavior()), API), gates=Gates(configurable_tolerance=False)),
        cluster(
            with_spec(metrics=(_CONTAINER_METRIC,)),
            targets={get_target_key(WEB): replace(target("web"), requests=_MESHED)},
        ),
        cluster(WEB, API, targets=_UNKNOWN_LABELS),
        cluster(replace(WEB, status=replace(_PINNED, replicas_current=9))),
        cluster(replace(WEB, status=status(_UNDATED, current=10))),
        cluster(replace(WEB, status=status(condition("ScalingLimited", reason="TooFewReplicas"), current=10))),
        cluster(
            replace(WEB, status=status(condition("ScalingLimited", "False", reason="TooManyReplicas"), current=10))
        ),
    ],
)
def test_healthy_cluster_has_no_findings(snapshot: Snapshot) -> None:
    assert check(snapshot) == ()


@pytest.mark.parametrize(
    ("snapshot", "message"),
    [
        (cluster(replace(WEB, status=_UNREADABLE)), "FailedGetScale: forbidden"),
        (with_row(error="no pods", limited_by="error"), "no pods"),
    ],
)
def test_inactive_hpa_is_reported_with_cause(snapshot: Snapshot, message: str) -> None:
    [finding] = check(snapshot)
    assert finding.code == "scaling-inactive"
    assert message in finding.text


def test_api_is_not_required_if_status_has_the_metric() -> None:
    for hpa_status, codes in ((_READ, []), (_ONLY_CPU, ["api-missing"]), (WORKING, ["api-missing"])):
        snapshot = cluster(make_hpa("queue", cpu(60), external_metric(average_milli=1000), hpa_status=hpa_status))
        snapshot = replace(snapshot, apis=ServedApis(_WITHOUT_EXTERNAL))
        assert [finding.code for finding in check(replace(snapshot, from_apis=("resource", "external")))] == codes
        assert [finding.code for finding in check(replace(snapshot, from_apis=None))] == ["api-missing"]


def test_api_is_not_required_if_controller_uses_another_source() -> None:
    queue = make_hpa("queue", cpu(60), external_metric(average_milli=1000), hpa_status=_FAILING)
    snapshot = replace(cluster(queue), apis=ServedApis(_WITHOUT_EXTERNAL))
    for families, codes in ((("resource", "custom"), []), (("external",), ["api-missing"]), (None, ["api-missing"])):
        findings = check(replace(snapshot, from_apis=families))
        assert [item.code for item in findings if item.code != "scaling-inactive"] == codes


@pytest.mark.parametrize(("reason", "should_disable"), [("foreign-writer", True), ("shadow", False)])
def test_fix_for_missing_api_follows_the_installed_setup(reason: str, *, should_disable: bool) -> None:
    snapshot = cluster(make_hpa("queue", external_metric(average_milli=1000), hpa_status=_FAILING))
    rows = {key: replace(row, left_to_others=reason) for key, row in (snapshot.rows or {}).items()}
    snapshot = replace(snapshot, apis=ServedApis(_WITHOUT_EXTERNAL), rows=rows, foreign=frozenset(rows))

    [finding] = [item for item in check(snapshot) if item.code == "api-missing"]
    assert ("--controllers" in finding.remedy) == should_disable
    assert "metricsApi.enabled" in finding.remedy


def test_api_is_not_required_while_the_controller_of_a_new_hpa_is_unknown() -> None:
    new = make_hpa("queue", external_metric(average_milli=1000), hpa_status=status())
    snapshot = replace(cluster(new), apis=ServedApis(_WITHOUT_EXTERNAL), from_apis=None)
    assert "api-missing" not in [finding.code for finding in check(snapshot)]


def test_no_adapter_is_suggested_for_an_annotated_query() -> None:
    metric = external_metric(average_milli=1000)
    metadata = {"annotations": {ANNOTATION: f"{metric.metric.name}: sum(depth)"}}
    hpa = replace(make_hpa("queue", metric, hpa_status=_FAILING), metadata=json.dumps(metadata).encode())
    snapshot = replace(cluster(hpa), apis=ServedApis(_WITHOUT_EXTERNAL), from_apis=None)

    [finding] = [item for item in check(snapshot) if item.code == "api-missing"]
    assert "adapter" not in finding.remedy


def test_undecodable_hpas_do_not_share_a_target() -> None:
    invalid = [replace(WEB, name=name, spec=Spec(Reference("", "", ""), 1), problem="broken") for name in ("a", "b")]
    assert {finding.code for finding in check(Snapshot(tuple(invalid)))} == {"not-understood"}


def test_undecodable_hpa_skips_other_checks() -> None:
    invalid = replace(make_hpa("web", minimum=0), problem="spec.metrics[1].type is missing")
    findings = check(replace(cluster(invalid), gates=Gates(scale_to_zero=True)))
    assert [finding.code for finding in findings] == ["not-understood"]
    findings = check(cluster(invalid, targets={get_target_key(invalid): Workload(exists=False, is_scalable=True)}))
    assert "target-missing" not in {finding.code for finding in findings}


def test_ignored_utilization_needs_no_requests() -> None:
    both = ResourceMetric("cpu", Target("AverageValue", average_value_milli=500, average_utilization=60))
    targets = {get_target_key(WEB): replace(target("web"), requests=_UNREQUESTED)}
    assert [item.code for item in check(cluster(with_spec(metrics=(both,)), targets=targets))] == [
        "target-field-ignored"
    ]


@pytest.mark.parametrize(
    ("able", "active", "codes"),
    [("True", "False", ["paused-at-zero"]), ("True", "True", []), ("False", "False", ["scaling-inactive"])],
)
def test_zero_replicas_are_a_pause_only_if_the_hpa_is_disabled(able: str, active: str, codes: list[str]) -> None:
    conditions = condition("AbleToScale", able), condition("ScalingActive", active, reason="ScalingDisabled")
    at_zero = status(*conditions, current=0, desired=0)
    hpa = make_hpa("web", external_metric(average_milli=1), minimum=0, hpa_status=at_zero)
    assert [finding.code for finding in check(Snapshot((hpa,)))] == codes


def test_failing_metric_at_zero_replicas_is_no_pause() -> None:
    failing = condition("ScalingActive", "False", reason="FailedGetExternalMetric")
    at_zero = status(condition("AbleToScale", "True"), failing, current=0, desired=0)
    hpa = make_hpa("web", external_metric(average_milli=1), minimum=0, hpa_status=at_zero)
    assert [finding.code for finding in check(Snapshot((hpa,)))] == ["scaling-inactive"]


def test_unusual_resource_is_accepted_if_the_status_has_a_value() -> None:
    for entry, codes in ((MetricStatus("Resource"), []), (MetricStatus(), ["resource-unmeasured"])):
        hpa = make_hpa("web", resource_metric("gpu", average_milli=1000), hpa_status=status(metrics=(entry,)))
        assert [finding.code for finding in check(Snapshot((hpa,)))] == codes


def test_init_container_cannot_be_measured() -> None:
    pods = replace(requests(container("app", {"cpu": 100})), init_containers=(container("ap", {"cpu": 100}),))
    snapshot = cluster(
        with_spec(metrics=(_CONTAINER_METRIC,)), targets={get_target_key(WEB): replace(target("web"), requests=pods)}
    )
    [finding] = check(snapshot)
    assert finding.code == "container-missing"
    assert "(found: app)" in finding.text


def test_pod_level_request_covers_containers() -> None:
    some = (container("app", {"cpu": 100}), container("proxy", {}))
    assert not check(with_target(Workload(requests=requests(*some, pod_level_milli={"memory": 1000}))))
    assert check(with_target(Workload(requests=requests(some[1], pod_level_milli={"memory": 1000}))))
    assert check(with_target(Workload(requests=requests(*some))))


def test_sidecars_need_requests_but_init_containers_do_not() -> None:
    others = (container("setup", {}), container("mesh", {}, restartable=True))
    assert find_missing_requests(requests(container("app", {"cpu": 100}), init=others), "cpu", "") == ("mesh",)


def test_container_metric_ignores_pod_level_request() -> None:
    assert find_missing_requests(requests(container("app", {}), pod_level_milli={"cpu": 500}), "cpu", "app") == ("app",)


def test_container_metric_needs_only_its_own_request() -> None:
    pair = requests(container("app", {"cpu": 100}), container("proxy", {}))
    assert [find_missing_requests(pair, "cpu", name) for name in ("app", "proxy")] == [(), ("proxy",)]


@pytest.mark.parametrize(("age_s", "codes"), [(300.0, []), (300.1, ["metrics-stale"])])
def test_metrics_are_stale_after_five_minutes(age_s: float, codes: list[str]) -> None:
    assert [finding.code for finding in check(with_row(data_age_s=age_s, synced_s=0.0))] == codes


@pytest.mark.parametrize(("since_s", "codes"), [(-899.9, []), (-900.0, ["pinned-at-max"])])
def test_hpa_is_pinned_after_15_minutes_at_max(since_s: float, codes: list[str]) -> None:
    limited = condition("ScalingLimited", reason="TooManyReplicas", since_s=since_s)
    snapshot = cluster(replace(WEB, status=status(limited, current=10, desired=10)))
    assert [finding.code for finding in check(snapshot)] == codes


def test_tolerance_in_either_direction_needs_gate() -> None:
    for config in (_TOLERANT, behavior(down=Rules(0, (), tolerance=0.05))):
        snapshot = replace(cluster(with_spec(behavior=config)), gates=Gates(configurable_tolerance=False))
        assert [finding.code for finding in check(snapshot)] == ["gate-differs"]


def test_disabled_gate_lists_affected_hpas() -> None:
    snapshot = cluster(API, make_hpa("queue", external_metric(average_milli=1000), minimum=0))
    [finding] = check(snapshot)
    assert (finding.code, finding.about, finding.hpas) == ("gate-differs", "HPAScaleToZero", ("shop/queue",))
    assert "--feature-gates=HPAScaleToZero=true" in finding.remedy
    assert check(replace(snapshot, gates=None)) == ()


def test_unrelated_findings_do_not_hide_inactive_hpa() -> None:
    with_warning = cluster(
        make_failing_hpa("web", "no answer"),
        targets={get_target_key(WEB): replace(target("web"), replicas_from="argocd")},
    )
    assert [item.code for item in check(with_warning)] == ["scaling-inactive", "replicas-set"]
    unavailable = cluster(make_failing_hpa("web", "the server is currently unable to handle the request"))
    rows = {"shop/web": Row("shop", "web", twin=True)}
    assert [item.code for item in check(replace(unavailable, rows=rows))] == ["twin-writer", "scaling-inactive"]


def test_format_hpas_names_first_three() -> None:
    assert format_count("HPA", ("shop/web", "shop/mail", "shop/api")) == "3 HPAs (shop/api, shop/mail, shop/web)"
    assert format_count("HPA", ("d", "c", "b", "a")) == "4 HPAs (a, b, c and 1 more)"


def test_sync_lag_does_not_count_as_stale_metrics() -> None:
    assert check(with_row(data_age_s=420.0, synced_s=400.0)) == ()
    [finding] = check(with_row(data_age_s=1000.0, synced_s=40.0))
    assert "16 min" in finding.text


def test_missing_request_names_containers() -> None:
    [finding] = check(BROKEN["request-missing"])
    assert "container app of Deployment web" in finding.text
    both = replace(target("web"), requests=requests(container("app", {}), container("proxy", {})))
    assert [finding.text.split()[1] for finding in check(with_target(both))] == ["app", "proxy"]


def test_missing_api_lists_only_hpas_that_use_it() -> None:
    snapshot = cluster(WEB, make_hpa("api", pods_metric(1000)), make_hpa("mail", pods_metric(1000)))
    [finding] = check(replace(snapshot, apis=ServedApis(frozenset(("apps/v1", "metrics.k8s.io/v1beta1")))))
    assert finding.about == "custom.metrics.k8s.io"
    assert finding.hpas == ("shop/api", "shop/mail")


def make_failing_hpa(name: str, message: str) -> HorizontalPodAutoscaler:
    broken = condition("ScalingActive", "False", reason="FailedGetResourceMetric", message=message)
    return make_hpa(name, hpa_status=status(broken))


def test_unavailable_api_is_reported_once() -> None:
    message = "unable to fetch metrics from resource metrics API: the server is currently unable to handle the request"
    hpas = [
        make_failing_hpa("web", message),
        make_failing_hpa("api", message),
        make_failing_hpa("mail", "no metrics known for pod"),
    ]
    snapshot = replace(cluster(*hpas), apis=ServedApis(SERVED, {"metrics.k8s.io/v1beta1": "no endpoints"}))
    [api] = check(snapshot)
    assert (api.code, api.hpas) == ("api-unavailable", ("shop/web", "shop/api", "shop/mail"))
    snapshot = replace(cluster(*(make_failing_hpa(name, "it says: no endpoints") for name in "ab")), apis=snapshot.apis)
    assert [item.code for item in check(snapshot)] == ["api-unavailable"]


def test_hpas_with_same_cause_are_grouped() -> None:
    hpas = [make_failing_hpa(f"web-{number}", "no answer") for number in range(5)]
    [finding] = check(cluster(*hpas))
    assert finding.code == "scaling-inactive"
    assert finding.hpas == tuple(item.key for item in hpas)


def test_time_at_max_starts_at_last_scale() -> None:
    limited = condition("ScalingLimited", reason="TooManyReplicas", since_s=-36_000)
    hpas = [
        replace(WEB, status=status(limited, current=10, desired=10, last_scale_s=at_s)) for at_s in (-60.0, -3600.0)
    ]
    assert check(cluster(hpas[0])) == ()
    [finding] = check(cluster(hpas[1]))
    assert "for 1 h." in finding.text


def test_problems_sort_before_warnings() -> None:
    snapshot = cluster(
        replace(API, status=_PINNED), WEB, targets={get_target_key(WEB): Workload(exists=False, is_scalable=True)}
    )
    assert [(item.severity, item.about) for item in check(snapshot)] == [
        ("problem", "shop/web"),
        ("advice", "shop/api"),
    ]


def test_overlap_is_reported_for_both_hpas() -> None:
    ambiguous = status(condition("ScalingActive", "False", reason="AmbiguousSelector", message="several"))
    findings = check(
        cluster(WEB, replace(API, status=ambiguous), targets={get_target_key(API): target("api", selects="web")})
    )
    assert [(item.about, item.code) for item in findings] == [
        ("shop/api", "selectors-overlap"),
        ("shop/web", "selectors-overlap"),
    ]


def test_overlap_is_reported_once_per_hpa() -> None:
    hpas = [make_hpa(f"web-{index}") for index in range(5)]
    findings = check(cluster(*hpas, targets={get_target_key(item): target("web") for item in hpas}))
    assert [(item.about, item.code) for item in findings] == [(item.key, "selectors-overlap") for item in hpas]
    assert "4 HPAs" in findings[0].text


def test_wide_selector_affects_every_matched_hpa() -> None:
    wide = Workload(exists=True, is_scalable=True, selector=selectors.parse("app"), labels={}, requests=requests())
    hpas = [WEB, API, make_hpa("all")]
    findings = check(cluster(*hpas, targets={get_target_key(hpas[2]): wide}))
    assert [item.about for item in findings] == ["shop/all", "shop/api", "shop/web"]


def test_lowercase_kind_is_same_target() -> None:
    written = replace(WEB, name="web-too", spec=replace(WEB.spec, target=Reference("deployment", "web", "apps/v1")))
    assert {(item.about, item.code) for item in check(cluster(WEB, written))} == {
        ("shop/web", "same-target"),
        ("shop/web-too", "same-target"),
    }
    assert get_target_key(with_spec(target=Reference("DEPLOYMENT", "web", "apps/v1")))[1] == "DEPLOYMENT"
    assert get_target_key(with_spec(target=Reference("rollout", "web", "argoproj.io/v1alpha1")))[1] == "rollout"


def test_shadow_mode_is_reported_once() -> None:
    names = ("web", "api", "mail", "queue", "feed", "chat", "shop")
    hpas = [replace(make_hpa(name), namespace=name) for name in names]
    rows = {item.key: Row(item.namespace, item.name, left_to_others="shadow") for item in hpas}
    [finding] = check(replace(cluster(*hpas), rows=rows))
    assert (finding.severity, finding.code, finding.about) == ("advice", "shadow", "hpa-controller")
    assert "7 HPAs in 7 namespaces (api, chat, feed, mail, queue and 2 more)" in finding.text


def test_shadow_mode_is_a_warning() -> None:
    [finding] = check(BROKEN["shadow"])
    assert (finding.severity, finding.about) == ("advice", "hpa-controller")
    assert "1 HPA in 1 namespace (shop)" in finding.text
