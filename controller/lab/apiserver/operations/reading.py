"""Get and list, with selectors, pagination and reads at past revisions."""

from __future__ import annotations

import base64
import binascii
from typing import TYPE_CHECKING

import msgspec

from controller.api.selectors import Selector
from controller.api.selectors import parse as parse_label_selector
from controller.lab.apiserver.objects import errors
from controller.lab.apiserver.objects.resources import get_nested
from controller.lab.apiserver.objects.selectors import FieldRequirement, parse_field_selector

if TYPE_CHECKING:
    from collections.abc import Sequence

    from controller.lab.apiserver.objects.resources import Endpoint
    from controller.lab.apiserver.operations.backend import Backend
    from controller.lab.apiserver.storage.stored import StoredObject

CONTINUE_EXPIRED = (
    "the continue token has expired: restart the list, or use the token in this response "
    "to get the remaining items from the current state, which may be inconsistent with earlier pages"
)
_ANY_REVISION = -1


class Selection(msgspec.Struct, frozen=True):
    """The namespace and selectors of a list or watch. A `namespace` of None means all namespaces."""

    namespace: str | None
    labels: Selector
    fields: tuple[tuple[FieldRequirement, tuple[str, ...]], ...] = ()

    @property
    def selects_by_content(self) -> bool:
        """Whether a label or field selector is set."""
        return bool(self.labels.requirements or self.fields)

    def matches(self, stored: StoredObject) -> bool:
        """Return whether the object is selected."""
        if self.namespace is not None and stored.namespace != self.namespace:
            return False
        if not self.labels.matches(stored.labels):
            return False
        return all(
            (_format_field(get_nested(stored.value, *path)) == requirement.value) != requirement.negated
            for requirement, path in self.fields
        )


def _format_field(value: object) -> str:
    match value:
        case None:
            return ""
        case bool():
            return "true" if value else "false"
        case _:
            return str(value)


def select(endpoint: Endpoint, namespace: str | None, label_selector: str = "", field_selector: str = "") -> Selection:
    """Parse the selectors of a request. Raise a 400 `ApiError` if they are invalid."""
    try:
        labels = parse_label_selector(label_selector)
    except ValueError as error:
        raise errors.bad_request(f'unable to parse requirement in labelSelector "{label_selector}": {error}') from error
    try:
        requirements = parse_field_selector(field_selector)
    except ValueError as error:
        raise errors.bad_request(str(error)) from error
    supported = endpoint.resource.field_labels
    for requirement in requirements:
        if requirement.field not in supported:
            raise errors.bad_request(
                f"field label not supported: {requirement.field}; use one of {', '.join(supported)}"
            )
    fields = tuple((requirement, supported[requirement.field]) for requirement in requirements)
    return Selection(namespace, labels, fields)


def get(backend: Backend, endpoint: Endpoint, namespace: str, name: str) -> StoredObject:
    """Return an object, or raise a 404 `ApiError`."""
    stored = backend.store.get(endpoint.resource, namespace, name)
    if stored is None:
        raise errors.not_found(endpoint.group, endpoint.plural, name)
    return stored


class ListOptions(msgspec.Struct, frozen=True):
    """Options for a list. A `limit` of 0 disables pagination; `match` is `resourceVersionMatch`."""

    limit: int = 0
    continue_token: str = ""
    resource_version: str = ""
    match: str = ""


class Page(msgspec.Struct, frozen=True):
    """One page of a list. All pages share one revision.

    `remaining` counts the items after this page. It is None on the last page and when selectors are set.
    """

    items: Sequence[StoredObject]
    revision: int
    continue_token: str = ""
    remaining: int | None = None


def list_objects(backend: Backend, endpoint: Endpoint, selection: Selection, options: ListOptions) -> Page:
    """Return a page of the selected objects. Raise `ApiError` for invalid options or an expired revision."""
    if options.continue_token:
        return _continue_list(backend, endpoint, selection, options)
    requested = parse_revision(options.resource_version)
    _check_options(options)
    backend.store.check_reached(requested)
    if options.match == "Exact" or (not options.match and requested > 0 and options.limit > 0):
        objects = backend.store.snapshot(endpoint.resource, requested)
        revision = requested
    else:
        # Read the items first: reading removes expired objects, which advances the revision.
        objects = backend.store.items(endpoint.resource, selection.namespace)
        revision = backend.store.revision
    matches = [item for item in objects if selection.matches(item)]
    # kube-apiserver serves resourceVersion=0 from its watch cache and ignores the limit.
    limit = 0 if options.resource_version == "0" else options.limit
    return _build_page(matches, revision, limit, selection)


def _check_options(options: ListOptions) -> None:
    problems = []
    if options.match and not options.resource_version:
        text = "resourceVersionMatch is forbidden unless resourceVersion is provided"
        problems.append(errors.forbidden("resourceVersionMatch", text))
    if options.match not in ("", "Exact", "NotOlderThan"):
        problems.append(errors.not_supported("resourceVersionMatch", options.match, ("Exact", "NotOlderThan", "")))
    if options.match == "Exact" and options.resource_version == "0":
        text = 'resourceVersionMatch "exact" is forbidden for resourceVersion "0"'
        problems.append(errors.forbidden("resourceVersionMatch", text))
    if problems:
        raise errors.unprocessable("meta.k8s.io", "ListOptions", "", problems)


def parse_revision(text: str) -> int:
    """Parse a resourceVersion parameter; empty means 0. Raise a 400 `ApiError` if it is not a number."""
    if text and not (text.isascii() and text.isdigit()):
        raise errors.bad_request(f"invalid resource version {text!r}: expected a non-negative integer")
    return int(text or 0)


def _continue_list(backend: Backend, endpoint: Endpoint, selection: Selection, options: ListOptions) -> Page:
    if options.resource_version not in ("", "0"):
        raise errors.bad_request("specifying resource version is not allowed when using continue")
    revision, start = _decode_token(options.continue_token)
    if revision == _ANY_REVISION:
        revision = backend.store.revision
    try:
        objects = backend.store.snapshot(endpoint.resource, revision)
    except errors.ApiError as error:
        token = _encode_token(_ANY_REVISION, start)
        raise errors.expired(CONTINUE_EXPIRED, continue_token=token) from error
    matches = [item for item in objects if item.path >= start and selection.matches(item)]
    return _build_page(matches, revision, options.limit, selection)


def _build_page(matches: list[StoredObject], revision: int, limit: int, selection: Selection) -> Page:
    if not limit or len(matches) <= limit:
        return Page(matches, revision)
    items = matches[:limit]
    token = _encode_token(revision, items[-1].path + "\0")
    remaining = None if selection.selects_by_content else len(matches) - limit
    return Page(items, revision, token, remaining)


def _encode_token(revision: int, start: str) -> str:
    document = {"v": "meta.k8s.io/v1", "rv": revision, "start": start}
    return base64.urlsafe_b64encode(msgspec.json.encode(document)).decode().rstrip("=")


def _decode_token(token: str) -> tuple[int, str]:
    try:
        document = msgspec.json.decode(base64.urlsafe_b64decode(token + "=" * (-len(token) % 4)))
        revision, start = document["rv"], document["start"]
    except (binascii.Error, msgspec.DecodeError, KeyError, TypeError) as error:
        raise errors.bad_request(f"continue key is not valid: {error}") from error
    if not isinstance(revision, int) or not isinstance(start, str):
        raise errors.bad_request("continue key is not valid: it was not issued by this server")
    return revision, start
