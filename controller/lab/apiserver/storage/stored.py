"""An immutable object version with cached JSON encodings."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from controller.lab.apiserver.objects.resources import Object, deep_copy

if TYPE_CHECKING:
    from collections.abc import Mapping

    from controller.lab.apiserver.objects.resources import Endpoint, Resource

_EMPTY: Mapping[str, str] = {}


class StoredObject:
    """An object at one revision.

    `value` excludes apiVersion and kind, which depend on the endpoint. `namespace` is empty for cluster-scoped
    objects. `path` is `namespace/name`, the sort key of lists.
    """

    __slots__ = ("_encoded", "name", "namespace", "path", "resource", "revision", "value")

    def __init__(self, resource: Resource, value: Object, revision: int) -> None:
        metadata = value["metadata"]
        self.resource = resource
        self.value = value
        self.revision = revision
        self.namespace: str = metadata.get("namespace", "")
        self.name: str = metadata["name"]
        self.path = f"{self.namespace}/{self.name}" if self.namespace else self.name
        self._encoded: dict[str, bytes] = {}

    @property
    def uid(self) -> str:
        """The object's UID."""
        uid: str = self.value["metadata"]["uid"]
        return uid

    @property
    def labels(self) -> Mapping[str, str]:
        """The object's labels."""
        labels: Mapping[str, str] | None = self.value["metadata"].get("labels")
        return labels or _EMPTY

    def encode_list_item(self, endpoint: Endpoint) -> bytes:
        """Encode the object without apiVersion and kind, for lists of built-in kinds."""
        encoded = self._encoded.get(endpoint.api_version)
        if encoded is None:
            value = endpoint.from_hub(self.value) if endpoint.from_hub else self.value
            encoded = msgspec.json.encode(value)
            self._encoded[endpoint.api_version] = encoded
        return encoded

    def encode(self, endpoint: Endpoint) -> bytes:
        """Encode the object with apiVersion and kind."""
        head = f'{{"kind":"{endpoint.kind}","apiVersion":"{endpoint.api_version}",'
        return head.encode() + self.encode_list_item(endpoint)[1:]

    def as_object(self, endpoint: Endpoint) -> Object:
        """Return a mutable copy in the endpoint's version, with apiVersion and kind."""
        converted = endpoint.from_hub(self.value) if endpoint.from_hub else self.value
        return {"apiVersion": endpoint.api_version, "kind": endpoint.kind, **deep_copy(converted)}

    def with_revision(self, revision: int) -> StoredObject:
        """Return a copy with another resourceVersion, for DELETED events."""
        metadata = {**self.value["metadata"], "resourceVersion": str(revision)}
        return StoredObject(self.resource, {**self.value, "metadata": metadata}, revision)
