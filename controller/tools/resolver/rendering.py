"""Render a plan as PromQL that stays right while monitoring fails.

`rate()` is too low while its range has a gap at either end, and a sum is too low while a target is missing. A query per
pod therefore has no value for such a pod, which Kubernetes counts as being at its target on a scale-down. A total must
keep its value to scale up, so a separate guard has no value instead.
"""

import math
from collections.abc import Collection, Iterable
from typing import Final

from controller.metrics.prometheus.promql.literals import quote_string
from controller.metrics.prometheus.promql.selectors import Matcher, format_label
from controller.tools.query_shape import SCRAPE_WAIT_MAX_S, MetricSelector
from controller.tools.resolver.model import Plan, WorkloadFacts, escape, group_by, list_values, match_any, matches
from controller.tools.resolver.ownership import INFO
from controller.tools.resolver.pod_names import build_pod_name_pattern
from controller.tools.resolver.samples import SCRAPES_PER_WINDOW, measure_jitter_s

CACHE_LIFETIME_S: Final = 5
"""The longest time for which the served metrics APIs keep a result. A total can be this much older than its guard."""

COMPLETE_SCRAPES: Final = SCRAPES_PER_WINDOW + 1
"""The scrapes in a row after which a series is as old as the range of its rate."""

_IDLE_SCRAPES: Final = COMPLETE_SCRAPES + 2
"""The scrapes in a row after which a pod without a series is idle.

After an outage, pods return at different moments of an interval, and a rate needs half an interval more for its second
range. Idle pods must return last, because Kubernetes would count a busy pod that is still missing as at its target.
"""

_RANGE_MAX_S: Final = 3600
"""The longest range that a query annotation may have."""


def format_range(seconds: int) -> str:
    """Format a PromQL duration."""
    return f"{seconds}s" if seconds % 60 else f"{seconds // 60}m"


def _format_offset(seconds: int) -> str:
    return f" offset {format_range(seconds)}" if seconds else ""


def rename_pod_label(query: str, label: str) -> str:
    """Make a query return the pod in the label `pod`, as a Pods metric requires."""
    if label == "pod":
        return query
    return f'label_replace({query}, "pod", "$1", {quote_string(label)}, "(.+)")'


def match_pods(workload: WorkloadFacts, label: str) -> Matcher:
    """Return a matcher for the present and future pods of a workload."""
    matcher = Matcher(label, "=~", build_pod_name_pattern(workload.target))
    if all(matches(matcher, {label: pod.name}) for pod in workload.pods):
        return matcher
    return Matcher(label, "=~", f"{escape(workload.target.name)}-.+")


def get_margin_s(plan: Plan) -> int:
    """Return how late a sample may be without counting as missing.

    `rate()` bridges a gap of 1.1 intervals at the ends of its range (`extrapolatedRate`). With a margin of about that
    size, a range that holds its number of scrapes gives the right rate, even if one scrape in it was missed.
    """
    is_punctual = plan.is_scraped and not plan.has_own_timestamps
    longest_s = max(1, round(plan.interval_s / 2))
    if not (plan.is_counter and is_punctual):
        return longest_s
    if plan.selection.pod_label:  # The workloads of a namespace share one text, so it cannot depend on their jitter.
        return max(1, plan.interval_s // 10)
    jitter_s = math.ceil(measure_jitter_s(plan.selection.series, plan.interval_s))
    return min(longest_s, max(1, plan.interval_s // 10, jitter_s))


def get_wait_s(plan: Plan) -> int:
    """Return the offset with which a rate waits for running scrapes, or 0 for a gauge.

    A sample has the time at which its scrape began, but appears only at the end. Until then, the range has a gap that
    is longer than its margin. Busy pods answer slowly, so the present scrape duration is no guide.
    """
    return min(plan.interval_s // 3, SCRAPE_WAIT_MAX_S) if plan.is_counter else 0


def list_offsets_s(plan: Plan) -> tuple[int, ...]:
    """Return the offsets of the ranges in which scrapes are counted. A rate needs two.

    Because of its margin, a range sometimes has room for one more scrape, which can hide a missed one. Two ranges
    that are half an interval apart never both have that room.
    """
    wait_s = get_wait_s(plan)
    return (wait_s, wait_s + max(1, plan.interval_s // 2)) if plan.is_counter else (wait_s,)


def count_guard_scrapes(plan: Plan, range_s: float = 0) -> int:
    """Return how many scrapes in a row open the guard of a total that reads `range_s`, or the derived range.

    They span that range, one more interval, and the cache lifetime.
    """
    scrapes_in_range = max(SCRAPES_PER_WINDOW, math.ceil((range_s - get_margin_s(plan)) / plan.interval_s))
    scrapes = scrapes_in_range + 2 + math.ceil(CACHE_LIFETIME_S / plan.interval_s)
    return max(1, min(scrapes, (_RANGE_MAX_S - get_margin_s(plan)) // plan.interval_s))


class PlanRenderer:
    """Renders the queries of one plan."""

    def __init__(self, plan: Plan, *, implied: Collection[Matcher] = (), pinned: Iterable[Matcher] = ()) -> None:
        """Leave out the `implied` matchers, which the controller adds. Add `pinned` to the series that have them."""
        self._plan = plan
        self._selection = plan.selection
        self._implied = implied
        self._pinned = tuple(pinned)
        self._pod = format_label(plan.selection.pod_label) if plan.selection.pod_label else ""
        self._window = self._format_window(COMPLETE_SCRAPES)
        self._wait = _format_offset(get_wait_s(plan))

    def render(self) -> str:
        """Return the metric's query. A long query has one clause per line."""
        if self._pod:
            return rename_pod_label(self._render_per_pod(), self._selection.pod_label)
        total = self.render_total()
        return f"{total}\nor {self._render_total_zero()}" if self._plan.is_absent_zero else total

    def render_total(self, across_pods: str = "") -> str:
        """Return one value without a zero for absent series. `across_pods` is the aggregation of the pods' values."""
        values = self._render_values()
        if self._pod:
            return f"{across_pods or self._operation}({self._sum_by_pod(values)})"
        if across_pods == "max":
            return f"max(sum by (instance) ({self._drop_copies(values)}))"
        return f"{self._operation}({self._drop_copies(values)})"

    def render_guard(self, range_s: float = 0) -> str:
        """Return a condition that has a value only while a total is complete, or "" if no series can show that."""
        plan = self._plan
        scrapes = count_guard_scrapes(plan, range_s)
        window = self._format_window(scrapes)
        if plan.targets is None:
            if not self._can_count_own_samples():
                return ""
            return f"min(max by (instance) (count_over_time({self._select_series()}{window}{self._wait}))) >= {scrapes}"

        up = self._select_target("up")
        conditions = [f"min(min_over_time({up}{window})) == 1"]
        offsets = map(_format_offset, list_offsets_s(plan))
        conditions += (f"min(count_over_time({up}{window}{offset})) >= {scrapes}" for offset in offsets)
        for health in plan.targets.health:
            worst = "min" if health.healthy_value else "max"
            series = self._select_target(health.name)
            conditions.append(f"{worst}({worst}_over_time({series}{window})) == {health.healthy_value}")
        if not plan.is_counter and not plan.replica_labels:
            # A gauge leaves the total as soon as its target leaves discovery, before a scrape is overdue.
            conditions.append(f"count({up}) >= count(count_over_time({up}{window}))")
        if self._may_have_silent_pods():
            conditions.append(
                f"count(count by (instance) ({self._select_series()})) >= count(count by (instance) ({up}))"
            )
        return "\nand ".join(conditions)

    @property
    def _operation(self) -> str:
        return "avg" if self._plan.is_average else "sum"

    def _can_count_own_samples(self) -> bool:
        """Return whether the value needs past samples. A recording rule usually holds a rate."""
        return self._plan.is_counter or ":" in self._selection.given.name

    def _may_have_silent_pods(self) -> bool:
        """Return whether a total adds up the pods' own gauge, which a saturated pod may omit."""
        plan = self._plan
        is_own_gauge = bool(self._selection.owner_label) and not plan.is_counter
        is_scraped_from_pods = plan.targets is not None and plan.targets.is_exclusive
        return is_own_gauge and is_scraped_from_pods and not plan.is_absent_zero and not self._selection.may_be_shared

    def _render_per_pod(self) -> str:
        plan = self._plan
        values = self._render_values()
        series = self._select_series()
        clauses = [self._sum_by_pod(values)]
        if plan.is_counter and not self._selection.is_joined:
            for offset_s in list_offsets_s(plan):
                scrapes = f"count_over_time({series}{self._window}{_format_offset(offset_s)})"
                clauses.append(f"and max by ({self._pod}) ({scrapes}) >= {COMPLETE_SCRAPES}")
        if plan.is_absent_zero:
            clauses.append(f"or 0 * (min by ({self._pod}) ({self._count_idle_scrapes()}) >= {_IDLE_SCRAPES})")
            clauses.append(f"unless count by ({self._pod}) ({series})")
        return "\n".join(clauses)

    def _count_idle_scrapes(self) -> str:
        """Return the recent scrapes of each target that works now, and that would export the series under load.

        The target of a sidecar must not vouch for an application that is not scraped. Workloads share the text of a
        rate, so it names no job, but asks which jobs export the counter. An idle job may export no gauge at all.
        """
        selection = self._selection
        if self._plan.is_counter:
            return f"{self._count_live_scrapes()} and on (job) {self._select_target(selection.given.name)}"
        return self._count_live_scrapes(match_any("job", list_values(selection.series, "job")))

    def _count_live_scrapes(self, *matchers: Matcher) -> str:
        liveness = self._select_target(self._get_liveness_name(), *matchers)
        # The range has a margin, so it can still hold enough scrapes just after the first failed one.
        return f"{liveness} * sum_over_time({liveness}{self._format_window(_IDLE_SCRAPES)}{self._wait})"

    def _get_liveness_name(self) -> str:
        """Return the series that is 1 while an exporter is scraped and has its backend."""
        health = self._plan.targets.health if self._plan.targets else ()
        return next((item.name for item in health if item.healthy_value == 1), "up")

    def _render_total_zero(self) -> str:
        targets = self._plan.targets
        if targets is None:
            return "vector(0)"
        up = self._select_target("up")
        conditions = [f"min({up}) == 1"]
        if self._plan.is_counter:
            conditions = [f"min(sum_over_time({up}{self._window}{self._wait})) >= {COMPLETE_SCRAPES}"]
        for health in targets.health:
            worst = "min" if health.healthy_value else "max"
            conditions.append(f"{worst}({self._select_target(health.name)}) == {health.healthy_value}")
        return f"0 * ({' and '.join(conditions)})"

    def _render_values(self) -> str:
        """Return the value of each series."""
        series = self._select_series()
        if not self._plan.is_counter:
            return self._join_pods(self._render_gauge(series))
        values = f"rate({series}{self._format_window(SCRAPES_PER_WINDOW)}{self._wait})"
        if self._selection.series[0].is_histogram:
            values = f"histogram_count({values})"
        if self._selection.is_joined:
            samples = f"max by (job, instance) (count_over_time({series}{self._window}{self._wait}))"
            values = f"({values}\nand on (job, instance) {samples} >= {COMPLETE_SCRAPES})\n"
        return self._join_pods(values)

    def _render_gauge(self, series: str) -> str:
        values = series
        if self._has_separate_parts():
            # A failed scrape removes a part at once, but a cached guard stays open for a moment.
            hold_s = self._plan.interval_s + get_margin_s(self._plan) + CACHE_LIFETIME_S
            values = f"({series} or last_over_time({series}[{format_range(hold_s)}]))"
        return f"clamp_min({values}, 0)" if self._may_be_negative() else values

    def _has_separate_parts(self) -> bool:
        """Return whether a total adds up different gauges of several exporters, and counts an old pod's only once."""
        plan = self._plan
        if not plan.replica_labels or plan.targets is None or "instance" in plan.copy_labels:
            return False
        return len(list_values(self._selection.series, "instance")) > 1

    def _may_be_negative(self) -> bool:
        """Return whether a series can be negative, which Kubernetes reads as a huge load. Lag exporters report -1."""
        is_lag = "lag" in self._selection.given.name.split("_")
        return is_lag or any(value < 0 for item in self._selection.series for _, value in item.samples)

    def _join_pods(self, values: str) -> str:
        if not self._selection.is_joined:
            return values
        info = self._select(INFO, self._pinned)
        pod = self._pod
        separator = "" if values.endswith("\n") else " "
        return f"{values}{separator}* on (job, instance) group_left ({pod}) max by (job, instance, {pod}) ({info})"

    def _sum_by_pod(self, values: str) -> str:
        """Add up each pod's series. Another job that scrapes the same pods only adds copies."""
        pod = self._pod
        if self._plan.is_average:
            return f"avg by ({pod}) ({values})"
        if self._adds_up_over("job") or list_values(self._selection.series, "job") == [""]:
            return f"sum by ({pod}) ({self._drop_copies(values)})"
        labels = ["job", *self._plan.copy_labels]
        is_relayed = self._plan.is_scraped and self._plan.targets is None and not self._selection.is_joined
        if is_relayed and not self._adds_up_over("instance"):
            labels.append("instance")  # During a rollout of their exporter, two of its pods report on each pod.
        scrape_labels = dict.fromkeys((pod, *map(format_label, labels)))
        return f"max by ({pod}) (sum by ({', '.join(scrape_labels)}) ({values}))"

    def _adds_up_over(self, label: str) -> bool:
        """Return whether the series of one pod differ in a label without being copies."""
        pods = group_by(self._selection.series, [self._selection.pod_label])
        return label not in self._plan.copy_labels and any(len(list_values(pod, label)) > 1 for pod in pods)

    def _drop_copies(self, values: str) -> str:
        labels = sorted({*self._plan.copy_labels, *self._plan.replica_labels})
        return f"max without ({', '.join(map(format_label, labels))}) ({values})" if labels else values

    def _select_series(self) -> str:
        selection = self._selection
        pinned = [item for item in self._pinned if not selection.is_joined or item.label == "job"]
        selector = selection.selector.add(*pinned)
        if self._pod and not selection.is_joined and not selector.mentions(selection.pod_label):
            selector = selector.add(Matcher(selection.pod_label, "!=", ""))
        return self._select(selector.name, selector.matchers)

    def _select_target(self, name: str, *matchers: Matcher) -> str:
        """Select a series that describes the scrape targets."""
        targets = self._plan.targets
        assert targets is not None  # noqa: S101  # Only a plan with targets has a condition on them.
        pinned = (item for item in self._pinned if any(matches(item, up.labels) for up in targets.up))
        return self._select(name, (*targets.matchers, *pinned, *matchers))

    def _select(self, name: str, matchers: Iterable[Matcher]) -> str:
        return str(MetricSelector(name).add(*(item for item in matchers if item not in self._implied)))

    def _format_window(self, scrapes: int) -> str:
        return f"[{format_range(scrapes * self._plan.interval_s + get_margin_s(self._plan))}]"
