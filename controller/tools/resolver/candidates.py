"""List the series that a workload could scale on, the likeliest first, each with its value."""

import asyncio
import re
from collections.abc import Iterable, Sequence
from enum import IntEnum
from typing import Final, NamedTuple

import msgspec

from controller.metrics.prometheus.promql.literals import PromqlError
from controller.metrics.prometheus.promql.selectors import NAME, Matcher, format_label, format_matchers
from controller.metrics.prometheus.responses import PrometheusError
from controller.tools.query_shape import MetricSelector
from controller.tools.resolver.model import (
    DoubtKind,
    Overrides,
    UnresolvedError,
    WorkloadFacts,
    escape,
    list_values,
    match_any,
)
from controller.tools.resolver.ownership import NAMESPACE_LABEL, build_mention_pattern, build_name_pattern
from controller.tools.resolver.resolver import Resolver
from controller.tools.resolver.trial import TrialRunner

ROWS_MAX: Final = 20
_NEIGHBOR_ROWS_MIN: Final = 5
_NEIGHBOR_ROWS_MAX: Final = 10
_LABELS_MAX: Final = 100
_CONCURRENCY: Final = 4
_PODS_MAX: Final = 3
_MENTIONS_MAX: Final = 50
_VALUES_MAX: Final = 3
_ACTIVITY_NAMES_MAX: Final = 600
_LIKELY_LABEL: Final = re.compile(
    r"pod|instance|service|ingress|workload|deployment|app$|job|queue|topic|group|backend|proxy|key|name"
)
"""The labels to search first, if Prometheus has too many."""

_URL_SAFE_LABEL: Final = re.compile(r"\w[-\w.]*", re.ASCII)
"""A tenant chooses label names, and the request for a label's values has the name in its path."""

_COLLECTION_LABELS: Final = ("key", "list", "stream")
"""The labels in which exporters name a collection. Under any name, it may serve as a queue."""

_QUEUE_WORDS: Final = "queue|backlog|pending|waiting|_lag"
_NAME_TIERS: Final = (
    re.compile(rf"(requests?|handled|rq|_by_method)_total$|request.*(_count|seconds)$|requests:|{_QUEUE_WORDS}"),
    re.compile(r"request|message|connection|session|active|running|flight|jobs|tasks|busy|work|util|topic"),
)
_NOT_LOAD_NAME: Final = re.compile(
    r"^(up$|ALERTS|(go|process|python|jvm|nodejs|dotnet|kube|kubelet|scrape|promhttp|prober|container)_)"
    r"|[_.](bucket|created|info|sum|max|up)$"
)


class Relation(IntEnum):
    """The relations of a series to a workload, the closest first."""

    OWN = 0
    """The series is about the workload's pods, or a label names the workload."""
    NEIGHBOR = 1
    """The series was scraped in the workload's namespace."""
    OTHER = 2


class RankedSeries(NamedTuple):
    """A selector with its sort key."""

    relation: Relation
    rank: tuple[int, ...]
    selector: MetricSelector


class Candidate(msgspec.Struct, frozen=True, rename="camel"):
    """A series with the metric that `create --metric` derives, or with the reason that it derives none.

    Attributes:
        series: The value for `--metric`.
        needs_administrator: Whether the query needs the chart value `prometheus.queries`.
        choices: The values for `--metric` among which the user must choose.
    """

    series: str
    type: str = ""
    query: str = ""
    per_pod: float | None = None
    is_rate: bool = False
    needs_administrator: bool = False
    notes: tuple[str, ...] = ()
    choices: tuple[str, ...] = ()


async def rank_series(resolver: Resolver, workload: WorkloadFacts, text: str = "") -> list[RankedSeries]:
    """Return the series of a workload and of its namespace, the likeliest first.

    With `text`, return instead any series that has it in its name or in a label's value.
    """
    labels = await _list_searched_labels(resolver)
    in_namespace = Matcher(resolver.settings.query_policy.namespace_label, "=", workload.namespace)
    mentions = await _search_mentions(resolver, labels, workload)
    own = {name: matcher for matcher, names in reversed(mentions.items()) for name in names}
    neighbors = set(await resolver.list_names(in_namespace, label=NAME))

    if text:
        selectors = await _search_text(resolver, labels, text)
    else:
        selectors = [MetricSelector(name) for name in {*own, *neighbors} if not _NOT_LOAD_NAME.search(name)]
    names = {selector.name for selector in selectors}
    names_with_queues = await _find_named(resolver, _list_subject_labels(labels), ".*queue.*", in_namespace)
    names_with_queues |= await _find_named(resolver, _COLLECTION_LABELS, ".+", in_namespace)

    changing: set[str] = set()
    for matcher in set(own.values()):
        changing |= await _find_changing(resolver, matcher, [name for name in names if own.get(name) == matcher])
    changing |= await _find_changing(resolver, in_namespace, (names & neighbors) - own.keys())

    ranked = []
    for selector in selectors:
        name = selector.name
        tier = next((index for index, pattern in enumerate(_NAME_TIERS) if pattern.search(name)), len(_NAME_TIERS))
        is_constant = name not in changing
        if name in own:
            ranked.append(RankedSeries(Relation.OWN, (is_constant, tier, len(name)), selector))
            continue
        # The counters of a neighbor are its own load, but a queue that it exports may be this workload's.
        # A label is better evidence than the series name, which may describe a server's internal backlog.
        has_queue_label = name in names_with_queues
        is_queue = has_queue_label or _is_queue(name)
        is_counter = name.endswith(("_total", "_count"))
        relation = Relation.NEIGHBOR if name in neighbors and not selector.matchers else Relation.OTHER
        rank = (is_counter, not is_queue, is_constant, not has_queue_label, tier, len(name))
        ranked.append(RankedSeries(relation, rank, selector))
    return sorted(ranked, key=lambda item: (item.relation, item.rank, str(item.selector)))


def choose_rows(ranked: Sequence[RankedSeries], *, is_search: bool) -> list[MetricSelector]:
    """Cut the list. The namespace's exporters get a few rows even beside many series of the workload."""
    if is_search:
        return [item.selector for item in ranked[:ROWS_MAX]]
    own = [item.selector for item in ranked if item.relation is Relation.OWN]
    neighbors = [item.selector for item in ranked if item.relation is Relation.NEIGHBOR]
    neighbors = neighbors[: _NEIGHBOR_ROWS_MIN if own else _NEIGHBOR_ROWS_MAX]
    return [*own[: ROWS_MAX - len(neighbors)], *neighbors]


def _is_queue(name: str) -> bool:
    return bool(re.search(_QUEUE_WORDS, name))


async def _search_mentions(
    resolver: Resolver, labels: Sequence[str], workload: WorkloadFacts
) -> dict[Matcher, list[str]]:
    """Return the series names for each label that has a value that names the workload, a pod, or a pod's address."""
    pods = [pod.name for pod in workload.pods[:_PODS_MAX]]
    patterns = [rf"(.*\.)?{escape(pod)}(\..*)?" for pod in pods]
    patterns += (f"{escape(address)}(:[0-9]+)?" for address, pod in workload.addresses.items() if pod in pods)
    mention = re.compile("|".join((*patterns, build_name_pattern(workload))))

    found = {}
    listable = list(filter(_URL_SAFE_LABEL.fullmatch, labels))
    for wide in await _search_labels(resolver, listable, build_mention_pattern(workload)):
        values = await resolver.list_names(wide, label=wide.label)
        if mentions := list(filter(mention.fullmatch, values)):
            matcher = match_any(wide.label, mentions[:_MENTIONS_MAX])
            found[matcher] = await resolver.list_names(matcher, label=NAME)
    return found


async def _list_searched_labels(resolver: Resolver) -> list[str]:
    labels = await resolver.list_names(Matcher(NAME, "=~", ".+"))
    labels = [label for label in labels if label != NAME and not NAMESPACE_LABEL.search(label)]
    labels.sort(key=lambda label: (label != "pod", not _LIKELY_LABEL.search(label), len(label)))
    return labels[:_LABELS_MAX]


def _list_subject_labels(labels: Iterable[str]) -> list[str]:
    """Return the labels in which exporters name what they measure."""
    return [label for label in labels if re.search("key|name|list|stream", label) and "pod" not in label]


async def _search_labels(
    resolver: Resolver, labels: Sequence[str], pattern: str, *scope: Matcher
) -> dict[Matcher, list[str]]:
    """Return the series names for each label that has a value that matches."""
    limit = asyncio.Semaphore(_CONCURRENCY)

    async def search(matcher: Matcher) -> list[str]:
        async with limit:
            return await resolver.list_names(matcher, *scope, label=NAME)

    matchers = [Matcher(label, "=~", pattern) for label in labels]
    results = await asyncio.gather(*map(search, matchers))
    return {matcher: names for matcher, names in zip(matchers, results, strict=True) if names}


async def _find_named(resolver: Resolver, labels: Sequence[str], pattern: str, scope: Matcher) -> set[str]:
    """Return the names of the series in which any of these labels matches."""
    found = await _search_labels(resolver, labels, pattern, scope)
    return {name for names in found.values() for name in names}


async def _search_text(resolver: Resolver, labels: Sequence[str], text: str) -> list[MetricSelector]:
    """Return the series with the text in their name, and those with it in a label, narrowed to the matching values."""
    pattern = f".*{escape(text)}.*"
    by_name = await resolver.list_names(Matcher(NAME, "=~", pattern), label=NAME)
    selectors = {name: [MetricSelector(name)] for name in by_name}
    for matcher, names in (await _search_labels(resolver, labels, pattern)).items():
        new = [name for name in names if name not in selectors and not _NOT_LOAD_NAME.search(name)]
        if not new:
            continue
        sample = MetricSelector(new[0], (matcher,))
        values = list_values(await resolver.count_by(sample, matcher.label), matcher.label)[:_VALUES_MAX]
        for name in new:
            selectors[name] = [MetricSelector(name, (Matcher(matcher.label, "=", value),)) for value in values]
    return [selector for found in selectors.values() for selector in found]


async def _find_changing(resolver: Resolver, scope: Matcher, names: Iterable[str]) -> set[str]:
    """Return the names whose total differs from that of some moments ago. Functions over a range drop the name."""
    wanted = sorted(names, key=len)[:_ACTIVITY_NAMES_MAX]
    if not wanted:
        return set()
    selector = f"{{{format_matchers([Matcher(NAME, '=~', '|'.join(map(escape, wanted))), scope])}}}"
    totals = []
    for offset in ("", " offset 20s", " offset 70s"):
        query = f'label_replace(sum by ({format_label(NAME)}) ({selector}{offset}), "name", "$1", "{NAME}", "(.+)")'
        totals.append({item.get("name"): item.value for item in await resolver.fetch_optional(query)})
    now, *earlier = totals
    return {name for name, value in now.items() if any(past.get(name, value) != value for past in earlier)}


async def describe_candidates(
    resolver: Resolver,
    runner: TrialRunner,
    workload: WorkloadFacts,
    selectors: Sequence[MetricSelector],
    *,
    is_search: bool,
) -> list[Candidate]:
    """Resolve and run each selector. An unusable series affects only its own row.

    Series that only the pods of other workloads export are left out, unless the user searched for them.
    """
    limit = asyncio.Semaphore(_CONCURRENCY)

    async def describe(selector: MetricSelector) -> Candidate | None:
        try:
            async with limit:
                return await _describe(resolver, runner, workload, selector)
        except UnresolvedError as error:
            if not is_search and any(doubt.kind is DoubtKind.OTHER_WORKLOAD for doubt in error.doubts):
                return None
            choices = tuple(choice[1] for choice in error.choices if choice[0] == "--metric")
            return Candidate(str(selector), notes=(str(error),), choices=choices)
        except (PrometheusError, PromqlError) as error:
            return Candidate(str(selector), notes=(str(error),))

    candidates = await asyncio.gather(*map(describe, selectors))
    return list(filter(None, candidates))


async def _describe(
    resolver: Resolver, runner: TrialRunner, workload: WorkloadFacts, selector: MetricSelector
) -> Candidate:
    metric = await resolver.resolve(workload, selector, Overrides())
    trial = await runner.run(metric, "1")
    notes = metric.warnings
    if metric.target_type is None:
        notes = ("it may be a total or a value per pod; a total is assumed here", *notes)
    return Candidate(
        str(selector),
        metric.kind,
        metric.query,
        trial.per_pod,
        metric.plans[0].is_counter,
        bool(metric.value_reason),
        notes,
    )
