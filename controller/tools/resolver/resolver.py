"""Collect the evidence for the inference from Prometheus, and run its result through the controller's own code."""

import asyncio
import difflib
import re
import tempfile
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from controller.algorithm.history import History
from controller.algorithm.record import SyncInputs
from controller.algorithm.result import Proposal
from controller.api import selectors
from controller.api.annotations import Queries
from controller.api.codec.autoscalers import parse_spec
from controller.api.observed import Observation, ReadFailure, Reading
from controller.api.spec import Autoscaler
from controller.kube.discovery import Discovery
from controller.kube.rest.client import RestClient
from controller.metrics.options import PROMETHEUS, SourceSettings
from controller.metrics.prometheus.promql.selectors import NAME, Matcher, format_label
from controller.metrics.prometheus.responses import PrometheusError
from controller.metrics.prometheus.server import PrometheusServer
from controller.metrics.registry import Dependencies, build_metrics_router
from controller.metrics.router import MetricsRouter
from controller.reconciler.fetch import build_query
from controller.telemetry.monitor import PrometheusMonitor
from controller.tools.formatting import format_amount, format_replicas
from controller.tools.resolver.combination import combine
from controller.tools.resolver.definition import Definition, define, dump_yaml
from controller.tools.resolver.model import (
    Plan,
    Selection,
    Selector,
    Series,
    UnresolvedError,
    Workload,
    list_values,
    match_any,
)
from controller.tools.resolver.ownership import INFO, build_mention_pattern, choose_narrowing, select_series
from controller.tools.resolver.samples import ChangeCounts, classify
from controller.tools.summary import get_values_milli
from controller.util.clock import SystemClock

HISTORY_S: Final = 3600
"""The period in which the resolver searches for a series that is absent now."""

_SAMPLES_S: Final = 600
_SERIES_MAX: Final = 300
"""With more series, the resolver reads only those that mention the workload."""

_LABELS_MAX: Final = 60
_SOURCES_MAX: Final = 20


class Trial(msgspec.Struct, frozen=True):
    """The result of running an HPA's metrics once.

    Attributes:
        values: The first metric's values by pod. A single value has the key "".
        per_pod: The amount that is compared with the target.
        proposed: The replicas that the metrics ask for, before `minReplicas` and `maxReplicas`.
        errors: The failures of the other metrics.
    """

    values: Mapping[str, float]
    per_pod: float
    replicas: int
    proposed: int
    errors: tuple[str, ...] = ()

    def describe_value(self) -> str:
        """Describe the value, such as `30 per pod (3 pods, 25 to 35)`."""
        low, high, each = (
            format_amount(round(value * 1000))
            for value in (min(self.values.values()), max(self.values.values()), self.per_pod)
        )
        if "" in self.values:
            return f"{each} per pod" + ("" if low == each else f" ({low} in total)")
        spread = "" if low == high else f", from {low} to {high}"
        return f"{each} per pod ({len(self.values)} measured{spread})"

    def describe(self) -> str:
        """Describe the value and the replica count that follows from it."""
        return f"{self.describe_value()}, which asks for {format_replicas(self.proposed)}"


class Resolver:
    """Resolves metrics with one Prometheus. Every method can raise PrometheusError.

    Attributes:
        settings: The connection to Prometheus, and the installation's policy for annotations.
    """

    def __init__(self, settings: SourceSettings, server: PrometheusServer, client: RestClient) -> None:
        self.settings = settings
        self.server = server
        self._client = client
        self._start_s: float | None = None

    async def list_names(self, selector: str, label: str = "") -> list[str]:
        """List the label names, or the values of a label, of the recent series of a selector."""
        return (await self.server.list_names(selector, await self._get_start_s(), label))[0]

    async def list_values(self, selector: Selector, label: str) -> list[str]:
        """List a label's values in the recent series of a selector."""
        return list_values(await self.fetch(_count_by(label, selector, HISTORY_S)), label)

    async def _get_start_s(self) -> float:
        """Return the time since which a series counts as existing. The local clock may differ from the server's."""
        if self._start_s is None:
            found = await self.fetch("vector(1)")
            if not found:
                raise PrometheusError(f"{self.server.name} returned nothing for vector(1)")
            self._start_s = found[0].samples[0][0] - HISTORY_S
        return self._start_s

    async def exists(self, selector: Selector) -> bool:
        """Return whether a selector has matched a series recently."""
        return await self.server.has_series(str(selector), await self._get_start_s())

    async def fetch(self, query: str) -> list[Series]:
        """Run a query for a vector or a range."""
        return [Series(labels, samples) for labels, samples in await self.server.query_samples(query) if samples]

    async def resolve(self, workload: Workload, selector: Selector) -> Definition:
        """Derive a metric from a series selector. Raise UnresolvedError if the data does not determine one."""
        return define(await self.infer(workload, selector), workload, self.settings)

    async def infer(
        self, workload: Workload, given: Selector, *, is_written: bool = False, may_be_absent: bool = False
    ) -> Plan:
        """Read the series of a selector and plan their metric. Raise UnresolvedError if the data is ambiguous."""
        # The administrator's matchers say which of several clusters this is.
        local = given.add(*(Matcher(label, "=", value) for label, value in self.settings.query_policy.matchers))
        forced = local.matchers[len(given.matchers) :] if local != given and await self.exists(local) else ()
        series, narrowing, pod_count = await self._read_series(workload, given.add(*forced))
        jobs = match_any("job", list_values(series, "job"))
        targets, infos = [await self._fetch_optional(str(Selector(name, (jobs, *forced)))) for name in ("up", INFO)]
        selection = select_series(workload, given, series, targets, infos, is_written=is_written)
        selection.matchers[:0] = (*forced, *narrowing)
        if pod_count and not selection.pod_label:
            raise UnresolvedError(f"{given} has too many series; add a matcher")
        selection.sampled_from = pod_count
        selection.may_be_absent = may_be_absent
        declared = ""
        with suppress(PrometheusError):  # Many servers have no metadata.
            declared = await self.server.get_type(given.name)
        history = ChangeCounts() if declared == "counter" else await self._read_history(selection)
        kind = classify(given.name, declared, selection.series, history)
        return combine(selection, kind, workload, await self._add_samples(targets, selection))

    async def _read_series(
        self, workload: Workload, selector: Selector
    ) -> tuple[list[Series], tuple[Matcher, ...], int]:
        """Return the series with their samples, any matcher that narrowed them, and `Selection.sampled_from`."""
        for range_s in (_SAMPLES_S, HISTORY_S):
            if counts := await self.fetch(f"count(last_over_time({selector}[{range_s}s]))"):
                break
        else:
            raise await self._explain_absence(selector)
        matcher = None
        pod_count = 0
        if counts[0].samples[0][1] > _SERIES_MAX:
            labels = await self.list_names(str(selector))
            pattern = build_mention_pattern(workload)
            mentions = {
                label: selector.add(Matcher(label, "=~", pattern)) for label in labels[:_LABELS_MAX] if label != NAME
            }
            queries = (_count_by(label, narrowed, range_s) for label, narrowed in mentions.items())
            matcher, pod_count = choose_narrowing(workload, await self.fetch(" or ".join(queries)))
        added = (matcher,) if matcher else ()
        try:
            series = await self.fetch(f"{selector.add(*added)}[{range_s}s]")
        except PrometheusError as error:
            if error.cause != "size":
                raise
            raise UnresolvedError(f"{selector} has too many series; add a matcher") from error
        if not series:
            raise UnresolvedError(f"{selector} has only NaN or native histograms; use --query")
        return series, () if pod_count else added, pod_count

    async def _explain_absence(self, selector: Selector) -> UnresolvedError:
        problem = f"Prometheus has no series {selector} in the last hour"
        kept = Selector(selector.name)
        if selector.matchers and await self.exists(kept):
            for matcher in selector.matchers:
                if not await self.exists(kept.add(matcher)):
                    found = await self.fetch(_count_by(matcher.label, kept, HISTORY_S))
                    return Selection(kept, found).ask_for(matcher.label, problem) if found else UnresolvedError(problem)
                kept = kept.add(matcher)
        words = [word for word in re.findall("[a-zA-Z0-9]+", selector.name) if word not in ("total", "count")]
        names = await self.list_names(f'{{{NAME}=~".*({"|".join(words)}).*"}}', NAME)
        similar = difflib.get_close_matches(selector.name, set(names) - {selector.name}, n=3, cutoff=0.7)
        return UnresolvedError(problem, (("--metric", name) for name in similar))

    async def _fetch_optional(self, query: str) -> list[Series]:
        """Fetch evidence that the inference can do without if there is too much of it."""
        try:
            return await self.fetch(query)
        except PrometheusError as error:
            if error.cause != "size":
                raise
            return []

    async def _read_history(self, selection: Selection) -> ChangeCounts:
        label = "instance" if selection.is_joined else selection.owner_label or "instance"
        selector = selection.selector.add(match_any(label, list_values(selection.series, label)[:_SOURCES_MAX]))
        results = [await self.fetch(f"max({name}({selector}[{HISTORY_S}s]))") for name in ("resets", "changes")]
        return ChangeCounts(*(round(found[0].samples[0][1]) if found else 0 for found in results))

    async def _add_samples(self, targets: list[Series], selection: Selection) -> list[Series]:
        """Replace the `up` series of some selected instances by the same series with their recent samples."""
        if not targets:
            return targets
        sources = tuple(
            match_any(label, list_values(selection.series, label)[:_SOURCES_MAX]) for label in ("job", "instance")
        )
        # The range must reach the last samples, to tell an idle series from one with delayed timestamps.
        age_s = await self._get_start_s() + HISTORY_S - max(item.samples[-1][0] for item in selection.series)
        range_s = _SAMPLES_S if age_s < _SAMPLES_S / 2 else HISTORY_S
        found = await self._fetch_optional(f"{Selector('up', sources)}[{range_s}s]")
        by_labels = {frozenset(item.labels.items()): item for item in found}
        return [by_labels.get(frozenset(item.labels.items()), item) for item in targets]

    @asynccontextmanager
    async def open_router(self, workload: Workload, rules: str) -> AsyncIterator[MetricsRouter]:
        """Open the controller's metrics clients with these rules, which may be empty, for a workload's pods."""
        with tempfile.TemporaryDirectory() as directory:
            settings = replace(self.settings, query_annotations=True, sample_times=False, share_queries=False)
            if rules:
                (path := Path(directory, "rules.yaml")).write_text(rules)
                chains = dict.fromkeys(("custom", "external"), (PROMETHEUS,))
                ahead_s = max(0, SystemClock().now().wall_ns / 1e9 - await self._get_start_s() - HISTORY_S)
                age_max_s = settings.series_age_max_s + ahead_s
                settings = replace(settings, chains=chains, rules_file=str(path), series_age_max_s=age_max_s)
            dependencies = Dependencies(
                client=self._client,
                discovery=Discovery(self._client, asyncio.get_running_loop().time),
                clock=SystemClock(),
                pods=lambda *_: workload.pods,
                period_s=0,
                monitor=PrometheusMonitor(),
            )
            router = build_metrics_router(settings, dependencies)
        try:
            yield router
        finally:
            await router.close()

    async def run(
        self, workload: Workload, definition: Definition, target: str, others: Sequence[Mapping[str, Any]] = ()
    ) -> Trial:
        """Run a metric, and any `others`, as a sync would. Raise UnresolvedError if it returns no value."""
        async with self.open_router(workload, build_rules_file([definition])) as router:
            return await run_trial(router, workload, definition, target, others)


def _count_by(label: str, selector: Selector, range_s: int) -> str:
    return f"count by ({format_label(label)}) (last_over_time({selector}[{range_s}s]))"


def build_rules_file(definitions: Sequence[Definition]) -> str:
    """Return a rules file with the rules of these metrics, or "" if they need none."""
    rules: dict[str, list[Any]] = {}
    for definition in definitions:
        for family, items in definition.build_rules().items() if definition.rule else ():
            rules.setdefault(family, []).extend(items)
    return dump_yaml({"default": False, **rules}) if rules else ""


async def read_metrics(
    router: MetricsRouter, workload: Workload, autoscaler: Autoscaler, queries: Queries
) -> SyncInputs:
    """Read every metric of an HPA, and return the inputs of a sync without history."""
    selector = selectors.parse(workload.scale.selector)
    readings = list[Reading]()
    for metric in autoscaler.metrics:
        query = build_query(autoscaler, metric, selector, queries)
        readings.append(query if isinstance(query, ReadFailure) else await router.read(query))
    observation = Observation(workload.scale, pods=workload.pods, readings=tuple(readings))
    return SyncInputs(autoscaler, observation, History(recommendations=()), SystemClock().now())


async def run_trial(
    router: MetricsRouter,
    workload: Workload,
    definition: Definition,
    target: str,
    others: Sequence[Mapping[str, Any]] = (),
) -> Trial:
    """Like `Resolver.run`, with a router that has the definition's rule."""
    replicas = workload.scale.replicas
    if not replicas:
        raise UnresolvedError(f"{workload.target.name} has 0 replicas, which turns an HPA off; scale it to 1 first")
    # The limits must allow the current count, or the algorithm would not evaluate the metrics.
    spec = {"scaleTargetRef": {}, "minReplicas": 1, "maxReplicas": replicas}
    parsed = parse_spec(spec | {"metrics": [definition.build_metric(target), *others]})
    autoscaler = Autoscaler(workload.namespace, workload.target.name, replace(parsed, target=workload.target))
    queries = Queries({} if definition.rule else {definition.name: definition.query})
    inputs = await read_metrics(router, workload, autoscaler, queries)
    evaluation = inputs.decide().evaluation
    if evaluation is None:
        raise UnresolvedError(f"the scale of {workload.target.name} has no usable pod selector")
    first, *rest = evaluation.results
    if not isinstance(first, Proposal):
        reading = inputs.observation.readings[0]
        reason = reading.message if isinstance(reading, ReadFailure) else "no series matches"
        raise UnresolvedError(f"{definition.query} has no value now: {reason}")
    found = get_values_milli(inputs.observation.readings[0], autoscaler.metrics[0])
    values = {name: value / 1000 for name, value in found.items()}
    divisor = len(values) if definition.is_per_pod or definition.is_average else replicas
    errors = tuple(result.error for result in rest if not isinstance(result, Proposal))
    proposed = replicas if evaluation.replicas is None else evaluation.replicas
    return Trial(values, sum(values.values()) / divisor, replicas, proposed, errors)
