"""Validation errors and lint warnings."""

from typing import Final

import msgspec

from controller.analysis.lint.tree import Path

REQUIRED: Final = "FieldValueRequired"
INVALID: Final = "FieldValueInvalid"
NOT_SUPPORTED: Final = "FieldValueNotSupported"
FORBIDDEN: Final = "FieldValueForbidden"
TOO_LONG: Final = "FieldValueTooLong"


class FieldError(msgspec.Struct, frozen=True):
    """A validation error, like apimachinery's `field.Error`.

    Attributes:
        path: The field that the API server reports.
        kind: The error type, such as `FieldValueInvalid`.
        at: A more precise path for finding the line number, such as a single label.
    """

    path: Path
    kind: str
    message: str
    at: Path | None = None


class LintWarning(msgspec.Struct, frozen=True):
    """A likely mistake that the API server accepts.

    Attributes:
        code: The stable name of the rule.
        message: The problem and its fix.
        file: Set, along with `line`, if the warning refers to a document other than the HPA.
    """

    code: str
    path: Path
    message: str
    file: str = ""
    line: int = 0
