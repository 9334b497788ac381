"""The client for external.metrics.k8s.io, like upstream's `externalMetricsClient`."""

from collections.abc import Callable
from typing import Final

from controller.api.codec.samples import decode_external_values
from controller.api.observed import ExternalReading, ReadFailure
from controller.kube.errors import ApiError
from controller.kube.flowcontrol import RequestClass
from controller.kube.rest.client import RestClient
from controller.kube.rest.request import path_of
from controller.metrics.cache import SingleFlightCache
from controller.metrics.client import ExternalQuery, MetricQuery, MetricResult
from controller.metrics.http import AdapterReader, convert_api_error

_PREFIX: Final = path_of("apis", "external.metrics.k8s.io", "v1beta1", "namespaces")


class ExternalMetricsClient:
    """Reads External metrics from the external metrics API."""

    def __init__(self, client: RestClient, time_s: Callable[[], float], ttl_s: float) -> None:
        """Cache responses for `ttl_s`."""
        self._adapter = AdapterReader(client, RequestClass.EXTERNAL_METRICS)
        self._cache: SingleFlightCache[ExternalQuery, ExternalReading] = SingleFlightCache(self._fetch, time_s, ttl_s)

    async def read(self, query: MetricQuery) -> MetricResult:
        """Read an External metric."""
        if not isinstance(query, ExternalQuery):
            return ReadFailure("external.metrics.k8s.io serves only External metrics")
        try:
            return await self._cache.get(query)
        except (ApiError, ValueError) as error:
            return convert_api_error(error)

    async def close(self) -> None:
        """Do nothing: the REST client is shared."""

    async def _fetch(self, query: ExternalQuery) -> ExternalReading:
        # Upstream passes the metric name as a resource name, which client-go converts to lowercase.
        path = _PREFIX + path_of(query.namespace, query.metric.name.lower())
        params = {"labelSelector": query.metric.parse_selector().text}
        return decode_external_values(await self._adapter.get(query, path, params))
