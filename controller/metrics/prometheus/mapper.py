"""Resolve resource names such as `pod` or `deployments`, like client-go's discovery `RESTMapper`.

Ambiguous names resolve in discovery order: the core group first, and each group's preferred version first.
"""

import asyncio
from collections.abc import Callable, Iterator
from typing import Final

import msgspec
import structlog

from controller.kube import discovery as discovery_documents
from controller.kube.discovery import ResourceEntry, get_core_versions, get_resources, group_version_path
from controller.kube.errors import ApiError, NotFound
from controller.kube.rest.client import RestClient
from controller.metrics.cache import RefreshingValue
from controller.metrics.prometheus.rules import GroupResource

TTL_S: Final = 600.0
RETRY_S: Final = 10.0
_CONCURRENT_MAX: Final = 8

_log = structlog.get_logger(__name__)


class ResourceName(msgspec.Struct, frozen=True):
    """A resource's group and its lowercase plural and singular names."""

    group: str
    plural: str
    singular: str

    @property
    def group_resource(self) -> GroupResource:
        """The group and plural name."""
        return GroupResource(self.group, self.plural)


class ResourceNames:
    """A snapshot of the API server's resource names."""

    def __init__(self, served: list[ResourceName]) -> None:
        """Index `served`, which is in order of preference."""
        self._by_name: dict[str, list[ResourceName]] = {}
        self._singulars: dict[str, str] = {}
        for resource in served:
            for name in {resource.plural, resource.singular}:
                self._by_name.setdefault(name, []).append(resource)
            self._singulars.setdefault(resource.plural, resource.singular)

    def find(self, wanted: GroupResource) -> GroupResource | None:
        """Resolve a singular or plural name, or return None. An exact group match wins over a prefix match."""
        candidates = self._by_name.get(wanted.resource.lower(), [])
        if wanted.group:
            exact = [resource for resource in candidates if resource.group == wanted.group]
            candidates = exact or [resource for resource in candidates if resource.group.startswith(wanted.group)]
        return candidates[0].group_resource if candidates else None

    def singular(self, plural: str) -> str:
        """Return the singular name, or `plural` unchanged if it is unknown."""
        return self._singulars.get(plural, plural)


class ResourceMapper:
    """Caches API discovery for ten minutes and refreshes it in the background."""

    def __init__(self, client: RestClient, time_s: Callable[[], float]) -> None:
        self._client = client
        self._cached = RefreshingValue(self._read, time_s=time_s, retry_s=RETRY_S, on_error=_log_refresh_error)
        self._failed_paths: frozenset[str] = frozenset()
        self._listed: dict[str, list[ResourceName]] = {}

    async def names(self) -> ResourceNames:
        """Return the cached names. Raise ApiError if discovery has never succeeded."""
        return await self._cached.get()

    async def fresh_names(self) -> ResourceNames:
        """Return the names after any due refresh has finished."""
        return await self._cached.get_fresh()

    async def close(self) -> None:
        """Cancel any discovery in progress."""
        await self._cached.close()

    async def _read(self) -> tuple[ResourceNames, float]:
        """Return the names and their TTL, which is short if any API group failed."""
        core, groups = await get_core_versions(self._client), await discovery_documents.get_groups(self._client)
        group_versions = [("", version) for version in core]
        group_versions += [(group.name, version) for group in groups for version in group.preferred_first]
        paths = [(group, group_version_path(group, version)) for group, version in group_versions]
        semaphore = asyncio.Semaphore(_CONCURRENT_MAX)
        responses = await asyncio.gather(*(self._list(group, path, semaphore) for group, path in paths))
        self._failed_paths = frozenset(
            path for (_, path), response in zip(paths, responses, strict=True) if response is None
        )
        # Keep the previous resources of a group that failed.
        self._listed = {
            path: self._listed.get(path, []) if response is None else response
            for (_, path), response in zip(paths, responses, strict=True)
        }
        served = [resource for listed in self._listed.values() for resource in listed]
        return ResourceNames(served), RETRY_S if self._failed_paths else TTL_S

    async def _list(self, group: str, path: str, semaphore: asyncio.Semaphore) -> list[ResourceName] | None:
        async with semaphore:
            try:
                listed = await get_resources(self._client, path)
            except NotFound:
                return []
            except ApiError as error:
                if path not in self._failed_paths:
                    _log.warning(
                        "API group discovery failed, keeping its last known resources",
                        path=path,
                        error=str(error),
                    )
                return None
        return list(_extract_names(group, listed))


def _log_refresh_error(error: Exception) -> None:
    _log.debug("failed to refresh API discovery", error=str(error))


def _extract_names(group: str, listed: list[ResourceEntry]) -> Iterator[ResourceName]:
    for entry in listed:
        if "/" not in entry.name and entry.kind:
            yield ResourceName(group, entry.name.lower(), (entry.singular_name or entry.kind).lower())
