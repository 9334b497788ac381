"""Strategic merge patch, which merges lists by the schema's merge keys."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Any

from controller.lab.apiserver.objects import errors
from controller.lab.apiserver.schema.decode import get_field_type
from controller.lab.apiserver.schema.types import ListOf

if TYPE_CHECKING:
    from controller.lab.apiserver.objects.resources import Object
    from controller.lab.apiserver.schema.types import Type

_PATCH = "$patch"
_RETAIN_KEYS = "$retainKeys"
_ELEMENT_ORDER = "$setElementOrder/"
_DELETE_SCALARS = "$deleteFromPrimitiveList/"
_SET = "*"


def apply_strategic_patch(original: Object, patch: Object, schema: Type | None) -> Object:
    """Return a patched copy. Raise a 400 `ApiError` for an unknown directive or a missing merge key."""
    return _merge(original, patch, schema, "")


def _merge(original: Object, patch: Object, schema: Type | None, path: str) -> Object:
    directive = patch.get(_PATCH)
    content = {name: value for name, value in patch.items() if not name.startswith("$")}
    match directive:
        case None | "merge":
            pass
        case "replace":
            replaced: Object = _without_nulls(content)
            return replaced
        case "delete":
            return {}
        case _:
            raise errors.bad_request(f"{path or 'the patch'}: unrecognized {_PATCH} directive {directive!r}")
    result = dict(original)
    if _RETAIN_KEYS in patch:
        result = {name: value for name, value in result.items() if name in patch[_RETAIN_KEYS]}
    for name, value in patch.items():
        if name.startswith(_DELETE_SCALARS):
            field = name.removeprefix(_DELETE_SCALARS)
            result[field] = [item for item in result.get(field) or () if item not in value]
    for name, value in content.items():
        order = patch.get(_ELEMENT_ORDER + name)
        _merge_field(result, name, value, schema, (order, f"{path}.{name}"))
    for name, value in patch.items():
        field = name.removeprefix(_ELEMENT_ORDER)
        if name.startswith(_ELEMENT_ORDER) and field not in content and isinstance(result.get(field), list):
            result[field] = _order_elements(
                result[field], value, result[field], _merge_key(get_field_type(schema, field))
            )
    return result


def _merge_field(
    result: Object, name: str, value: Any, schema: Type | None, context: tuple[list[Any] | None, str]
) -> None:
    order, path = context
    kind, before = get_field_type(schema, name), result.get(name)
    if value is None:
        result.pop(name, None)
    elif isinstance(value, dict):
        result[name] = _merge(before if isinstance(before, dict) else {}, value, kind, path)
        if value.get(_PATCH) == "delete":
            del result[name]
    elif isinstance(value, list):
        original, key = before if isinstance(before, list) else [], _merge_key(kind)
        merged = _merge_list(original, value, kind, path)
        result[name] = _order_elements(merged, order or value, original, key)
    else:
        result[name] = value


def _merge_key(kind: Type | None) -> str:
    return kind.merge_key if isinstance(kind, ListOf) else ""


def _merge_list(original: list[Any], patch: list[Any], kind: Type | None, path: str) -> list[Any]:
    key = _merge_key(kind)
    if not key or not isinstance(kind, ListOf):
        return [_without_nulls(item) if isinstance(item, dict) else item for item in patch]
    if key == _SET:
        return original + [item for item in patch if item not in original]
    if any(isinstance(item, dict) and item.get(_PATCH) == "replace" for item in patch):
        return [_without_nulls(item) for item in patch if item.get(_PATCH) != "replace"]
    result = list(original)
    for item in patch:
        if not isinstance(item, dict) or key not in item:
            raise errors.bad_request(f"{path}: a list element is missing the merge key {key!r}")
        index = next((index for index, element in enumerate(result) if element.get(key) == item[key]), None)
        if item.get(_PATCH) == "delete":
            result = [element for element in result if element.get(key) != item[key]]
        elif index is None:
            result.append(_merge({}, item, kind.item, path))
        else:
            result[index] = _merge(result[index], item, kind.item, path)
    return result


def _order_elements(items: list[Any], patch_order: list[Any], original: list[Any], key: str) -> list[Any]:
    """Order a merged list, like upstream's `normalizeElementOrder`.

    Patched items follow the order of the patch. Other items stay ahead of the items that they originally preceded.
    """
    if not key:
        return items

    def get_identity(item: Any) -> Any:
        return item.get(key) if isinstance(item, dict) else item

    def find_position(item: Any) -> int:
        return before.index(get_identity(item)) if get_identity(item) in before else -1

    order = [get_identity(item) for item in patch_order]
    before = [get_identity(item) for item in original]
    patched = [item for item in items if get_identity(item) in order]
    others = deque(item for item in items if get_identity(item) not in order)
    result: list[Any] = []
    for item in sorted(patched, key=lambda item: order.index(get_identity(item))):
        while others and find_position(others[0]) < find_position(item):
            result.append(others.popleft())
        result.append(item)
    return [*result, *others]


def _without_nulls(value: Any) -> Any:
    if isinstance(value, dict):
        return {
            name: _without_nulls(item) for name, item in value.items() if item is not None and not name.startswith("$")
        }
    if isinstance(value, list):
        return [_without_nulls(item) for item in value]
    return value
