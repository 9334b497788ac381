"""Rules about the Kubernetes metrics APIs and the programs that serve them, and fixes for the errors of a metric."""

import difflib
import json
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from controller.api.annotations import get_queries
from controller.api.conditions import SCALING_ACTIVE
from controller.api.metrics_apis import EMPTY_QUERY_REASON, METRICS_APIS, MetricsApi
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.spec import ExternalMetric, MetricSpec, ObjectMetric, PodsMetric, get_source_name
from controller.tools.diagnosis.codes import Code
from controller.tools.diagnosis.ecosystem import KEDA, METRICS_SERVER, find_tool
from controller.tools.diagnosis.finding import Finding, Snippet, format_count
from controller.tools.diagnosis.remedies import Remedy
from controller.tools.diagnosis.snapshot import ApiProvider, ServedApis
from controller.tools.keda import is_keda_metric
from controller.tools.shell import kubectl

UNAVAILABLE: Final = ("the server is currently unable to handle the request", "service unavailable")
"""Errors that the API server returns when an aggregated API's backend is down."""

NOT_INSTALLED: Final = ("could not find the requested resource", "404 page not found")
"""Errors that the API server returns for an API without an APIService."""

_UNKNOWN_METRIC: Final = "could not find the metric"
_EMPTY_RESULT: Final = "no metrics returned from"

_KEDA_VERSION: Final = "external.metrics.k8s.io/v1beta1"
_CHECK_SERVER: Final = Remedy(
    "only hpa-controller runs the query in the annotation; check that it serves this metrics API (the chart value "
    "metricsApi.enabled)"
)
_CHECK_QUERY: Final = Remedy("run the query in Grafana or Prometheus, and check its series name and each label matcher")
_OWN_SERVICE_SUFFIX: Final = "-metrics-api"
_INSECURE_TLS: Final = "--kubelet-insecure-tls"
_NO_READY_PODS: Final = ("MissingEndpoints", "EndpointsNotFound")
_CERTIFICATE_FAULTS: Final = {
    "x509: certificate has expired.* is before ": (
        "is not valid yet",
        "correct the clocks, or replace the certificate",
    ),
    "x509: certificate has expired": ("has expired", "renew the certificate"),
    "x509: certificate signed by unknown authority": (
        "is signed by an unknown CA",
        "put its CA into the APIService's spec.caBundle, or replace the certificate",
    ),
    "x509: certificate (is valid for|is not valid for any names|relies on legacy Common Name)": (
        "has the wrong name",
        "replace the certificate with one for the DNS name of the Service",
    ),
    "x509: ": ("is invalid", "replace the certificate"),
}
"""The fault of a serving certificate and its fix, for each error of Go's crypto/x509. The first match wins."""


def check_metrics_apis(
    hpas: Sequence[HorizontalPodAutoscaler],
    apis: ServedApis,
    from_apis: Sequence[str] | None = None,
    unreached: Collection[str] = (),
    configured: Mapping[str, Collection[str]] | None = None,
    foreign: Collection[str] = (),
) -> Iterator[Finding]:
    """Report each metrics API that HPAs need but that is missing or unavailable."""

    def list_metrics_without_query(hpa: HorizontalPodAutoscaler) -> tuple[MetricSpec, ...]:
        if from_apis is None or hpa.key in foreign:
            return hpa.spec.metrics
        queried = {*get_queries(hpa.metadata).by_metric, *(configured or {}).get(hpa.namespace, ())}
        return tuple(metric for metric in hpa.spec.metrics if not _has_query(metric, queried))

    for api in METRICS_APIS:
        if any(version in apis.versions and version not in apis.unavailable for version in api.versions):
            continue
        users = (hpa for hpa in hpas if api.is_used_by(list_metrics_without_query(hpa)))
        keys = tuple(
            hpa.key
            for hpa in users
            if hpa.key in foreign or _needs(hpa, api, apis, from_apis, is_unreached=hpa.key in unreached)
        )
        if not keys:
            continue
        code = Code.API_MISSING
        text = f"{api.group} is not installed"
        remedy = api.provider
        snippet: Snippet = ""
        if broken := next((version for version in api.versions if version in apis.unavailable), None):
            code = Code.API_UNAVAILABLE
            text = f"{broken} is unavailable ({apis.unavailable[broken]})"
            remedy, snippet = _fix_unavailable(broken, apis.unavailable[broken], apis.providers.get(broken))
            if found := _find_certificate_fault(apis.unavailable[broken]):
                fault, remedy = found
                owner = apis.providers.get(broken, "its server")
                text = f"{broken} is unavailable because the serving certificate of {owner} {fault}"
                text += f" (x509: {apis.unavailable[broken].partition('x509: ')[2]})"
        text += f"; required by {format_count('HPA', keys)}"
        yield Finding(code, text, remedy, about=api.group, hpas=keys, snippet=snippet)


def _find_certificate_fault(error: str) -> tuple[str, str] | None:
    return next((found for pattern, found in _CERTIFICATE_FAULTS.items() if re.search(pattern, error)), None)


def _has_query(metric: MetricSpec, queried: Collection[str]) -> bool:
    return isinstance(metric, PodsMetric | ObjectMetric | ExternalMetric) and metric.metric.name in queried


def _needs(
    hpa: HorizontalPodAutoscaler,
    api: MetricsApi,
    apis: ServedApis,
    from_apis: Sequence[str] | None,
    *,
    is_unreached: bool,
) -> bool:
    """Return whether an HPA reads its metrics of an API's types from that API, and not from another source."""
    if from_apis is None and not is_unreached:
        return True  # The built-in controller has no other source, whatever an old status says.
    if api.is_reported_in(hpa.status):
        return False
    active = hpa.status.condition(SCALING_ACTIVE)
    is_registered = not apis.unavailable.keys().isdisjoint(api.versions)
    # If the API is only one of several sources, the error shows whether the sync got as far as the API.
    has_failed = is_registered and active is not None and any(text in active.message for text in UNAVAILABLE)
    return has_failed or api.family in (("resource",) if from_apis is None else from_apis)


def _fix_unavailable(version: str, reason: str, provider: ApiProvider | None) -> tuple[str, Snippet]:
    """Return the remedy and the command for an APIService whose Available condition has this reason."""
    api_service = ".".join(reversed(version.split("/")))
    if provider is None:
        return "find out why, and check the pods behind it", (kubectl("describe", "apiservice", api_service),)
    if reason.startswith("ServiceNotFound"):
        return f"{provider} does not exist; install its program again, which also replaces this APIService", ""
    logs = provider.logs_command
    if not reason.startswith(_NO_READY_PODS):
        port = "the pods' port"
        if provider.name.endswith(_OWN_SERVICE_SUFFIX):
            port += " (the chart value metricsApi.port)"
        remedy = (
            f"APIService {api_service} gets no valid response from {provider}; read its log. After a timeout, allow "
            f"traffic from the control plane to {port} in firewalls and network policies, or run the pods with "
            "hostNetwork. After a 401 or 403, check the API server's --requestheader-* and --proxy-client-* flags"
        )
        return remedy, (logs,)
    remedy = f"{provider} has no ready pod; read its log"
    if find_tool(provider.name) is not METRICS_SERVER:
        return remedy, (logs,)
    remedy += (
        ". The usual cause is an x509 error, because kubelets have self-signed certificates. Give them signed "
        f"certificates (serverTLSBootstrap: true) or, on a lab cluster only, add {_INSECURE_TLS}"
    )
    if provider.release:
        return f"{remedy} to args in the values of Helm release {provider.release}", (logs,)
    patch = json.dumps([{"op": "add", "path": "/spec/template/spec/containers/0/args/-", "value": _INSECURE_TLS}])
    return remedy, (
        logs,
        kubectl("patch", "deployment", provider.name, "-n", provider.namespace, "--type=json", "-p", patch),
    )


def check_keda_provider(hpas: Sequence[HorizontalPodAutoscaler], apis: ServedApis) -> Iterator[Finding]:
    """Report KEDA's HPAs whose requests reach another program, which does not know their metrics."""
    provider = apis.providers.get(_KEDA_VERSION)
    if provider is None:
        return

    for hpa in hpas:
        active = hpa.status.condition(SCALING_ACTIVE)
        # The name of a Service is weak evidence, so the error must agree.
        is_unknown = active is not None and active.status == "False" and _UNKNOWN_METRIC in active.message
        if is_unknown and any(_is_taken_from_keda(metric, provider) for metric in hpa.spec.metrics):
            text = f"this HPA's metrics belong to KEDA, but {provider} serves {_KEDA_VERSION} and cannot find them"
            yield Finding(Code.OTHER_ADAPTER, text, _suggest_keda(provider), about=hpa.key)


def _is_taken_from_keda(metric: MetricSpec, provider: ApiProvider) -> bool:
    return is_keda_metric(metric) and find_tool(provider.name) is not KEDA


def _suggest_keda(provider: ApiProvider) -> str:
    return (
        f"only one program can serve External metrics: replace those that other HPAs read from {provider.name}, "
        "then disable that API there, and reinstall KEDA"
    )


def explain_api_error(
    metrics: Sequence[MetricSpec], error: str, apis: ServedApis, annotated: Collection[str] = ()
) -> tuple[str, Remedy]:
    """Return what is known about the API behind an HPA's error, as the end of a sentence, and any remedy.

    `annotated` names the metrics that have a query in the HPA's annotation.
    """
    for metric in metrics:
        name = get_source_name(metric)
        api = _find_api(metric)
        version = next((version for version in api.versions if version in apis.versions), None) if api else None
        if api is None or version is None or not is_named_in(metric, error):
            continue
        provider = apis.providers.get(version)
        evidence = f"; {provider} serves {api.group}" if provider else ""
        remedy = suggest_query_fix(metric, error, annotated)
        if remedy.text:
            return evidence, remedy  # The API never lists such a metric.
        # Discovery lists the API, so a 404 is about the metric.
        remedy = Remedy() if any(text in error for text in NOT_INSTALLED) else suggest_fix(metric, error)
        is_keda = provider is not None and find_tool(provider.name) is KEDA
        if provider and _is_taken_from_keda(metric, provider):
            return f"{evidence}, but the metric belongs to KEDA", Remedy(_suggest_keda(provider))
        listed = apis.metrics.get(version)
        # KEDA and some other adapters list no metrics or only a placeholder, so a list is evidence, not a finding.
        if listed is not None and name not in listed and api.family != "resource" and not is_keda:
            similar = "".join(f", but it lists {other}" for other in difflib.get_close_matches(name, listed, n=1))
            evidence += f"; the API does not list {name}{similar}" if listed else "; the API lists no metrics at all"
        if remedy.text and provider:
            remedy = Remedy(
                f"{remedy.text}; the log of the API's server has its errors", (*remedy.commands, provider.logs_command)
            )
        return evidence if remedy.text else "", remedy
    return "", Remedy()


def is_named_in(metric: MetricSpec, error: str) -> bool:
    """Return whether an HPA controller's error is about a metric."""
    return bool(re.search(rf"(metric|failed to get) (\S+/)?{re.escape(get_source_name(metric))}[ /:]", f"{error} "))


def is_empty_query(error: str, *, has_own_sources: bool) -> bool:
    """Return whether an error proves that a query ran without a result. Any adapter can cause upstream's error."""
    return EMPTY_QUERY_REASON in error or (has_own_sources and _EMPTY_RESULT in error)


def suggest_query_fix(
    metric: MetricSpec, error: str, annotated: Collection[str], *, has_own_sources: bool = False
) -> Remedy:
    """Return the next step if a metric with a query in the HPA's annotation has no result."""
    if not _has_query(metric, annotated):
        return Remedy()
    if is_empty_query(error, has_own_sources=has_own_sources):
        return _CHECK_QUERY
    return _CHECK_SERVER if _EMPTY_RESULT in error or _UNKNOWN_METRIC in error else Remedy()


def suggest_fix(metric: MetricSpec, error: str, origin: str = "") -> Remedy:
    """Return a fix for a metric's error, which is empty if none is known. `origin` is as in `MetricExplanation`."""
    if (api := _find_api(metric)) is None:
        return Remedy()
    if "no pods returned by selector of the scale target" in error:
        return Remedy("check the target's events for pod creation errors, and check its selector")
    if origin:
        return Remedy()
    return next((fix for pattern, fix in _list_fixes(api).items() if re.search(pattern, error)), Remedy())


def _list_fixes(api: MetricsApi) -> dict[str, Remedy]:
    """Return the fix for each pattern in the error of a Kubernetes metrics API. The first match wins."""
    return {
        "no metrics returned from resource metrics API|no metrics returned matched known pods": Remedy(
            "new pods take a minute to report metrics; if a node shows <unknown>, metrics-server cannot scrape it",
            (kubectl("top", "pods"), kubectl("top", "nodes")),
        ),
        "scaledObject name is not specified|exactly one ScaledObject should match": Remedy(
            f"KEDA serves {api.group} only to its own HPAs; use a ScaledObject or an Object metric instead"
        ),
        "when getting metric values|rpc error|no matching metrics found": Remedy(
            "KEDA's scaler fails; read the ScaledObject's Events and keda-operator's log",
            (kubectl("describe", "scaledobject"),),
        ),
        "is forbidden": Remedy(
            f"a cluster administrator must let the user in the message get and list all of {api.group}"
        ),
        "|".join(UNAVAILABLE): Remedy(
            f"find the Service for {api.group}, and check its pods", (kubectl("get", "apiservices"),)
        ),
        "|".join(NOT_INSTALLED): Remedy(
            f"{api.group} is not installed, so a cluster administrator must {api.provider}"
        ),
        f"{_UNKNOWN_METRIC}|{_EMPTY_RESULT}|Internal error occurred": Remedy(
            "list the available metrics; with prometheus-adapter, test its ConfigMap or Helm values to find the cause",
            (
                kubectl("get", "--raw", f"/apis/{api.versions[-1]}"),
                kubectl("hpa", "rules", "HPA", "--prometheus-url", "URL", "--prometheus-rules", "FILE"),
            ),
        ),
    }


def _find_api(metric: MetricSpec) -> MetricsApi | None:
    return next((api for api in METRICS_APIS if api.is_used_by((metric,))), None)
