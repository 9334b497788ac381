"""Resource descriptions and the registry of served API versions."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Literal

import msgspec

from controller.lab.apiserver.objects import errors

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from controller.api.spec import Gates
    from controller.lab.apiserver.objects.errors import FieldError
    from controller.lab.apiserver.schema.types import Message

Object = dict[str, Any]
"""A Kubernetes object as decoded JSON. Stored objects have no apiVersion or kind and must not be mutated."""

GenerationRule = Literal["never", "spec", "spec and annotations", "all but metadata"]
"""The changes that increment `metadata.generation`. With `never`, the field is not set."""


def _noop(*_: object) -> None:
    pass


def _skip_validation(*_: object) -> list[FieldError]:
    return []


class Strategy(msgspec.Struct, frozen=True, eq=False):
    """Create, update and delete rules for one resource, like upstream's REST strategies.

    Attributes:
        canonicalize: Normalizes a validated object in place.
        on_create: Sets server-owned fields of a new object in place.
        validate: Validates an object, given its previous version (None on create).
        validate_status: Validates a status update.
        validate_name: An extra name check, beyond being a DNS subdomain.
        generation: The changes that increment `metadata.generation`.
        has_status: Whether the status subresource is served.
        on_status: Adjusts a status update in place, given the new and old object.
        status_keeps: Metadata fields that a status update cannot change; `*` means all.
        unconditional_update: Whether PUT may omit the resourceVersion.
        create_on_update: Whether PUT creates a missing object.
        returns_deleted: Whether DELETE returns the object instead of a Status.
        graceful: Whether deletion has a grace period.
        time_to_live_s: Seconds from the last write until expiry; 0 means never.
    """

    canonicalize: Callable[[Object], None] = _noop
    on_create: Callable[[Object], None] = _noop
    validate: Callable[[Object, Object | None, Gates], list[FieldError]] = _skip_validation
    validate_status: Callable[[Object], list[FieldError]] = _skip_validation
    validate_name: Callable[[str], list[str]] | None = None
    generation: GenerationRule = "never"
    on_status: Callable[[Object, Object], None] = _noop
    has_status: bool = False
    status_keeps: tuple[str, ...] = ()
    unconditional_update: bool = True
    create_on_update: bool = False
    returns_deleted: bool = False
    graceful: bool = False
    time_to_live_s: float = 0


class ScalePaths(msgspec.Struct, frozen=True):
    """The field paths behind a scale subresource.

    `selector` is None for a custom resource without a selector. `selector_form` is the field's type: a
    LabelSelector, a label map or a string.
    """

    spec_replicas: tuple[str, ...] = ("spec", "replicas")
    status_replicas: tuple[str, ...] = ("status", "replicas")
    selector: tuple[str, ...] | None = ("spec", "selector")
    selector_form: Literal["structured", "map", "text"] = "structured"


class Resource(msgspec.Struct, frozen=True, eq=False):
    """A stored resource. `field_labels` maps field selector names to field paths."""

    group: str
    plural: str
    kind: str
    namespaced: bool
    strategy: Strategy
    field_labels: Mapping[str, tuple[str, ...]]
    scale: ScalePaths | None = None
    custom: bool = False

    @property
    def key(self) -> str:
        """The group-qualified name, such as `pods` or `deployments.apps`."""
        return errors.qualify(self.group, self.plural)


class Endpoint(msgspec.Struct, frozen=True, eq=False):
    """One API version of a resource.

    Attributes:
        schema: The fields to decode. None for custom resources, whose fields are not validated.
        default: Defaults an object in place before validation.
        to_hub: Converts this version to the storage version. None if the two are the same.
        from_hub: Converts the storage version to this version.
        published: The OpenAPI schema of a custom resource.
    """

    group: str
    version: str
    resource: Resource
    singular: str
    schema: Message | None = None
    short_names: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()
    verbs: tuple[str, ...] = (
        "create", "delete", "deletecollection", "get", "list", "patch", "update", "watch",
    )  # fmt: skip
    default: Callable[[Object], None] = _noop
    to_hub: Callable[[Object], Object] | None = None
    from_hub: Callable[[Object], Object] | None = None
    published: Mapping[str, Any] | None = None

    @property
    def api_version(self) -> str:
        """The `apiVersion`, such as `apps/v1` or `v1`."""
        return f"{self.group}/{self.version}" if self.group else self.version

    @property
    def plural(self) -> str:
        """The resource name in URLs."""
        return self.resource.plural

    @property
    def kind(self) -> str:
        """The kind of the objects."""
        return self.resource.kind

    @property
    def subresources(self) -> tuple[str, ...]:
        """The names of the served subresources."""
        served = (("scale", self.resource.scale is not None), ("status", self.resource.strategy.has_status))
        return tuple(name for name, present in served if present)


class Registry:
    """The served endpoints. CRDs add and remove endpoints at run time."""

    def __init__(self) -> None:
        self._endpoints: dict[tuple[str, str], dict[str, Endpoint]] = {}

    def add(self, endpoint: Endpoint) -> None:
        """Add or replace an endpoint."""
        self._endpoints.setdefault((endpoint.group, endpoint.version), {})[endpoint.plural] = endpoint

    def remove(self, group: str, plural: str) -> None:
        """Stop serving a resource in all versions of a group."""
        for (served_group, version), endpoints in list(self._endpoints.items()):
            if served_group == group:
                endpoints.pop(plural, None)
                if not endpoints:
                    del self._endpoints[served_group, version]

    def find(self, group: str, version: str, plural: str) -> Endpoint | None:
        """Return an endpoint, or None if it is not served."""
        return self._endpoints.get((group, version), {}).get(plural)

    def get_preferred(self, key: str) -> Endpoint:
        """Return the preferred version of a resource such as `deployments.apps`. Raise `KeyError` if it is unknown."""
        plural, _, group = key.partition(".")
        for (served_group, _), endpoints in self._endpoints.items():
            if served_group == group and plural in endpoints:
                return endpoints[plural]
        raise KeyError(f"unknown resource {key!r}: expected one of {', '.join(sorted(self.keys()))}")

    def find_by_kind(self, group: str, kind: str) -> Endpoint | None:
        """Return the preferred endpoint of a kind, or None."""
        return next((endpoint for endpoint in self if (endpoint.group, endpoint.kind) == (group, kind)), None)

    def keys(self) -> set[str]:
        """Return the group-qualified names of all resources."""
        return {errors.qualify(endpoint.group, endpoint.plural) for endpoint in self}

    def group_versions(self) -> dict[str, list[str]]:
        """Return the versions of each group, preferred version first."""
        groups: dict[str, list[str]] = {}
        for group, version in self._endpoints:
            groups.setdefault(group, []).append(version)
        return groups

    def list_endpoints(self, group: str, version: str) -> list[Endpoint]:
        """Return the endpoints of an API version, sorted by name."""
        endpoints = self._endpoints.get((group, version), {})
        return [endpoints[plural] for plural in sorted(endpoints)]

    def resources(self) -> list[Resource]:
        """Return each stored resource once."""
        return list({endpoint.resource.key: endpoint.resource for endpoint in self}.values())

    def __iter__(self) -> Iterator[Endpoint]:
        for endpoints in list(self._endpoints.values()):
            yield from list(endpoints.values())


def get_nested(value: Any, *path: str) -> Any:
    """Return the value at a field path, or None if any field is missing."""
    for name in path:
        if not isinstance(value, dict):
            return None
        value = value.get(name)
    return value


def deep_copy(value: Object) -> Object:
    """Return a deep copy of a JSON object."""
    result: Object = msgspec.json.decode(msgspec.json.encode(value))
    return result
