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

VALID_S: Final = 600.0
RETRY_S: Final = 10.0
_CONCURRENT_MAX: Final = 8

_log = structlog.get_logger(__name__)


class Named(msgspec.Struct, frozen=True):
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

    def __init__(self, served: list[Named]) -> None:
        """Index `served`, which is in order of preference."""
        self._by_name: dict[str, list[Named]] = {}
        self._singulars: dict[str, str] = {}
        for named in served:
            for name in {named.plural, named.singular}:
                self._by_name.setdefault(name, []).append(named)
            self._singulars.setdefault(named.plural, named.singular)

    def find(self, wanted: GroupResource) -> GroupResource | None:
        """Resolve a singular or plural name, or return None. An exact group match wins over a prefix match."""
        candidates = self._by_name.get(wanted.resource.lower(), [])
        if wanted.group:
            exact = [named for named in candidates if named.group == wanted.group]
            candidates = exact or [named for named in candidates if named.group.startswith(wanted.group)]
        return candidates[0].group_resource if candidates else None

    def singular(self, plural: str) -> str:
        """Return the singular name, or `plural` unchanged if it is unknown."""
        return self._singulars.get(plural, plural)


class ResourceMapper:
    """Caches API discovery for ten minutes and refreshes it in the background."""

    def __init__(self, client: RestClient, time_s: Callable[[], float]) -> None:
        self._client = client
        self._kept = RefreshingValue(self._read, time_s=time_s, retry_s=RETRY_S, failed=_not_read)
        self._unread: frozenset[str] = frozenset()
        self._listed: dict[str, list[Named]] = {}

    async def names(self) -> ResourceNames:
        """Return the cached names. Raise ApiError if discovery has never succeeded."""
        return await self._kept.value()

    async def renewed(self) -> ResourceNames:
        """Return the names after any due refresh has finished."""
        return await self._kept.settled()

    async def close(self) -> None:
        """Cancel any discovery in progress."""
        await self._kept.close()

    async def _read(self) -> tuple[ResourceNames, float]:
        """Return the names and their TTL, which is short if any API group failed."""
        core, groups = await get_core_versions(self._client), await discovery_documents.get_groups(self._client)
        served_by = [("", version) for version in core]
        served_by += [(group.name, version) for group in groups for version in group.preferred_first]
        paths = [(group, group_version_path(group, version)) for group, version in served_by]
        places = asyncio.Semaphore(_CONCURRENT_MAX)
        answers = await asyncio.gather(*(self._list(group, path, places) for group, path in paths))
        self._unread = frozenset(path for (_, path), answer in zip(paths, answers, strict=True) if answer is None)
        # Keep the previous resources of a group that failed.
        self._listed = {
            path: self._listed.get(path, []) if answer is None else answer
            for (_, path), answer in zip(paths, answers, strict=True)
        }
        served = [named for listed in self._listed.values() for named in listed]
        return ResourceNames(served), RETRY_S if self._unread else VALID_S

    async def _list(self, group: str, path: str, places: asyncio.Semaphore) -> list[Named] | None:
        async with places:
            try:
                listed = await get_resources(self._client, path)
            except NotFound:
                return []
            except ApiError as error:
                if path not in self._unread:
                    _log.warning(
                        "API group discovery failed, keeping its last known resources",
                        path=path,
                        error=str(error),
                    )
                return None
        return list(_named(group, listed))


def _not_read(error: Exception) -> None:
    _log.debug("failed to refresh API discovery", error=str(error))


def _named(group: str, listed: list[ResourceEntry]) -> Iterator[Named]:
    for entry in listed:
        if "/" not in entry.name and entry.kind:
            yield Named(group, entry.name.lower(), (entry.singular_name or entry.kind).lower())
