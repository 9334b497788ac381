"""Examine the Prometheus queries of an HPA: those of annotations, chart values, rules and KEDA triggers.

Every query takes the same path. The result is its evidence, and a finding for each fault that was observed. The review
runs on the user's machine and with the user's access to Prometheus.
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from controller.algorithm.record import SyncInputs
from controller.api.annotations import get_queries
from controller.api.display import metric_name, resource_name, strip_digest
from controller.api.holds import GUARD_SUFFIX, find_holds
from controller.api.keda import is_keda_metric
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.observed import ExternalReading, QueryTrace, ReadFailure, Reading
from controller.api.selectors import SelectorError
from controller.api.spec import Autoscaler, ExternalMetric, ObjectMetric, PodsMetric, get_source_name
from controller.kube.rest.client import RestClient
from controller.metrics.prometheus.configured import ConfiguredQueries
from controller.metrics.prometheus.evaluation import POD
from controller.metrics.prometheus.matchers import QueryError
from controller.metrics.prometheus.promql.literals import PromqlError, PromqlSyntaxError
from controller.metrics.prometheus.promql.queries import parse_untrusted
from controller.metrics.prometheus.promql.selectors import Matcher
from controller.metrics.prometheus.responses import PrometheusError
from controller.metrics.prometheus.rules import AdapterRules, DiscoveryRule, UsageRule
from controller.metrics.router import ANNOTATED
from controller.recorder.samples import get_values_milli
from kubectl_hpa.client.rule_listing import check_syntax
from kubectl_hpa.create.emptiness import SELECTORS_MAX, describe_short_range, explain_empty
from kubectl_hpa.create.facts import find_facts
from kubectl_hpa.create.manifests import NamedMetric
from kubectl_hpa.create.model import WorkloadFacts, match_any
from kubectl_hpa.create.resolver import Resolver
from kubectl_hpa.create.samples import SCRAPES_PER_WINDOW
from kubectl_hpa.create.trial import TrialRunner
from kubectl_hpa.diagnosis.codes import Code
from kubectl_hpa.diagnosis.details import QueryDetails, SelectorTrace
from kubectl_hpa.diagnosis.finding import Finding, Severity
from kubectl_hpa.diagnosis.prometheus import check_queries, report_unguarded
from kubectl_hpa.diagnosis.snapshot import Review
from kubectl_hpa.promql.shape import QueryShape, SelectorUse
from kubectl_hpa.review import origin, stages
from kubectl_hpa.review.adapter_rules import IntendedRule, check_rule, find_rule, map_labels
from kubectl_hpa.review.fixes import FailingMetric
from kubectl_hpa.review.hold_causes import HoldInspector
from kubectl_hpa.review.provider import RULES_FILE, Installation
from kubectl_hpa.review.series import add_history, add_rows, read_selector
from kubectl_hpa.review.targets import TargetInspector
from kubectl_hpa.text.formatting import describe_source

TRIGGER_SOURCE: Final = "KEDA's trigger"

_IDLE_MAX_S: Final = 86_400
"""A series that existed within this time may be absent only because there is no load."""

_Traces = Mapping[SelectorUse, SelectorTrace | None]
"""The main selectors of a query, each with its trace if it is empty."""


class ReviewInputs(msgspec.Struct, frozen=True):
    """The inputs of a review, beside the HPA and its workload.

    Attributes:
        rules: The rules of hpa-controller or prometheus-adapter, or None if no rules serve the metrics.
        is_detailed: Whether to read each query's largest series and recent values, which no finding needs.
        timeout_s: The time for one HPA, or None for no limit. A review keeps what it has read by then.
        instants_s: The Unix times at which the reviewed HPA's count changed, for the recent values.
        installation: The programs that provide metrics, or None if `rules` need not be installed.
        is_foreign: Whether another controller scales the reviewed HPA.
        errors: Its controller's error for each metric without a value, by index. Only `installation` needs them.
    """

    resolver: Resolver
    client: RestClient
    rules: AdapterRules | None = None
    configured: ConfiguredQueries = {}
    is_detailed: bool = False
    timeout_s: float | None = None
    instants_s: tuple[float, ...] = ()
    installation: Installation | None = None
    is_foreign: bool = False
    errors: Mapping[int, str] = {}


async def review_hpa(
    inputs: ReviewInputs, hpa: HorizontalPodAutoscaler, workload: WorkloadFacts, triggers: Mapping[str, str]
) -> Review:
    """Review an HPA. `triggers` has the query of each metric that KEDA reads from this Prometheus, by metric name.

    Raises:
        PrometheusError, TimeoutError: No metric was read. A later failure is noted in the review.
    """
    runner = TrialRunner(inputs.resolver, inputs.client, workload)
    autoscaler = Autoscaler(hpa.namespace, hpa.name, hpa.spec)
    queries = get_queries(hpa.metadata)
    async with asyncio.timeout(inputs.timeout_s) as deadline:
        sync = await runner.read(autoscaler, queries, configured=inputs.configured, rules=inputs.rules)
    review = Review()
    readings = list(sync.observation.readings)
    holds = find_holds(hpa.spec.metrics)
    for index, metric in enumerate(hpa.spec.metrics):
        if index in holds:
            continue
        name = get_source_name(metric)
        reading = readings[index]
        reviewer = _MetricReviewer(inputs, hpa, workload, review, sync, index)
        is_working = isinstance(metric, NamedMetric) and _has_status(hpa, metric)
        try:
            async with asyncio.timeout_at(deadline.when()):
                if name in triggers:
                    readings[index] = ExternalReading(())  # The controller's clients cannot read it.
                    readings[index] = await reviewer.review_trigger(triggers[name], is_working=is_working)
                elif reading.queries:
                    await reviewer.review_reading(reading)
                elif isinstance(reading, ReadFailure) and reading.origin == ANNOTATED:
                    reason = "" if _is_inactive(hpa) else f": {reading.message}"  # A finding quotes the condition.
                    review.skip(f"the query for {strip_digest(name)} was not sent{reason}")
                elif isinstance(reading, ReadFailure) and not is_working:
                    await reviewer.review_missing()
        except TimeoutError:
            review.skip(
                f"the series of {strip_digest(name)} were not examined completely, because Prometheus was too slow"
            )
        except (PrometheusError, PromqlError, QueryError, SelectorError) as error:
            review.skip(f"the series of {strip_digest(name)} were not examined: {error}")
    review.sync = replace(sync, observation=replace(sync.observation, readings=tuple(readings)))
    return review


def _is_inactive(hpa: HorizontalPodAutoscaler) -> bool:
    return any(item.type == "ScalingActive" and item.status == "False" for item in hpa.status.conditions)


def _has_status(hpa: HorizontalPodAutoscaler, metric: NamedMetric) -> bool:
    """Return whether the HPA's controller reads the metric from some source."""
    return not _is_inactive(hpa) and any(entry.metric == metric.metric for entry in hpa.status.metrics)


def _describe_failing(
    inputs: ReviewInputs, hpa: HorizontalPodAutoscaler, workload: WorkloadFacts, index: int
) -> FailingMetric | None:
    """Return a metric whose path can be followed, or None. A metric that works in the cluster needs no fix."""
    spec = hpa.spec.metrics[index]
    if not isinstance(spec, NamedMetric) or is_keda_metric(spec):
        return None
    if isinstance(spec, PodsMetric) and not workload.pods:
        return None
    metric = FailingMetric(inputs.resolver, inputs.client, hpa, workload, spec, RULES_FILE)
    installation = inputs.installation
    if installation is None:
        return metric
    if index not in inputs.errors:
        return None
    is_external = isinstance(spec, ExternalMetric)
    provider = installation.find_provider("external" if is_external else "custom", is_foreign=inputs.is_foreign)
    return replace(metric, provider=provider, installation=installation, error=inputs.errors[index])


class _MetricReviewer:
    """Adds the evidence and the findings about one metric to a review."""

    def __init__(
        self,
        inputs: ReviewInputs,
        hpa: HorizontalPodAutoscaler,
        workload: WorkloadFacts,
        review: Review,
        sync: SyncInputs,
        index: int,
    ) -> None:
        self._inputs = inputs
        self._resolver = inputs.resolver
        self._targets = TargetInspector(inputs.resolver, workload)
        self._workload = workload
        self._review = review
        self._sync = sync
        self._index = index
        self._metric = sync.autoscaler.metrics[index]
        self._name = get_source_name(self._metric)
        holds = {name: position for position, name in find_holds(sync.autoscaler.metrics).items()}
        self._hold = sync.observation.readings[holds[self._name]] if self._name in holds else None
        rules = inputs.rules or AdapterRules()
        self._rules = rules.external if isinstance(self._metric, ExternalMetric) else rules.custom
        self._other_rules = rules.custom if isinstance(self._metric, ExternalMetric) else rules.external
        self._failing = _describe_failing(inputs, hpa, workload, index)
        self._usage_rules = {"cpu": rules.usage.cpu, "memory": rules.usage.memory} if rules.usage else {}
        self._rule: DiscoveryRule | UsageRule | None = None
        self._series = ""
        self._mapped: dict[str, Matcher] = {}
        self._namespace_label = inputs.resolver.settings.query_policy.namespace_label
        self._pod_label = POD

    async def review_trigger(self, query: str, *, is_working: bool) -> ExternalReading:
        """Review and read a KEDA trigger. Raise PromqlError, and send nothing, if a tenant may not send it."""
        details = self._add_query(TRIGGER_SOURCE, query)
        subject = self._describe(details)
        try:
            # A trigger may rightly read another namespace, so it gets no namespace matcher.
            sent = parse_untrusted(query).text
            result = await self._resolver.server.query_samples(sent)
        except (PrometheusError, PromqlSyntaxError) as error:
            is_server_fault = isinstance(error, PrometheusError) and not error.is_query_error
            is_extension = isinstance(error, PromqlSyntaxError) and is_working
            if is_server_fault or is_extension:
                raise
            self._add(Finding(Code.PROMETHEUS_INVALID_QUERY, f"{subject} fails: {error}", "correct the query"))
            return ExternalReading(())

        if len(result) > 1:
            text = f"{subject} returns {len(result)} series, and KEDA needs one"
            self._add(Finding(Code.PROMETHEUS_INVALID_QUERY, text, "select one series, or aggregate them"))
        elif not result:
            details.notes.append("KEDA reads an empty result as 0, unless the trigger sets ignoreNullValues to false")
        elif not result[0].samples:
            self._add(Finding(Code.PROMETHEUS_NAN, f"{subject} returns NaN or infinity", ""))
        await self._examine(details, sent, is_empty=not result)
        return ExternalReading(tuple(round(value * 1000) for item in result for _, value in item.samples))

    async def review_reading(self, reading: Reading) -> None:
        """Review a query as the controller's clients sent it."""
        trace = self._choose_trace(reading)
        details = self._add_query(describe_source(trace), trace.promql)
        if isinstance(reading, ReadFailure) and trace.series_count is None and not trace.is_invalid:
            raise PrometheusError(reading.message)  # This command's own failure is no fault of the HPA.
        self._review.observed += check_queries(self._sync, self._index)
        if trace.is_invalid:
            await self._review_rule()
            return

        if rule := await self._find_used_rule(trace):
            await self._use_rule(rule)
        has_result = bool(get_values_milli(reading, self._metric) or trace.non_finite)
        is_rejected = isinstance(reading, ReadFailure) and bool(trace.series_count)
        if isinstance(reading, ReadFailure) and is_rejected and not has_result:
            self._add(Finding(Code.PROMETHEUS_NO_DATA, reading.message, ""))
        shape = await self._examine(details, trace.promql, is_empty=not (has_result or is_rejected))
        if shape.has_unchecked_zero and self._hold is None and not self._review.findings:
            self._add(report_unguarded(self._name))

        failing = self._failing
        has_rule_value = self._rule is not None and bool(get_values_milli(reading, self._metric))
        if has_rule_value and failing and failing.provider.adapter:
            self._add(stages.report_lost_value(failing, details.source))

    async def _find_used_rule(self, trace: QueryTrace) -> DiscoveryRule | UsageRule | None:
        rules = [rule for rule in self._rules if rule.line == trace.rule_line]
        if found := await find_rule(self._resolver, rules, self._name):  # The default rules share one line.
            rule, self._series = found
            return rule
        return next((rule for rule in self._usage_rules.values() if rule.line == trace.rule_line), None)

    def _choose_trace(self, reading: Reading) -> QueryTrace:
        """Return the query to show. Resource rules send one for CPU and one for memory, and need both results."""
        own = reading.queries[-1] if resource_name(self._metric) == "memory" else reading.queries[0]
        return next((trace for trace in (own, *reading.queries) if not trace.series_count), own)

    async def review_missing(self) -> None:
        """Review a failing metric for which no query was sent."""
        if await self._review_rule() or self._failing is None:
            return
        failing = self._failing
        need = await stages.describe_unprovided(failing, await self._find_origin(), self._rules)
        finding = await stages.find_first_break(failing, need)

        provider = failing.provider
        are_rules_known = bool(provider.rules_place) and not provider.other
        is_observed = finding.code is Code.PROMETHEUS_TARGET_DOWN and not provider.other
        if are_rules_known or is_observed or finding.snippet:
            self._add(finding)
            self._review.unprovided.add(self._index)
        else:
            self._review.skip(stages.describe_unchecked(failing, need))

    async def _review_rule(self) -> bool:
        """Trace the seriesQuery of the rule that was meant to provide a failing metric. Return whether there is one."""
        if not isinstance(self._metric, NamedMetric):
            return False
        found = await find_rule(self._resolver, self._rules, self._name)
        if found is None:
            return False

        rule, self._series = found
        await self._use_rule(rule)
        intended = IntendedRule(rule, self._series, self._metric, self._mapped)
        details = self._add_query(f"the seriesQuery of the rule {rule.location}", str(intended.selector))
        await self._read_selectors(details, [SelectorUse(intended.selector)])
        trace = details.selectors[0].trace
        problem = await check_syntax(self._resolver.server, rule)
        invalid = Finding(Code.PROMETHEUS_INVALID_QUERY, problem, "correct the rule") if problem else None
        symptom = check_rule(intended, trace) or invalid
        if symptom:
            meant = await self._describe_rule(is_valid=invalid is None)
            await self._follow(stages.Need(intended.selector, trace, meant, symptom))
        if invalid and invalid is not symptom:
            self._add(invalid)
        return True

    async def _describe_rule(self, *, is_valid: bool = True) -> origin.MetricOrigin | None:
        if not isinstance(self._rule, DiscoveryRule):
            return None
        mapped_labels = [item.label for item in self._mapped.values()]
        written = await origin.describe_rule(self._resolver, self._rule, self._series, mapped_labels)
        if is_valid:
            return written
        named = await origin.describe_by_name(self._resolver, written.series, self._name)
        return replace(named, has_rule=True, is_assumed=True) if named else None

    async def _find_origin(self) -> origin.MetricOrigin | None:
        """Return the meaning that a rule for another type of metric gives the name, or else that of a convention."""
        found = await find_rule(self._resolver, self._other_rules, self._name)
        if found is None:
            return await origin.find_by_name(self._resolver, self._name)
        return replace(await origin.describe_rule(self._resolver, *found, mapped_labels=()), has_rule=False)

    async def _follow(self, need: stages.Need) -> None:
        self._add(await stages.find_first_break(self._failing, need) if self._failing else need.symptom)

    async def _use_rule(self, rule: DiscoveryRule | UsageRule) -> None:
        self._rule = rule
        self._mapped = await map_labels(self._inputs.client, rule, self._metric, self._workload)
        labels = {resource: matcher.label for resource, matcher in self._mapped.items()}
        self._namespace_label = labels.get("namespace") or self._namespace_label
        self._pod_label = labels.get("pod") or POD

    async def _examine(self, details: QueryDetails, sent: str, *, is_empty: bool) -> QueryShape:
        """Add the evidence and the findings for a query that Prometheus has answered."""
        if self._inputs.is_detailed:
            await self._read_history(details, sent)
        shape = QueryShape(sent)
        uses = self._list_uses(shape)
        await self._read_selectors(details, uses)
        main = {use: item.trace for use, item in zip(uses, details.selectors, strict=False) if not use.is_auxiliary}

        if finding := await self._explain_hold():
            effect = "has no value" if is_empty else "has incomplete data, so its hold blocks scale-down"
            self._add(replace(finding, text=f"{strip_digest(self._name)} {effect}: {finding.text}"))
        elif is_empty:
            await self._report_empty(details, shape, main)
        elif shape.has_fallback and (cause := await self._describe_emptiness(main)):
            text = f"{self._describe(details)} uses its fallback after `or`: {cause}"
            await self._report_absence(text, main, await self._judge_fallback(main))
        else:
            await self._check_value(details, shape, main)
        return shape

    async def _report_empty(self, details: QueryDetails, shape: QueryShape, main: _Traces) -> None:
        cause = await self._describe_emptiness(main)
        has_short_range = bool(cause) and not any(main.values())
        text = f"{self._describe(details)} returns no data: {cause or await explain_empty(self._resolver, shape)}"
        if self._failing is None or not main:
            await self._report_absence(text, main, "problem")
            return

        remedy = f"use a range of at least {SCRAPES_PER_WINDOW} scrape intervals" if has_short_range else ""
        symptom = self._check_mapping(main) or Finding(Code.PROMETHEUS_NO_DATA, text, remedy)
        use = next(filter(main.get, main), next(iter(main)))
        meant = await self._describe_rule() or origin.describe_query(shape, use)
        await self._follow(stages.Need(use.selector, main[use], meant, symptom))

    def _list_uses(self, shape: QueryShape) -> list[SelectorUse]:
        """Return each selector once, the main ones first. A Pods metric's are narrowed to the pods that count."""
        is_joined = any(use.is_auxiliary and not use.is_fallback for use in shape.uses)
        pods = [pod.name for pod in self._workload.pods] if isinstance(self._metric, PodsMetric) else []
        uses = {}
        for use in sorted(shape.uses, key=lambda use: use.is_auxiliary):
            may_be_relabeled = is_joined or not {"label_replace", "label_join"}.isdisjoint(use.functions)
            keeps_pods = not any(item.drops(self._pod_label) for item in use.aggregations)
            selector = use.selector
            if pods and keeps_pods and not may_be_relabeled:
                selector = selector.add(match_any(self._pod_label, pods))
            if use.selector not in uses:
                uses[use.selector] = replace(use, selector=selector)
        return list(uses.values())

    async def _read_selectors(self, details: QueryDetails, uses: Sequence[SelectorUse]) -> None:
        if len(uses) > SELECTORS_MAX:
            details.notes.append(f"only {SELECTORS_MAX} of its {len(uses)} selectors were examined")
        for use in uses[:SELECTORS_MAX]:
            found = await read_selector(self._resolver, use, self._namespace_label)
            details.selectors.append(found)
            if found.series and self._inputs.is_detailed:
                try:
                    await add_rows(self._resolver, found, use)
                except PrometheusError as error:
                    details.notes.append(f"cannot read the values of {found.name}: {error}")

    async def _read_history(self, details: QueryDetails, sent: str) -> None:
        is_total = isinstance(self._metric, ObjectMetric | ExternalMetric)
        pods = None if is_total else {pod.name for pod in self._workload.pods}
        try:
            await add_history(self._resolver, details, sent, pods, self._inputs.instants_s)
        except PrometheusError as error:
            details.notes.append(f"cannot read the recent values: {error}")

    async def _explain_hold(self) -> Finding | None:
        """Return the cause of a hold that lasts, or None."""
        hold = self._hold
        if hold is None or not hold.queries or hold.queries[0].series_count is None:
            return None
        is_released = any(value <= 0 for value in get_values_milli(hold, self._metric).values())
        if is_released:
            return None
        inspector = HoldInspector(self._resolver, self._targets, QueryShape(hold.queries[0].promql))
        is_guard = any(get_source_name(item) == self._name + GUARD_SUFFIX for item in self._sync.autoscaler.metrics)
        return await inspector.find_cause(is_per_pod=isinstance(self._metric, PodsMetric), is_guard=is_guard)

    def _check_mapping(self, main: _Traces) -> Finding | None:
        """Report a rule whose query is empty because the series lack a label that the rule maps."""
        trace = next(filter(None, main.values()), None)
        if trace is None or not isinstance(self._rule, DiscoveryRule) or not isinstance(self._metric, NamedMetric):
            return None
        if not trace.lacks_label or all(item.label != trace.label for item in self._mapped.values()):
            return None
        return check_rule(IntendedRule(self._rule, trace.name, self._metric, self._mapped), trace)

    async def _describe_emptiness(self, main: _Traces) -> str:
        """Say which main selector has no series or too short a range, or return "" if all of them have values."""
        trace = next(filter(None, main.values()), None)
        if trace is None:
            return await describe_short_range(self._resolver, list(main))
        return trace.describe()

    async def _judge_fallback(self, main: _Traces) -> Severity | None:
        """Return the severity of a fallback that is in use, or None if it only covers a period without load."""
        for use, trace in main.items():
            if trace is None:
                continue
            if await self._resolver.exists(use.selector, _IDLE_MAX_S):
                return None
            return "problem" if trace.lacks_label else "advice"  # A series may appear with the first request.
        return "problem"  # The range is too short.

    async def _report_absence(self, text: str, main: _Traces, severity: Severity | None) -> None:
        """Report missing series. A failed scrape of their exporter is a problem, whatever the `severity`."""
        for use, trace in main.items():
            if trace and (fault := await self._targets.describe_fault(use.selector)):
                self._add(Finding(Code.PROMETHEUS_TARGET_DOWN, f"{text}; {fault}", ""))
                return
        if severity is not None:
            self._add(Finding(Code.PROMETHEUS_NO_DATA, text, "", severity))

    async def _check_value(self, details: QueryDetails, shape: QueryShape, main: _Traces) -> None:
        """Report the facts that distort a value."""
        for fact in await find_facts(self._resolver, shape):
            self._add(Finding(Code.PROMETHEUS_WRONG_VALUE, f"check {self._describe(details)}: {fact}", ""))
        for use in main:
            # A hold covers a total's target that is only starting, and is reported if it lasts.
            is_covered = self._hold is not None and not isinstance(self._metric, PodsMetric)
            if fault := await self._targets.describe_fault(use.selector, reports_down=not is_covered):
                text = f"{strip_digest(self._name)} lacks the series of a target: {fault}"
                self._add(Finding(Code.PROMETHEUS_TARGET_DOWN, text, "", "advice"))
                return

    def _describe(self, details: QueryDetails) -> str:
        return f"the query for {strip_digest(self._name)} in {details.source}"

    def _add_query(self, source: str, promql: str) -> QueryDetails:
        details = QueryDetails(source, promql)
        self._review.queries.setdefault(self._index, []).append(details)
        return details

    def _add(self, finding: Finding) -> None:
        self._review.findings.append(replace(finding, metric=metric_name(self._metric)))
