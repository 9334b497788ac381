"""The client for custom.metrics.k8s.io, like upstream's `customMetricsClient`."""

from collections.abc import Callable
from typing import Final

from controller.api.codec.samples import decode_metric_values
from controller.api.observed import ObjectReading, PodsReading, ReadFailure, Reading
from controller.kube.discovery import ApiResource, Discovery
from controller.kube.errors import ApiError, NotFound
from controller.kube.flowcontrol import RequestClass
from controller.kube.rest.client import RestClient
from controller.kube.rest.request import path_of
from controller.kube.scale import group_of
from controller.metrics.cache import SingleFlightCache
from controller.metrics.client import MetricQuery, MetricResult, ObjectQuery, PodsQuery
from controller.metrics.http import AdapterReader, convert_api_error
from controller.util.fairness import CONTROLLER, REQUESTER

GROUP: Final = "custom.metrics.k8s.io"
KNOWN_VERSIONS: Final = ("v1beta2", "v1beta1")
_NAMESPACES: Final = ApiResource("", "v1", "namespaces", scalable=False)


class CustomMetricsClient:
    """Reads Pods and Object metrics from the custom metrics API."""

    def __init__(
        self,
        client: RestClient,
        discovery: Discovery,
        time_s: Callable[[], float],
        ttl_s: float,
        version_ttl_s: float,
    ) -> None:
        """Cache responses for `ttl_s` and the discovered API version for `version_ttl_s`."""
        self._adapter = AdapterReader(client, RequestClass.CUSTOM_METRICS)
        self._discovery = discovery
        self._versions: SingleFlightCache[str, str] = SingleFlightCache(self._find_version, time_s, version_ttl_s)
        self._cache: SingleFlightCache[PodsQuery | ObjectQuery, Reading] = SingleFlightCache(self._fetch, time_s, ttl_s)

    async def read(self, query: MetricQuery) -> MetricResult:
        """Read a Pods or Object metric."""
        if not isinstance(query, PodsQuery | ObjectQuery):
            return ReadFailure(f"{GROUP} serves only Pods and Object metrics")
        try:
            return await self._cache.get(query)
        except (ApiError, ValueError) as error:
            is_missing = isinstance(error, NotFound) and _is_object_missing(query, str(error))
            return ReadFailure(str(error)) if is_missing else convert_api_error(error)

    async def close(self) -> None:
        """Do nothing: the REST client is shared."""

    async def _fetch(self, query: PodsQuery | ObjectQuery) -> Reading:
        version = await self._versions.get(GROUP)
        prefix = path_of("apis", GROUP, version, "namespaces", query.namespace)
        params = {"metricLabelSelector": query.metric.parse_selector().text}
        if isinstance(query, PodsQuery):
            path = prefix + path_of("pods", "*", query.metric.name)
            params["labelSelector"] = query.selector.text
        else:
            path = prefix + await self._build_object_path(query)
        items = decode_metric_values(await self._adapter.get(query, path, params))
        if isinstance(query, PodsQuery):
            return PodsReading(dict(items))
        if len(items) != 1:
            raise ValueError(f"the custom metrics API returned {len(items)} items, expected 1")
        _, sample = items[0]
        return ObjectReading(sample.value_milli, sample.timestamp_ns)

    async def _build_object_path(self, query: ObjectQuery) -> str:
        resource, name = await resolve_object(self._discovery, query)
        return path_of(*(("metrics",) if resource == _NAMESPACES else (resource.qualified, name)), query.metric.name)

    async def _find_version(self, group: str) -> str:
        """Return the first supported version, in the server's order of preference."""
        REQUESTER.set(CONTROLLER)  # All HPAs share the result, so it must not wait in the queue of one.
        try:
            versions = await self._discovery.versions(group)
        except NotFound as error:
            raise NotFound(f"no custom metrics API ({group}) registered", 404) from error
        for version in versions:
            if version in KNOWN_VERSIONS:
                return version
        raise ApiError(f"no supported version of {group}: the server offers {', '.join(versions) or 'none'}")


async def resolve_object(discovery: Discovery, query: ObjectQuery) -> tuple[ApiResource, str]:
    """Return the resource and name of the described object.

    As upstream, a namespace is always the HPA's own. The resolved resource decides, because discovery accepts several
    spellings of a kind.

    Raises:
        ApiError: Discovery failed or does not know the kind.
        ValueError: The apiVersion is invalid.
    """
    described = query.described
    group = group_of(described.api_version)
    if (group, described.kind) != ("", "Namespace"):
        resource = (await discovery.resources(group, described.kind))[0]
        if resource.qualified != _NAMESPACES.qualified:
            return resource, described.name
    return _NAMESPACES, query.namespace


def _is_object_missing(query: PodsQuery | ObjectQuery, message: str) -> bool:
    """Return whether a 404 is about the object rather than the metric.

    Adapters then put the object's name at the end of the message, or just before the selector.
    """
    if not isinstance(query, ObjectQuery):
        return False
    name = query.described.name
    return message.endswith(f" {name}") or f" {name} with selector " in message
