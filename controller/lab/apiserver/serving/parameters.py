"""Validation of the query parameters of writes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from controller.lab.apiserver.objects import errors
from controller.lab.apiserver.objects.errors import FieldError

if TYPE_CHECKING:
    from controller.lab.apiserver.serving.service import Exchange

_OPTIONS = {"POST": "CreateOptions", "PUT": "UpdateOptions", "PATCH": "PatchOptions"}
_VALIDATIONS = ("", "Ignore", "Strict", "Warn")


def check_parameters(exchange: Exchange) -> None:
    """Raise a 422 `ApiError` for an invalid `dryRun` or `fieldValidation` parameter."""
    dry_run, validation = exchange.query.get("dryRun", ""), exchange.query.get("fieldValidation", "")
    problems: list[FieldError] = []
    if dry_run not in ("", "All"):
        problems.append(errors.not_supported("dryRun", [dry_run], ("All",)))
    if validation not in _VALIDATIONS:
        problems.append(errors.not_supported("fieldValidation", validation, _VALIDATIONS))
    if problems:
        raise errors.unprocessable("meta.k8s.io", _OPTIONS[exchange.request.method], "", problems)
