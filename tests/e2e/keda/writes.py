"""Extract scale updates and HPA metadata changes from the audit log."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Any

from tests.e2e.keda.scenarios import TARGET, Writer
from tests.support.cluster.audit_rules import AuditedRequest

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from tests.support.cluster.control_plane import ControlPlane

_HPAS = "horizontalpodautoscalers"
_STATUS = f"{_HPAS}/status"
# Every status update changes these fields.
_MEANT_TO_CHANGE = {"resourceVersion", "managedFields"}


def list_accepted(plane: ControlPlane) -> list[tuple[str, AuditedRequest]]:
    """Return (username, request) for every accepted write."""
    entries = {entry["auditID"]: entry for entry in plane.audit_entries()}
    requests = ((str(entry["user"].get("username")), AuditedRequest.from_entry(entry)) for entry in entries.values())
    return [(user, request) for user, request in requests if request.accepted and request.is_write]


def sizes(
    written: Iterable[tuple[str, AuditedRequest]], namespace: str, writers: Mapping[str, Writer]
) -> list[tuple[Writer, int]]:
    """Return (writer, replicas) for the target's scale updates in order. Raise KeyError for an unknown user."""
    found = [
        (int(_version(request.response_object)), writers[user], int(request.response_object["spec"].get("replicas", 0)))
        for user, request in written
        if request.targets("deployments/scale", name=TARGET) and request.namespace == namespace
    ]
    return [(writer, size) for _, writer, size in sorted(found)]


def turns(written: Sequence[tuple[Writer, int]]) -> list[tuple[Writer, int]]:
    """Return the updates after which scaling changes direction, and the last update."""
    counts = [1, *(size for _, size in written)]
    turned = [
        (before - here) * (here - after) < 0
        for before, here, after in zip(counts, counts[1:], counts[2:], strict=False)
    ]
    return list(itertools.compress(written, [*turned, True]))


def status_writes(written: Iterable[tuple[str, AuditedRequest]], user: str) -> list[AuditedRequest]:
    """Return a user's HPA status updates."""
    return [request for username, request in written if username == user and request.resource == _STATUS]


def changed_metadata(written: Sequence[tuple[str, AuditedRequest]], user: str) -> list[str]:
    """Describe each metadata field that the user's status updates changed.

    resourceVersion and the managedFields entries of the status subresource are ignored.
    """
    versions = {
        _version(request.response_object): request.response_object["metadata"]
        for _, request in written
        if request.resource in (_HPAS, _STATUS) and "metadata" in request.response_object
    }
    found = []
    for request in status_writes(written, user):
        before = _stable_metadata(versions[_version(request.request_object)])
        after = _stable_metadata(request.response_object["metadata"])
        found += [
            f"{request.namespace}/{request.name}: {name} was {before.get(name)!r} and is {after.get(name)!r}"
            for name in sorted(before.keys() | after.keys())
            if before.get(name) != after.get(name)
        ]
    return found


def _version(written: Mapping[str, Any]) -> str:
    return str(written["metadata"]["resourceVersion"])


def _stable_metadata(metadata: Mapping[str, Any]) -> dict[str, Any]:
    owners = [entry for entry in metadata.get("managedFields", ()) if entry.get("subresource") != "status"]
    return {name: value for name, value in metadata.items() if name not in _MEANT_TO_CHANGE} | {"owners": owners}
