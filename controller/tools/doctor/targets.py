"""Find the scrape targets whose share of the load is missing from a value."""

from collections.abc import Sequence
from typing import Final

from controller.tools.query_shape import MetricSelector
from controller.tools.resolver.emptiness import is_serving, list_down
from controller.tools.resolver.model import Plan, Series, WorkloadFacts
from controller.tools.resolver.ownership import get_host
from controller.tools.resolver.resolver import HISTORY_S, Resolver
from controller.tools.resolver.samples import SCRAPES_PER_WINDOW, measure_longest_interval_s
from controller.util.timestamps import NANOSECONDS

_DISCOVERY_S: Final = 120
"""The time that Prometheus gets to discover and scrape a new pod."""


class TargetInspector:
    """Examines the scrape targets for one workload. Every method can raise PrometheusError."""

    def __init__(self, resolver: Resolver, workload: WorkloadFacts) -> None:
        self._resolver = resolver
        self._workload = workload

    def list_failing(self, plan: Plan) -> list[Series]:
        """Return the targets that should work but are down. A deleted pod's `up` series outlives the pod."""
        if plan.targets is None:
            return []
        down = list_down(self._workload, plan.targets.up)
        if not plan.targets.are_pods:
            return down
        names = {pod.name for pod in self._workload.pods}
        return [up for up in down if up.get(plan.selection.pod_label) in names]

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
