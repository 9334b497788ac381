"""JSON patch (RFC 6902), merge patch (RFC 7386), and the part of strategic merge patch that kubectl sends."""

from typing import Any, Final

from jsonpath import JSONPatch, JSONPatchError

from lab.apiserver import errors
from lab.apiserver.resources import Object, deep_copy

JSON_PATCH: Final = "application/json-patch+json"
MERGE_PATCH: Final = "application/merge-patch+json"
STRATEGIC_PATCH: Final = "application/strategic-merge-patch+json"

_ELEMENT_ORDER: Final = "$setElementOrder/"
_RETAIN_KEYS: Final = "$retainKeys"
_MERGE_KEYS: Final = {"containers": "name", "initContainers": "name", "env": "name", "conditions": "type"}
"""The merge keys for hand-written patches. `kubectl apply` names the key of each list in `$setElementOrder`."""


def apply_patch(original: Object, patch: object, media_type: str) -> Object:
    """Return a patched copy. Raise `StatusError`: 400 for a malformed patch, 422 if a JSON patch operation fails."""
    if media_type == JSON_PATCH:
        return _apply_json_patch(original, patch)
    if not isinstance(patch, dict):
        raise errors.bad_request("error decoding patch: the patch is not an object")
    return _merge(original, patch, strategic=media_type == STRATEGIC_PATCH)


def _apply_json_patch(original: Object, operations: object) -> Object:
    if not isinstance(operations, list) or not all(isinstance(item, dict) for item in operations):
        raise errors.bad_request("error decoding patch: expected a list of operations")
    try:
        document = JSONPatch(operations, unicode_escape=False).apply(deep_copy(original))
    except JSONPatchError as error:
        raise errors.StatusError(422, "Invalid", f"cannot apply the JSON patch: {error}", details={}) from error
    if not isinstance(document, dict):
        raise errors.bad_request("the patched document is not an object")
    return document


def _merge(original: object, patch: Object, *, strategic: bool) -> Object:
    """Merge a patch into an object. Null removes a field, and lists without a merge key are replaced."""
    result = dict(original) if isinstance(original, dict) else {}
    orders: dict[str, list[Object]] = {}
    if strategic:
        orders = _parse_directives(patch)
        result = {name: value for name, value in result.items() if name in patch.get(_RETAIN_KEYS, result)}
        # A list that is only reordered has a directive but no value.
        patch = {name: [] for name in orders} | {name: item for name, item in patch.items() if not name.startswith("$")}
    for name, value in patch.items():
        if value is None:
            result.pop(name, None)
        elif isinstance(value, dict):
            result[name] = _merge(result.get(name), value, strategic=strategic)
        elif strategic and isinstance(value, list) and (name in orders or name in _MERGE_KEYS):
            result[name] = _merge_list(name, result.get(name), value, orders.get(name, []))
        else:
            if (
                strategic
                and isinstance(value, list)
                and any(isinstance(item, dict) and "$patch" in item for item in value)
            ):
                raise _build_directive_error(f"$patch in {name}")
            result[name] = value
    return result


def _parse_directives(patch: Object) -> dict[str, list[Object]]:
    """Return the `$setElementOrder` of each list. Reject the directives that are not supported."""
    orders = {}
    for name, value in patch.items():
        is_list = isinstance(value, list)
        if name.startswith(_ELEMENT_ORDER) and is_list and value and all(map(_is_single_field, value)):
            orders[name.removeprefix(_ELEMENT_ORDER)] = value
        elif name.startswith("$") and not (name == _RETAIN_KEYS and is_list):
            raise _build_directive_error(name)
    return orders


def _is_single_field(item: object) -> bool:
    return isinstance(item, dict) and len(item) == 1


def _merge_list(name: str, original: object, patch: list[Any], order: list[Object]) -> list[Object]:
    """Merge the items of a list by their key. Items that `order` does not name go last."""
    key = next(iter(order[0])) if order else _MERGE_KEYS[name]
    result = [item for item in original if isinstance(item, dict)] if isinstance(original, list) else []
    for item in patch:
        if not isinstance(item, dict) or key not in item:
            raise errors.bad_request(f"an item of {name} is missing the merge key {key!r}")
        keys = [existing.get(key) for existing in result]
        if item.get("$patch") == "delete":
            result = [existing for existing in result if existing.get(key) != item[key]]
        elif item[key] in keys:
            index = keys.index(item[key])
            result[index] = _merge(result[index], item, strategic=True)
        else:
            result.append(_merge({}, item, strategic=True))
    ranked = [item.get(key) for item in order]
    return sorted(result, key=lambda item: ranked.index(item.get(key)) if item.get(key) in ranked else len(ranked))


def _build_directive_error(directive: str) -> errors.StatusError:
    return errors.bad_request(
        f"the lab does not support the patch directive {directive}: use kubectl replace or kubectl patch --type=merge"
    )
