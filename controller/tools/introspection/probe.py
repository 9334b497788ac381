"""Collect evidence about the queries of a sync, for `explain`, `doctor` and `rules`. It has no upstream counterpart.

Probes run only on request, never during a sync. Each one returns a few series at most. A probe outside the HPA's
namespace contains nothing that the HPA's author chose, and only the label names of its result are shown.
"""

import asyncio
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

import msgspec
from msgspec.structs import replace

from controller.algorithm.record import SyncInputs
from controller.api import selectors
from controller.api.observed import (
    UNMAPPED,
    ExternalReading,
    QueryProbe,
    QueryTrace,
    ReadFailure,
    Reading,
    known_sample_times,
)
from controller.api.spec import ExternalMetric, MetricSpec, ObjectMetric, PodsMetric, get_source_name
from controller.kube.errors import ApiError
from controller.metrics.cache import SingleFlightCache
from controller.metrics.prometheus.catalog import Catalog, MetricKey
from controller.metrics.prometheus.go_regex import get_literal_parts
from controller.metrics.prometheus.mapper import NAMESPACES, PODS, LabelMapping, MappingError
from controller.metrics.prometheus.promql.independence import format_any_object
from controller.metrics.prometheus.promql.literals import PromqlError
from controller.metrics.prometheus.promql.queries import NAMESPACE, parse_query
from controller.metrics.prometheus.promql.selectors import NAME, Matcher, format_matchers, parse_series_selector
from controller.metrics.prometheus.responses import PrometheusError, sanitize
from controller.metrics.prometheus.rules import DiscoveryRule, GroupResource, UsageRule
from controller.metrics.prometheus.runner import read_times
from controller.metrics.prometheus.scope import Scope, ScopedQuery
from controller.metrics.prometheus.server import PrometheusServer
from controller.metrics.router import MetricsRouter
from controller.tools.guards import find_guards
from controller.tools.query_shape import QueryShape
from controller.tools.scrape_targets import Labels, find_target_fault
from controller.util.timestamps import NANOSECONDS

PROBES_MAX: Final = 96
"""The most queries for one HPA in one request."""

_TIMEOUT_S: Final = 5.0
_TTL_S: Final = 10.0
_SERIES_MAX: Final = 20
_OBJECTS_MAX: Final = 50
_LABELS_MAX: Final = 20
_ROLES: Final = ("series", "namespace", "objects", "selector", "fixed")
"""The roles of matchers, in the order in which they are tried. The HPA's own matchers come after its namespace."""
_SHORT_RANGE: Final = re.compile(r"\[(?:[12]?\d?\ds|[1-4]m)\]")
_NAMESPACE_LABEL: Final = re.compile(r"namespace|(?:^|_)ns$", re.IGNORECASE)
_COPY_LABELS: Final = ("job", "service", "prometheus", "prometheus_replica", "replica")
"""Labels that differ if one target is scraped twice, or by two Prometheus servers."""


class _Subject(msgspec.Struct):
    """A metric's rule, if it has one, and the resource, label and names of the objects that it describes."""

    scope: Scope
    rule: DiscoveryRule | UsageRule | None = None
    series: str = ""
    resource: str = ""
    label: str = ""
    names: Sequence[str] = ()
    selector_labels: Sequence[str] = ()

    @property
    def probe_scope(self) -> Scope:
        """The scope of the probes. Only those of a rule may look for its series in other namespaces."""
        return replace(self.scope, label="") if self.rule else self.scope

    def get_role(self, matcher: Matcher) -> str:
        """Return the entry of `_ROLES` that a matcher belongs to."""
        if matcher.label == NAME:
            return "series"
        if matcher.label == self.scope.label and matcher.value == self.scope.namespace and matcher.operator[0] == "=":
            return "namespace"
        if matcher.label in self.selector_labels:
            return "selector"
        return "objects" if matcher.label == self.label and matcher.operator[0] == "=" else "fixed"

    def redact(self, labels: Labels) -> dict[str, str]:
        """Return a series' labels. If it may belong to another namespace, keep only the values that the HPA knows."""
        namespace = self.scope.namespace
        is_own = all(value == namespace for label, value in labels.items() if _NAMESPACE_LABEL.search(label))
        is_own &= not self.scope.label or labels.get(self.scope.label) == namespace
        known = {namespace, *self.names} if namespace in labels.values() else set()
        shown = sorted(labels.keys() - {NAME})[:_LABELS_MAX]
        return {sanitize(key): sanitize(labels[key]) if is_own or labels[key] in known else "" for key in shown}


class QueryProber:
    """Finds out why a query is empty, and what kind of series it reads. It shares the connection of the syncs."""

    def __init__(self, server: PrometheusServer, catalog: Catalog | None, namespace_label: str = NAMESPACE) -> None:
        """Create a prober. `catalog` is None without rules. `namespace_label` confines annotated queries."""
        time_s = asyncio.get_running_loop().time
        self.catalog = catalog
        self.namespace_label = namespace_label
        self.series = SingleFlightCache(server.query_labels, time_s, _TTL_S)
        self.times = SingleFlightCache(server.query, time_s, _TTL_S)
        self.types = SingleFlightCache(server.get_type, time_s, _TTL_S)

    async def inspect(self, inputs: SyncInputs) -> SyncInputs:
        """Return the inputs with `QueryTrace.probe` set. The probes describe the present, not the time of the sync."""
        inspection = _Inspection(self, inputs)
        pairs = zip(inputs.autoscaler.metrics, inputs.observation.readings, strict=False)
        readings = tuple([await inspection.inspect(metric, reading) for metric, reading in pairs])
        return replace(inputs, observation=replace(inputs.observation, readings=readings))


def build_prober(router: MetricsRouter) -> QueryProber | None:
    """Build a prober for the router's Prometheus, or return None if it has none."""
    if router.prometheus is None:
        return None
    catalog = router.by_rules.catalog if router.by_rules else None
    return QueryProber(router.prometheus, catalog, router.policy.namespace_label)


class _Inspection:
    """The probes for one HPA, which share a deadline and a number of queries."""

    def __init__(self, prober: QueryProber, inputs: SyncInputs) -> None:
        self._prober = prober
        self._inputs = inputs
        self._guards = [inputs.autoscaler.metrics[index] for index in find_guards(inputs.autoscaler.metrics)]
        self._remaining = PROBES_MAX
        self._deadline_s = asyncio.get_running_loop().time() + _TIMEOUT_S

    async def inspect(self, metric: MetricSpec, reading: Reading) -> Reading:
        traces = reading.queries
        if not traces and isinstance(reading, ReadFailure) and reading.lookup_error and reading.kind != "unavailable":
            traces = (QueryTrace("", series_count=0),)
        # Resource rules have a trace for CPU and one for memory, unless both rules send the same query.
        first = int(len(traces) == 1 and get_source_name(metric) == "memory")
        probed = [await self._probe(metric, reading, trace, index) for index, trace in enumerate(traces, first)]
        return replace(reading, queries=tuple(trace for trace in probed if trace.promql))

    async def _probe(self, metric: MetricSpec, reading: Reading, trace: QueryTrace, index: int) -> QueryTrace:
        probe = QueryProbe()
        try:
            async with asyncio.timeout_at(self._deadline_s):
                if (subject := await self._find_subject(metric, trace, index)) is None:
                    return trace
                probe = QueryProbe(subject.series)
                if isinstance(rule := subject.rule, DiscoveryRule) and not trace.promql:
                    trace = QueryTrace(rule.series_query.strip(), rule.line, 0, rule_location=rule.location)
                    matchers = [item for item in parse_series_selector(trace.promql) if item.label != NAME]
                    matchers += (Matcher(NAME, "=", subject.series), *_build_own_matchers(subject))
                    probe = replace(probe, is_undiscovered=True)
                    return replace(trace, probe=await self._find_unmatched(subject, matchers, probe))
                is_zero = isinstance(reading, ExternalReading) and not any(reading.values_milli)
                if trace.series_count == 0 and metric in self._guards:
                    probe = replace(probe, target_fault=await self._find_target_fault(subject, trace.promql))
                elif trace.series_count == 0 or (is_zero and "vector(" in trace.promql):
                    probe = await self._explain_empty(subject, _narrow_query(subject, trace), probe)
                elif trace.series_count:
                    probe = await self._examine_series(subject, trace.promql, probe)
                    if not isinstance(reading, ReadFailure) and not known_sample_times(reading)[0]:
                        probe = replace(probe, age_s=await self._find_age_s(subject, _narrow_query(subject, trace)))
        except (PromqlError, MappingError, selectors.SelectorError):
            pass  # The rule uses an extension of PromQL, or the sync already reports its mistake.
        except (PrometheusError, ApiError, TimeoutError) as error:
            probe = replace(probe, error=str(error) or f"no result within {_TIMEOUT_S:g}s")
        return replace(trace, probe=probe)

    async def _find_subject(self, metric: MetricSpec, trace: QueryTrace, index: int) -> _Subject | None:
        """Find the rule behind a query. Without a query, find the rule that was meant to provide the metric."""
        catalog = self._prober.catalog
        namespace = self._inputs.autoscaler.namespace
        if trace.value_path:
            return _Subject(Scope(namespace, label="", value_path=trace.value_path))
        if catalog is None or (trace.promql and trace.rule_line is None):
            return _Subject(Scope(namespace, self._prober.namespace_label))
        rules = catalog.rules
        served = await catalog.get_names()
        resource: GroupResource | None = PODS
        names = [pod.name for pod in self._inputs.observation.pods[:_OBJECTS_MAX]]
        candidates: Sequence[tuple[DiscoveryRule | UsageRule, str]] = ()
        selector_labels: list[str] = []
        if isinstance(metric, ObjectMetric):
            group = metric.described.api_version.rpartition("/")[0]
            resource = served.find(GroupResource(group, metric.described.kind))
            names = [metric.described.name]
        if isinstance(metric, PodsMetric | ObjectMetric | ExternalMetric):
            name = metric.metric.name
            is_external = isinstance(metric, ExternalMetric)
            resource = None if is_external else resource
            found = (await catalog.find(MetricKey(namespace, resource, name))).definition
            guesses = guess_series(rules.external if is_external else rules.custom, name)
            candidates = [(found.rule, found.series)] if found else list(guesses)
            selector_labels = [item.key for item in metric.metric.parse_selector().requirements]
        elif rules.usage is not None:
            candidates = [((rules.usage.cpu, rules.usage.memory)[index], "")]
        for rule, series in candidates:
            mapping = LabelMapping(rule.mapping, served)
            is_scoped = rule.mapping.namespaced or not isinstance(metric, ExternalMetric)
            label = _get_label(mapping, NAMESPACES) if is_scoped else ""
            subject = _Subject(Scope(namespace, label, rule.line), rule, series)
            subject.selector_labels = selector_labels
            if resource is not None and resource != NAMESPACES:
                subject.resource = served.singular(resource.resource)
                subject.names = names
                subject.label = _get_label(mapping, resource)
            # A rule for many series may have nothing to do with this metric, unless the guessed series exists.
            is_certain = bool(trace.promql) or (isinstance(rule, DiscoveryRule) and rule.series_name)
            if is_certain or await self._select(subject, [Matcher(NAME, "=", series)]):
                return subject
        return None

    async def _find_target_fault(self, subject: _Subject, promql: str) -> str:
        async def fetch(query: str) -> list[Labels]:
            return [subject.redact(labels) for labels in await self._query(subject, query)]

        return await find_target_fault(QueryShape(promql), fetch)

    async def _explain_empty(self, subject: _Subject, promql: str, probe: QueryProbe) -> QueryProbe:
        for selector in parse_query(promql).selectors or ():
            matchers = parse_series_selector(selector.text)
            if "namespace" in map(subject.get_role, matchers) and subject.label and subject.names:
                # A query that HPAs share has no matcher for the objects.
                matchers = [item for item in matchers if subject.get_role(item) != "objects"]
                matchers.append(_match_any(subject.label, subject.names))
            probe = await self._find_unmatched(subject, matchers, probe)
            if probe.unmatched:
                return probe
        if await self._query(subject, promql):
            return probe  # The data arrived after the sync.
        short = _SHORT_RANGE.search(promql)
        if short and await self._query(subject, _SHORT_RANGE.sub("[5m]", promql)):
            return replace(probe, unmatched=("range", short[0]))
        return replace(probe, unmatched=("expression", ""))

    async def _find_unmatched(self, subject: _Subject, matchers: Sequence[Matcher], probe: QueryProbe) -> QueryProbe:
        """Add one matcher after another, and describe the first one that leaves no series."""
        matchers = sorted(matchers, key=lambda matcher: _ROLES.index(subject.get_role(matcher)))
        roles = list(map(subject.get_role, matchers))
        example: Labels = {}
        if not matchers or matchers[0][:2] != (NAME, "="):
            return probe  # Without a series name, a probe could be expensive.
        probe = replace(probe, series=matchers[0].value)
        # An annotation must not even reveal whether a series exists in another namespace.
        first = 0 if subject.rule or subject.scope.value_path else roles.index("namespace")
        for index in range(first, len(matchers)):
            if found := await self._select(subject, matchers[: index + 1]):
                example = found[0]
                continue
            if example and roles[index] in ("namespace", "objects"):
                probe, example = await self._find_labels(subject, probe, example)
            unmatched = (
                "series" if index == first else roles[index],
                sanitize(format_matchers(matchers[index : index + 1])),
            )
            return replace(probe, unmatched=unmatched, labels=subject.redact(example))
        return replace(probe, labels=subject.redact(example))

    async def _find_labels(self, subject: _Subject, probe: QueryProbe, example: Labels) -> tuple[QueryProbe, Labels]:
        """Look for other labels that hold the HPA's namespace and objects. Return the series that has them."""
        if not subject.scope.label:
            return probe, example
        wanted = [(NAMESPACE, subject.scope.label, [subject.scope.namespace])]
        wanted += [(subject.resource, subject.label, list(subject.names))] if subject.names else []
        matchers = [Matcher(NAME, "=", probe.series)]
        relabeled: dict[str, tuple[str, str]] = {}
        for resource, mapped, values in wanted:
            if resource == NAMESPACE:
                similar = list(filter(_NAMESPACE_LABEL.search, example))
            else:
                similar = [label for label, value in example.items() if resource in label or value in values]
            for label in dict.fromkeys((mapped, *similar[:3], f"exported_{resource}")):
                matcher = _match_any(label, values)
                if label.isidentifier() and (found := await self._select(subject, [*matchers, matcher])):
                    matchers.append(matcher)
                    example = found[0]
                    relabeled |= {} if label == mapped else {resource: (mapped, label)}
                    break
            else:
                return probe, example
        return replace(probe, relabeled=relabeled), example

    async def _examine_series(self, subject: _Subject, promql: str, probe: QueryProbe) -> QueryProbe:
        """Find the type of the only series that a query reads, and the series that a sum counts twice."""
        found = parse_query(promql).selectors or ()
        matchers = parse_series_selector(found[0].text) if len(found) == 1 else []
        if not matchers or matchers[0][:2] != (NAME, "="):
            return probe
        probe = replace(probe, series=matchers[0].value)
        if "sum" in promql and not re.search(r"\b(max|min|avg)\b", promql):
            # The series of one object are enough, and a duplicate is more likely to be among the first few.
            one = [_match_any(subject.label, subject.names[:1])] if subject.label and subject.names else []
            series = await self._select(subject, [*matchers, *one])
            if duplicate := _find_duplicate(series):
                label, kept = duplicate
                if value := subject.redact(kept).get(label):
                    fix = Matcher(label, "!=", "") if label == "container" else Matcher(label, "=", value)
                    probe = replace(probe, duplicate=(label, format_matchers([fix])))
        if not found[0].ranged:
            with suppress(PrometheusError):  # Many servers have no metadata.
                probe = replace(probe, series_type=await self._prober.types.get(probe.series))
        return probe

    async def _find_age_s(self, subject: _Subject, promql: str) -> float | None:
        """Return the age of a query's oldest sample, or None. Half of the queries are reserved for other probes."""
        if self._remaining > PROBES_MAX / 2:
            with suppress(PrometheusError):
                self._remaining -= len(parse_query(promql).selectors or ())
                times = await read_times(ScopedQuery(promql, subject.probe_scope), self._prober.times.get)
                evaluated_ns = [point.at_ns for _, vector in times.scraped or () for point in vector.points]
                if evaluated_ns and (scraped_ns := times.lookup({}, 0)) is not None:
                    return round((max(evaluated_ns) - scraped_ns) / NANOSECONDS, 1)
        return None

    async def _select(self, subject: _Subject, matchers: Sequence[Matcher]) -> Sequence[Labels]:
        return await self._query(subject, f"{{{format_matchers(matchers)}}}")

    async def _query(self, subject: _Subject, promql: str) -> Sequence[Labels]:
        self._remaining -= 1
        if self._remaining < 0:
            raise PrometheusError(f"the HPA needs more than {PROBES_MAX} probing queries", "probes")
        return await self._prober.series.get(ScopedQuery(f"topk({_SERIES_MAX}, {promql})", subject.probe_scope))


def guess_series(rules: Sequence[DiscoveryRule], metric: str) -> Iterator[tuple[DiscoveryRule, str]]:
    """Yield the rules that would provide a metric if they found a series, with the name of that series."""
    for rule in reversed(rules):
        parts = get_literal_parts(rule.name_as)
        stem = metric.removeprefix(parts[0]).removesuffix(parts[-1])
        for series in (rule.series_name,) if rule.series_name else (stem, f"{stem}_total"):
            if rule.metric_name(series) == metric and rule.may_provide(metric):
                yield rule, series


def _find_duplicate(series: Sequence[Labels]) -> tuple[str, Labels] | None:
    """Return the label that separates two series with the same measurement, and the series to keep."""
    seen: dict[frozenset[tuple[str, str]], Labels] = {}
    for labels in sorted(series, key=lambda labels: sorted(labels.items())):
        # cAdvisor exports a total for each pod, without a container label, next to the containers.
        is_container = labels.get(NAME, "").startswith("container_") and labels.get("container", "POD") != "POD"
        if is_container and any("container" not in other and other.get("pod") == labels.get("pod") for other in series):
            return "container", labels
        # Two scrapes of a kubelet may name the instance differently, but they agree on the cgroup's id.
        ignored = (*_COPY_LABELS, "endpoint", *(("instance", "node", "metrics_path") if "id" in labels else ()))
        first = seen.setdefault(frozenset(item for item in labels.items() if item[0] not in ignored), labels)
        if "instance" in labels and (differing := [key for key in _COPY_LABELS if first.get(key) != labels.get(key)]):
            return differing[0], first if differing[0] in first else labels
    return None


def _get_label(mapping: LabelMapping, resource: GroupResource) -> str:
    """Return the label of a resource. If the rule maps none, return a label that no series has."""
    try:
        return mapping.label_of(resource)
    except MappingError:
        return UNMAPPED


def _build_own_matchers(subject: _Subject) -> Iterator[Matcher]:
    if subject.scope.label:
        yield Matcher(subject.scope.label, "=", subject.scope.namespace)
    if subject.label and subject.names:
        yield _match_any(subject.label, subject.names)


def _match_any(label: str, values: Sequence[str]) -> Matcher:
    if len(values) == 1:
        return Matcher(label, "=", values[0])
    return Matcher(label, "=~", "|".join(values))


def _narrow_query(subject: _Subject, trace: QueryTrace) -> str:
    """Restrict a shared query to the HPA's objects, so that the series of other workloads do not count as its data."""
    if not (trace.is_shared and subject.names):
        return trace.promql
    return trace.promql.replace(
        format_any_object(subject.label), format_matchers([_match_any(subject.label, subject.names)])
    )
