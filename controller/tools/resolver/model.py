"""The inputs and results of the resolver's inference."""

import re
import shlex
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

import msgspec

from controller.api.observed import Pod, Scale
from controller.api.spec import Reference
from controller.metrics.prometheus.promql.literals import quote_string
from controller.metrics.prometheus.promql.selectors import Matcher, format_matchers

Labels = Mapping[str, str]
CHOICES_MAX: Final = 8


class Workload(msgspec.Struct, frozen=True):
    """A scale target. `addresses` maps IPs to pod names, and `services` has the Services that select its pods."""

    namespace: str
    target: Reference
    scale: Scale
    pods: tuple[Pod, ...] = ()
    addresses: Mapping[str, str] = {}
    services: tuple[str, ...] = ()


class Series(msgspec.Struct, frozen=True):
    """A series without its name. `samples` has Unix times in seconds with finite values, and is never empty."""

    labels: Labels
    samples: Sequence[tuple[float, float]]

    def get(self, label: str) -> str:
        """Return a label's value. As in Prometheus, a missing label is empty."""
        return self.labels.get(label, "")


class Selector(msgspec.Struct, frozen=True):
    """A series name and matchers."""

    name: str
    matchers: tuple[Matcher, ...] = ()

    def __str__(self) -> str:
        return self.format()

    def format(self, extra: str = "") -> str:
        """Return the selector as PromQL, with `extra` after its matchers. A name with dots needs Prometheus 3."""
        is_plain = re.fullmatch(r"[a-zA-Z_:][a-zA-Z0-9_:]*", self.name)
        inside = ",".join(
            filter(None, ("" if is_plain else quote_string(self.name), format_matchers(self.matchers), extra))
        )
        return (self.name if is_plain else "") + (inside and f"{{{inside}}}")

    def add(self, *matchers: Matcher) -> "Selector":
        """Return a narrower selector."""
        return Selector(self.name, tuple(dict.fromkeys((*self.matchers, *matchers))))

    def mentions(self, label: str) -> bool:
        """Return whether a matcher uses the label."""
        return any(matcher.label == label for matcher in self.matchers)


class UnresolvedError(Exception):
    """The data does not determine a metric. Each of the `choices` holds flags of `create` that would."""

    def __init__(self, message: str, choices: Iterable[tuple[str, object]] = ()) -> None:
        super().__init__(message)
        self.choices = tuple(f"{flag} {shlex.quote(str(value))}" for flag, value in choices)


class Selection(msgspec.Struct):
    """The series that measure a workload, and the reasons. The steps of the inference narrow and extend it.

    Attributes:
        given: The user's selector.
        series: The selected series.
        target_labels: The labels that tell how a series was scraped, instead of what it measures.
        is_written: Whether the selector comes from a written query, whose author chose the series.
        matchers: The matchers that were added.
        owner_label: The label that tells the pods apart, or "" if the series are not those of the workload's pods.
        pod_label: The same label if it holds pod names, as a Pods metric needs.
        name_label: The label that holds the name of the workload or its Service, or "".
        namespace_label: The label that holds the workload's namespace, or "".
        is_joined: Whether the pod and namespace labels come from `target_info`.
        sampled_from: If `series` has only a sample of the pods, the number of pods that have series; otherwise 0.
        may_be_absent: Whether the author of a query expected idle series to be absent.
        may_be_shared: Whether the pods may all report the same external value.
        type_doubt: The reason that the series may be a counter or a gauge, or "".
        doubled: The reasons for matchers that exclude second measurements of the same load.
        foreign: The reasons for matchers that exclude the load of other workloads.
    """

    given: Selector
    series: list[Series]
    target_labels: frozenset[str] = frozenset()
    is_written: bool = False
    matchers: list[Matcher] = []
    owner_label: str = ""
    pod_label: str = ""
    name_label: str = ""
    namespace_label: str = ""
    is_joined: bool = False
    sampled_from: int = 0
    may_be_absent: bool = False
    may_be_shared: bool = False
    type_doubt: str = ""
    doubled: list[str] = []
    foreign: list[str] = []
    evidence: list[str] = []
    warnings: list[str] = []

    @property
    def selector(self) -> Selector:
        """The user's selector with the added matchers."""
        return self.given.add(*self.matchers)

    def keep(self, matcher: Matcher) -> bool:
        """Add a matcher, and return whether it excludes a series."""
        count = len(self.series)
        self.series = [item for item in self.series if matches(matcher, item.labels)]
        self.matchers.append(matcher)
        return len(self.series) < count

    def ask_for(self, label: str, problem: str, *, may_add_up: bool = False) -> UnresolvedError:
        """Return an error whose choices are the values of a label."""
        matchers = [Matcher(label, "=", value) for value in list_values(self.series, label)[:CHOICES_MAX]]
        matchers += [Matcher(label, "=~", ".*")] if may_add_up else []
        return UnresolvedError(f"{problem}; add a matcher", (("--metric", self.given.add(item)) for item in matchers))


class Plan(msgspec.Struct, frozen=True):
    """The steps that compute a metric from a selection.

    Attributes:
        interval_s: The scrape interval, or 0 if it is unknown.
        is_type_certain: Whether the metadata or the samples confirm `is_counter`.
        is_average: Whether each series is an average or a fraction, which must not be added up.
        copy_labels: The labels in which copies of one measurement differ.
        guard: Matchers for the `up` series that allow reading an absent series as 0, or None for no zero.
        guard_labels: The labels that all those `up` series share.
    """

    selection: Selection
    is_counter: bool
    interval_s: int = 0
    is_type_certain: bool = True
    is_average: bool = False
    copy_labels: tuple[str, ...] = ()
    guard: tuple[Matcher, ...] | None = None
    guard_labels: Labels = {}


def matches(matcher: Matcher, labels: Labels) -> bool:
    """Evaluate a matcher that the resolver built."""
    pattern = matcher.value if "~" in matcher.operator else re.escape(matcher.value)
    return bool(re.fullmatch(pattern, labels.get(matcher.label, ""))) is (matcher.operator[0] == "=")


def match_any(label: str, values: Iterable[str]) -> Matcher:
    """Return a matcher for exactly these values."""
    first, *others = unique = sorted(set(values))
    return Matcher(label, "=~", "|".join(map(escape, unique))) if others else Matcher(label, "=", first)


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
    return {label: series[0].labels[label] for label in sorted(set(list_labels(series)) - set(list_varying(series)))}


def group_by(series: Iterable[Series], labels: Iterable[str]) -> list[list[Series]]:
    """Group series by the values of some labels."""
    groups: dict[tuple[str, ...], list[Series]] = {}
    names = tuple(labels)
    for item in series:
        groups.setdefault(tuple(map(item.get, names)), []).append(item)
    return list(groups.values())
