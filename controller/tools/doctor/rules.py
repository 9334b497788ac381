"""Find the adapter rule behind a metric, and review the queries of `resourceRules`."""

import asyncio
from collections.abc import Iterator, Sequence
from typing import Final

from controller.api.observed import QueryTrace
from controller.api.spec import ExternalMetric, MetricSpec, ObjectMetric
from controller.kube.rest.client import RestClient
from controller.metrics.prometheus.go_regex import get_literal_parts
from controller.metrics.prometheus.mapper import NAMESPACES, PODS, LabelMapping, MappingError, ResourceMapper
from controller.metrics.prometheus.promql.selectors import NAME, Matcher, parse_series_selector
from controller.metrics.prometheus.rules import DiscoveryRule, GroupResource, UsageRule
from controller.tools.diagnosis.codes import Code
from controller.tools.diagnosis.finding import Finding
from controller.tools.diagnosis.syncs import report_pod_total
from controller.tools.formatting import describe_source
from controller.tools.query_shape import MetricSelector, QueryShape
from controller.tools.resolver.emptiness import Cause, MappedLabel, explain_empty, find_absent
from controller.tools.resolver.model import WorkloadFacts
from controller.tools.resolver.resolver import Resolver
from controller.tools.scrape_targets import Labels

_COPY_LABELS: Final = ("job", "service", "prometheus", "prometheus_replica", "replica")
"""Labels that differ if one target is scraped twice, or by two Prometheus servers."""


async def find_rule(
    resolver: Resolver, rules: Sequence[DiscoveryRule], metric: str
) -> tuple[DiscoveryRule, str] | None:
    """Return the rule that was meant to provide a metric, with the name of its series, or None."""
    for rule, series in _guess_series(rules, metric):
        # A rule for many series may have nothing to do with this metric, unless the guessed series exists.
        if rule.series_name or await resolver.exists(MetricSelector(series)):
            return rule, series
    return None


def _guess_series(rules: Sequence[DiscoveryRule], metric: str) -> Iterator[tuple[DiscoveryRule, str]]:
    """Yield the rules that would provide a metric if they found a series, with the name of that series."""
    for rule in reversed(rules):
        parts = get_literal_parts(rule.name_as)
        stem = metric.removeprefix(parts[0]).removesuffix(parts[-1])
        for series in (rule.series_name,) if rule.series_name else (stem, f"{stem}_total"):
            if rule.metric_name(series) == metric and rule.may_provide(metric):
                yield rule, series


async def map_labels(
    client: RestClient, rule: DiscoveryRule | UsageRule, metric: MetricSpec, workload: WorkloadFacts
) -> list[MappedLabel]:
    """Return the labels in which a rule expects the namespace and the objects of a metric. Raises ApiError."""
    mapper = ResourceMapper(client, asyncio.get_running_loop().time)
    try:
        served = await mapper.names()
        mapping = LabelMapping(rule.mapping, served)
    except MappingError:
        return []  # The read of the metric reports this.
    finally:
        await mapper.close()

    wanted = {NAMESPACES: [workload.namespace]}
    if isinstance(metric, ObjectMetric):
        group = metric.described.api_version.rpartition("/")[0]
        if described := served.find(GroupResource(group, metric.described.kind)):
            wanted.setdefault(described, [metric.described.name])
    elif not isinstance(metric, ExternalMetric):
        wanted[PODS] = [pod.name for pod in workload.pods]
    elif not rule.mapping.namespaced:
        return []
    return [
        MappedLabel(served.singular(resource.resource), mapping.find_label(resource), names)
        for resource, names in wanted.items()
        if names
    ]


async def explain_unlisted(
    resolver: Resolver, workload: WorkloadFacts, rule: DiscoveryRule, series: str, mapping: Sequence[MappedLabel]
) -> Cause | None:
    """Explain why a rule's seriesQuery finds no series for a workload, or return None if it does."""
    written = (item for item in parse_series_selector(rule.series_query) if item.label != NAME)
    mapped = (item.match(item.label) for item in mapping if item.label)
    shape = QueryShape(str(MetricSelector(series).add(*mapped, *written)))
    if all(item.label for item in mapping) and not await find_absent(resolver, shape):
        return None
    return await explain_empty(resolver, workload, shape, mapping)


async def review_usage(
    resolver: Resolver, workload: WorkloadFacts, trace: QueryTrace, mapping: Sequence[MappedLabel]
) -> Finding | None:
    """Review a query of `resourceRules` that Prometheus has answered."""
    shape = QueryShape(trace.promql)
    subject = f"the query in {describe_source(trace)}"
    if not trace.series_count:
        cause = await explain_empty(resolver, workload, shape, mapping)
        return Finding(cause.code, f"{subject} returns no data: {cause.text}", "")
    if len(shape.uses) != 1:
        return None

    [use] = shape.uses
    one_pod = use.selector.add(*(Matcher(item.label, "=", item.names[0]) for item in mapping))
    series = [item.labels for item in await resolver.fetch_optional(str(one_pod))]
    # cAdvisor exports a total for each pod, without a container label, next to the containers.
    containers = {labels.get("container", "") for labels in series} - {"POD"}
    if {""} < containers and use.find_merge("container") == "sum":
        return report_pod_total(subject)

    label = _find_copy_label(series)
    if not label or use.find_merge(label) != "sum":
        return None
    text = f"{subject} adds up copies of {use.selector.name} that differ in the label {label}"
    return Finding(Code.METRIC_COUNTED_TWICE, text, f"select one value of {label} in the query")


def _find_copy_label(series: Sequence[Labels]) -> str:
    """Return the label that separates two series with the same measurement, or ""."""
    seen: dict[frozenset[tuple[str, str]], Labels] = {}
    for labels in series:
        ignored = {*_COPY_LABELS, "endpoint"}
        if "id" in labels:  # Two scrapes of a kubelet may name the instance differently, but they agree on the cgroup.
            ignored |= {"instance", "node", "metrics_path"}
        first = seen.setdefault(frozenset(item for item in labels.items() if item[0] not in ignored), labels)
        differing = [label for label in _COPY_LABELS if first.get(label) != labels.get(label)]
        if differing and "instance" in labels:
            return differing[0]
    return ""
