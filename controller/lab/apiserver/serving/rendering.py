"""JSON encoding of responses as objects, metadata or tables."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec

from controller.lab.apiserver.serving.printers import CUSTOM, FALLBACK, PRINTERS, SCALE, Printer

if TYPE_CHECKING:
    from collections.abc import Sequence
    from datetime import datetime

    from controller.lab.apiserver.objects.resources import Endpoint, Object
    from controller.lab.apiserver.operations.reading import Page
    from controller.lab.apiserver.serving.negotiation import ResponseFormat
    from controller.lab.apiserver.storage.stored import StoredObject

_META = "meta.k8s.io/v1"
_COMPLETED = {
    "Succeeded": ("Succeeded", "The pod has completed successfully."),
    "Failed": ("Failed", "The pod failed."),
}


def render_object(endpoint: Endpoint, stored: StoredObject, output: ResponseFormat, now: datetime) -> bytes:
    """Encode an object in the requested format."""
    match output.form:
        case "object":
            return stored.encode(endpoint)
        case "metadata":
            return msgspec.json.encode(_to_partial_metadata(stored))
        case "table":
            metadata = {"resourceVersion": str(stored.revision)}
            return render_table(endpoint, [stored], metadata, output, now)


def render_scale(scale: Object, output: ResponseFormat, now: datetime) -> bytes:
    """Encode a Scale in the requested format."""
    metadata = {"kind": "PartialObjectMetadata", "apiVersion": _META, "metadata": scale["metadata"]}
    if output.form != "table":
        return msgspec.json.encode(scale if output.form == "object" else metadata)
    included = {"Metadata": metadata, "Object": scale}.get(output.include)
    table = {
        "kind": "Table",
        "apiVersion": _META,
        "metadata": {"resourceVersion": scale["metadata"]["resourceVersion"]},
        "columnDefinitions": _render_columns(SCALE),
        "rows": [{"cells": SCALE.cells(scale, now), "object": included}],
    }
    return msgspec.json.encode(table)


def render_list(endpoint: Endpoint, page: Page, output: ResponseFormat, now: datetime) -> bytes:
    """Encode a list. As in kube-apiserver, only custom resource items include apiVersion and kind."""
    metadata: Object = {"resourceVersion": str(page.revision)}
    if page.continue_token:
        metadata["continue"] = page.continue_token
    if page.remaining is not None:
        metadata["remainingItemCount"] = page.remaining
    if output.form == "table":
        return render_table(endpoint, page.items, metadata, output, now)
    if output.form == "metadata":
        kind, version = "PartialObjectMetadataList", _META
        items = [msgspec.json.encode(_to_partial_metadata(item)) for item in page.items]
    else:
        kind, version = f"{endpoint.kind}List", endpoint.api_version
        if endpoint.resource.custom:
            metadata.setdefault("continue", "")
        custom = endpoint.resource.custom
        items = [item.encode(endpoint) if custom else item.encode_list_item(endpoint) for item in page.items]
    head = f'{{"kind":"{kind}","apiVersion":"{version}","metadata":'.encode()
    return b"".join((head, msgspec.json.encode(metadata), b',"items":[', b",".join(items), b"]}"))


def render_table(
    endpoint: Endpoint,
    items: Sequence[StoredObject],
    metadata: Object,
    output: ResponseFormat,
    now: datetime,
    *,
    headers: bool = True,
) -> bytes:
    """Encode a Table. A watch sends `headers` only in its first event."""
    printer = get_printer(endpoint)
    table = {
        "kind": "Table",
        "apiVersion": _META,
        "metadata": metadata,
        "columnDefinitions": _render_columns(printer) if headers else None,
        "rows": [_render_row(endpoint, printer, item, output, now) for item in items],
    }
    return msgspec.json.encode(table)


def get_printer(endpoint: Endpoint) -> Printer:
    """Return the table printer for an endpoint."""
    return PRINTERS.get(endpoint.resource.key, CUSTOM if endpoint.resource.custom else FALLBACK)


def _render_columns(printer: Printer) -> list[Object]:
    return [
        {
            "name": column.name,
            "type": column.type,
            "format": column.format,
            "description": column.description,
            "priority": int(column.wide),
        }
        for column in printer.columns
    ]


def _render_row(
    endpoint: Endpoint, printer: Printer, stored: StoredObject, output: ResponseFormat, now: datetime
) -> Object:
    row: dict[str, Any] = {"cells": printer.cells(stored.value, now)}
    phase = _COMPLETED.get((stored.value.get("status") or {}).get("phase", ""))
    if phase and stored.resource.key == "pods":
        reason, message = phase
        row["conditions"] = [{"type": "Completed", "status": "True", "reason": reason, "message": message}]
    if output.include == "Metadata":
        row["object"] = _to_partial_metadata(stored)
    elif output.include == "Object":
        row["object"] = msgspec.Raw(stored.encode(endpoint))
    else:
        row["object"] = None
    return row


def _to_partial_metadata(stored: StoredObject) -> Object:
    return {"kind": "PartialObjectMetadata", "apiVersion": _META, "metadata": stored.value["metadata"]}
