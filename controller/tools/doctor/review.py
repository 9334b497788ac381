"""Review the Prometheus metrics of existing HPAs with the resolver. A fix is reported only after it returned a value.

The review runs on the user's machine and with the user's access to Prometheus, so it may show any series.
"""

import json
import re
import shlex
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from controller.algorithm.result import Proposal
from controller.api import quantity
from controller.api.annotations import ANNOTATION, get_queries
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.observed import PodsReading, QueryTrace, ReadFailure
from controller.api.selectors import SelectorError
from controller.api.spec import (
    Autoscaler,
    ExternalMetric,
    ObjectMetric,
    PodsMetric,
    get_effective_target,
    has_value_target,
)
from controller.metrics.prometheus.matchers import Matchers, QueryError
from controller.metrics.prometheus.promql.literals import PromqlError
from controller.metrics.prometheus.promql.selectors import Matcher, parse_series_selector
from controller.metrics.prometheus.rules import QUERY_FIELDS, SAFE_SERIES_NAME, AdapterRules, parse_rules
from controller.metrics.prometheus.scope import UNRESTRICTED
from controller.metrics.prometheus.templates import Template
from controller.tools.diagnosis.codes import Code
from controller.tools.diagnosis.finding import Finding, Severity
from controller.tools.diagnosis.prometheus import report_ignored_selector
from controller.tools.diagnosis.snapshot import Review
from controller.tools.formatting import format_replicas
from controller.tools.introspection.probe import guess_series
from controller.tools.introspection.routes.sources import Sources
from controller.tools.resolver.create import choose_name, find_obstacle, format_rule_steps
from controller.tools.resolver.definition import Definition, build_rule, dump_yaml, format_range, render_total
from controller.tools.resolver.model import Plan, Selector, UnresolvedError, Workload
from controller.tools.resolver.repair import repair_query
from controller.tools.resolver.resolver import Resolver, Trial, read_metrics
from controller.tools.resolver.samples import SCRAPES_PER_WINDOW
from controller.tools.resolver.shape import RATES, Shape
from controller.tools.resolver.written import Check, check_query
from controller.tools.summary import get_values_milli

NamedMetric = PodsMetric | ObjectMetric | ExternalMetric
_LABELS_SHOWN: Final = 8
_PLAIN: Final = Template("<<.Series>>{<<.LabelMatchers>>}", QUERY_FIELDS)


class Context(msgspec.Struct, frozen=True):
    """The inputs that all reviews of a run share.

    Attributes:
        rules: The text of the rules that serve the metrics, or "".
        sources: The installation of hpa-controller, or None.
        hpas: All HPAs that were listed, for the choice of metric names.
    """

    resolver: Resolver
    rules: str
    sources: Sources | None
    hpas: Sequence[HorizontalPodAutoscaler]
    is_other_active: bool = False


async def review_hpa(
    context: Context, hpa: HorizontalPodAutoscaler, workload: Workload, triggers: Sequence[str]
) -> Review:
    """Review an HPA. `triggers` has the Prometheus query of each trigger of its ScaledObject, or "".

    Raises:
        PrometheusError: Prometheus failed.
        RulesError: The rules are invalid.
    """
    autoscaler = Autoscaler(hpa.namespace, hpa.name, hpa.spec)
    review = Review()
    rules = parse_rules(context.rules, "the rules") if context.rules else AdapterRules()
    # The algorithm evaluates no metric while the count is outside the limits.
    spec = replace(hpa.spec, replicas_min=1, replicas_max=max(1, workload.scale.replicas))
    async with context.resolver.open_router(workload, context.rules) as router:
        inputs = await read_metrics(router, workload, replace(autoscaler, spec=spec), get_queries(hpa.metadata))
    evaluation = inputs.decide().evaluation
    for index, metric in enumerate(hpa.spec.metrics):
        if not isinstance(metric, NamedMetric):
            continue
        reading = inputs.observation.readings[index]
        reviewer = _MetricReviewer(context, hpa, workload, index, review)
        result = evaluation.results[index] if evaluation else None
        reviewer.proposed = result.replicas if isinstance(result, Proposal) else None
        trigger = re.fullmatch(r"s(\d+)-prometheus.*", metric.metric.name)
        # The query may use an extension of PromQL. Other rules report real mistakes.
        with suppress(PromqlError, SelectorError):
            if trigger and int(trigger[1]) < len(triggers) and (query := triggers[int(trigger[1])]):
                await reviewer.review_trigger(query)
            elif reading.queries:
                has_value = not isinstance(reading, ReadFailure) and bool(get_values_milli(reading, metric))
                measured = len(reading.samples) if isinstance(reading, PodsReading) else 0
                # A result that the client rejects has no other finding.
                if isinstance(reading, ReadFailure) and reading.queries[0].series_count:
                    reviewer.cause = reading.message
                await reviewer.review_query(reading.queries[0], has_value=has_value, measured=measured)
            elif isinstance(reading, ReadFailure) and not _has_status(hpa, metric):
                await reviewer.review_unknown(rules)
    return review


def _has_status(hpa: HorizontalPodAutoscaler, metric: NamedMetric) -> bool:
    """Return whether the HPA's controller reads the metric from some source."""
    is_failing = any(item.type == "ScalingActive" and item.status == "False" for item in hpa.status.conditions)
    return not is_failing and any(entry.metric == metric.metric for entry in hpa.status.metrics)


class _MetricReviewer:
    """Adds the findings about one metric to a review.

    Attributes:
        proposed: The replicas that the metric asks for now, or None.
        cause: The reason that the metric has no value, unless the sync's findings give it.
    """

    def __init__(
        self, context: Context, hpa: HorizontalPodAutoscaler, workload: Workload, index: int, review: Review
    ) -> None:
        metric = hpa.spec.metrics[index]
        assert isinstance(metric, NamedMetric)  # noqa: S101  # The caller skips other metrics.
        if isinstance(metric, ObjectMetric) and metric.described.kind != "Namespace":
            workload = replace(workload, services=(*workload.services, metric.described.name))
        self._context = context
        self._resolver = context.resolver
        self._hpa = hpa
        self._workload = workload
        self._index = index
        self._metric = metric
        self._name = metric.metric.name
        self._review = review
        self._target = str(quantity.from_milli(get_effective_target(metric).amount or 1))
        self._is_trigger = False
        self._ignored: Sequence[Matcher] = ()
        self.proposed: int | None = None
        self.cause = ""

    async def review_trigger(self, query: str) -> None:
        """Review the query of a KEDA trigger. Its server may differ from the one that is asked here."""
        self._is_trigger = True
        self._review.queries.append(f"{self._name} is KEDA's query {' '.join(query.split())}")
        is_known = any([await self._resolver.exists(Selector(use.selector.name)) for use in Shape(query).main_uses])
        if is_known:
            count = len(await self._resolver.fetch(query))
            self.cause = f"its query returns {count} series, and KEDA needs one"
            await self.review_query(QueryTrace(query), has_value=count == 1)
        else:
            await self._check_target_type(Check(shape := Shape(query), is_average=shape.kind == "ratio" or None))

    async def review_query(self, trace: QueryTrace, *, has_value: bool, measured: int = 0) -> None:
        """Review a query as it was sent."""
        is_per_pod = isinstance(self._metric, PodsMetric)
        query = trace.promql
        if ignored := trace.ignored.get("selector"):
            self._ignored = parse_series_selector(f"{{{ignored}}}")
        if not has_value:
            await self._repair_missing(Shape(query))
            return
        check = await check_query(self._resolver, self._workload, query, is_per_pod=is_per_pod)
        self._review.queries.extend(f"{self._name} reads {text}" for text in check.describe_series())
        faults = [Finding(code, f"the query for {self._name} is wrong: {text}", "") for code, text in check.faults]
        if ignored:
            faults.insert(0, report_ignored_selector(f"the query for {self._name}", ignored))
        if not any(plan.is_counter or plan.selection.owner_label for _, plan in check.plans):
            # A worker may well drain other queues than the one that has its name.
            faults = [
                replace(item, severity="advice") if item.code is Code.PROMETHEUS_FOREIGN_SERIES else item
                for item in faults
            ]
        if faults:
            self._review.findings += [await self._add_fix(faults[0], check.shape), *faults[1:]]
        elif not check.plans and len(check.shape.main_uses) == 1 and check.shape.has_fallback:
            await self._repair_fallback(check.shape)
        elif not await self._check_target_type(check):
            await self._check_against_derived(check, measured)
            for text in dict.fromkeys(check.warnings):
                self._warn(text)

    async def review_unknown(self, rules: AdapterRules) -> None:
        """Look for the series of a failing metric that no query was sent for."""
        own, other = (
            (rules.external, rules.custom)
            if isinstance(self._metric, ExternalMetric)
            else (rules.custom, rules.external)
        )
        selector = self._metric.metric.parse_selector()
        queries = []
        with suppress(QueryError):
            for rule, series in (*guess_series(own, self._name), *guess_series(other, self._name)):
                queries.append(Matchers(UNRESTRICTED, selector).render(rule.template, series, ["pod"]).text)
            stem = self._name.removesuffix("_per_second")
            names = filter(SAFE_SERIES_NAME.fullmatch, dict.fromkeys((self._name, f"{stem}_total", stem)))
            queries += (
                Matchers(UNRESTRICTED, selector).render(_PLAIN, series, ()).text
                for series in names
                if "." not in series
            )
        for shape in map(Shape, queries):
            if shape.main_uses and await self._resolver.exists(Selector(shape.main_uses[0].selector.name)):
                await self._repair_missing(shape)
                return

    async def _repair_missing(self, shape: Shape) -> None:
        self._review.repairs[self._name] = await self._add_fix(Finding(Code.PROMETHEUS_NO_DATA, self.cause, ""), shape)

    async def _repair_fallback(self, shape: Shape) -> None:
        finding = Finding(Code.PROMETHEUS_NO_DATA, "no series matches, so the query returns its fallback", "")
        try:
            self._review.repairs[self._name] = self._with_fix(finding, *await self._derive(shape))
        except UnresolvedError as error:
            # An idle series and its fallback are no fault, but nothing shows that the query is right either.
            self._warn(f"not checked: {error}")

    def _warn(self, text: str) -> None:
        self._review.findings.append(Finding(Code.PROMETHEUS_DOUBTFUL, f"{self._name}: {text}", "", "advice"))

    async def _check_target_type(self, check: Check) -> bool:
        """Report an average that is divided again, or a total that is not. Return whether there is a finding."""
        if isinstance(self._metric, PodsMetric):
            return False
        is_value = has_value_target(self._metric)
        shape = check.shape
        if not is_value and (check.is_average or (check.is_average is None and shape.kind == "average")):
            result = "a ratio or quantile" if shape.kind == "ratio" else "an average"
            text = f"{self._name} is {result}, but its AverageValue target divides it by the replicas again"
            remedy = "use a Value target, or make the query return the total with sum()"
            goal = {"type": "Value", "value": self._target}
            is_certain = bool(check.is_average)
        elif is_value and check.is_average is False and check.plans:
            text = f"{self._name} is a total, so its Value target multiplies the replicas in every sync"
            remedy = "use an AverageValue target: the amount that one replica can handle"
            goal = {"type": "AverageValue", "averageValue": self._target}
            # More pods can drain a queue, but they do not lower the rate of incoming requests.
            is_certain = any(plan.is_counter or plan.selection.owner_label for _, plan in check.plans)
        else:
            return False
        kind = "external" if isinstance(self._metric, ExternalMetric) else "object"
        snippet = f"metricType: {goal['type']}" if self._is_trigger else self._format_patch(f"/{kind}/target", goal)
        severity: Severity = "problem" if is_certain else "advice"
        self._review.findings.append(Finding(Code.PROMETHEUS_TARGET_TYPE, text, remedy, severity, snippet=snippet))
        return True

    async def _check_against_derived(self, check: Check, measured: int) -> None:
        """Report a long range or absent pods, but only if the derived query asks for another replica count."""
        if len(check.plans) != 1 or not check.shape.keeps_unit or self.proposed is None:
            return
        use, plan = check.plans[0]
        is_slow = bool(RATES & set(use.functions)) and use.range_s > 2 * SCRAPES_PER_WINDOW * plan.interval_s > 0
        is_incomplete = 0 < measured < len(self._workload.pods) and len(check.shape.uses) == 1
        if not (is_slow or is_incomplete):
            return
        with suppress(UnresolvedError):
            derived, definition, trial = await self._derive(check.shape)
            outcome = f"asks for {format_replicas(self.proposed)} instead of {trial.proposed}"
            if is_incomplete and derived.guard is not None and trial.proposed != self.proposed:
                text = f"{self._name} {outcome}, because idle pods have no series and count as missing"
                finding = Finding(Code.PROMETHEUS_PODS_MISSING, text, "")
            elif is_slow and trial.proposed != self.proposed:
                window = format_range(round(use.range_s))
                text = f"{self._name} {outcome}, because its range of {window} lags behind the load"
                finding = Finding(Code.PROMETHEUS_SLOW_WINDOW, text, "", "advice")
            else:
                return
            self._review.findings.append(self._with_fix(finding, derived, definition, trial))

    async def _add_fix(self, finding: Finding, shape: Shape) -> Finding:
        """Return the finding with the derived fix, or with the reason that there is none."""
        try:
            return self._with_fix(finding, *await self._derive(shape))
        except UnresolvedError as error:
            choices = f" ({', '.join(error.choices)})" if error.choices else ""
            return replace(finding, text=f"{finding.text}; no fix was derived: {error}{choices}".removeprefix("; "))

    async def _derive(self, shape: Shape) -> tuple[Plan, Definition, Trial]:
        """Repair a query, and run the result. Raise UnresolvedError if that gives no value."""
        plan, definition = await repair_query(self._resolver, self._workload, shape, self._ignored)
        if self._is_trigger:  # KEDA adds no matchers, and needs a single value.
            if plan.selection.is_written and definition.is_per_pod:
                raise UnresolvedError("the query returns one value per pod, but KEDA needs a single value")
            total = render_total(plan, "avg" if plan.is_average else "sum", self._workload)
            rule = build_rule(plan.selection.given.name, "", "")
            definition = replace(
                definition, query=definition.query if plan.selection.is_written else total, is_per_pod=False, rule=rule
            )
        others = [hpa for hpa in self._context.hpas if hpa.namespace == self._hpa.namespace and hpa is not self._hpa]
        if not definition.rule and self._name in get_queries(self._hpa.metadata).by_metric:
            definition = replace(definition, name=self._name)
        elif not definition.rule:
            others.append(self._hpa)
        definition = choose_name(definition, self._hpa.name, others, self._context.sources)
        return plan, definition, await self._resolver.run(self._workload, definition, self._target)

    def _with_fix(self, finding: Finding, plan: Plan, definition: Definition, trial: Trial) -> Finding:
        sources = self._context.sources
        selection = plan.selection
        text = "; ".join((finding.text, *selection.evidence[:1]))
        if not selection.owner_label and not isinstance(self._metric, ExternalMetric):
            labels = ", ".join(
                f'{key}="{value}"' for key, value in list(selection.series[0].labels.items())[:_LABELS_SHOWN]
            )
            series = f"{selection.given.name}{{{labels}}}"
            text = f"{finding.text}; {series} does not belong to the target's pods, so it needs an External metric"
        text = text.strip("; ")
        notes = [f"this query was run and returns {trial.describe()}", *definition.warnings]
        if self._is_trigger:
            fields = {
                "metricType": "Value" if definition.is_average else "AverageValue",
                "metadata": {"query": definition.query},
            }
            return replace(
                finding, text=text, remedy="; ".join(("change the trigger", *notes)), snippet=dump_yaml(fields)
            )
        action = "change the HPA"
        lines = list(self._format_commands(definition))
        if definition.rule is not None:
            action, snippet = format_rule_steps(definition, sources, self._context.rules)
            action = f"{action}, then change the HPA"
            lines = [snippet, *lines]
            notes.append(definition.describe_readers())
        if sources and (obstacle := find_obstacle(definition, sources, is_other_active=self._context.is_other_active)):
            notes.append(obstacle)
        return replace(finding, text=text, remedy="; ".join((action, *notes)), snippet="\n".join(lines))

    def _format_commands(self, definition: Definition) -> Iterator[str]:
        before = get_queries(self._hpa.metadata).by_metric
        after = {name: query for name, query in before.items() if name != self._name}
        after |= {} if definition.rule else {definition.name: definition.query}
        if after != before:
            value = dump_yaml(after) if len(after) == 1 else json.dumps(after)
            change = shlex.quote(f"{ANNOTATION}={value}") if after else f"{ANNOTATION}-"
            yield f"kubectl annotate hpa {self._hpa.name} --namespace={self._hpa.namespace} --overwrite {change}"
        metric = definition.build_metric(self._target)
        if metric != json.loads(self._hpa.spec_text)["metrics"][self._index]:
            yield self._format_patch("", metric)

    def _format_patch(self, path: str, value: Any) -> str:
        patch = [{"op": "replace", "path": f"/spec/metrics/{self._index}{path}", "value": value}]
        text = shlex.quote(json.dumps(patch, separators=(",", ":")))
        return f"kubectl patch hpa {self._hpa.name} --namespace={self._hpa.namespace} --type=json --patch={text}"
