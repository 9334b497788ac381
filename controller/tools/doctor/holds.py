"""Find out why a hold lasts. A hold is normal for a few scrapes after targets were added, replaced or restored."""

from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from controller.api.observed import Pod
from controller.tools.diagnosis.codes import Code
from controller.tools.formatting import format_duration, format_names
from controller.tools.query_shape import MetricSelector, QueryShape, SelectorUse
from controller.tools.resolver.definition import build_matchers
from controller.tools.resolver.emptiness import Cause, explain_empty, is_serving, list_down
from controller.tools.resolver.model import Series, WorkloadFacts
from controller.tools.resolver.ownership import NAMESPACE_LABEL, get_host
from controller.tools.resolver.rendering import format_range
from controller.tools.resolver.resolver import Resolver
from controller.tools.resolver.samples import measure_longest_interval_s
from controller.tools.resolver.scraping import is_liveness
from controller.tools.scrape_targets import describe_failing, describe_targets
from controller.util.timestamps import NANOSECONDS

_HISTORY_S: Final = 600
_SELECTORS_MAX: Final = 6


async def explain_hold(
    resolver: Resolver, workload: WorkloadFacts, hold: QueryShape, *, is_per_pod: bool
) -> Cause | None:
    """Return why a hold has been active for at least its range, or None if it should end by itself.

    Raises:
        PrometheusError: Prometheus failed.
    """
    range_s = max((use.range_s for use in hold.uses), default=0)
    if not range_s:
        return None
    is_guard = not is_per_pod and not hold.has_fallback
    inspector = _HoldInspector(workload, await resolver.get_now_s(), range_s, is_guard=is_guard)

    # A selector can occur several times. Its use with a minimum says the most.
    uses: dict[MetricSelector, SelectorUse] = {}
    for use in hold.uses:
        if use.minimum or use.selector not in uses:
            uses[use.selector] = use

    ups: list[Series] = []
    for use in list(uses.values())[:_SELECTORS_MAX]:
        series = await resolver.fetch(f"{use.selector}[{max(_HISTORY_S, round(3 * range_s))}s]")
        if is_per_pod and not use.is_auxiliary:  # The joined series of a hold do not name their pods.
            series = list(filter(inspector.find_pod, series))
        recent = [item for item in series if inspector.count_samples(item)]
        if not recent:
            return await _explain_absence(resolver, inspector, use)

        if is_liveness(use.selector.name):
            present = {frozenset(item.labels.items()) for item in await resolver.fetch(str(use.selector))}
            recent = [item for item in recent if frozenset(item.labels.items()) in present]
            ups = ups or recent
            cause = inspector.find_failing(use, recent)
        else:
            cause = None if use.minimum else inspector.find_silent(use, recent, ups)
        if cause := cause or inspector.find_sparse(use, recent):
            return cause
    return None


async def _explain_absence(resolver: Resolver, inspector: "_HoldInspector", use: SelectorUse) -> Cause | None:
    if use.selector.name == "up":
        return Cause(Code.PROMETHEUS_TARGET_DOWN, f"Prometheus has no scrape target for {use.selector}")
    if not await resolver.fetch(f"count({use.selector})"):
        return await explain_empty(resolver, inspector.workload, QueryShape(str(use.selector)))

    # Only the pods of other workloads have the series.
    places = tuple(item for item in use.selector.matchers if NAMESPACE_LABEL.search(item.label))
    up = MetricSelector("up", places).add(*build_matchers(dict(resolver.settings.query_policy.matchers)))
    failing = filter(inspector.find_pod, await resolver.fetch_optional(f"{up} == 0"))
    if down := list_down(inspector.workload, failing):
        return Cause(Code.PROMETHEUS_TARGET_DOWN, describe_failing(up, (item.labels for item in down)))
    text = f"no pod of the workload has a recent sample of {use.selector.name}"
    return Cause(Code.PROMETHEUS_NO_DATA, text, remedy="check that the pods are scraped, and still export this name")


class _HoldInspector:
    """Judges the recent samples of a hold's series."""

    def __init__(self, workload: WorkloadFacts, now_s: float, range_s: float, *, is_guard: bool) -> None:
        self.workload = workload
        self._pods = {pod.name: pod for pod in workload.pods}
        self._now_s = now_s
        self._range_s = range_s
        self._is_guard = is_guard

    def find_pod(self, series: Series) -> Pod | None:
        """Return the workload's pod that a series describes, or None."""
        names = (*series.labels.values(), self.workload.addresses.get(get_host(series), ""))
        return next(filter(None, map(self._pods.get, names)), None)

    def count_samples(self, series: Series, ranges_ago: int = 0) -> int:
        """Count the samples in the hold's range, or in an earlier one."""
        end_s = self._now_s - ranges_ago * self._range_s
        return sum(end_s - self._range_s < at_s <= end_s for at_s, _ in series.samples)

    def find_failing(self, use: SelectorUse, series: Sequence[Series]) -> Cause | None:
        """Report the targets that keep failing, according to `up` or to a series about their backend."""
        healthy_value = 1 if use.selector.name.endswith("up") else 0
        failing = [item for item in series if self._is_failing(item, healthy_value)]
        if not failing:
            return None

        duration_s = min(self._measure_failure_s(item, healthy_value) for item in failing)
        lasted = f"this has lasted for at least {format_duration(round(duration_s) * NANOSECONDS)}"
        pods = filter(None, map(self.find_pod, failing))
        if unready := [pod.name for pod in pods if not is_serving(pod)]:
            text = f"the pod {format_names(unready)} is not ready and cannot be scraped; {lasted}"
            return Cause(Code.PROMETHEUS_TARGET_DOWN, text, remedy="fix or delete the pod")
        text = f"{describe_failing(use.selector, (item.labels for item in failing))}; {lasted}"
        remedy = "" if use.selector.name == "up" else "restore the backend, or the exporter's connection to it"
        return Cause(Code.PROMETHEUS_TARGET_DOWN, text, remedy=remedy)

    def _is_failing(self, series: Series, healthy_value: int) -> bool:
        pod = self.find_pod(series)
        should_work = pod is None or is_serving(pod)
        if self._is_guard and should_work and series.value != healthy_value:
            return True  # Its Warning events need an explanation at once.

        is_stopping = pod is not None and pod.deleted
        is_starting = not self.count_samples(series, ranges_ago=2)
        results = [value == healthy_value for _, value in series.samples]
        recoveries = sum(is_good and not was_good for was_good, is_good in pairwise(results))
        has_recovered = results[-1] and recoveries <= 1
        if is_stopping or is_starting or has_recovered:
            return False
        return self._measure_failure_s(series, healthy_value) >= self._range_s

    def _measure_failure_s(self, series: Series, healthy_value: int) -> float:
        """Return for how long every range has had a failure."""
        since_s = self._now_s
        for at_s, value in reversed(series.samples):
            if value != healthy_value and since_s - at_s <= self._range_s:
                since_s = at_s
        return self._now_s - since_s

    def find_silent(self, use: SelectorUse, series: Sequence[Series], ups: Sequence[Series]) -> Cause | None:
        """Report the targets that are scraped without a series that each of them must have."""
        sources = {item.source for item in series}
        established = [up for up in ups if up.value and self.count_samples(up, ranges_ago=2)]
        if silent := [up.labels for up in established if up.source not in sources]:
            text = f"{describe_targets(silent)} is scraped without {use.selector.name}"
            return Cause(Code.PROMETHEUS_NO_DATA, text, remedy="a silent pod may be saturated; fix or delete it")
        return None

    def find_sparse(self, use: SelectorUse, series: Sequence[Series]) -> Cause | None:
        """Report series that have too few samples in this range and in the one before."""
        counts = [(item, self.count_samples(item), self.count_samples(item, ranges_ago=1)) for item in series]
        sparse = [item for item, now, before in counts if now < use.minimum and 0 < before < use.minimum]
        interval_s = measure_longest_interval_s(sparse)
        needs_all = use.find_merge("instance") == "min"
        has_complete = any(now >= use.minimum for _, now, _ in counts)
        if not interval_s or (has_complete and not needs_all):
            return None

        need = f"it needs {use.minimum:g} samples of {use.selector.name} in {format_range(round(use.range_s))}"
        if use.minimum * interval_s > use.range_s:
            return Cause(Code.PROMETHEUS_NO_DATA, f"{need}, but there is one every {interval_s}s", may_derive=True)
        # A single gap, as after a restart of Prometheus, can touch two ranges but not three.
        if lacking := [item.labels for item in sparse if 0 < self.count_samples(item, ranges_ago=2) < use.minimum]:
            return Cause(Code.PROMETHEUS_TARGET_DOWN, f"{need}, but {describe_targets(lacking)} keeps missing some")
        return None
