"""Map between Prometheus labels and Kubernetes resources, like prometheus-adapter's `ResourceConverter`.

Names such as `pod` or `deployments` resolve as in client-go's discovery `RESTMapper`. Ambiguous names resolve in
discovery order: the core group first, and each group's preferred version first.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import Final

import msgspec
import structlog

from controller.kube.discovery import get_core_versions, get_groups, get_resources, group_version_path
from controller.kube.errors import ApiError, NotFound
from controller.kube.rest.client import RestClient
from controller.metrics.cache import RefreshingValue
from controller.metrics.prometheus.go_regex import GoRegex, RegexError
from controller.metrics.prometheus.rules import GroupResource, ResourceMapping
from controller.metrics.prometheus.templates import TemplateError

TTL_S: Final = 600.0
RETRY_S: Final = 10.0
_CONCURRENT_MAX: Final = 8
NAMESPACES: Final = GroupResource("", "namespaces")
PODS: Final = GroupResource("", "pods")
_SANITIZED: Final = str.maketrans(".-", "__")


_log = structlog.get_logger(__name__)


class ResourceName(msgspec.Struct, frozen=True):
    """A resource's group and its lowercase plural and singular names."""

    group: str
    plural: str
    singular: str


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
        return GroupResource(candidates[0].group, candidates[0].plural) if candidates else None

    def singular(self, plural: str) -> str:
        """Return the singular name, or `plural` unchanged if it is unknown."""
        return self._singulars.get(plural, plural)


class ResourceMapper:
    """Caches API discovery for ten minutes and refreshes it in the background."""

    def __init__(self, client: RestClient, time_s: Callable[[], float]) -> None:
        self._client = client
        self._cached = RefreshingValue(self._read, time_s=time_s, retry_s=RETRY_S, on_error=_log_refresh_error)
        self._failed: set[tuple[str, str]] = set()
        self._listed: dict[tuple[str, str], list[ResourceName]] = {}

    async def names(self) -> ResourceNames:
        """Return the cached names. Raise ApiError if discovery has never succeeded."""
        return await self._cached.get()

    async def close(self) -> None:
        """Cancel any discovery in progress."""
        await self._cached.close()

    async def _read(self) -> tuple[ResourceNames, float]:
        """Return the names and their TTL, which is short if any API group failed."""
        core = await get_core_versions(self._client)
        groups = await get_groups(self._client)
        versions = [("", version) for version in core]
        versions += [(group.name, version) for group in groups for version in group.preferred_first]

        # Limit the requests here, because time in the client's queue would count towards their timeout.
        semaphore = asyncio.Semaphore(_CONCURRENT_MAX)
        listed = await asyncio.gather(*(self._list(group, version, semaphore) for group, version in versions))
        self._listed = dict(zip(versions, listed, strict=True))
        self._failed &= self._listed.keys()

        ttl_s = RETRY_S if self._failed else TTL_S
        return ResourceNames([name for names in listed for name in names]), ttl_s

    async def _list(self, group: str, version: str, semaphore: asyncio.Semaphore) -> list[ResourceName]:
        """Return the resources of a group version. If discovery fails, return its last known resources."""
        key = (group, version)
        path = group_version_path(group, version)
        try:
            async with semaphore:
                entries = await get_resources(self._client, path)
        except NotFound:
            entries = []
        except ApiError as error:
            if key not in self._failed:
                _log.warning(
                    "API group discovery failed, keeping its last known resources", path=path, error=str(error)
                )
            self._failed.add(key)
            return self._listed.get(key, [])
        self._failed.discard(key)
        return [
            ResourceName(group, entry.name.lower(), (entry.singular_name or entry.kind).lower())
            for entry in entries
            if "/" not in entry.name and entry.kind
        ]


def _log_refresh_error(error: Exception) -> None:
    _log.debug("failed to refresh API discovery", error=str(error))


class MappingError(Exception):
    """A label or resource cannot be mapped."""


class LabelMapping:
    """A rule's `resources` section, resolved against API discovery.

    The template is used in both directions. Rendered with a resource, it produces a label. Rendered with capture
    groups, it produces a pattern that matches labels.
    """

    def __init__(self, mapping: ResourceMapping, names: ResourceNames) -> None:
        """Resolve the mapping. Raise MappingError for an unknown resource or an invalid template."""
        self._mapping = mapping
        self._names = names
        self._resources: dict[str, GroupResource] = {}
        self._labels: dict[GroupResource, str] = {}
        for label, wanted in mapping.overrides:
            found = names.find(wanted)
            if found is None:
                raise MappingError(f"unknown API resource {wanted} in the override for label {label!r}")
            self._resources[label] = found
            self._labels[found] = label
        self._pattern = self._build_pattern()

    def resources_of(self, labels: Iterable[str]) -> set[GroupResource]:
        """Return the resources that these labels refer to."""
        return {found for label in labels if (found := self._resource(label)) is not None}

    def label_of(self, resource: GroupResource) -> str:
        """Return the label for a resource. Raise MappingError if the rule defines none."""
        if resource not in self._labels:
            self._labels[resource] = self._render_label(resource)
        return self._labels[resource]

    def find_label(self, resource: GroupResource) -> str:
        """Return the label for a resource, or "" if the rule defines none."""
        try:
            return self.label_of(resource)
        except MappingError:
            return ""

    def _render_label(self, resource: GroupResource) -> str:
        template = self._mapping.template
        if template is None:
            raise MappingError(f"no override for {resource}, and resources.template is unset")
        group = resource.group.translate(_SANITIZED)
        try:
            label = template.render({"Group": group, "Resource": self._names.singular(resource.resource)})
        except TemplateError as error:
            raise MappingError(f"the template {template.text!r} cannot be rendered: {error}") from error
        if not label:
            raise MappingError(f"the template {template.text!r} produces no label for {resource}")
        return label

    def _resource(self, label: str) -> GroupResource | None:
        if label in self._resources or self._pattern is None:
            return self._resources.get(label)
        groups = self._pattern.find_groups(label)
        if groups is None:
            return None
        return self._names.find(GroupResource(groups.get("group", ""), groups["resource"]))

    def _build_pattern(self) -> GoRegex | None:
        template = self._mapping.template
        if template is None:
            return None
        try:
            text = template.render({"Group": "(?P<group>.+?)", "Resource": "(?P<resource>.+?)"})
            pattern = GoRegex(f"^{text}$")
        except (TemplateError, RegexError) as error:
            raise MappingError(f"the template {template.text!r} is not a valid label pattern: {error}") from error
        if "resource" not in pattern.group_numbers:
            raise MappingError(f"the template {template.text!r} has no <<.Resource>>")
        return pattern
