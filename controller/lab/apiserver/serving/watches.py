"""The watch handler."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

import msgspec

from controller.lab.apiserver.faults import Disconnect, Duplicate, Expire, Reorder, Silence
from controller.lab.apiserver.objects import errors
from controller.lab.apiserver.operations.reading import Selection, parse_revision
from controller.lab.apiserver.schema.decode import decode
from controller.lab.apiserver.serving.context import parse_bool_param, parse_int_param
from controller.lab.apiserver.serving.negotiation import ResponseFormat, negotiate_format
from controller.lab.apiserver.serving.reads import parse_selection
from controller.lab.apiserver.serving.rendering import render_object, render_table

if TYPE_CHECKING:
    from aiohttp import web

    from controller.lab.apiserver.objects.resources import Endpoint, Object
    from controller.lab.apiserver.serving.context import ApiCall, ServerContext
    from controller.lab.apiserver.storage.history import Change
    from controller.lab.apiserver.storage.stored import StoredObject

_LAST_BOOKMARK_S = 2.0
"""Seconds before its timeout at which a watch sends a final bookmark for the client to resume from."""

INITIAL_EVENTS_END = "k8s.io/initial-events-end"


class WatchOptions(msgspec.Struct, frozen=True):
    """Options for a watch. `initial` is `sendInitialEvents`, or None if unset."""

    selection: Selection
    output: ResponseFormat
    revision_text: str
    bookmarks: bool
    initial: bool | None
    timeout_s: float


def watch_options(context: ServerContext, call: ApiCall, endpoint: Endpoint) -> WatchOptions:
    """Parse the options of a watch request. Raise `ApiError` if they are invalid."""
    query = call.query
    if "watch" not in endpoint.verbs:
        raise errors.method_not_supported()
    match, initial = query.get("resourceVersionMatch", ""), parse_bool_param(query, "sendInitialEvents")
    problems = []
    if initial is not None and match != "NotOlderThan":
        text = "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan"
        problems.append(errors.forbidden("resourceVersionMatch", text))
    if match and initial is None:
        text = "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided"
        problems.append(errors.forbidden("resourceVersionMatch", text))
    if match not in ("", "NotOlderThan"):
        problems.append(errors.not_supported("resourceVersionMatch", match, ("NotOlderThan",)))
    if problems:
        raise errors.unprocessable("meta.k8s.io", "ListOptions", "", problems)
    return WatchOptions(
        selection=parse_selection(call, endpoint),
        output=negotiate_format(call.accept, query),
        revision_text=query.get("resourceVersion", ""),
        bookmarks=bool(parse_bool_param(query, "allowWatchBookmarks")),
        initial=initial,
        timeout_s=parse_int_param(query, "timeoutSeconds") or context.watch.timeout_s,
    )


class WatchStream:
    """Streams the change history of a resource to one client."""

    def __init__(self, context: ServerContext, call: ApiCall, endpoint: Endpoint, options: WatchOptions) -> None:
        self._context = context
        self._request = call.request
        self._route = call.route
        self._endpoint = endpoint
        self._options = options
        self._history = context.backend.store.get_history(endpoint.resource)
        self._wake = asyncio.Event()
        self._headers_pending = True
        self._buffered: bytes | None = None
        self._after, self._position = 0, 0

    def start(self) -> list[bytes]:
        """Return the initial events. Raise a 410 `ApiError` if the start revision has expired."""
        store, options = self._context.backend.store, self._options
        revision = parse_revision(options.revision_text)
        if options.initial:
            store.check_reached(revision)
        if options.initial or (options.initial is None and revision == 0):
            present = store.items(self._endpoint.resource, options.selection.namespace)
            self._after = store.revision
            events = [self._encode_event("ADDED", stored) for stored in present if options.selection.matches(stored)]
            if options.initial and options.bookmarks:
                events.append(self._encode_bookmark({INITIAL_EVENTS_END: "true"}))
        else:
            self._after, events = revision or store.revision, []
        self._position = self._history.find_position_after(self._after)
        return events

    async def run(self, response: web.StreamResponse, first: list[bytes]) -> None:
        """Write events until the watch times out, expires or is disconnected."""
        clock_s, settings = self._context.loop_time_s, self._context.watch
        end_s = clock_s() + self._options.timeout_s
        bookmark_s = clock_s() + settings.bookmark_interval_s
        stops = (self._history.wake_on_change(self._wake), self._context.faults.wake_on_change(self._wake))
        try:
            events = first
            while clock_s() < end_s:
                self._wake.clear()
                if not await self._write(response, events + self._read_pending()):
                    return
                events = []
                if self._options.bookmarks and clock_s() >= bookmark_s:
                    bookmark_s = clock_s() + settings.bookmark_interval_s
                    events = [self._encode_bookmark()]
                    continue
                last_s = end_s - _LAST_BOOKMARK_S
                if clock_s() < last_s < bookmark_s:
                    bookmark_s = last_s
                await self._sleep_until(min(bookmark_s, end_s) if self._options.bookmarks else end_s)
        except errors.ApiError as error:
            await response.write(_encode_line("ERROR", msgspec.json.encode(error.status())))
        finally:
            for stop in stops:
                stop()

    async def _sleep_until(self, deadline_s: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout_at(deadline_s):
                await self._wake.wait()

    def _read_pending(self) -> list[bytes]:
        changes = self._history.read(self._position)
        self._position += len(changes)
        events = (self._translate(change) for change in changes if change.revision > self._after)
        return [event for event in events if event is not None]

    def _translate(self, change: Change) -> bytes | None:
        """Convert a change to an event. An object that enters or leaves the selection is ADDED or DELETED."""
        matches = self._options.selection.matches
        now = change.type != "DELETED" and matches(change.current)
        before = change.previous is not None and matches(change.previous)
        if now:
            return self._encode_event("MODIFIED" if before else "ADDED", change.current)
        if before and change.previous is not None:
            left = change.current if change.type == "DELETED" else change.previous.with_revision(change.revision)
            return self._encode_event("DELETED", left)
        return None

    def _encode_event(self, kind: str, stored: StoredObject) -> bytes:
        now = self._context.backend.clock.now()
        if self._options.output.form != "table":
            return _encode_line(kind, render_object(self._endpoint, stored, self._options.output, now))
        headers, self._headers_pending = self._headers_pending, False
        metadata = {"resourceVersion": str(stored.revision)}
        table = render_table(self._endpoint, [stored], metadata, self._options.output, now, headers=headers)
        return _encode_line(kind, table)

    def _encode_bookmark(self, annotations: dict[str, str] | None = None) -> bytes:
        """Encode a bookmark event at the current revision."""
        metadata: Object = {"resourceVersion": str(self._context.backend.store.revision)}
        if annotations:
            metadata["annotations"] = annotations
        content: Object = {"metadata": metadata}
        if self._endpoint.schema is not None:
            content = decode(self._endpoint.schema, content).value
        body = {"kind": self._endpoint.kind, "apiVersion": self._endpoint.api_version, **content}
        return _encode_line("BOOKMARK", msgspec.json.encode(body))

    async def _write(self, response: web.StreamResponse, events: list[bytes]) -> bool:
        """Send events, applying the active faults. Return False if the watch must end."""
        for injection in self._context.faults.match_watch(self._route):
            match injection.fault:
                case Silence():
                    injection.record_hit()
                    # Block until the client disconnects or the server stops.
                    await asyncio.Event().wait()
                case Disconnect():
                    injection.record_hit()
                    if self._request.transport is not None:
                        self._request.transport.abort()
                    return False
                case Expire():
                    injection.record_hit()
                    raise errors.expired("too old resource version: injected by the lab")
                case Duplicate():
                    for _ in events:
                        injection.record_hit()
                    events = [copy for event in events for copy in (event, event)]
                case Reorder():
                    for _ in events:
                        injection.record_hit()
                    events = self._reorder(events)
                case _:
                    continue
        if events:
            await response.write(b"".join(events))
        return True

    def _reorder(self, events: list[bytes]) -> list[bytes]:
        """Swap each pair of events. An unpaired event is buffered until the next call."""
        waiting = [self._buffered] if self._buffered is not None else []
        queue = waiting + events
        self._buffered = queue.pop() if len(queue) % 2 else None
        return [event for index in range(0, len(queue), 2) for event in (queue[index + 1], queue[index])]


def _encode_line(kind: str, body: bytes) -> bytes:
    return b'{"type":"' + kind.encode() + b'","object":' + body + b"}\n"
