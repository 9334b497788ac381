"""Decode the ownerReferences of pods and ReplicaSets."""

from functools import lru_cache

import msgspec

from controller.api.codec.errors import raises_decode_error
from controller.api.codec.objects import Identity
from controller.api.observed import Owner


class OwnerReference(msgspec.Struct, frozen=True, gc=False):
    """An entry of `metadata.ownerReferences`."""

    kind: str = ""
    name: str = ""
    uid: str = ""
    controller: bool | None = None


class OwnedObject(msgspec.Struct, frozen=True, gc=False):
    """An object's `namespace/name`, its uid and its controller."""

    key: str
    uid: str
    owner: Owner | None


class _Metadata(Identity):
    owner_references: tuple[OwnerReference, ...] | None = None


class _Object(msgspec.Struct):
    metadata: _Metadata


@lru_cache(maxsize=1_024)  # Lists are sorted by name, so the pods of one ReplicaSet share an instance.
def get_controller_of(references: tuple[OwnerReference, ...] | None) -> Owner | None:
    """Return the controlling owner, like apimachinery's `GetControllerOf`."""
    return next((Owner(entry.kind, entry.name, entry.uid) for entry in references or () if entry.controller), None)


@raises_decode_error
def decode_owned_object(body: bytes) -> tuple[OwnedObject, str]:
    """Return any object's ownership and its resourceVersion. Raises `DecodeError` if it is malformed."""
    metadata = msgspec.json.decode(body, type=_Object).metadata
    owned = OwnedObject(metadata.key, metadata.uid, get_controller_of(metadata.owner_references))
    return owned, metadata.resource_version
