"""Read pod metrics from a cluster-wide list, a namespace list or a label selector, whichever is cheapest."""

from collections.abc import Callable, Iterable
from typing import Final

from controller.api.codec.errors import DecodeError
from controller.api.observed import ReadFailure, ResourceReading
from controller.api.selectors import Selector
from controller.kube.errors import ApiError, NotFound
from controller.kube.rest.client import RestClient
from controller.kube.rest.urls import path_of
from controller.metrics.bulkhead import Bulkhead
from controller.metrics.cache import SingleFlightCache
from controller.metrics.client import MetricNotFound, MetricQuery, MetricResult, ResourceQuery
from controller.metrics.resource.cluster_usage import REQUEST_ITEMS, ClusterUsage, PodCounter
from controller.metrics.resource.demand import DemandTracker
from controller.metrics.resource.pod_usage import UsageGroup, Usages, list_in, usages_in

PERMITS: Final = 64
REQUEST_GAIN: Final = 2
"""Cost factor of a request with a label selector, for which the server still scans the whole namespace."""

LISTED_PER_S: Final = 10_000
"""The most pods to list per second in one namespace. Larger namespaces get a longer TTL."""

SERVES_SHARE_MAX: Final = 1 / 3
"""The longest TTL, as a fraction of the sync period."""

_GROUP_PATH: Final = path_of("apis", "metrics.k8s.io", "v1beta1")


class ResourceMetricsClient:
    """Reads Resource and ContainerResource metrics, sharing each list among many HPAs."""

    def __init__(
        self,
        client: RestClient,
        time_s: Callable[[], float],
        fresh_s: float,
        expected: DemandTracker,
        census: PodCounter | None = None,
        cluster: ClusterUsage | None = None,
        *,
        period_s: float,
        meanwhile_s: float = 0.0,
    ) -> None:
        """Create a client. See `SingleFlightCache` for `ttl_s` and `stale_s`.

        Without `pod_counter` it always lists whole namespaces. Without `cluster` it never lists cluster-wide.
        """
        self._client = client
        self._bulkhead = Bulkhead(PERMITS)
        self._time_s = time_s
        self._fresh_s = fresh_s
        self._expected = expected
        self._census = census
        self._cluster = cluster
        self._period_s = period_s
        self._listings: SingleFlightCache[str, Usages] = SingleFlightCache(
            self._list_namespace, time_s, self._serves_s, meanwhile_s=meanwhile_s
        )
        self._selections: SingleFlightCache[tuple[str, str], Usages] = SingleFlightCache(
            self._list_selected, time_s, fresh_s
        )

    async def read(self, question: MetricQuery) -> MetricResult:
        """Read pod usage. As upstream, the selector applies to the labels of the PodMetrics, not to cached pods."""
        if not isinstance(question, ResourceQuery):
            return ReadFailure("metrics.k8s.io serves only resource metrics")
        try:
            groups = list(await self._groups(question))
        except DecodeError as error:
            return ReadFailure(f"the answer cannot be understood: {error}")
        except NotFound as error:
            return MetricNotFound(str(error))
        except ApiError as error:
            return ReadFailure(str(error))
        try:
            usages = await usages_in(groups)
        except DecodeError as error:
            return ReadFailure(str(error))
        return ResourceReading(tuple(sorted(usages, key=lambda usage: usage.pod)))

    async def close(self) -> None:
        """Do nothing: the REST client is shared."""

    async def _groups(self, question: ResourceQuery) -> Iterable[UsageGroup]:
        namespace, selector = question.namespace, question.selector
        asked_s = self._time_s()
        try:
            usages = None if self._cluster is None else await self._cluster.usages(namespace)
            if usages is None:
                if not self._is_worth_a_list(namespace, selector.text, asked_s):
                    return await self._selected(namespace, selector)
                usages = await self._listings.get(namespace)
        finally:
            self._expected.answered(namespace, selector.text, asked_s)
        if usages and not usages.labelled:
            # This server omits labels from its responses, so it must apply the selector itself.
            return await self._selected(namespace, selector)
        return usages.selected(selector)

    def _is_worth_a_list(self, namespace: str, selector: str, now_s: float) -> bool:
        """Return whether one namespace list is cheaper than separate requests for the queries expected within its TTL.

        An unknown selector always uses the list, because thousands of them arrive together at startup.
        """
        if self._census is None or not self._expected.expects(namespace, selector) or self._listings.shares(namespace):
            return True
        few = self._census.count(namespace) // (REQUEST_GAIN * REQUEST_ITEMS)
        return few == 0 or not self._expected.at_most(few, namespace, now_s + self._serves_s(namespace))

    async def _selected(self, namespace: str, selector: Selector) -> Iterable[UsageGroup]:
        return (await self._selections.get((namespace, selector.text))).all()

    async def _list_namespace(self, namespace: str) -> Usages:
        before = self._listings.known(namespace)
        usages = Usages() if before is None else before.successor()
        async with self._bulkhead.permit(namespace):
            await list_in(self._client, _path_of(namespace), usages)
        return usages

    def _serves_s(self, namespace: str) -> float:
        if self._census is None:
            return self._fresh_s
        enough_s = self._census.count(namespace) / LISTED_PER_S
        return max(self._fresh_s, min(enough_s, self._period_s * SERVES_SHARE_MAX))

    async def _list_selected(self, key: tuple[str, str]) -> Usages:
        namespace, selector = key
        usages = Usages()
        async with self._bulkhead.permit(key):
            await list_in(self._client, _path_of(namespace), usages, {"labelSelector": selector})
        return usages


def _path_of(namespace: str) -> str:
    return _GROUP_PATH + path_of("namespaces", namespace, "pods")
