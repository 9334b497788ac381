"""Rules about the Kubernetes metrics APIs and the programs that serve them, and fixes for the errors of a metric."""

import difflib
import json
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from controller.api.annotations import get_queries
from controller.api.conditions import SCALING_ACTIVE
from controller.api.metrics_apis import METRICS_APIS, MetricsApi
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.spec import ExternalMetric, MetricSpec, ObjectMetric, PodsMetric, get_source_name
from controller.tools.diagnosis.codes import Code
from controller.tools.diagnosis.ecosystem import KEDA, METRICS_SERVER, find_tool
from controller.tools.diagnosis.finding import Finding, Snippet, format_count
from controller.tools.diagnosis.snapshot import ApiProvider, ServedApis
from controller.tools.shell import kubectl, mention

UNAVAILABLE: Final = ("the server is currently unable to handle the request", "service unavailable")
"""Errors that the API server returns when an aggregated API's backend is down."""

NOT_INSTALLED: Final = ("could not find the requested resource", "404 page not found")
"""Errors that the API server returns for an API without an APIService."""

_UNKNOWN_METRIC: Final = "could not find the metric"
_EMPTY_RESULT: Final = "no metrics returned from"

_API_FIXES: Final = {
    "no metrics returned from resource metrics API|no metrics returned matched known pods": (
        "check `kubectl top pods`; new pods take about a minute to report metrics, and if `kubectl top nodes` "
        "shows <unknown>, metrics-server cannot scrape that node"
    ),
    "scaledObject name is not specified|exactly one ScaledObject should match": (
        "KEDA serves {api.group} only to its own HPAs; use a ScaledObject or an Object metric instead"
    ),
    "when getting metric values|rpc error|no matching metrics found": (
        "KEDA's scaler fails; read the events in `kubectl describe scaledobject` and keda-operator's log"
    ),
    "is forbidden": "a cluster administrator must let the user in the message get and list all of {api.group}",
    "|".join(UNAVAILABLE): "find the Service for {api.group} with `kubectl get apiservices` and check its pods",
    "|".join(NOT_INSTALLED): "{api.group} is not installed, so a cluster administrator must {api.provider}",
    f"{_UNKNOWN_METRIC}|{_EMPTY_RESULT}|Internal error occurred": (
        "list the available metrics with `kubectl get --raw /apis/{version}`; with prometheus-adapter, "
        "`kubectl hpa rules HPA --prometheus-url URL --prometheus-rules FILE` tests its ConfigMap or Helm values and "
        "prints the cause"
    ),
}
"""The fix for each pattern in the error of a Kubernetes metrics API. The first match wins."""


_KEDA_VERSION: Final = "external.metrics.k8s.io/v1beta1"
_EXAMINE_QUERY: Final = "examine the query's series with `kubectl hpa doctor --prometheus-url URL`"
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
) -> Iterator[Finding]:
    """Report each metrics API that HPAs need but that is missing or unavailable."""

    def list_metrics_without_query(hpa: HorizontalPodAutoscaler) -> tuple[MetricSpec, ...]:
        if from_apis is None:
            return hpa.spec.metrics
        queried = {*get_queries(hpa.metadata).by_metric, *(configured or {}).get(hpa.namespace, ())}
        return tuple(metric for metric in hpa.spec.metrics if not _has_query(metric, queried))

    for api in METRICS_APIS:
        if any(version in apis.versions and version not in apis.unavailable for version in api.versions):
            continue
        users = (hpa for hpa in hpas if api.is_used_by(list_metrics_without_query(hpa)))
        keys = tuple(hpa.key for hpa in users if _needs(hpa, api, apis, from_apis, is_unreached=hpa.key in unreached))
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
        command = mention(kubectl("get", "apiservice", api_service))
        return f"ask an administrator to check the pods behind {command}", ""
    if reason.startswith("ServiceNotFound"):
        return f"{provider} does not exist; install its program again, which also replaces this APIService", ""
    logs = f"read its log with {mention(provider.logs_command)}"
    if not reason.startswith(_NO_READY_PODS):
        remedy = (
            f"the API server gets no valid response from {provider}; {logs}. After a timeout, allow traffic from the "
            "control plane to the pods' port in firewalls and network policies, or run the pods with hostNetwork. "
            "After a 401 or 403, check the API server's --requestheader-* and --proxy-client-* flags"
        )
        return remedy, ""
    remedy = f"{provider} has no ready pod; {logs}"
    if find_tool(provider.name) is not METRICS_SERVER:
        return remedy, ""
    remedy += (
        ". The usual cause is an x509 error, because kubelets have self-signed certificates. Give them signed "
        f"certificates (serverTLSBootstrap: true) or, on a lab cluster only, add {_INSECURE_TLS}"
    )
    if provider.release:
        return f"{remedy} to the values of Helm release {provider.release}", f"args:\n- {_INSECURE_TLS}"
    patch = json.dumps([{"op": "add", "path": "/spec/template/spec/containers/0/args/-", "value": _INSECURE_TLS}])
    return remedy, (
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
    return KEDA.source_keys[0] in repr(metric) and find_tool(provider.name) is not KEDA


def _suggest_keda(provider: ApiProvider) -> str:
    return (
        f"only one program can serve External metrics: replace those that other HPAs read from {provider.name}, "
        "then disable that API there, and reinstall KEDA"
    )


def explain_api_error(
    metrics: Sequence[MetricSpec], error: str, apis: ServedApis, annotated: Collection[str] = ()
) -> tuple[str, str]:
    """Return what is known about the API behind an HPA's error, as the end of a sentence, and a remedy or "".

    `annotated` names the metrics that have a query in the HPA's annotation.
    """
    for metric in metrics:
        name = get_source_name(metric)
        api = _find_api(metric)
        version = next((version for version in api.versions if version in apis.versions), None) if api else None
        if (
            api is None
            or version is None
            or not re.search(rf"(metric|failed to get) (\S+/)?{re.escape(name)}[ /:]", f"{error} ")
        ):
            continue
        if suggest_query_fix(metric, error, annotated):
            return "", ""  # The API never lists such a metric, and the review of the query has the next step.

        # Discovery lists the API, so a 404 is about the metric.
        remedy = "" if any(text in error for text in NOT_INSTALLED) else suggest_fix(metric, error)
        provider = apis.providers.get(version)
        evidence = f"; {provider} serves {api.group}" if provider else ""
        is_keda = provider is not None and find_tool(provider.name) is KEDA
        if provider and _is_taken_from_keda(metric, provider):
            return f"{evidence}, but the metric belongs to KEDA", _suggest_keda(provider)
        listed = apis.metrics.get(version)
        # KEDA and some other adapters list no metrics or only a placeholder, so a list is evidence, not a finding.
        if listed is not None and name not in listed and api.family != "resource" and not is_keda:
            similar = "".join(f", but it lists {other}" for other in difflib.get_close_matches(name, listed, n=1))
            evidence += f"; the API does not list {name}{similar}" if listed else "; the API lists no metrics at all"
        if remedy and provider:
            remedy += f"; {mention(provider.logs_command)} shows the errors of the API's server"
        return evidence if remedy else "", remedy
    return "", ""


def suggest_query_fix(metric: MetricSpec, error: str, annotated: Collection[str]) -> str:
    """Return the next step if the error is the empty result of a query in the HPA's annotation, or ""."""
    return _EXAMINE_QUERY if _has_query(metric, annotated) and _EMPTY_RESULT in error else ""


def suggest_fix(metric: MetricSpec, error: str, origin: str = "") -> str:
    """Return a fix for a metric's error, or "" if none is known. `origin` is as in `MetricExplanation`."""
    if (api := _find_api(metric)) is None:
        return ""
    if "no pods returned by selector of the scale target" in error:
        return "check the target's events for pod creation errors, and check its selector"
    if origin:
        return ""
    fix = next((fix for pattern, fix in _API_FIXES.items() if re.search(pattern, error)), "")
    return fix.format(api=api, version=api.versions[-1])


def _find_api(metric: MetricSpec) -> MetricsApi | None:
    return next((api for api in METRICS_APIS if api.is_used_by((metric,))), None)
