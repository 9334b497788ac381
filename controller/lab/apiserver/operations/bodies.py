"""Decoding of request objects and conversion to the storage version."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from controller.lab.apiserver.objects import errors
from controller.lab.apiserver.schema.decode import DecodeError, decode
from controller.lab.apiserver.schema.metadata import OBJECT_META

if TYPE_CHECKING:
    from controller.lab.apiserver.objects.resources import Endpoint, Object
    from controller.lab.apiserver.schema.types import Message


class Body(msgspec.Struct, frozen=True):
    """A decoded request object and the warnings to return to the client."""

    value: Object
    warnings: tuple[str, ...] = ()


def decode_body(value: Object, kind: str, api_version: str, schema: Message | None, field_validation: str) -> Body:
    """Check field types, and drop unknown fields, apiVersion and kind.

    Raises:
        ApiError: 400 for a wrong kind, version or type, or for unknown fields if `field_validation` is Strict.
    """
    version = value.get("apiVersion") or api_version
    if version != api_version:
        raise errors.bad_request(
            f"the API version in the data ({version}) does not match the expected API version ({api_version})"
        )
    actual_kind = value.get("kind") or kind
    origin = f'{actual_kind} in version "{api_version.rpartition("/")[2]}" cannot be handled as a {kind}'
    if actual_kind != kind:
        raise errors.bad_request(f"{origin}: the request is for objects of kind {kind}")
    try:
        decoded = decode(schema, value) if schema else None
        metadata = None if schema else decode(OBJECT_META, value.get("metadata") or {})
    except DecodeError as error:
        raise errors.bad_request(f"{origin}: {error}") from error
    if decoded is not None:
        content, unknown = dict(decoded.value), decoded.unknown
    else:
        content = {**value, "metadata": metadata.value if metadata else {}}
        unknown = tuple(f"metadata.{name}" for name in (metadata.unknown if metadata else ()))
    content.pop("kind", None)
    content.pop("apiVersion", None)
    if unknown and field_validation == "Strict":
        listing = ", ".join(f'unknown field "{name}"' for name in unknown)
        raise errors.bad_request(f"{origin}: strict decoding error: {listing}")
    warnings = () if field_validation == "Ignore" else tuple(f'unknown field "{name}"' for name in unknown)
    return Body(content, warnings)


def to_hub(endpoint: Endpoint, value: Object, field_validation: str) -> Body:
    """Decode an object with `decode_body` and convert it to the storage version."""
    body = decode_body(value, endpoint.kind, endpoint.api_version, endpoint.schema, field_validation)
    return msgspec.structs.replace(body, value=endpoint.to_hub(body.value)) if endpoint.to_hub else body
