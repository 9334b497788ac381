"""Build a fix that gives a failing metric its value: a `create` command or a rule. Each is tried before it is shown."""

from typing import Any, Final, NamedTuple

import msgspec
from msgspec.structs import replace

from controller.algorithm.record import SyncInputs
from controller.algorithm.result import Proposal
from controller.api import quantity
from controller.api.annotations import Queries
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.spec import (
    Autoscaler,
    ExternalMetric,
    ObjectMetric,
    PodsMetric,
    get_effective_target,
    has_value_target,
    metric_type,
)
from controller.kube.rest.client import RestClient
from controller.metrics.prometheus.promql.literals import PromqlError
from controller.metrics.prometheus.promql.selectors import NAME, Matcher, format_matchers
from controller.metrics.prometheus.rules import RulesError, parse_rules
from controller.recorder.samples import get_values_milli
from kubectl_hpa.create.conventions import POD_LABELS
from kubectl_hpa.create.create import CreateRequest, Creator, Draft
from kubectl_hpa.create.facts import find_facts
from kubectl_hpa.create.installation import check_installation
from kubectl_hpa.create.manifests import NamedMetric
from kubectl_hpa.create.model import Overrides, Plan, UnresolvedError, WorkloadFacts, match_any
from kubectl_hpa.create.resolver import HISTORY_S, Resolver
from kubectl_hpa.create.trial import TrialRunner
from kubectl_hpa.diagnosis.finding import Snippet, format_target_argument
from kubectl_hpa.manifest.yaml_writer import dump_yaml
from kubectl_hpa.promql.shape import MetricSelector, QueryShape, SelectorUse
from kubectl_hpa.review.origin import MetricOrigin, find_label, list_matchers
from kubectl_hpa.review.provider import Installation, Provider
from kubectl_hpa.text.errors import CommandError
from kubectl_hpa.text.formatting import format_number, format_replicas
from kubectl_hpa.text.shell import kubectl

_IF_OWN_LOAD: Final = "if these series measure this workload's load"
_LABEL_MATCHERS: Final = "<<.LabelMatchers>>"


class FailingMetric(msgspec.Struct, frozen=True):
    """A metric without a value, with its HPA, its workload and the clients to inspect them.

    Attributes:
        installation: The cluster's programs, or None if the reviewed rules need not be installed.
        error: The innermost error of the HPA's controller, or "".
    """

    resolver: Resolver
    client: RestClient
    hpa: HorizontalPodAutoscaler
    workload: WorkloadFacts
    spec: NamedMetric
    provider: Provider
    installation: Installation | None = None
    error: str = ""

    @property
    def objects(self) -> Matcher | None:
        """The matcher for the pods or the object that the metric describes, with the standard label, or None."""
        if isinstance(self.spec, PodsMetric):
            return match_any("pod", (pod.name for pod in self.workload.pods))
        if isinstance(self.spec, ObjectMetric) and self.spec.described.kind != "Namespace":
            return Matcher(self.spec.described.kind.lower(), "=", self.spec.described.name)
        return None


class Fix(NamedTuple):
    """A remedy that states the result of its trial, and the command or the YAML that applies it."""

    remedy: str
    snippet: Snippet


async def find_fix(metric: FailingMetric, origin: MetricOrigin, *, is_absent_zero: bool = False) -> Fix | None:
    """Return a fix that gives a value now, or None. A command comes first, because it changes only this HPA."""
    if origin.plain and origin.series.name.endswith("_bucket"):  # A sum of cumulative buckets measures nothing.
        return None
    command = await _try_command(metric, origin, is_absent_zero=is_absent_zero)
    fix = command or await _try_rule(metric, origin, is_absent_zero=is_absent_zero)
    if fix and origin.is_assumed:
        return Fix(f"if the rule's invalid query is only meant to add up {origin.series}, {fix.remedy}", fix.snippet)
    return fix


async def _add_precondition(metric: FailingMetric, url: str, remedy: str) -> str:
    """Start a remedy with a check of the provider's `url`, if the trial used another one and this one fails."""
    if metric.installation is None or url in ("", metric.resolver.url):
        return remedy
    error = await metric.installation.describe_unreachable(url)
    if not error:
        return remedy
    # The provider may have credentials or a route that this command lacks, so this is no finding.
    return f"check the chart value prometheus.url first, because this command cannot use it ({error}). Then {remedy}"


# --- a query in the HPA ---------------------------------------------------------------------------


async def _try_command(metric: FailingMetric, origin: MetricOrigin, *, is_absent_zero: bool) -> Fix | None:
    hpa = metric.hpa
    installation = metric.installation
    target = format_target_argument(hpa.spec.target)
    if installation is None or installation.cluster.sources is None or origin.plain is None or not target:
        return None
    selector = await _build_selector(metric, origin)
    if selector is None:
        return None

    overrides = Overrides("Value" if has_value_target(metric.spec) else "AverageValue", is_absent_zero or None)
    name = "" if hpa.name == hpa.spec.target.name else hpa.name
    request = CreateRequest(selector=str(selector), name=name, replaced=metric.spec.metric.name, overrides=overrides)
    try:
        creator = Creator(installation.cluster, metric.workload, [hpa], request)
        draft = await _derive(creator, metric)
    except CommandError:
        return None
    if draft.trial is None or draft.desired is None or creator.is_for_keda:
        return None
    if not _keeps_meaning(metric.spec, origin.plain, draft.metric.plans[0]):
        return None
    check = await check_installation(installation.cluster, installation.location, hpa.namespace, draft.metric)
    if check.obstacle or check.warning:
        return None

    flags = [f"--namespace={hpa.namespace}", *creator.request.list_flags()]
    if address := installation.location.address:
        flags.append(f"--introspection-address={address}")
    if draft.desired < draft.trial.replicas:
        flags.append("--yes")
    value = draft.trial.describe_value()
    if origin.plain.is_rate:
        value = f"a rate per second of {value}"
    outcome = "; ".join((_describe_outcome(metric, value, draft.desired), *draft.warnings))
    destination = f"{creator.origin}, which overwrites direct edits" if creator.origin else "Git"
    remedy = f"give the HPA its own query. {outcome}. Add `--dry-run -o yaml` to get a manifest for {destination}"
    if isinstance(metric.spec, PodsMetric) and not draft.metric.plans[0].selection.belongs_to_workload:
        remedy = f"{_IF_OWN_LOAD}, {remedy}"
    remedy = await _add_precondition(metric, installation.cluster.sources.prometheus_url, remedy)
    return Fix(remedy, (kubectl("hpa", "create", target, *flags),))


async def _build_selector(metric: FailingMetric, origin: MetricOrigin) -> MetricSelector | None:
    """Return the series that the HPA selects, or None if no label names its object. `create` finds the workload."""
    selector = origin.series.add(*list_matchers(metric.spec))
    objects = metric.objects
    if not isinstance(metric.spec, ObjectMetric) or objects is None or not origin.template:
        return selector
    if label := await find_label(metric.resolver, selector, objects):
        return selector.add(objects._replace(label=label))
    return selector if objects.value in metric.workload.names else None


async def _derive(creator: Creator, metric: FailingMetric) -> Draft:
    """Derive a query with the answers that follow from the HPA. Raise CommandError if a question stays open."""
    try:
        draft = await creator.derive(metric.resolver)
    except UnresolvedError as error:
        # The HPA has not read an absent series as 0 so far.
        choice = next((item for item in error.choices if item.is_absent_zero is False), None)
        if choice is None or creator.request.overrides.is_absent_zero:
            raise
        creator.request = creator.request.answer(choice)
        draft = await creator.derive(metric.resolver)

    behavior = msgspec.json.decode(metric.hpa.spec_text).get("behavior")
    if draft.manifest["spec"].get("behavior") == behavior:
        return draft
    # The hold would need a longer stabilization window.
    creator.request = replace(creator.request, overrides=replace(creator.request.overrides, has_hold=False))
    return await creator.derive(metric.resolver)


def _keeps_meaning(spec: NamedMetric, use: SelectorUse, plan: Plan) -> bool:
    """Return whether a derived query measures what the HPA's target was written for."""
    selection = plan.selection
    if plan.is_counter != use.is_rate or selection.is_awaited:
        return False
    is_total = not isinstance(spec, PodsMetric)
    merged_labels = plan.part_labels
    if is_total and selection.owner_label:
        merged_labels.append(selection.owner_label)
    operation = "avg" if plan.is_average else "sum"
    if use.aggregations and any(use.find_merge(label) != operation for label in merged_labels):
        return False
    if is_total or selection.belongs_to_workload:
        return True
    # The series of other pods may be a neighbor's own load.
    return not any(item.pod for item in selection.series)


def _describe_outcome(metric: FailingMetric, value: str, desired: int) -> str:
    replicas = metric.workload.scale.replicas
    outcome = f"Tried just now, it gives {value}, which asks for {format_replicas(desired)} (now {replicas})"
    if replicas < desired == metric.hpa.spec.replicas_max:
        outcome += "; that is maxReplicas, so check the metric's selector and target first"
    return outcome


# --- a rule ---------------------------------------------------------------------------------------


async def _try_rule(metric: FailingMetric, origin: MetricOrigin, *, is_absent_zero: bool) -> Fix | None:
    if not (origin.template and metric.provider.rules_place):
        return None
    spec = metric.spec
    resources = await _map_resources(metric, origin, metric.objects)
    if resources is None and (series := await _select_as_external(metric, origin.series)):
        origin = replace(origin, series=series)
        spec = ExternalMetric(spec.metric, spec.target)
        resources = await _map_resources(replace(metric, spec=spec), origin, None)
    if resources is None:
        return None

    rule = _build_rule(spec, origin, resources)
    if is_absent_zero:
        rule = await _add_zero(metric, origin, rule)
    sync = await _run_rule(metric, spec, rule)
    if sync is None:
        return None
    outcome = _describe_sync(metric, spec, sync)
    if not outcome:
        return None

    remedy = f"add this rule to {metric.provider.rules_place}"
    if spec is not metric.spec:
        missing = "pod" if isinstance(metric.spec, PodsMetric) else "namespace"
        remedy = f"{_IF_OWN_LOAD}, {remedy}, and use an External metric, because they have no {missing} label"
    elif origin.has_rule:
        remedy += f"; it takes over {spec.metric.name} in all namespaces"
    if "namespaced" in resources:
        remedy += ". The series are not in the HPA's namespace, so the rule lets every namespace read them"
    if facts := await _list_distortions(metric.resolver, sync):
        remedy = (
            f"the query below may be wrong: {'; '.join(facts)}. Narrow the metric's selector or correct the query, "
            f"and run this command again. Only if the query is right, {remedy}"
        )
    remedy = await _add_precondition(metric, metric.provider.url, f"{remedy}. {outcome}")
    return Fix(remedy, _format_rule(metric, spec, rule))


async def _select_as_external(metric: FailingMetric, series: MetricSelector) -> MetricSelector | None:
    """Return the series for an External metric if they lack a label that the metric's own type needs, or None."""
    objects = metric.objects
    if objects is None:
        return None
    labels = await metric.resolver.list_names(Matcher(NAME, "=", series.name))
    if isinstance(metric.spec, PodsMetric):
        return series if set(POD_LABELS).isdisjoint(labels) else None

    if any("namespace" in label for label in labels):  # An object of another namespace may have the same name.
        return None
    label = await find_label(metric.resolver, series, objects)
    return series.add(objects._replace(label=label)) if label else None


async def _map_resources(metric: FailingMetric, origin: MetricOrigin, objects: Matcher | None) -> dict[str, Any] | None:
    """Return a rule's `resources`, with the labels that have the HPA's namespace and objects, or None."""
    resolver = metric.resolver
    series = origin.series.add(*list_matchers(metric.spec))
    overrides = {}
    if objects is not None:
        label = await find_label(resolver, series, objects)
        if not label:
            return None
        series = series.add(objects._replace(label=label))
        overrides[label] = {"resource": objects.label}
        if isinstance(metric.spec, ObjectMetric) and (group := metric.spec.described.api_version.rpartition("/")[0]):
            overrides[label]["group"] = group

    label = await find_label(resolver, series, Matcher("namespace", "=", metric.hpa.namespace))
    if "namespace" in label:  # A job or a queue may have the namespace's name by chance.
        return {"overrides": {label: {"resource": "namespace"}, **overrides}}
    if not isinstance(metric.spec, ExternalMetric):
        return None
    # Only the user knows which of several namespaces is meant.
    namespaces = {item.namespace for item in await resolver.fetch(f"last_over_time({series}[{HISTORY_S}s])")}
    return {"namespaced": False} if len(namespaces) == 1 else None


def _build_rule(spec: NamedMetric, origin: MetricOrigin, resources: dict[str, Any]) -> dict[str, Any]:
    mapped = (Matcher(label, "!=", "") for label in resources.get("overrides", ()))
    # The adapter uses the matchers of seriesQuery only for discovery, so the query needs them too.
    matchers = ",".join(filter(None, (format_matchers(origin.series.matchers), _LABEL_MATCHERS)))
    return {
        "seriesQuery": str(origin.series.add(*mapped)),
        "resources": resources,
        "name": {"as": spec.metric.name},
        "metricsQuery": origin.template.replace(_LABEL_MATCHERS, matchers),
    }


async def _add_zero(metric: FailingMetric, origin: MetricOrigin, rule: dict[str, Any]) -> dict[str, Any]:
    """Read an absent series as 0 while its targets are scraped. The adapter forgets an absent series, but not `up`."""
    series = origin.series
    jobs = await metric.resolver.list_names(Matcher(NAME, "=", series.name), *series.matchers, label="job")
    job = match_any("job", jobs)
    # An `up` series lacks the labels of the HPA's selector, so <<.LabelMatchers>> would not match it.
    mapped = [f'{label}=~"<<index .LabelValuesByName "{label}">>"' for label in rule["resources"].get("overrides", ())]
    up = f"up{{{','.join((format_matchers([job]), *mapped))}}}"
    load = rule["metricsQuery"].replace("<<.Series>>", series.name)
    query = f"({load}) or 0 * (min by (<<.GroupBy>>) ({up}) == 1)"
    return rule | {"seriesQuery": str(MetricSelector("up", (job,))), "metricsQuery": query}


def _get_list_names(spec: NamedMetric) -> tuple[str, str]:
    """Return the name of a metric's list of rules in a chart's values, and in a rules file."""
    return ("external", "externalRules") if isinstance(spec, ExternalMetric) else ("custom", "rules")


async def _run_rule(metric: FailingMetric, spec: NamedMetric, rule: dict[str, Any]) -> SyncInputs | None:
    """Read a metric through a rule, or return None if the rule is invalid."""
    _, key = _get_list_names(spec)
    try:
        rules = parse_rules(dump_yaml({key: [rule]}), "the fix")
    except RulesError:
        return None
    hpa = metric.hpa
    autoscaler = Autoscaler(hpa.namespace, hpa.name, replace(hpa.spec, metrics=(spec,)))
    return await TrialRunner(metric.resolver, metric.client, metric.workload).read(autoscaler, Queries(), rules=rules)


async def _list_distortions(resolver: Resolver, sync: SyncInputs) -> list[str]:
    """Return what `doctor` would report about the query of a tried rule, once the rule is installed."""
    try:
        shape = QueryShape(sync.observation.readings[0].queries[0].promql)
    except PromqlError:  # The server knows an extension of PromQL.
        return []
    return await find_facts(resolver, shape)


def _describe_sync(metric: FailingMetric, spec: NamedMetric, sync: SyncInputs) -> str:
    """Describe the value and the count that a tried rule gives, or return "" if it gives none."""
    evaluation = sync.decide().evaluation
    if evaluation is None or not isinstance(result := evaluation.results[0], Proposal):
        return ""

    total = sum(get_values_milli(sync.observation.readings[0], spec).values()) / 1000
    desired = min(max(result.replicas, sync.autoscaler.replicas_min), metric.hpa.spec.replicas_max)
    outcome = _describe_outcome(metric, f"{format_number(total)} in total", desired)
    if has_value_target(spec) and desired > metric.workload.scale.replicas:
        outcome += "; with a Value target, the count keeps growing unless more pods lower the value"
    return outcome


def _format_rule(metric: FailingMetric, spec: NamedMetric, rule: dict[str, Any]) -> str:
    key, file_key = _get_list_names(spec)
    # Without this value, the first rule would turn off the default rules that other HPAs use.
    kept = {"default": True} if metric.provider.has_implied_rules else {}
    text = f"# Put it after any present rules. In a rules file, the list is named {file_key}.\n"
    text += dump_yaml({"rules": {**kept, key: [rule]}}, is_compact=True)
    if spec is not metric.spec:
        target_type, field = ("Value", "value") if has_value_target(spec) else ("AverageValue", "averageValue")
        target = {"type": target_type, field: str(quantity.from_milli(get_effective_target(spec).amount))}
        entry = {"type": "External", "external": {"metric": {"name": spec.metric.name}, "target": target}}
        selector = ", with its present selector" if spec.metric.selector else ""
        text += f"# In the HPA's spec, instead of the {metric_type(metric.spec)} metric{selector}:\n"
        text += dump_yaml({"metrics": [entry]}, is_compact=True)
    return text.removesuffix("\n")
