"""ObjectMeta validation on create (upstream: `ValidateObjectMeta`)."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from controller.analysis.lint import names
from controller.analysis.lint.findings import INVALID, REQUIRED, TOO_LONG, FieldError
from controller.analysis.lint.tree import Path
from controller.api.gates import is_at_least, resolve_gates
from controller.api.spec import Gates

_ANNOTATIONS_BYTES_MAX: Final = 256 * 1024
_GENERATED_BASE_MAX: Final = 58
_GENERATED_SUFFIX: Final = "xxxxx"
_LATEST: Final = resolve_gates()
_ORPHAN: Final = "orphan"
_FOREGROUND: Final = "foregroundDeletion"
_STANDARD_FINALIZERS: Final = ("kubernetes", _ORPHAN, _FOREGROUND)


def validate_metadata(metadata: dict[str, Any], gates: Gates = _LATEST) -> list[FieldError]:
    """Validate decoded metadata whose duplicate owner references have been removed.

    The namespace is optional because the request can supply it.
    """
    return [
        *_validate_name(metadata),
        *_report_invalid(
            "namespace", names.validate_dns_label(metadata["namespace"]) if metadata.get("namespace") else []
        ),
        *_report_invalid(
            "generation", ["must not be negative; remove it"] if metadata.get("generation", 0) < 0 else []
        ),
        *_validate_labels(metadata.get("labels", {})),
        *_validate_annotations(metadata.get("annotations", {})),
        *_validate_owners(metadata.get("ownerReferences", []), gates),
        *_validate_finalizers(metadata.get("finalizers", [])),
    ]


def find_duplicate_owners(owners: Sequence[Mapping[str, Any]]) -> dict[int, int]:
    """Map the index of each duplicate owner reference to the index of its first occurrence.

    Like `dedupOwnerReferences`, this compares all fields, not only the uid.
    """
    first: dict[tuple[tuple[str, Any], ...], int] = {}
    errors = {}
    for index, owner in enumerate(owners):
        first_index = first.setdefault(tuple(sorted(owner.items())), index)
        if first_index != index:
            errors[index] = first_index
    return errors


def _validate_name(metadata: dict[str, Any]) -> list[FieldError]:
    prefix, name = metadata.get("generateName", ""), metadata.get("name", "")
    errors = _report_invalid("generateName", names.validate_dns_subdomain(prefix, prefix=True) if prefix else [])
    if not name and prefix:
        # The API server generates the name before validating it.
        name = prefix[:_GENERATED_BASE_MAX] + _GENERATED_SUFFIX
    if not name:
        errors.append(FieldError(("metadata", "name"), REQUIRED, "set a name, such as the name of the scale target"))
        return errors
    return errors + _report_invalid("name", names.validate_dns_subdomain(name))


def _validate_labels(labels: dict[str, str]) -> list[FieldError]:
    errors = []
    for key, value in labels.items():
        errors.extend(_report_invalid_entry("labels", key, f"key {key!r}", names.validate_qualified_name(key)))
        errors.extend(_report_invalid_entry("labels", key, f"value {value!r}", names.validate_label_value(value)))
    return errors


def _validate_annotations(annotations: dict[str, str]) -> list[FieldError]:
    errors = []
    for key in annotations:
        # Keys are validated in lower case. Unlike Python, Go lowers U+0130 to a plain "i".
        messages = names.validate_qualified_name(key.replace("\u0130", "i").lower())
        errors.extend(_report_invalid_entry("annotations", key, f"key {key!r}", messages))
    size = sum(len(key.encode()) + len(value.encode()) for key, value in annotations.items())
    if size > _ANNOTATIONS_BYTES_MAX:
        message = f"annotations total {size} bytes; the limit is {_ANNOTATIONS_BYTES_MAX}"
        errors.append(FieldError(("metadata", "annotations"), TOO_LONG, message))
    return errors


def _validate_owners(owners: list[dict[str, Any]], gates: Gates) -> list[FieldError]:
    # Since 1.37, errors include the list index and report an empty field as Required.
    is_indexed = is_at_least(gates, "1.37")
    base: Path = ("metadata", "ownerReferences")
    errors: list[FieldError] = []
    for index, owner in enumerate(owners):
        path = (*base, index) if is_indexed else base
        errors.extend(
            FieldError((*path, field), REQUIRED if is_indexed else INVALID, "must not be empty")
            for field in ("apiVersion", "kind", "name", "uid")
            if not owner[field]
        )
        group, _, version = owner["apiVersion"].rpartition("/")
        if owner["apiVersion"] and (not version or "/" in group):
            errors.append(FieldError((*path, "apiVersion"), INVALID, "must be group/version or version, as in apps/v1"))
        if (group, version, owner["kind"]) == ("", "v1", "Event"):
            errors.append(FieldError(path, INVALID, "an Event cannot be an owner"))
    controllers = [f"{owner['kind']}/{owner['name']}" for owner in owners if owner.get("controller")]
    errors.extend(
        FieldError(base, INVALID, f"only one owner can have controller: true, found {controllers[0]} and {name}")
        for name in controllers[1:]
    )
    return errors


def _validate_finalizers(finalizers: list[str]) -> list[FieldError]:
    path: Path = ("metadata", "finalizers")
    errors: list[FieldError] = []
    for index, finalizer in enumerate(finalizers):
        errors.extend(
            FieldError(path, INVALID, f"{finalizer!r} {message}", (*path, index))
            for message in names.validate_qualified_name(finalizer)
        )
        if "/" not in finalizer and finalizer not in _STANDARD_FINALIZERS:
            errors.append(
                FieldError(
                    (*path, index), INVALID, f"{finalizer!r} needs a domain, as in example.com/{finalizer or 'name'}"
                )
            )
    if _ORPHAN in finalizers and _FOREGROUND in finalizers:
        errors.extend(_report_invalid("finalizers", [f"{_ORPHAN} and {_FOREGROUND} cannot both be set"]))
    return errors


def _report_invalid(field: str, messages: list[str]) -> list[FieldError]:
    return [FieldError(("metadata", field), INVALID, message) for message in messages]


def _report_invalid_entry(field: str, key: str, subject: str, messages: list[str]) -> list[FieldError]:
    path: Path = ("metadata", field)
    return [FieldError(path, INVALID, f"{subject} {message}", (*path, key)) for message in messages]
