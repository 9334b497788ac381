"""The rules about implausible values and the fixes for the metrics APIs."""

import pytest
from msgspec.structs import replace

from controller.api.observed import QueryTrace
from controller.api.selectors import LabelSelector
from controller.api.spec import MetricIdentifier
from controller.api.status import Status
from controller.tools.diagnosis.finding import ReportedFinding
from controller.tools.diagnosis.metrics_apis import check_keda_provider, check_metrics_apis, explain_api_error
from controller.tools.diagnosis.snapshot import ApiProvider, DecidedSync, ServedApis
from controller.tools.diagnosis.syncs import check_values
from tests.support import builders as b
from tests.support.builders import condition
from tests.unit.tools.diagnosis.test_cluster import make_hpa
from tests.unit.tools.diagnosis.test_syncs import sync

AVERAGE = b.external_metric(average_milli=100)
LOGS = "kubectl logs -n a service"
GROWING = [3000, 3000, 3100, 3200, 3200, 3300]


def check(syncs: list[DecidedSync]) -> list[tuple[str, str, bool]]:
    return [(item.code, item.severity, item.is_inferred) for item in check_values(syncs[-1], syncs[:-1])]


@pytest.mark.parametrize(
    ("values", "promql", "expected"),
    [
        (GROWING, "sum(waited)", [("prometheus-wrong-value", "advice", True)]),
        (GROWING, "", [("metric-only-growing", "advice", True)]),
        (GROWING, "sum(rate(waited[1m]))", []),
        (GROWING, "count(waited)", []),
        ([*GROWING, 3299], "sum(waited)", []),
        ([value // 10 for value in GROWING], "sum(waited)", []),
        ([3000] * 6, "sum(waited)", []),
    ],
)
def test_total(values: list[int], promql: str, expected: list[tuple[str, str, bool]]) -> None:
    queries = (QueryTrace(promql, 2, 1),) if promql else ()
    readings = [replace(b.series(value), queries=queries) for value in values]
    syncs = [sync(AVERAGE, reading, b.pods(2), at_s=15 * index) for index, reading in enumerate(readings)]
    assert check(syncs) == expected


@pytest.mark.parametrize(("value", "sizes", "count"), [(7, [2, 2, 2, 4, 4, 4], 1), (7, [2] * 6, 0), (0, [4, 2] * 3, 0)])
def test_constant_needs_a_change_in_the_pods(value: int, sizes: list[int], count: int) -> None:
    syncs = [sync(b.pods_metric(5), b.samples(*[value] * size), b.pods(size)) for size in sizes]
    assert check(syncs) == [("metric-constant", "advice", False)] * count


@pytest.mark.parametrize(("values", "severity"), [((-9, 1), "problem"), ((-1, 9), "advice")])
def test_negative_pod_value(values: tuple[int, int], severity: str) -> None:
    assert check([sync(b.pods_metric(5), b.samples(*values), b.pods(2))]) == [("negative-metric", severity, False)]


@pytest.mark.parametrize(
    ("reason", "provider", "remedy", "snippet"),
    [
        ("MissingEndpoints", ApiProvider("a", "metrics-server", "ms"), "release ms", f"{LOGS}/metrics-server"),
        ("MissingEndpoints", ApiProvider("a", "adapter"), "read its log", f"{LOGS}/adapter"),
        ("FailedDiscoveryCheck", ApiProvider("a", "metrics-server"), "firewalls", f"{LOGS}/metrics-server"),
        ("ServiceNotFound", ApiProvider("a", "metrics-server"), "does not exist", ""),
        ("service unavailable", None, "find out why", "kubectl describe apiservice v1beta1.metrics.k8s.io"),
    ],
)
def test_unavailable_api_fix(reason: str, provider: ApiProvider | None, remedy: str, snippet: str) -> None:
    version = "metrics.k8s.io/v1beta1"
    apis = ServedApis(frozenset(), {version: reason}, {version: provider} if provider else {})
    [finding] = check_metrics_apis([make_hpa("web", b.cpu(50))], apis)
    assert remedy in finding.remedy
    assert ReportedFinding.from_finding(finding).snippet == snippet


@pytest.mark.parametrize(
    ("error", "from_apis", "is_registered", "codes"),
    [
        ("no metrics returned from custom metrics API", (), False, []),
        ("no metrics returned from custom metrics API", None, False, ["api-missing"]),
        ("no metrics returned from custom metrics API", (), True, []),
        ("the server is currently unable to handle the request", (), True, ["api-unavailable"]),
        ("no custom metrics API (custom.metrics.k8s.io) registered", None, False, ["api-missing"]),
    ],
)
def test_api_is_blamed_only_if_the_hpa_reads_from_it(
    error: str, from_apis: tuple[str, ...] | None, *, is_registered: bool, codes: list[str]
) -> None:
    failing = Status(conditions=(replace(condition("ScalingActive", "False"), message=error),))
    apis = ServedApis(frozenset(), {"custom.metrics.k8s.io/v1beta1": "MissingEndpoints"} if is_registered else {})
    findings = check_metrics_apis([make_hpa("web", b.pods_metric(1), hpa_status=failing)], apis, from_apis)
    assert [finding.code for finding in findings] == codes


def test_keda_metric_at_another_adapter() -> None:
    version = "external.metrics.k8s.io/v1beta1"
    selector = LabelSelector((("scaledobject.keda.sh/name", "web"),))
    metric = replace(AVERAGE, metric=MetricIdentifier("s0-queue", selector))
    for service, is_reported in (("datadog", True), ("keda-operator-metrics-apiserver", False)):
        apis = ServedApis(frozenset((version,)), providers={version: ApiProvider("a", service)})
        evidence, _ = explain_api_error([metric], "unable to get external metric s0-queue", apis)
        assert ("belongs to KEDA" in evidence) == is_reported


@pytest.mark.parametrize(
    ("service", "label", "error", "is_reported"),
    [
        ("adapter", "scaledobject.keda.sh/name", "the server could not find the metric s0-queue", True),
        ("adapter", "scaledobject.keda.sh/name", "rpc error", False),
        ("adapter", "queue", "the server could not find the metric s0-queue", False),
        ("keda-metrics-apiserver", "scaledobject.keda.sh/name", "the server could not find the metric s0-queue", False),
    ],
)
def test_other_provider_is_the_cause_only_if_the_error_agrees(
    service: str, label: str, error: str, *, is_reported: bool
) -> None:
    version = "external.metrics.k8s.io/v1beta1"
    metric = replace(AVERAGE, metric=MetricIdentifier("s0-queue", LabelSelector(((label, "web"),))))
    failing = Status(conditions=(replace(condition("ScalingActive", "False"), message=error),))
    apis = ServedApis(frozenset((version,)), providers={version: ApiProvider("a", service)})
    findings = check_keda_provider([make_hpa("web", metric, hpa_status=failing)], apis)
    assert [finding.code for finding in findings] == ["other-adapter"] * is_reported


@pytest.mark.parametrize(
    ("error", "annotated"),
    [("no metrics returned from external metrics API", ("backlog",)), ("could not find the requested resource", ())],
)
def test_served_api_is_not_blamed(error: str, annotated: tuple[str, ...]) -> None:
    version = "external.metrics.k8s.io/v1beta1"
    apis = ServedApis(frozenset((version,)), metrics={version: frozenset()})
    evidence, remedy = explain_api_error([AVERAGE], f"unable to get external metric backlog: {error}", apis, annotated)
    assert (evidence, remedy.commands, bool(remedy.text)) == ("", (), bool(annotated))


@pytest.mark.parametrize(
    ("error", "fault"),
    [
        (
            "has expired or is not yet valid: current time 2026-01-02T00:00:00Z is after 2026-01-01T00:00:00Z",
            "has expired",
        ),
        ("has expired or is not yet valid: current time 2026-01-02T00:00:00Z is before 2027", "is not valid yet"),
        ("signed by unknown authority", "is signed by an unknown CA"),
        ("is valid for localhost, not adapter.a.svc", "has the wrong name"),
        ("specifies an incompatible key usage", "is invalid"),
    ],
)
def test_certificate_fault_is_named(error: str, fault: str) -> None:
    version = "metrics.k8s.io/v1beta1"
    provider = ApiProvider("a", "adapter")
    reason = f"FailedDiscoveryCheck: tls: failed to verify certificate: x509: certificate {error}"
    apis = ServedApis(frozenset(), {version: reason}, {version: provider})
    [finding] = map(ReportedFinding.from_finding, check_metrics_apis([make_hpa("web", b.cpu(50))], apis))
    assert f"the serving certificate of {provider} {fault}" in finding.text
    assert "the certificate" in finding.remedy
    assert "firewall" not in finding.remedy
