"""Follow the value of a failing metric, and stop at the first stage that is broken.

1. The metrics API reaches Prometheus. Only the HPA's controller can observe that, so see `diagnosis.prometheus`.
2. Prometheus scrapes the source.
3. The series exists.
4. A query or a rule provides it to the HPA.
5. The matchers leave a series.

Every coroutine can raise PrometheusError.
"""

import difflib
from collections.abc import Sequence
from typing import NamedTuple

from msgspec.structs import replace

from controller.api.display import strip_digest
from controller.api.spec import ExternalMetric, ObjectMetric, PodsMetric, metric_type
from controller.metrics.prometheus.promql.selectors import Matcher
from controller.metrics.prometheus.rules import DiscoveryRule
from kubectl_hpa.create.conventions import RECORDED_NAME
from kubectl_hpa.create.emptiness import trace_selector
from kubectl_hpa.diagnosis.codes import Code
from kubectl_hpa.diagnosis.details import SelectorTrace
from kubectl_hpa.diagnosis.finding import Finding
from kubectl_hpa.promql.shape import MetricSelector
from kubectl_hpa.review.fixes import FailingMetric, Fix, find_fix
from kubectl_hpa.review.origin import MetricOrigin, find_label, list_matchers, list_series_names
from kubectl_hpa.review.targets import TargetInspector


class Need(NamedTuple):
    """The series that a metric needs.

    Attributes:
        selector: The series, as narrowly as the HPA asks for them.
        trace: Where that selector becomes empty, or None if it has series.
        origin: The metric's meaning, or None if it is unknown.
        symptom: The finding that stands if no earlier stage is broken.
    """

    selector: MetricSelector
    trace: SelectorTrace | None
    origin: MetricOrigin | None
    symptom: Finding


async def find_first_break(metric: FailingMetric, need: Need) -> Finding:
    """Return the finding for the earliest stage that the evidence shows to be broken."""
    targets = TargetInspector(metric.resolver, metric.workload)
    trace = need.trace
    if trace is None:
        return await _check_provider(metric, need)

    if trace.last_age_s is not None:
        fault = await targets.describe_fault(need.selector)
        return _report_scrapes(trace, fault) if fault else await _report_vanished(metric, need)

    is_scraped = await _is_scraped_from_objects(metric, need, targets)
    if is_scraped and (fault := await _describe_failing_scrapes(metric, targets)):
        return _report_scrapes(trace, fault)

    # Pods need no target if an exporter reports their load, so a fix outranks a missing target.
    finding = await _check_provider(metric, need) if trace.label else need.symptom
    if finding.snippet or not is_scraped:
        return finding
    if isinstance(metric.spec, PodsMetric):
        fault = await targets.describe_unscraped_pods(need.selector.name)
        finding = _report_scrapes(trace, fault) if fault else await _add_pod_series(finding, trace, targets)
    return _suggest_external(finding, trace, need.origin)


def _suggest_external(finding: Finding, trace: SelectorTrace, origin: MetricOrigin | None) -> Finding:
    """Mention that another program's gauge, such as a queue's length, may be meant. Its counter is its own load."""
    if not trace.label or origin is None or not origin.template or origin.plain is None or origin.plain.is_rate:
        return finding
    remedy = (
        f"only if the existing series of {trace.name} come from an exporter that reports this workload's load, "
        "change the metric's type to External, and run this command again"
    )
    return replace(finding, remedy=remedy)


async def _is_scraped_from_objects(metric: FailingMetric, need: Need, targets: TargetInspector) -> bool:
    """Return whether the metric's pods or object lack a series that should come from scraping them."""
    series = MetricSelector(need.selector.name)
    # A written query may read anything, such as another program's series that it joins to the pods.
    is_written = need.origin is not None and not need.origin.template
    if is_written and metric.objects not in need.selector.matchers:
        return False
    if metric.objects is None or RECORDED_NAME.fullmatch(series.name) or await targets.is_pushed(series):
        return False
    label = await find_label(metric.resolver, series, metric.objects)
    if not label:
        return True
    # An object of another namespace may have the same name.
    named = series.add(metric.objects._replace(label=label))
    if await find_label(metric.resolver, named, Matcher("namespace", "=", metric.hpa.namespace)):
        return False
    return await metric.resolver.exists(named.add(Matcher("namespace", "!=", "")))


async def _describe_failing_scrapes(metric: FailingMetric, targets: TargetInspector) -> str:
    if isinstance(metric.spec, ObjectMetric) and metric.objects is not None:
        return await targets.describe_failing_object(metric.objects)
    return await targets.describe_failing_pods()


def _report_scrapes(trace: SelectorTrace, fault: str) -> Finding:
    return Finding(Code.PROMETHEUS_TARGET_DOWN, f"{trace.name} is missing, because {fault}", "")


async def _report_vanished(metric: FailingMetric, need: Need) -> Finding:
    """Report a series that has ended, although no scrape fails."""
    fix = await find_fix(metric, need.origin, is_absent_zero=True) if need.origin else None
    if fix is None:
        return need.symptom
    remedy = f"only if an absent series means that there is no load, read it as 0: {fix.remedy}"
    return _add_fix(need.symptom, Fix(remedy, fix.snippet))


async def _check_provider(metric: FailingMetric, need: Need) -> Finding:
    """Add a way to provide series that exist. A written query is left to its author."""
    if need.origin is None or not need.origin.template:
        return need.symptom
    fix = await find_fix(metric, need.origin)
    return _add_fix(need.symptom, fix) if fix else need.symptom


def _add_fix(finding: Finding, fix: Fix) -> Finding:
    return replace(finding, remedy=fix.remedy, snippet=fix.snippet)


async def _add_pod_series(finding: Finding, trace: SelectorTrace, targets: TargetInspector) -> Finding:
    """Add what Prometheus has from the pods instead of the needed series."""
    text = f"{finding.text}; {await targets.describe_pod_scrapes()}"
    exported = await targets.list_pod_series(trace.name)
    if names := [name for name in exported if name not in trace.similar_names]:
        text += f", whose other series include {', '.join(names)}"
    return replace(finding, text=text)


async def describe_unprovided(
    metric: FailingMetric, origin: MetricOrigin | None, rules: Sequence[DiscoveryRule]
) -> Need:
    """Return the need of a metric that has no query, and that none of the `rules` of its type provides."""
    name = metric.spec.metric.name
    series = origin.series if origin else MetricSelector(name)
    selector = await _narrow(metric, series)
    trace = await trace_selector(metric.resolver, selector)

    article = "a" if isinstance(metric.spec, PodsMetric) else "an"
    role = f"{article} {metric_type(metric.spec)} metric"
    if trace is None:
        if series.name != name:
            role += f" named {name}"
        text = f"Prometheus has {series.name}, but no query or rule provides it as {role}"
        rules = [rule for rule in rules if rule.may_select(series.name)]  # The others measure something else.
    elif origin is None:
        text = f"Prometheus has had no series named {' or '.join(list_series_names(name))} in the last hour"
        if trace.similar_names:
            text += f"; it has {', '.join(trace.similar_names)}"
    else:
        text = f"no query or rule provides {strip_digest(name)} as {role}, and {trace.describe()}"
    if hint := _describe_other_name(rules, name, has_series=origin is not None and series.name == name):
        text += f"; {hint}"
    if origin and metric.provider.note:
        text += f"; {metric.provider.note}"
    return Need(selector, trace, origin, Finding(Code.PROMETHEUS_NO_RULE, text, ""))


def _describe_other_name(rules: Sequence[DiscoveryRule], name: str, *, has_series: bool) -> str:
    """Name a metric that the rules provide and that may be meant, or return ""."""
    for rule in reversed(rules):
        if has_series and rule.may_select(name) and (renamed := rule.metric_name(name)):
            return f"the rule {rule.location} renames this series to {renamed}"
    provided = filter(None, (rule.metric_name(rule.series_name) for rule in rules))
    similar = difflib.get_close_matches(name, provided, n=1)
    return f"a rule provides {similar[0]}" if similar else ""


async def _narrow(metric: FailingMetric, series: MetricSelector) -> MetricSelector:
    """Select a metric's namespace, objects and labels, in whichever labels the series have them."""
    resolver = metric.resolver
    namespace = Matcher(resolver.settings.query_policy.namespace_label, "=", metric.hpa.namespace)
    for wanted in filter(None, (namespace, metric.objects)):
        label = await find_label(resolver, series, wanted)
        if label or not isinstance(metric.spec, ExternalMetric):  # An External metric may come from anywhere.
            series = series.add(wanted._replace(label=label or wanted.label))
    return series.add(*list_matchers(metric.spec))


def report_lost_value(metric: FailingMetric, source: str) -> Finding:
    """Report that prometheus-adapter fails, although its rule gives a value to this command."""
    text = (
        f"prometheus-adapter (Service {metric.provider.adapter}) does not return the value that {source} "
        f"gives in this Prometheus: {metric.error}"
    )
    if metric.provider.url:
        text += f"; it asks {metric.provider.url}"
    remedy = (
        f"check that the adapter's chart values prometheus.url, prometheus.port and prometheus.path lead to the "
        f"Prometheus at {metric.resolver.url}. If they do, restart the adapter, which reads its rules only at startup"
    )
    return Finding(Code.PROMETHEUS_UNAVAILABLE, text, remedy)


def describe_unchecked(metric: FailingMetric, need: Need) -> str:
    """Say what Prometheus has for a metric whose rules are unknown. They may derive it from any other series."""
    reason = "no rules were found that the HPA's controller uses"
    if metric.provider.other:
        reason = f"the rules of Service {metric.provider.other} are unknown"
    elif metric.installation and not metric.installation.is_complete:
        reason = "you may not read the rules (for a cluster administrator, this command also looks for a fix)"
    found = need.trace.describe() if need.trace else f"Prometheus has {need.selector.name} for this HPA"
    text = f"whether a rule provides {metric.spec.metric.name} is unknown, because {reason}"
    return "; ".join(filter(None, (text, found, metric.provider.note)))
