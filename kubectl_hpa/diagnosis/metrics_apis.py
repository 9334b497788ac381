"""Rules about the Kubernetes metrics APIs and the programs that serve them, and fixes for the errors of a metric."""

import difflib
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from controller.api.annotations import ANNOTATION
from controller.api.conditions import SCALING_ACTIVE
from controller.api.display import strip_selector
from controller.api.keda import is_keda_metric
from controller.api.metrics_apis import EMPTY_QUERY_REASON, METRICS_APIS, MetricsApi
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.observed import ReadFailure, Reading
from controller.api.requirements import has_query, list_metrics_without_query
from controller.api.spec import MetricSpec, get_source_name
from controller.recorder.rows import Row
from controller.util.text import format_count
from kubectl_hpa.diagnosis.codes import Code
from kubectl_hpa.diagnosis.ecosystem import KEDA, METRICS_SERVER, find_tool
from kubectl_hpa.diagnosis.finding import Finding, Snippet
from kubectl_hpa.diagnosis.remedies import CHOOSE_ONE_CONTROLLER, Remedy
from kubectl_hpa.diagnosis.snapshot import ApiProvider, Review, ServedApis
from kubectl_hpa.text.shell import kubectl

UNAVAILABLE: Final = ("the server is currently unable to handle the request", "service unavailable")
"""Errors that the API server returns when an aggregated API's backend is down."""

NOT_INSTALLED: Final = ("could not find the requested resource", "404 page not found")
"""Errors that the API server returns for an API without an APIService."""


_CHECK_SERVER: Final = Remedy("only hpa-controller runs the query in the annotation; check that it serves this API")
_WRAPPERS: Final = re.compile(
    r"^.*?unable to get (external )?metric [^:]*: "
    r"(.*?unable to fetch metrics from \w+ metrics API: )?(Internal error occurred: )?"
)
"""The phrases that upstream's replica calculator, its metrics client and the API server put before a cause."""
_INSECURE_TLS: Final = "--kubelet-insecure-tls"
_PROVIDE_DIRECTLY: Final = (
    "for a metric in Prometheus, set the chart value prometheus.url, and run this command again with access to "
    "Prometheus; for any other metric, install an adapter"
)
_SERVE_ANNOTATIONS: Final = (
    "only hpa-controller runs the query in the annotation; install it with the chart value metricsApi.enabled, "
    "or in place of the built-in controller"
)
_CHECK_ADAPTER: Final = (
    "check in the server's log that it reaches its source; for prometheus-adapter, that is set by the chart values "
    "prometheus.url and prometheus.port"
)
_NO_READY_PODS: Final = ("MissingEndpoints", "EndpointsNotFound")


def check_metrics_apis(
    hpas: Sequence[HorizontalPodAutoscaler],
    apis: ServedApis,
    from_apis: Sequence[str] | None = None,
    unreached: Collection[str] = (),
    configured: Mapping[str, Collection[str]] | None = None,
    foreign: Collection[str] = (),
    reviews: Mapping[str, Review] | None = None,
    rows: Mapping[str, Row] | None = None,
) -> Iterator[Finding]:
    """Report each metrics API that is missing or unavailable, if HPAs need it or hpa-controller serves it."""

    def list_api_metrics(hpa: HorizontalPodAutoscaler) -> tuple[MetricSpec, ...]:
        if from_apis is None or hpa.key in foreign:
            return hpa.spec.metrics
        return list_metrics_without_query(hpa, configured or {})

    yielded = {key for key, row in (rows or {}).items() if row.left_to_others == "foreign-writer"}
    for api in METRICS_APIS:
        if any(version in apis.versions and version not in apis.unavailable for version in api.versions):
            continue
        broken = next((version for version in api.versions if version in apis.unavailable), "")
        users = [hpa for hpa in hpas if api.is_used_by(list_api_metrics(hpa))]
        if reviews and not broken:
            users = [hpa for hpa in users if not _needs_only_rules(hpa, api, reviews.get(hpa.key, Review()))]
        keys = tuple(
            hpa.key
            for hpa in users
            if hpa.key in foreign or _needs(hpa, api, apis, from_apis, is_unreached=hpa.key in unreached)
        )
        is_own = broken in apis.providers and apis.providers[broken].is_own
        if not keys and not is_own:
            continue
        code = Code.API_MISSING
        text = f"{api.group} is not installed"
        is_scaled_here = from_apis is not None and all(key not in foreign for key in keys)
        remedy = _fix_missing(
            api, users, is_scaled_here=is_scaled_here, has_foreign_writer=not yielded.isdisjoint(keys)
        )
        snippet: Snippet = ""
        if broken:
            code = Code.API_UNAVAILABLE
            text = f"{broken} is unavailable ({apis.unavailable[broken]})"
            remedy, snippet = _fix_unavailable(broken, apis.unavailable[broken], apis.providers.get(broken))
        text += f"; required by {format_count('HPA', keys)}" if keys else "; this blocks the deletion of namespaces"
        yield Finding(code, text, remedy, about=api.group, hpas=keys, snippet=snippet)


def _fix_missing(
    api: MetricsApi, users: Sequence[HorizontalPodAutoscaler], *, is_scaled_here: bool, has_foreign_writer: bool
) -> str:
    if api.family == "resource":
        return api.provider
    if has_foreign_writer:
        return f"hpa-controller needs no adapter for Prometheus, but another controller runs: {CHOOSE_ONE_CONTROLLER}"
    if is_scaled_here:
        return _PROVIDE_DIRECTLY
    can_adapter_help = any(api.is_used_by(list_metrics_without_query(hpa, {})) for hpa in users)
    return api.provider if can_adapter_help else _SERVE_ANNOTATIONS


def _needs_only_rules(hpa: HorizontalPodAutoscaler, api: MetricsApi, review: Review) -> bool:
    """Return whether an installed program could provide all of an HPA's metrics of a missing API."""
    others = (metric for index, metric in enumerate(hpa.spec.all_metrics) if index not in review.unprovided)
    return not api.is_used_by(tuple(others))


def _needs(
    hpa: HorizontalPodAutoscaler,
    api: MetricsApi,
    apis: ServedApis,
    from_apis: Sequence[str] | None,
    *,
    is_unreached: bool,
) -> bool:
    """Return whether an HPA reads its metrics of an API's types from that API, and not from another source."""
    is_synced = bool(hpa.status.conditions)  # Until then, the HPA's controller is unknown.
    if from_apis is None and is_synced and not is_unreached:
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
    if "x509: " in reason:
        return f"correct the serving certificate of {provider or 'its server'}, or the APIService's spec.caBundle", ""
    if provider is None:
        return "find out why, and check the pods behind it", (kubectl("describe", "apiservice", api_service),)
    if reason.startswith("ServiceNotFound"):
        return f"{provider} does not exist; install its program again, which also replaces this APIService", ""
    logs = provider.logs_command
    if not reason.startswith(_NO_READY_PODS):
        port = "the pods' port"
        if provider.is_own:
            port += " (the chart value metricsApi.port)"
        remedy = (
            f"APIService {api_service} gets no valid response from {provider}; read its log. After a timeout, allow "
            f"traffic from the control plane to {port} in firewalls and network policies, or run the pods with "
            "hostNetwork. After a 401 or 403, check the API server's --requestheader-* and --proxy-client-* flags"
        )
        return remedy, (logs,)
    remedy = f"{provider} has no ready pod; read its log"
    if find_tool(provider.name) is METRICS_SERVER:
        remedy += (
            ". If it shows an x509 error, give the kubelets signed certificates (serverTLSBootstrap: true) or, "
            f"on a lab cluster only, add {_INSECURE_TLS} to the args"
        )
        remedy += f" of Helm release {provider.release}" if provider.release else ""
    return remedy, (logs,)


def unwrap_error(error: str) -> str:
    """Return the cause in an HPA controller's error about a custom or external metric, or any other error whole."""
    return _WRAPPERS.sub("", strip_selector(error))


def explain_api_error(
    metrics: Sequence[MetricSpec], error: str, apis: ServedApis, annotated: Collection[str] = ()
) -> tuple[str, Remedy]:
    """Return what is known about the API behind an HPA's error, as the end of a sentence, and any remedy.

    `annotated` names the metrics that have a query in the HPA's annotation.
    """
    for metric in metrics:
        api = _find_api(metric)
        version = next((version for version in api.versions if version in apis.versions), None) if api else None
        if api is None or version is None or not _is_named_in(metric, error):
            continue
        provider = apis.providers.get(version)
        evidence = f"; {provider} serves {api.group}" if provider else ""
        if has_query(metric, annotated):
            was_run = ANNOTATION in error or EMPTY_QUERY_REASON in error or (provider and provider.is_own)
            return ("", Remedy()) if was_run else (evidence, _CHECK_SERVER)

        is_listable = api.family != "resource" and not is_keda_metric(metric)
        listed = apis.metrics.get(version) if is_listable else None
        name = get_source_name(metric)
        may_be_own = provider is None or provider.is_own
        if may_be_own and not listed:  # hpa-controller does not list the metrics of its default rules.
            listed = None
        if listed is not None and name not in listed:
            similar = "".join(f", but it lists {other}" for other in difflib.get_close_matches(name, listed, n=1))
            evidence += f"; the API does not list {name}{similar}" if listed else "; the API lists no metrics at all"
        if listed == frozenset() and provider and find_tool(provider.name) is not KEDA:
            return evidence, Remedy(_CHECK_ADAPTER, (provider.logs_command,))
        return evidence, _suggest_for_provider(metric, provider) if provider else Remedy()
    return "", Remedy()


def _suggest_for_provider(metric: MetricSpec, provider: ApiProvider) -> Remedy:
    is_keda = find_tool(provider.name) is KEDA
    if is_keda_metric(metric) and not is_keda:
        return Remedy("this metric belongs to KEDA, so KEDA must be the program that serves External metrics")
    if is_keda and not is_keda_metric(metric):
        return Remedy("KEDA serves only its own HPAs; use a ScaledObject or an Object metric instead")
    if provider.is_own:  # Its log only repeats the error.
        return Remedy()
    return Remedy("look for the cause in the log of the API's server", (provider.logs_command,))


def _is_named_in(metric: MetricSpec, error: str) -> bool:
    """Return whether an HPA controller's error is about a metric."""
    return bool(re.search(rf"(metric|failed to get) (\S+/)?{re.escape(get_source_name(metric))}[ /:]", f"{error} "))


def suggest_fix(metric: MetricSpec, reading: Reading) -> str:
    """Return the fix for a metric's failed request to a Kubernetes metrics API. It is empty if none is known."""
    api = _find_api(metric)
    if api is None or reading.origin or not isinstance(reading, ReadFailure):
        return ""
    if reading.kind == "forbidden":
        return f"a cluster administrator must let the user in the message get and list all of {api.group}"
    if reading.kind == "not-found" and api.family == "resource":  # An adapter also says this about one metric.
        return f"{api.group} is not installed, so a cluster administrator must {api.provider}"
    return ""


def _find_api(metric: MetricSpec) -> MetricsApi | None:
    return next((api for api in METRICS_APIS if api.is_used_by((metric,))), None)
