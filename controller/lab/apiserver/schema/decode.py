"""Schema-driven decoding: check types, drop unknown fields and canonicalize values."""

from __future__ import annotations

import base64
import binascii
import json
import re
from typing import TYPE_CHECKING, Any, assert_never

import msgspec

from controller.api import quantity
from controller.lab.apiserver.schema.types import Field, ListOf, MapOf, Message, Scalar, Type
from controller.lab.clock import format_timestamp, parse_timestamp

if TYPE_CHECKING:
    from collections.abc import Callable

_SIX_DIGITS = re.compile(r"\.[0-9]{6}(Z|[+-][0-9:]+)$")
_INT_LIMITS = {"int32": 2**31, "int64": 2**63}


class DecodeError(ValueError):
    """A field has the wrong type or format. The message includes the field path."""


class Decoded(msgspec.Struct, frozen=True):
    """A decoded object and the paths of its unknown fields."""

    value: dict[str, Any]
    unknown: tuple[str, ...]


def decode(message: Message, value: object) -> Decoded:
    """Decode `value` against a schema. Unset `always` fields get their zero value; no defaults are applied.

    Raises:
        DecodeError: A field has the wrong type or format.
    """
    unknown: list[str] = []
    decoded = _decode_message(message, value, "", unknown)
    return Decoded(decoded, tuple(unknown))


def _decode_message(message: Message, value: object, path: str, unknown: list[str]) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise DecodeError(_describe_mismatch(path, "an object", value))
    result: dict[str, Any] = {}
    for name, field in message.fields.items():
        raw = value.get(name)
        field_path = f"{path}.{name}" if path else name
        if raw is None:
            if field.presence == "always":
                result[name] = _get_zero_value(field.type)
            continue
        decoded = _decode_value(field.type, raw, field_path, unknown)
        if field.presence != "plain" or _is_nonzero(field.type, decoded):
            result[name] = decoded
    for name, raw in value.items():
        if name in message.fields:
            continue
        if message.open:
            if raw is not None:
                result[name] = raw
        else:
            unknown.append(f"{path}.{name}" if path else name)
    return result


def _decode_value(kind: Type, value: object, path: str, unknown: list[str]) -> object:
    match kind:
        case Scalar():
            return _decode_scalar(kind, value, path)
        case Message():
            return _decode_message(kind, value, path, unknown)
        case ListOf():
            if not isinstance(value, list):
                raise DecodeError(_describe_mismatch(path, "a list", value))
            return [
                _get_zero_value(kind.item)
                if item is None
                else _decode_value(kind.item, item, f"{path}[{index}]", unknown)
                for index, item in enumerate(value)
            ]
        case MapOf():
            if not isinstance(value, dict):
                raise DecodeError(_describe_mismatch(path, "an object", value))
            return {
                key: _get_zero_value(kind.item)
                if item is None
                else _decode_value(kind.item, item, f"{path}.{key}", unknown)
                for key, item in value.items()
            }
        case _:
            assert_never(kind)


def _get_zero_value(kind: Type) -> object:
    match kind:
        case Scalar("string" | "bytes"):
            return ""
        case Scalar("int32" | "int64"):
            return 0
        case Scalar("boolean"):
            return False
        case Scalar("quantity"):
            return "0"
        case Message():
            return _decode_message(kind, {}, "", [])
        case MapOf():
            return {}
        case _:
            return None


def _is_nonzero(kind: Type, value: object) -> bool:
    return bool(value) or isinstance(kind, Message) or (kind == Scalar("quantity") and value is not None)


def _decode_scalar(kind: Scalar, value: object, path: str) -> object:
    if kind.kind == "any":
        return value
    return _SCALARS[kind.kind](kind, value, path)


def _decode_string(_: Scalar, value: object, path: str) -> str:
    if not isinstance(value, str):
        raise DecodeError(_describe_mismatch(path, "a string", value))
    return value


def _decode_integer(kind: Scalar, value: object, path: str) -> int:
    if not isinstance(value, int) or isinstance(value, bool):
        raise DecodeError(_describe_mismatch(path, f"an integer ({kind.kind})", value))
    limit = _INT_LIMITS[kind.kind]
    if not -limit <= value < limit:
        raise DecodeError(f"{path}: the number {value} does not fit into {kind.kind}")
    return value


def _decode_boolean(_: Scalar, value: object, path: str) -> bool:
    if not isinstance(value, bool):
        raise DecodeError(_describe_mismatch(path, "true or false", value))
    return value


def _decode_quantity(_: Scalar, value: object, path: str) -> str:
    if isinstance(value, bool) or not isinstance(value, str | int | float):
        raise DecodeError(_describe_mismatch(path, "a quantity", value))
    text = value.strip() if isinstance(value, str) else json.dumps(value)
    try:
        return quantity.to_stored_form(text)
    except ValueError as error:
        raise DecodeError(f"{path}: {error}") from error


def _decode_time(kind: Scalar, value: object, path: str) -> str:
    text = _decode_string(kind, value, path)
    micro = kind.kind == "microtime"
    example = "2026-01-31T12:00:00.000000Z" if micro else "2026-01-31T12:00:00Z"
    try:
        moment = parse_timestamp(text)
    except ValueError as error:
        raise DecodeError(f'{path}: parsing time "{text}": expected RFC 3339 such as {example}') from error
    if micro and not _SIX_DIGITS.search(text):
        raise DecodeError(f'{path}: parsing time "{text}": expected six digits after the point, such as {example}')
    return moment.strftime("%Y-%m-%dT%H:%M:%S.%fZ") if micro else format_timestamp(moment)


def _decode_int_or_string(_: Scalar, value: object, path: str) -> int | str:
    if isinstance(value, bool) or not isinstance(value, int | str):
        raise DecodeError(_describe_mismatch(path, "an integer or a string", value))
    return value


def _decode_bytes(kind: Scalar, value: object, path: str) -> str:
    text = _decode_string(kind, value, path)
    try:
        base64.b64decode(text, validate=True)
    except binascii.Error as error:
        raise DecodeError(f"{path}: illegal base64 data: {error}") from error
    return text


_SCALARS: dict[str, Callable[[Scalar, object, str], object]] = {
    "string": _decode_string,
    "int32": _decode_integer,
    "int64": _decode_integer,
    "boolean": _decode_boolean,
    "quantity": _decode_quantity,
    "time": _decode_time,
    "microtime": _decode_time,
    "int-or-string": _decode_int_or_string,
    "bytes": _decode_bytes,
}


def _describe_mismatch(path: str, expected: str, value: object) -> str:
    type_names = {
        dict: "an object",
        list: "a list",
        str: "a string",
        bool: "a boolean",
        int: "a number",
        float: "a number",
    }
    return f"{path or 'the object'}: expected {expected}, got {type_names.get(type(value), 'null')}"


def get_field_type(kind: Type | None, name: str) -> Type | None:
    """Return the type of a field or map entry, or None if the schema does not define it."""
    match kind:
        case Message():
            field: Field | None = kind.fields.get(name)
            return field.type if field else None
        case MapOf():
            return kind.item
        case _:
            return None
