"""Find the scrape targets whose share of the load is missing from a value."""

from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from controller.tools.diagnosis.codes import Code
from controller.tools.query_shape import MetricSelector, QueryShape, SelectorUse
from controller.tools.resolver.emptiness import Cause, is_serving
from controller.tools.resolver.model import Series, WorkloadFacts
from controller.tools.resolver.ownership import get_host
from controller.tools.resolver.resolver import HISTORY_S, Resolver
from controller.tools.resolver.samples import SCRAPES_PER_WINDOW, measure_longest_interval_s
from controller.tools.scrape_targets import Labels, find_target_fault
from controller.util.timestamps import NANOSECONDS

_DISCOVERY_S: Final = 120
"""The time that Prometheus gets to discover and scrape a new pod."""


class TargetInspector:
    """Examines the scrape targets for one workload. Every method can raise PrometheusError."""

    def __init__(self, resolver: Resolver, workload: WorkloadFacts) -> None:
        self._resolver = resolver
        self._workload = workload

    async def explain_guard(self, guard: QueryShape) -> Cause | None:
        """Explain a guard without a value, or return None if it will have one soon."""
        if fault := await find_target_fault(guard, self._fetch_labels):
            return Cause(Code.PROMETHEUS_TARGET_DOWN, fault)
        for use in guard.uses:
            if use.counts_scrapes and (interval_s := await self._measure_steady_interval_s(use)):
                text = (
                    f"its guard expects more frequent scrapes than one every {interval_s}s, or a pod omits the series"
                )
                return Cause(Code.PROMETHEUS_NO_DATA, text, may_derive=True)
        return None

    async def list_unscraped(self, ups: Sequence[Series]) -> list[str]:
        """Return the pods that have been ready for a while but have no target, although other pods have one."""
        workload = self._workload
        scraped = {name for up in ups for name in (*up.labels.values(), workload.addresses.get(get_host(up)))}
        if scraped.isdisjoint(pod.name for pod in workload.pods):
            return []  # Another program reports on the pods.
        ready_before_ns = (await self._resolver.get_now_s() - _DISCOVERY_S) * NANOSECONDS
        return [
            pod.name
            for pod in workload.pods
            if pod.name not in scraped and is_serving(pod) and pod.ready and pod.ready.since_ns < ready_before_ns
        ]

    async def list_lost(self, selector: MetricSelector) -> list[Series]:
        """Return the targets that left discovery in the last hour, if no new target took their place."""
        ups = await self._resolver.fetch_optional(f"{selector}[{HISTORY_S}s]")
        margin_s = SCRAPES_PER_WINDOW * measure_longest_interval_s(ups)
        if not margin_s:
            return []
        first_s = min(up.samples[0][0] for up in ups)
        last_s = max(up.samples[-1][0] for up in ups)
        ended = [up for up in ups if up.samples[-1][0] < last_s - margin_s]
        started = [up for up in ups if up.samples[0][0] > first_s + margin_s]
        return ended if len(ended) > len(started) else []

    async def _fetch_labels(self, query: str) -> list[Labels]:
        return [item.labels for item in await self._resolver.fetch_optional(query)]

    async def _measure_steady_interval_s(self, use: SelectorUse) -> int:
        """Return the scrape interval if every series was scraped regularly for longer than the range, or else 0."""
        series = await self._resolver.fetch_optional(f"{use.selector}[{2 * round(use.range_s)}s]")
        interval_s = measure_longest_interval_s(series)
        now_s = await self._resolver.get_now_s()
        for item in series:
            times_s = [now_s - 2 * use.range_s, *(at_s for at_s, _ in item.samples), now_s]
            has_gap = any(new - old > 1.5 * interval_s for old, new in pairwise(times_s))
            has_failed = use.selector.name == "up" and not all(value for _, value in item.samples)
            if has_gap or has_failed:
                return 0
        return interval_s
