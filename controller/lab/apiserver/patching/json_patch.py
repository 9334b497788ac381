"""JSON patch (RFC 6902) and merge patch (RFC 7386)."""

from __future__ import annotations

from jsonpath import JSONPatch, JSONPatchError

from controller.lab.apiserver.objects import errors
from controller.lab.apiserver.objects.resources import Object, deep_copy


def apply_merge_patch(original: Object, patch: Object) -> Object:
    """Return a patched copy. Null removes a field, and lists are replaced."""
    result = dict(original)
    for name, value in patch.items():
        if value is None:
            result.pop(name, None)
        elif isinstance(value, dict):
            before = result.get(name)
            result[name] = apply_merge_patch(before if isinstance(before, dict) else {}, value)
        else:
            result[name] = value
    return result


def apply_json_patch(original: Object, operations: object) -> Object:
    """Return a patched copy. Raise `ApiError`: 400 for a malformed patch, 422 if an operation fails."""
    if not isinstance(operations, list) or not all(isinstance(item, dict) for item in operations):
        raise errors.bad_request("error decoding patch: expected a list of operations")
    try:
        document = JSONPatch(operations, unicode_escape=False).apply(deep_copy(original))
    except JSONPatchError as error:
        raise errors.ApiError(422, "Invalid", f"cannot apply the JSON patch: {error}", details={}) from error
    if not isinstance(document, dict):
        raise errors.bad_request("the patched document is not an object")
    return document
