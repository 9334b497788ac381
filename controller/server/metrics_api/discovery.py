"""The discovery and OpenAPI documents of the served metrics APIs. Each is encoded once, not for each request."""

import asyncio
from collections.abc import Collection, Iterable
from contextlib import suppress
from functools import partial
from typing import Final

import msgspec

from controller.api.metrics_apis import METRICS_APIS
from controller.kube.errors import ApiError
from controller.metrics.cache import RefreshingValue
from controller.metrics.options import Family
from controller.metrics.prometheus.catalog import RETRY_S
from controller.metrics.router import MetricsRouter
from controller.server.metrics_api.requests import RequestInfo
from controller.server.metrics_api.responses import LIST_KINDS
from controller.util.version import PROGRAM, __version__

DISCOVERY_BYTES_MAX: Final = 256 * 1024
"""The size of the entries of a discovery document, enough for about 2,000. A metric that is omitted is still served."""

DISCOVERY_WAIT_S: Final = 1.0
"""The time to wait for the first list of metrics. The API server's availability check times out after 5 s."""


class DiscoveryDocuments:
    """The APIResourceList of each served version. It is refreshed in the background, and only while clients ask."""

    def __init__(self, router: MetricsRouter) -> None:
        self._router = router
        time_s = asyncio.get_running_loop().time
        families: tuple[Family, ...] = ("custom", "external")
        self._documents = {
            family: RefreshingValue(
                partial(self._encode, family), time_s=time_s, retry_s=RETRY_S, on_error=lambda _: None
            )
            for family in families
        }

    async def get(self, info: RequestInfo) -> bytes:
        """Return a discovery document. It never fails, because a failing API blocks the deletion of namespaces."""
        with suppress(ApiError, TimeoutError):
            async with asyncio.timeout(DISCOVERY_WAIT_S):
                return (await self._documents[info.family].get())[info.group_version]
        return _encode_resource_lists(info.family, self._router.list_configured(info.family))[info.group_version]

    async def close(self) -> None:
        """Cancel any refresh in progress."""
        for documents in self._documents.values():
            await documents.close()

    async def _encode(self, family: Family) -> tuple[dict[str, bytes], float]:
        names, ttl_s = await self._router.list_metrics(family)
        previous = self._documents[family].peek() if names is None else None
        configured = self._router.list_configured(family)
        return previous or _encode_resource_lists(family, [*configured, *(names or ())]), ttl_s


def _get_versions(family: Family) -> list[str]:
    return [version for api in METRICS_APIS if api.family == family for version in api.versions]


def _encode_resource_lists(family: Family, names: Iterable[str]) -> dict[str, bytes]:
    """Encode the first names that fit, for each group version. A custom metric is named `RESOURCE/METRIC`."""
    entries = {}
    size_bytes = 0
    for name in dict.fromkeys(names):
        entry = {"name": name, "singularName": "", "namespaced": not name.startswith("namespaces/")}
        encoded = msgspec.json.encode(entry | {"kind": LIST_KINDS[family], "verbs": ["get"]})
        if (size_bytes := size_bytes + len(encoded) + 1) > DISCOVERY_BYTES_MAX:
            break
        entries[name] = msgspec.Raw(encoded)
    document = {"kind": "APIResourceList", "apiVersion": "v1", "resources": [entries[name] for name in sorted(entries)]}
    return {version: msgspec.json.encode(document | {"groupVersion": version}) for version in _get_versions(family)}


def encode_openapi(families: Collection[Family]) -> dict[str, bytes]:
    """Return the OpenAPI documents that the API server downloads from every aggregated API, by URL path.

    They describe only discovery. The metrics are not objects that kubectl could validate or explain.
    """
    info = {"title": PROGRAM, "version": __version__}
    paths = {
        f"/apis/{version}": {
            "get": {"description": "get available metrics", "responses": {"200": {"description": "OK"}}}
        }
        for family in families
        for version in _get_versions(family)
    }
    documents = {
        "/openapi/v2": {"swagger": "2.0", "info": info, "paths": {f"{path}/": item for path, item in paths.items()}},
        "/openapi/v3": {"paths": {path[1:]: {"serverRelativeURL": f"/openapi/v3{path}"} for path in paths}},
    }
    for path, item in paths.items():
        documents[f"/openapi/v3{path}"] = {"openapi": "3.0.0", "info": info, "paths": {f"{path}/": item}}
    return {path: msgspec.json.encode(document) for path, document in documents.items()}
