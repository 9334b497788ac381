"""Lists, with label and field selectors, pagination and reads at past revisions."""

import base64
import re
from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from controller.api.selectors import Selector
from lab.apiserver import errors
from lab.apiserver.resources import Object, ServedResource, get_nested
from lab.apiserver.routes import parse_int_param, parse_selector_param
from lab.apiserver.store import ObjectStore, StoredObject

_FIELD_TERM: Final = re.compile(
    r"(metadata\.name|metadata\.namespace|spec\.nodeName|status\.phase|involvedObject\.\w+|reason|type)(!=|==|=)(.*)"
)
"""A term of a field selector, on one of the fields that the controller and kubectl select by."""


class _FieldRequirement(msgspec.Struct, frozen=True):
    path: tuple[str, ...]
    value: str
    negated: bool


class ObjectFilter(msgspec.Struct, frozen=True):
    """The namespace and selectors of a list or watch. A `namespace` of None means all namespaces."""

    namespace: str | None
    labels: Selector
    fields: tuple[_FieldRequirement, ...]

    def matches(self, stored: StoredObject) -> bool:
        """Return whether the object is selected."""
        if self.namespace not in (None, stored.namespace) or not self.labels.matches(stored.labels):
            return False
        return all(((get_nested(stored.value, *term.path) or "") == term.value) != term.negated for term in self.fields)


def parse_selection(namespace: str | None, query: Mapping[str, str]) -> ObjectFilter:
    """Parse the `labelSelector` and `fieldSelector` parameters. Raise a 400 `StatusError` if they are invalid."""
    fields = []
    for term in filter(None, query.get("fieldSelector", "").split(",")):
        match = _FIELD_TERM.fullmatch(term)
        if match is None:
            raise errors.bad_request(f"unsupported field selector {term!r}: expected a term such as metadata.name=web")
        fields.append(_FieldRequirement(tuple(match[1].split(".")), match[3], negated=match[2] == "!="))
    return ObjectFilter(namespace, parse_selector_param(query, "labelSelector"), tuple(fields))


def list_objects(
    store: ObjectStore, resource: ServedResource, namespace: str | None, query: Mapping[str, str]
) -> tuple[Sequence[StoredObject], Object]:
    """Return one page of the selected objects and its list metadata. All pages of a list share one revision.

    Raises:
        StatusError: 400 for an invalid parameter, 410 for an expired revision, 504 for a future one.
    """
    selection = parse_selection(namespace, query)
    revision = parse_int_param(query, "resourceVersion")
    limit = parse_int_param(query, "limit")
    store.check_reached(revision)
    if query.get("continue"):
        revision, last_path = _decode_token(query["continue"])
        objects = [stored for stored in store.snapshot(resource, revision) if stored.path > last_path]
    elif query.get("resourceVersionMatch") == "Exact":
        objects = store.snapshot(resource, revision)
    else:
        # Read the items first: reading removes expired objects, which advances the revision.
        objects = store.items(resource, namespace)
        revision = store.revision
        # kube-apiserver serves resourceVersion=0 from its watch cache and ignores the limit.
        limit = 0 if query.get("resourceVersion") == "0" else limit
    matches = [stored for stored in objects if selection.matches(stored)]
    metadata: Object = {"resourceVersion": str(revision)}
    if not limit or len(matches) <= limit:
        return matches, metadata
    metadata["continue"] = base64.urlsafe_b64encode(f"{revision}/{matches[limit - 1].path}".encode()).decode()
    if not selection.labels.requirements and not selection.fields:
        metadata["remainingItemCount"] = len(matches) - limit
    return matches[:limit], metadata


def _decode_token(token: str) -> tuple[int, str]:
    """Return the revision of a continue token and the path of the last object before it."""
    try:
        revision, last_path = base64.urlsafe_b64decode(token).decode().split("/", 1)
        return int(revision), last_path
    except ValueError as error:
        raise errors.bad_request("continue key is not valid: it was not issued by this server") from error
