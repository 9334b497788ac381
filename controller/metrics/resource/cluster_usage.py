"""List pod metrics cluster-wide when that is cheaper than listing each namespace."""

from collections.abc import Callable, Mapping
from typing import Final, Protocol

import msgspec
import structlog

from controller.api.codec.errors import DecodeError
from controller.kube.errors import ApiError, AuthError
from controller.kube.rest.client import RestClient
from controller.kube.rest.urls import path_of
from controller.metrics.cache import SingleFlightCache
from controller.metrics.resource.demand import DemandTracker
from controller.metrics.resource.pod_usage import Usages, list_across

REQUEST_ITEMS: Final = 200
"""The server's fixed cost per request (proxying, authentication, authorization), measured in list items."""

EARLY_FRACTION: Final = 0.08
"""How early a sync may run, as a fraction of the period, while it drifts towards its namespace's slot."""

PAUSE_PERIODS: Final = 8.0
"""Sync periods to wait before retrying a failed cluster-wide list."""

_PATH: Final = path_of("apis", "metrics.k8s.io", "v1beta1", "pods")
_FORBIDDEN: Final = 403

_log = structlog.get_logger(__name__)


class PodCounter(Protocol):
    """Counts pods, to estimate the size of metric lists."""

    def __len__(self) -> int:
        """Return the number of pods in the cluster."""

    def count(self, namespace: str) -> int:
        """Return the number of pods in a namespace."""


class _Cluster(msgspec.Struct, frozen=True):
    """One cluster-wide list, reduced to the `wanted` namespaces."""

    wanted: frozenset[str]
    usages: Mapping[str, Usages]


class ClusterUsage:
    """Serves pod metrics from a cluster-wide list, as long as that is cheaper and succeeds."""

    def __init__(
        self,
        client: RestClient,
        time_s: Callable[[], float],
        period_s: float,
        census: PodCounter,
        expected: DemandTracker,
        fresh_s: float,
    ) -> None:
        self._client = client
        self._time_s = time_s
        self._period_s = period_s
        self._census = census
        self._fresh_max_s = fresh_s
        self._lists: SingleFlightCache[None, _Cluster] = SingleFlightCache(self._list, time_s, fresh_s)
        self._expected = expected
        self._judged_s = float("-inf")
        self._cheaper = False
        self._never = False
        self._paused_until_s = float("-inf")

    async def usages(self, namespace: str) -> Usages | None:
        """Return the pod metrics of a namespace, or None if the caller must list the namespace itself."""
        if not self._expected.knows(namespace) or not self._serves(self._time_s()):
            return None
        try:
            cluster = await self._lists.get(None)
        except AuthError as error:
            self._give_up(error, for_good=error.status == _FORBIDDEN)
            return None
        except (ApiError, DecodeError) as error:
            self._give_up(error, for_good=False)
            return None
        if cluster.usages and not any(usages.labelled for usages in cluster.usages.values()):
            self._give_up(ApiError("its items have no labels"), for_good=True)
            return None
        if namespace not in cluster.wanted:
            return None  # The query came earlier than predicted.
        return cluster.usages.get(namespace) or Usages()

    def _serves(self, now_s: float) -> bool:
        if self._never or now_s < self._paused_until_s:
            return False
        if now_s - self._judged_s >= self._fresh_max_s:
            self._judged_s = now_s
            namespaces = self._expected.namespaces()
            namespace_cost = sum(REQUEST_ITEMS + self._census.count(namespace) for namespace in namespaces)
            cluster_cost = REQUEST_ITEMS + len(self._census)
            # Each namespace is listed once per period, but the cluster once per TTL.
            self._cheaper = cluster_cost * self._period_s < namespace_cost * self._fresh_max_s
        return self._cheaper

    async def _list(self, _: None) -> _Cluster:
        wanted = self._expected.until(self._time_s() + self._fresh_max_s + EARLY_FRACTION * self._period_s)
        return _Cluster(wanted, await list_across(self._client, _PATH, wanted))

    def _give_up(self, error: Exception, *, for_good: bool) -> None:
        """Fall back to namespace lists. Only the first waiter of a failed list logs it."""
        if self._never or self._time_s() < self._paused_until_s:
            return
        self._never = for_good
        self._paused_until_s = self._time_s() + PAUSE_PERIODS * self._period_s
        _log.warning(
            "failed to list pod metrics cluster-wide, falling back to one list per namespace",
            retry="never" if for_good else f"in {PAUSE_PERIODS * self._period_s:g} s",
            error=str(error),
        )
