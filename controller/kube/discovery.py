"""From kinds to resources, asked of the API server group by group so that a broken group harms no other (§19.1)."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Iterator
from typing import Final, TypeVar

import msgspec
import structlog
import tenacity

from controller.api.codec.objects import git_version
from controller.kube.config import RestConfig
from controller.kube.errors import (
    ApiError,
    AuthError,
    ClusterUnreachable,
    ConfigurationError,
    CredentialsError,
    NotFound,
    ServerFailure,
    Throttled,
    TransportError,
)
from controller.kube.flowcontrol import RequestClass
from controller.kube.rest.client import RestClient
from controller.kube.rest.error_mapping import UntrustedCertificate, clear_tracebacks, decode_response
from controller.kube.rest.sessions import CertificatesError
from controller.kube.rest.urls import path_of

VALID_S: Final = 30.0
"""How long an answer is used before it is asked for again."""


class Resource(msgspec.Struct, frozen=True):
    """A resource of a group and the version to ask; the scale fields name a scale write's body (§19.3).

    `scalable` False: discovery lists no scale subresource.
    """

    group: str
    version: str
    plural: str
    scale_api_version: str = "autoscaling/v1"
    scale_kind: str = "Scale"
    scalable: bool = True

    @property
    def path(self) -> str:
        """The path that all requests for it begin with."""
        return group_version_path(self.group, self.version)

    @property
    def qualified(self) -> str:
        """`deployments.apps`, or plain `pods` for the core group (§18.4)."""
        return f"{self.plural}.{self.group}" if self.group else self.plural


class NoMatch(ApiError):
    """No group serves the kind."""


class _Known(msgspec.Struct):
    """A group's resources by kind (in lower case, too), the preferred first, and when they were read (loop time)."""

    read_s: float
    by_kind: dict[str, list[Resource]]
    problem: ApiError | None = None


class _Asked(msgspec.Struct):
    """A group that was asked about: one question at a time, what is known, and the last failure since with its time."""

    lock: asyncio.Lock
    known: _Known | None = None
    failure: ApiError | None = None
    failed_s: float = -math.inf


class Discovery:
    """Answers from the API server's discovery documents, kept for half a minute."""

    def __init__(self, client: RestClient, time_s: Callable[[], float]) -> None:
        self._client = client
        self._time_s = time_s
        self._groups: dict[str, _Asked] = {}

    async def resources(self, group: str, kind: str) -> list[Resource]:
        """The resources of a kind, preferred first; read anew once if the kind is not known.

        Raises:
            NoMatch: the group does not serve the kind.
            ApiError: discovery failed.
        """
        known = await self._group(group, read_after_s=self._time_s() - VALID_S)
        if kind not in known.by_kind:
            known = await self._group(group, read_after_s=self._time_s())
        found = known.by_kind.get(kind)
        if found:
            return found
        if known.problem is not None:
            raise clear_tracebacks(known.problem)
        raise NoMatch(f"no matches for kind {kind!r} in group {group!r}")

    async def versions(self, group: str) -> list[str]:
        """A group's versions, the preferred one first, read anew.

        Raises:
            NotFound: there is no such group.
            ApiError: discovery failed.
        """
        return (await group_named(self._client, group)).preferred_first

    async def _group(self, group: str, read_after_s: float) -> _Known:
        """The group's resources as read after a moment, by this caller or by one that was faster.

        A failure is that of all who have waited for it: were each to try again, the last one would wait for all.
        """
        asked_s = self._time_s()
        asked = self._groups.setdefault(group, _Asked(asyncio.Lock()))
        async with asked.lock:
            known = asked.known
            if known is None or known.read_s < read_after_s:
                if asked.failure is not None and asked.failed_s > asked_s:
                    raise clear_tracebacks(asked.failure)
                began_s = self._time_s()
                try:
                    by_kind, problem = await self._read(group)
                except ApiError as error:
                    asked.failure, asked.failed_s = error, self._time_s()
                    raise
                known = asked.known = _Known(began_s, by_kind, problem)
                asked.failure = None
                self._forget(began_s - VALID_S)
            return known

    def _forget(self, before_s: float) -> None:
        """Drop the groups that nobody asks for any more: HPAs may name any number of groups that do not exist."""
        for group, asked in list(self._groups.items()):
            last_s = max(asked.failed_s, -math.inf if asked.known is None else asked.known.read_s)
            if last_s < before_s and not asked.lock.locked():
                del self._groups[group]

    async def _read(self, group: str) -> tuple[dict[str, list[Resource]], ApiError | None]:
        """All kinds of a group; a version that cannot be read is left out, its error kept."""
        by_kind: dict[str, list[Resource]] = {}
        problem: ApiError | None = None
        for version in await self._versions(group):
            try:
                listed = await get_resources(self._client, group_version_path(group, version))
            except ApiError as error:
                problem = problem or error
                continue
            for kind, resource in _parents(group, version, listed):
                # As upstream's mapper does, which knows each kind in lower case as well.
                for written in (kind, kind.lower()):
                    found = by_kind.setdefault(written, [])
                    if all(resource.plural != known.plural for known in found):
                        found.append(resource)
        return by_kind, problem

    async def _versions(self, group: str) -> list[str]:
        """A group's versions, the preferred one first; none if there is no such group."""
        if not group:
            return await get_core_versions(self._client)
        try:
            return await self.versions(group)
        except NotFound:
            return []


def _parents(group: str, version: str, listed: list[ResourceEntry]) -> Iterator[tuple[str, Resource]]:
    """Kinds and their resources, subresources left out but for what they say about scales."""
    scales = {entry.name.removesuffix("/scale"): entry for entry in listed if entry.name.endswith("/scale")}
    for entry in listed:
        if "/" in entry.name:
            continue
        scale = scales.get(entry.name)
        if scale is None:
            yield entry.kind, Resource(group, version, entry.name, scalable=False)
            continue
        scale_group, scale_version = scale.group or group, scale.version or version
        api_version = f"{scale_group}/{scale_version}" if scale_group else scale_version
        yield entry.kind, Resource(group, version, entry.name, api_version, scale.kind or "Scale")


class ServerInfo(msgspec.Struct, frozen=True):
    """An API server's version as it says it, and the group/versions it serves."""

    version: str
    served: frozenset[str]


class _Shape(msgspec.Struct, rename="camel"):
    """Fields in camelCase."""


class GroupVersion(_Shape):
    """`group_version` is both, as in `apps/v1`."""

    version: str = ""
    group_version: str = ""


class Group(_Shape):
    """An API group that is not the core's; see `preferred_first`."""

    name: str = ""
    versions: list[GroupVersion] = []
    preferred_version: GroupVersion = msgspec.field(default_factory=GroupVersion)

    @property
    def preferred_first(self) -> list[str]:
        """Its versions, the preferred one first."""
        preferred = self.preferred_version.version
        return sorted((entry.version for entry in self.versions), key=lambda version: version != preferred)


class _Groups(_Shape):
    groups: list[Group] | None = None


class _CoreVersions(_Shape):
    versions: list[str] = []


class ResourceEntry(_Shape):
    """A resource, or a subresource, which has a slash in its name.

    Group and version are those of a subresource's objects, empty where they are those of the document.
    """

    name: str
    singular_name: str = ""
    kind: str = ""
    group: str = ""
    version: str = ""


class _Resources(_Shape):
    resources: list[ResourceEntry] | None = None


T = TypeVar("T", bound=_Shape)


def group_version_path(group: str, version: str) -> str:
    """The path that all requests for it begin with; the group is empty for the core."""
    return path_of("apis", group, version) if group else path_of("api", version)


async def get_core_versions(client: RestClient) -> list[str]:
    """The versions of the core group. Raises ApiError."""
    return (await _document(client, "/api", _CoreVersions)).versions


async def get_groups(client: RestClient) -> list[Group]:
    """All other groups, in the server's order. Raises ApiError."""
    return (await _document(client, "/apis", _Groups)).groups or []


async def group_named(client: RestClient, name: str) -> Group:
    """One of them. Raises ApiError; NotFound if there is no such group."""
    return await _document(client, path_of("apis", name), Group)


async def get_resources(client: RestClient, path: str) -> list[ResourceEntry]:
    """What is served in a version, by its path. Raises ApiError; NotFound if there is no such version."""
    return (await _document(client, path, _Resources)).resources or []


async def get_group_versions(client: RestClient) -> frozenset[str]:
    """`group/version` of everything but the core. Raises ApiError."""
    return frozenset(entry.group_version for group in await get_groups(client) for entry in group.versions)


async def _document(client: RestClient, path: str, shape: type[T]) -> T:
    return decode_response(await client.get(path, RequestClass.DISCOVERY), shape, f"the discovery document {path}")


REACHED_WITHIN_S: Final = 10.0
_FORBIDDEN: Final = 403

_log = structlog.get_logger(__name__)


async def wait_for_server(client: RestClient, access: RestConfig) -> dict[str, str]:
    """Ask the API server for its version, a few times if need be; gives what is worth a log line.

    Raises:
        ConfigurationError: credentials cannot be had or used.
        Unreached: it does not answer, or not to us.
    """
    retrying = tenacity.AsyncRetrying(
        stop=tenacity.stop_after_delay(REACHED_WITHIN_S),
        wait=tenacity.wait_fixed(1.0),
        retry=tenacity.retry_if_exception(_may_pass),
        before_sleep=_waiting,
        reraise=True,
    )
    where = f"the API server {access.server} ({access.source})"
    try:
        version: str = await retrying(ServerInfoReader(client).version)
    except AuthError as error:
        raise ClusterUnreachable(f"{where} does not accept our credentials: {error}") from error
    except ApiError as error:
        if _unusable(error):
            raise ConfigurationError(str(error)) from error
        raise ClusterUnreachable(f"{where} cannot be reached: {error}") from error
    return {"server": access.server, "server_version": version, "access": access.source}


class ServerInfoReader:
    """Asks the API server what it is and what it serves."""

    def __init__(self, client: RestClient) -> None:
        self._client = client
        self._tells = True

    async def __call__(self) -> ServerInfo:
        """Both. Raises ApiError."""
        return ServerInfo(await self.version(), await get_group_versions(self._client))

    async def version(self) -> str:
        """What it calls itself, `unknown` where it does not tell, as hardened ones do not; those are not asked again.

        Raises:
            ApiError: it cannot be asked, or does not accept our credentials.
        """
        said = b""
        if self._tells:
            try:
                said = await self._client.get("/version", RequestClass.DISCOVERY, timeout_s=REACHED_WITHIN_S)
            except AuthError as error:
                if error.status != _FORBIDDEN:
                    raise
                self._tells = False
        return git_version(said)


def _may_pass(error: BaseException) -> bool:
    """Whether it may be another failure, or none, in a second."""
    passing = isinstance(error, TransportError | ServerFailure | Throttled)
    return passing and not isinstance(error, UntrustedCertificate) and not _unusable(error)


def _unusable(error: BaseException) -> bool:
    """Whether nothing was sent for want of credentials: at the start that is a mistake, later it may pass."""
    return isinstance(error.__cause__, CredentialsError | CertificatesError)


def _waiting(state: tenacity.RetryCallState) -> None:
    if state.attempt_number == 1:
        error = state.outcome.exception() if state.outcome is not None else None
        _log.warning("the API server does not answer yet", error=str(error), waiting_s=REACHED_WITHIN_S)
