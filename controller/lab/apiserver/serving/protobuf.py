"""Decoding of the protobuf request bodies that some kubectl commands send. Responses are always JSON."""

from __future__ import annotations

import base64
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any, assert_never

from controller.lab.apiserver.objects import errors
from controller.lab.apiserver.schema.protobuf_fields import FIELD_NAMES
from controller.lab.apiserver.schema.types import ListOf, MapOf, Message, Scalar, Type

if TYPE_CHECKING:
    from collections.abc import Iterator

    from controller.lab.apiserver.objects.resources import Object

PROTOBUF = "application/vnd.kubernetes.protobuf"

_MAGIC = b"k8s\x00"
_SIGN_BIT = 1 << 63
_VARINT_BITS_MAX = 70
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_INT_OR_STRING_IS_STRING = 1


class _WireError(ValueError):
    """The body is malformed or contains an unsupported field."""


def parse_protobuf(body: bytes, schema: Message | None, kind: str) -> Object:
    """Decode a protobuf body into its JSON form.

    Raises:
        ApiError: 415 if `schema` is None (custom resources), 400 if the body cannot be decoded.
    """
    if schema is None:
        raise errors.unsupported_media_type(("application/json", "application/yaml"))
    if not body.startswith(_MAGIC):
        raise errors.bad_request("the protobuf body is missing the k8s prefix")
    try:
        envelope = {number: value for number, value in _read_fields(body[len(_MAGIC) :]) if isinstance(value, bytes)}
        types = {number: value for number, value in _read_fields(envelope.get(1, b"")) if isinstance(value, bytes)}
        content = _decode_message(envelope.get(2, b""), schema, "")
    except (_WireError, UnicodeDecodeError) as error:
        raise errors.bad_request(f"cannot decode the protobuf body as {kind}: {error}") from error
    return {**content, "apiVersion": types.get(1, b"").decode(), "kind": types.get(2, b"").decode()}


def _read_varint(data: bytes, position: int) -> tuple[int, int]:
    value, shift = 0, 0
    while position < len(data) and shift < _VARINT_BITS_MAX:
        byte = data[position]
        value |= (byte & 0x7F) << shift
        position, shift = position + 1, shift + 7
        if not byte & 0x80:
            return value, position
    raise _WireError("unterminated varint")


def _read_fields(data: bytes) -> Iterator[tuple[int, int | bytes]]:
    """Yield the number and raw value of each field of a message."""
    position = 0
    while position < len(data):
        key, position = _read_varint(data, position)
        match key & 7:
            case 0:
                value, position = _read_varint(data, position)
                yield key >> 3, value
            case 2:
                length, position = _read_varint(data, position)
                if position + length > len(data):
                    raise _WireError("the body is too short")
                yield key >> 3, data[position : position + length]
                position += length
            case other:
                raise _WireError(f"field {key >> 3} has unsupported wire type {other}")


def _decode_message(data: bytes, schema: Message, path: str) -> Object:
    names = FIELD_NAMES.get(schema.name)
    if names is None:
        raise _WireError(f"{path or schema.name}: the lab does not support this message in protobuf; send JSON")
    result: Object = {}
    for number, value in _read_fields(data):
        name = names.get(number)
        field = schema.fields.get(name) if name else None
        field_path = f"{path}.{name or number}"
        if name is None or field is None:
            if value:
                raise _WireError(f"{field_path}: the lab does not support this field in protobuf; send JSON")
        elif isinstance(field.type, ListOf):
            result.setdefault(name, []).append(_decode_value(value, field.type.item, field_path))
        elif isinstance(field.type, MapOf) and isinstance(value, bytes):
            result.setdefault(name, {}).update(_decode_entry(value, field.type.item, field_path))
        else:
            result[name] = _decode_value(value, field.type, field_path)
    return result


def _decode_entry(data: bytes, item: Type, path: str) -> Object:
    """Decode one map entry. An empty message gives an empty map."""
    if not data:
        return {}
    pair = dict(_read_fields(data))
    key = pair.get(1, b"")
    return {key.decode() if isinstance(key, bytes) else str(key): _decode_value(pair.get(2, b""), item, path)}


def _decode_value(value: int | bytes, kind: Type, path: str) -> Any:
    match kind:
        case Message():
            return _decode_message(_as_bytes(value, path), kind, path)
        case Scalar():
            return _decode_scalar(value, kind.kind, path)
        case ListOf() | MapOf():
            raise _WireError(f"{path}: the lab does not support this field in protobuf; send JSON")
        case _:
            assert_never(kind)


def _decode_scalar(value: int | bytes, kind: str, path: str) -> Any:
    if isinstance(value, int):
        if kind == "boolean":
            return bool(value)
        return value - (_SIGN_BIT << 1) if value & _SIGN_BIT else value
    match kind:
        case "string":
            return value.decode()
        case "bytes":
            return base64.b64encode(value).decode()
        case "quantity":
            inner = dict(_read_fields(value)).get(1, b"0")
            return _as_bytes(inner, path).decode()
        case "time" | "microtime":
            return _decode_time(value)
        case "int-or-string":
            return _decode_int_or_string(value, path)
        case _ if not value:
            return {}
        case _:
            raise _WireError(f"{path}: the lab does not support this field in protobuf; send JSON")


def _decode_time(value: bytes) -> str | None:
    """Decode a timestamp to RFC 3339, or None for the zero time."""
    if not value:
        return None
    parts = dict(_read_fields(value))
    seconds, nanoseconds = parts.get(1, 0), parts.get(2, 0)
    if not isinstance(seconds, int) or not isinstance(nanoseconds, int):
        raise _WireError("invalid timestamp")
    moment = _EPOCH + timedelta(seconds=seconds, microseconds=nanoseconds // 1000)
    return moment.strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def _decode_int_or_string(value: bytes, path: str) -> int | str:
    parts = dict(_read_fields(value))
    if parts.get(1, 0) == _INT_OR_STRING_IS_STRING:
        return _as_bytes(parts.get(3, b""), path).decode()
    number = parts.get(2, 0)
    return number if isinstance(number, int) else 0


def _as_bytes(value: int | bytes, path: str) -> bytes:
    if isinstance(value, int):
        raise _WireError(f"{path}: expected a message or string, got a number")
    return value
