"""The inputs and results of the resolver's inference."""

import re
from collections.abc import Iterable, Mapping, Sequence
from enum import Enum, auto
from typing import Final, Literal

import msgspec

from controller.api.observed import Pod, Scale
from controller.api.spec import Reference
from controller.metrics.prometheus.promql.selectors import Matcher
from controller.tools.query_shape import MetricSelector

Labels = Mapping[str, str]
Choice = tuple[str, ...]
"""Arguments of `create` that answer a question."""

TargetType = Literal["AverageValue", "Value"]
CHOICES_MAX: Final = 8


class WorkloadFacts(msgspec.Struct, frozen=True):
    """A workload with its pods.

    Attributes:
        addresses: The name of the pod at each IP address.
        services: The Services that select the pods.
        probes: The requests per second that the kubelet sends to each HTTP path of one pod.
    """

    namespace: str
    target: Reference
    scale: Scale
    pods: tuple[Pod, ...] = ()
    addresses: Mapping[str, str] = {}
    services: tuple[str, ...] = ()
    probes: Mapping[str, float] = {}


class Overrides(msgspec.Struct, frozen=True):
    """The user's answers, which replace the inference. None leaves a question to the data.

    Attributes:
        may_reach_zero: Whether the HPA has minReplicas 0.
    """

    target_type: TargetType | None = None
    is_absent_zero: bool | None = None
    may_reach_zero: bool = False


class Series(msgspec.Struct, frozen=True):
    """A series without its name.

    Attributes:
        samples: Unix times in seconds with finite values. There is at least one.
        is_histogram: Whether the series is a native histogram. The values are then its counts.
    """

    labels: Labels
    samples: Sequence[tuple[float, float]]
    is_histogram: bool = False

    @property
    def source(self) -> tuple[str, str]:
        """The job and instance, which identify the scrape target."""
        return self.get("job"), self.get("instance")

    @property
    def value(self) -> float:
        """The newest value."""
        return self.samples[-1][1]

    def get(self, label: str) -> str:
        """Return a label's value. As in Prometheus, a missing label is empty."""
        return self.labels.get(label, "")


class DoubtKind(Enum):
    """The questions that the data can leave open."""

    SERIES = auto()
    """Do these series measure the workload's load? The author of a written query has decided that."""
    OTHER_WORKLOAD = auto()
    """Should the workload scale on what the pods of another workload report about themselves?"""
    TYPE = auto()
    """Are the series counters or gauges?"""
    REPEATED_EVENTS = auto()
    """Do the values of a label count the same events?"""
    COPIES = auto()
    """Are the series of several targets copies or parts?"""
    FUTURE_COPIES = auto()
    """Would a second pod of the exporter repeat the count?"""
    SHARED_QUEUE = auto()
    """Do all pods report one queue?"""
    OTHER_PODS = auto()
    """Does the selector name the pods of other workloads on purpose?"""


class Doubt(msgspec.Struct, frozen=True):
    """An open question. The inference goes on with the plainest reading, and its caller decides what to do.

    Attributes:
        choices: The selectors that would settle the question.
        labels: The labels in question.
        is_slight: Whether only a name suggests the other reading.
    """

    kind: DoubtKind
    text: str
    choices: tuple[Choice, ...] = ()
    labels: tuple[str, ...] = ()
    is_slight: bool = False


class UnresolvedError(Exception):
    """The data does not determine a metric. Each of the `choices` would. `doubts` has all open questions."""

    def __init__(self, message: str, choices: Iterable[Choice] = (), doubts: Iterable[Doubt] = ()) -> None:
        super().__init__(message)
        self.choices = tuple(choices)
        self.doubts = tuple(doubts)


class Selection(msgspec.Struct):
    """The series that measure a workload, and the reasons. The steps of the inference narrow and extend it.

    Attributes:
        given: The user's selector.
        series: The selected series.
        target_labels: The labels that tell how a series was scraped, instead of what it measures.
        matchers: The matchers that were added.
        probe_matchers: The matchers that leave out probes. Their series still show that an idle pod is scraped.
        owner_label: The label that tells the pods apart, or "" if the series are not those of the workload's pods.
        pod_label: The same label if it holds pod names, as a Pods metric needs.
        pod_matcher: The matcher for the present and future pods in that label, or None if no pattern fits only them.
        name_label: The label that holds the name of the workload or its Service, or "".
        namespace_label: The label that holds the workload's namespace, or "".
        info: The selection of `target_info` that the pod and namespace labels come from, or None.
        local: The series of `given` that were scraped in the workload's namespace, whether selected or not.
        age_s: The age of the newest sample.
        deleted_pods: The former pods of the workload whose series are still exported.
        probe_rate_per_s: The probe requests of one pod that the selected series may still count.
        doubled: The reasons for matchers that exclude second measurements of the same load.
        foreign: The reasons for matchers that exclude the load of other workloads.
    """

    given: MetricSelector
    series: list[Series]
    target_labels: frozenset[str] = frozenset()
    matchers: list[Matcher] = []
    probe_matchers: list[Matcher] = []
    owner_label: str = ""
    pod_label: str = ""
    pod_matcher: Matcher | None = None
    name_label: str = ""
    namespace_label: str = ""
    info: "Selection | None" = None
    local: list[Series] = []
    age_s: float = 0
    deleted_pods: list[str] = []
    probe_rate_per_s: float = 0
    doubled: list[str] = []
    foreign: list[str] = []
    evidence: list[str] = []
    warnings: list[str] = []
    doubts: list[Doubt] = []

    @property
    def is_joined(self) -> bool:
        """Whether the pod and namespace labels come from `target_info`."""
        return self.info is not None

    @property
    def is_recorded(self) -> bool:
        """Whether the name is that of a recording rule, which usually holds a rate."""
        return ":" in self.given.name

    def has_doubt(self, kind: DoubtKind) -> bool:
        """Return whether a question is open."""
        return any(doubt.kind is kind for doubt in self.doubts)

    @property
    def selector(self) -> MetricSelector:
        """The user's selector with the added matchers."""
        return self.given.add(*self.matchers)

    @property
    def dimensions(self) -> list[str]:
        """The exporter's own labels."""
        known = {*self.target_labels, self.owner_label}
        return [label for label in list_labels(self.series) if label not in known]

    def keep(self, matcher: Matcher) -> bool:
        """Add a matcher, and return whether it excludes a series."""
        count = len(self.series)
        self.series = [item for item in self.series if matches(matcher, item.labels)]
        self.matchers.append(matcher)
        return len(self.series) < count

    def doubt_label(
        self,
        label: str,
        problem: str,
        among: Sequence[Series] = (),
        *,
        kind: DoubtKind = DoubtKind.SERIES,
        may_add_up: bool = False,
    ) -> None:
        """Add a doubt whose choices are the values of a label, in the selected series or `among` others."""
        values = list_values(among or self.series, label)
        if self.given.mentions(label):
            values = list(filter(None, values))
        matchers = [Matcher(label, "=", value) for value in values[:CHOICES_MAX]]
        if may_add_up:
            matchers.append(Matcher(label, "=~", ".*"))
        choices = tuple(choose_metric(self.given.add(item)) for item in matchers)
        self.doubts.append(Doubt(kind, f"{problem}; add a matcher", choices, (label,)))


class HealthSeries(msgspec.Struct, frozen=True):
    """A series with which an exporter reports on its backend, such as `redis_up`."""

    name: str
    healthy_value: int


class ScrapeTargets(msgspec.Struct, frozen=True):
    """The targets that a metric's series are scraped from.

    Attributes:
        matchers: The matchers for their `up` series. They stay valid when a pod is replaced.
        up: The `up` series that match now.
        is_exclusive: Whether every target that matches exports the metric, so that none can vouch for another.
        are_pods: Whether the targets are the workload's pods, with the same pod label as the series.
    """

    matchers: tuple[Matcher, ...]
    up: tuple[Series, ...]
    is_exclusive: bool = True
    are_pods: bool = False
    health: tuple[HealthSeries, ...] = ()


class Plan(msgspec.Struct, frozen=True):
    """The steps that compute a metric from a selection.

    Attributes:
        interval_s: The scrape interval, or 0 if it is unknown.
        is_type_certain: Whether the metadata or the samples confirm `is_counter`.
        is_average: Whether each series is an average or a fraction, which must not be added up.
        copy_labels: The labels in which copies of one measurement were seen to differ.
        is_queue: Whether the series describe something outside their exporter, so that further series are copies.
        targets: The scrape targets, or None if no `up` series describes the series.
        namespace_labels: The labels in which the scrape targets of this Prometheus have their namespace.
        has_own_timestamps: Whether the exporter dates its samples, so that they do not arrive at regular times.
        is_absent_zero: Whether an absent series reads as 0.
    """

    selection: Selection
    is_counter: bool
    interval_s: int = 0
    is_type_certain: bool = True
    is_average: bool = False
    copy_labels: tuple[str, ...] = ()
    is_queue: bool = False
    targets: ScrapeTargets | None = None
    namespace_labels: tuple[str, ...] = ("namespace",)
    has_own_timestamps: bool = False
    is_absent_zero: bool = False

    @property
    def sources(self) -> list[Series]:
        """The `up` series of the targets that export the selected series."""
        sources = {item.source for item in self.selection.series}
        return [up for up in self.targets.up if up.source in sources] if self.targets else []

    @property
    def can_show_idle(self) -> bool:
        """Whether an `up` series can supply the zero for an absent series."""
        return self.targets is not None and (self.targets.are_pods or not self.selection.pod_label)


def choose_metric(selector: MetricSelector) -> Choice:
    """Return the choice of a selector."""
    return "--metric", str(selector)


def choose_query(query: str, target_type: TargetType | None = None) -> Choice:
    """Return the choice of a query, on one line. No string in the query has a line break, because it is escaped."""
    choice = ("--query", " ".join(map(str.strip, query.splitlines())))
    return (*choice, "--target-type", target_type) if target_type else choice


def matches(matcher: Matcher, labels: Labels) -> bool:
    """Evaluate a matcher that the resolver built. A user's pattern must be left to Prometheus."""
    value = labels.get(matcher.label, "")
    is_equal = bool(re.fullmatch(matcher.value, value)) if "~" in matcher.operator else value == matcher.value
    return is_equal != matcher.operator.startswith("!")


def match_any(label: str, values: Iterable[str]) -> Matcher:
    """Return a matcher for exactly these values."""
    unique = sorted(set(values))
    if len(unique) == 1:
        return Matcher(label, "=", unique[0])
    return Matcher(label, "=~", "|".join(map(escape, unique)))


def escape(value: str) -> str:
    """Escape a value for a regular expression. Unlike `re.escape`, this leaves dashes and spaces alone."""
    return re.sub(r"([\\.+*?()|\[\]{}^$])", r"\\\1", value)


def list_labels(series: Iterable[Series]) -> list[str]:
    """Return the sorted label names."""
    return sorted({label for item in series for label in item.labels})


def list_values(series: Iterable[Series], label: str) -> list[str]:
    """Return a label's sorted values, including "" if a series lacks it."""
    return sorted({item.get(label) for item in series})


def list_varying(series: Sequence[Series]) -> list[str]:
    """Return the labels in which the series differ."""
    return [label for label in list_labels(series) if len(list_values(series, label)) > 1]


def get_shared_labels(series: Sequence[Series]) -> dict[str, str]:
    """Return the labels that all series have with one value."""
    varying = list_varying(series)
    return {label: series[0].labels[label] for label in list_labels(series) if label not in varying}


def group_by(series: Iterable[Series], labels: Iterable[str]) -> list[list[Series]]:
    """Group series by the values of some labels."""
    groups: dict[tuple[str, ...], list[Series]] = {}
    names = tuple(labels)
    for item in series:
        groups.setdefault(tuple(map(item.get, names)), []).append(item)
    return list(groups.values())
