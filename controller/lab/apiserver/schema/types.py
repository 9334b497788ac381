"""Building blocks for schemas."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

import msgspec

if TYPE_CHECKING:
    from collections.abc import Mapping

ScalarKind = Literal[
    "string", "int32", "int64", "boolean", "quantity", "time", "microtime", "int-or-string", "bytes", "any"
]

Presence = Literal["plain", "pointer", "always"]
"""The Go serialization of a field: `omitempty` value, `omitempty` pointer, or always written."""


class Scalar(msgspec.Struct, frozen=True):
    """A scalar type. `any` accepts arbitrary JSON."""

    kind: ScalarKind


class ListOf(msgspec.Struct, frozen=True):
    """A list. A strategic merge patch merges it by `merge_key`, as a set if that is `*`, or replaces it if empty."""

    item: Type
    merge_key: str = ""


class MapOf(msgspec.Struct, frozen=True):
    """A map with string keys."""

    item: Type


class Message(msgspec.Struct, frozen=True, eq=False):
    """An object type, with its OpenAPI name. An `open` message preserves unknown fields."""

    name: str
    fields: Mapping[str, Field]
    open: bool = False


Type = Scalar | ListOf | MapOf | Message


class Field(msgspec.Struct, frozen=True, eq=False):
    """A field of a message. `kubectl explain` shows the description."""

    type: Type
    presence: Presence
    description: str
    required: bool = False


STRING = Scalar("string")
INT32 = Scalar("int32")
INT64 = Scalar("int64")
BOOLEAN = Scalar("boolean")
QUANTITY = Scalar("quantity")
TIME = Scalar("time")
MICRO_TIME = Scalar("microtime")
INT_OR_STRING = Scalar("int-or-string")
BYTES = Scalar("bytes")
ANY = Scalar("any")
STRINGS = ListOf(STRING)
STRING_MAP = MapOf(STRING)
QUANTITIES = MapOf(QUANTITY)


def plain(kind: Type, description: str = "") -> Field:
    """Define a field that is omitted when it is zero, false or empty."""
    return Field(kind, "plain", description)


def pointer(kind: Type, description: str = "", *, required: bool = False) -> Field:
    """Define a field that is omitted only when it is null or unset."""
    return Field(kind, "pointer", description, required)


def always(kind: Type, description: str = "", *, required: bool = False) -> Field:
    """Define a field that is always written. If unset it is zero, or null for a list or timestamp."""
    return Field(kind, "always", description, required)
