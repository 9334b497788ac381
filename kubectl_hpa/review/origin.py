"""The series that a failing metric is meant to come from, and how they are meant to be combined."""

from collections.abc import Collection
from typing import Final

import msgspec
from msgspec.structs import replace

from controller.metrics.prometheus.matchers import Matchers, QueryError
from controller.metrics.prometheus.promql.literals import PromqlError
from controller.metrics.prometheus.promql.selectors import NAME, Matcher, parse_series_selector
from controller.metrics.prometheus.rules import DiscoveryRule
from controller.metrics.prometheus.scope import Scope
from kubectl_hpa.client.rule_listing import render_example
from kubectl_hpa.create.facts import is_counter
from kubectl_hpa.create.manifests import NamedMetric
from kubectl_hpa.create.resolver import SAMPLES_S, Resolver
from kubectl_hpa.create.samples import SCRAPES_PER_WINDOW, measure_longest_interval_s
from kubectl_hpa.promql.shape import MetricSelector, QueryShape, SelectorUse

_SERIES: Final = "<<.Series>>{<<.LabelMatchers>>}"
_RATE_SUFFIX: Final = "_per_second"
_RANGE_MIN_S: Final = 120
"""The range of a rate in prometheus-adapter's documentation."""


class MetricOrigin(msgspec.Struct, frozen=True):
    """The meaning of a metric, which a fix must keep.

    Attributes:
        series: The series, without matchers for the HPA's namespace, objects and selector.
        template: The metricsQuery for a rule, or "" if the metric has a query, which outranks any rule.
        plain: How the series are read if they are only aggregated, so that `create` can read them too. Otherwise, None.
        has_rule: Whether a rule already has the metric's name.
        is_assumed: Whether that rule's query is invalid, so that only the name suggests the meaning.
    """

    series: MetricSelector
    template: str
    plain: SelectorUse | None
    has_rule: bool = False
    is_assumed: bool = False


def list_series_names(metric: str) -> list[str]:
    """Return the names of the series that give a metric by prometheus-adapter's conventions, the closest first."""
    if metric.endswith("_total"):
        return [metric]
    return [metric, f"{metric.removesuffix(_RATE_SUFFIX)}_total"]


def list_matchers(metric: NamedMetric) -> tuple[Matcher, ...]:
    """Return the matchers for a metric's selector. Raises QueryError or SelectorError."""
    text = Matchers(Scope("", label=""), metric.metric.parse_selector()).text
    return tuple(item for item in parse_series_selector(f"series{{{text}}}") if item.label != NAME)


async def find_by_name(resolver: Resolver, metric: str) -> MetricOrigin | None:
    """Return the origin of a metric that has no rule, or None if Prometheus has had no such series recently."""
    for name in list_series_names(metric):
        series = MetricSelector(name, tuple(resolver.cluster_matchers))
        if not await resolver.exists(series):
            continue
        if origin := await describe_by_name(resolver, series, metric):
            return origin
    return None


async def describe_by_name(resolver: Resolver, series: MetricSelector, metric: str) -> MetricOrigin | None:
    """Return the meaning that a metric's name gives to series, or None if the names do not correspond."""
    if series.name not in (*list_series_names(metric), metric.removesuffix(_RATE_SUFFIX)):
        return None
    if await is_counter(resolver, series.name):
        return await _describe_counter(resolver, series)
    if series.name == metric:
        return MetricOrigin(series, f"sum by (<<.GroupBy>>) ({_SERIES})", SelectorUse(series))
    return None


async def _describe_counter(resolver: Resolver, series: MetricSelector) -> MetricOrigin:
    interval_s = measure_longest_interval_s(await resolver.fetch_optional(f"{series}[{SAMPLES_S}s]"))
    range_s = max(_RANGE_MIN_S, SCRAPES_PER_WINDOW * interval_s)
    template = f"sum by (<<.GroupBy>>) (rate({_SERIES}[{range_s}s]))"
    return MetricOrigin(series, template, SelectorUse(series, range_s, functions=("rate",)))


async def describe_rule(
    resolver: Resolver, rule: DiscoveryRule, name: str, mapped_labels: Collection[str]
) -> MetricOrigin:
    """Return the origin of a metric that a rule derives from the series `name`."""
    # A matcher such as pod!="" only lets the adapter find the objects, and may be the very fault.
    matchers = (
        item
        for item in parse_series_selector(rule.series_query)
        if item.label not in (NAME, *mapped_labels) and (item.operator, item.value) != ("!=", "")
    )
    series = MetricSelector(name, tuple(matchers))
    plain = _find_plain_rule_use(rule, name)
    if plain and not plain.is_rate and await is_counter(resolver, name):  # Its total would only ever add pods.
        return replace(await _describe_counter(resolver, series), has_rule=True)
    return MetricOrigin(series, rule.template.text, plain, has_rule=True)


def _find_plain_rule_use(rule: DiscoveryRule, name: str) -> SelectorUse | None:
    try:
        use = _find_plain_use(QueryShape(render_example(rule)))
    except (PromqlError, QueryError):
        return None
    if use is None or use.selector.name not in (name, "example"):
        return None
    has_own_matchers = any(item.value != "example" for item in use.selector.matchers)
    return None if has_own_matchers else use


def describe_query(shape: QueryShape, use: SelectorUse) -> MetricOrigin:
    """Return the origin of a metric with its own query, in which `use` has no series."""
    written = next(item for item in shape.uses if item.selector.name == use.selector.name)
    return MetricOrigin(written.selector, "", _find_plain_use(shape))


def _find_plain_use(shape: QueryShape) -> SelectorUse | None:
    is_plain = len(shape.uses) == 1 and shape.keeps_unit and not shape.has_offset
    return shape.uses[0] if is_plain else None


async def find_label(resolver: Resolver, series: MetricSelector, wanted: Matcher) -> str:
    """Return the label in which recent series have the wanted value, or "". The matcher's own label is preferred."""
    labels = await resolver.list_names(Matcher(NAME, "=", series.name), *series.matchers)
    # Prometheus and its Helm charts only add to a standard name, as in exported_pod or kubernetes_pod_name.
    for label in sorted(labels, key=lambda label: (wanted.label not in label, len(label))):
        if label != NAME and await resolver.exists(series.add(wanted._replace(label=label))):
            return label
    return ""
