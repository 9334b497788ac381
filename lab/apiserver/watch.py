"""Watches: streams of changes, with bookmarks, timeouts and injected faults."""

import asyncio
import contextlib

import msgspec
from aiohttp import web

from controller.api.codec.objects import INITIAL_EVENTS_END
from lab.apiserver import errors, tables
from lab.apiserver.faults import Disconnect, Duplicate, Expire, FaultInjector, Reorder, Silence
from lab.apiserver.listing import parse_selection
from lab.apiserver.resources import Object, ServedResource
from lab.apiserver.routes import Route, parse_bool_param, parse_int_param
from lab.apiserver.store import Change, StoredObject
from lab.cluster import Cluster

_LAST_BOOKMARK_S = 2.0
"""Seconds before its timeout at which a watch sends a final bookmark for the client to resume from."""

BOOKMARK_INTERVAL_S = 60.0
_DEFAULT_TIMEOUT_S = 2700


class WatchStream:
    """Streams the change history of a resource to one client. Raises `StatusError` if the request is invalid."""

    def __init__(
        self, cluster: Cluster, faults: FaultInjector, request: web.BaseRequest, route: Route, resource: ServedResource
    ) -> None:
        self._cluster = cluster
        self._faults = faults
        self._request = request
        self._route = route
        self._resource = resource
        self._selection = parse_selection(route.namespace, request.query)
        self._bookmarks = bool(parse_bool_param(request.query, "allowWatchBookmarks"))
        self._timeout_s = parse_int_param(request.query, "timeoutSeconds") or _DEFAULT_TIMEOUT_S
        self._history = cluster.backend.store.get_history(resource)
        self._wake = asyncio.Event()
        self._buffered: bytes | None = None
        self._after = 0

    async def serve(self) -> web.StreamResponse:
        """Stream events until the watch ends. An expired start revision is reported in an ERROR event."""
        first = self._list_initial_events()
        response = web.StreamResponse(headers={"Content-Type": "application/json"})
        response.enable_chunked_encoding()
        await response.prepare(self._request)
        await self._run(response, first)
        return response

    def _list_initial_events(self) -> list[bytes]:
        """Return the events that precede the changes, and set the revision after which the changes begin."""
        store = self._cluster.backend.store
        revision = parse_int_param(self._request.query, "resourceVersion")
        initial = parse_bool_param(self._request.query, "sendInitialEvents")
        if initial:
            store.check_reached(revision)
        if initial or (initial is None and revision == 0):
            present = store.items(self._resource, self._selection.namespace)
            self._after = store.revision
            events = [self._encode_event("ADDED", stored) for stored in present if self._selection.matches(stored)]
            if initial and self._bookmarks:
                events.append(self._encode_bookmark({INITIAL_EVENTS_END: "true"}))
        else:
            self._after = revision or store.revision
            events = []
        return events

    async def _run(self, response: web.StreamResponse, first: list[bytes]) -> None:
        """Write events until the watch times out, expires or is disconnected."""
        clock_s = asyncio.get_running_loop().time
        end_s = clock_s() + self._timeout_s
        bookmark_s = clock_s() + BOOKMARK_INTERVAL_S
        stops = (self._history.subscribe(lambda _: self._wake.set()), self._faults.wake_on_change(self._wake))
        try:
            events = first
            while clock_s() < end_s:
                self._wake.clear()
                if not await self._write(response, events + self._read_pending()):
                    return
                events = []
                if self._bookmarks and clock_s() >= bookmark_s:
                    bookmark_s = clock_s() + BOOKMARK_INTERVAL_S
                    events = [self._encode_bookmark()]
                    continue
                last_s = end_s - _LAST_BOOKMARK_S
                if clock_s() < last_s < bookmark_s:
                    bookmark_s = last_s
                await self._sleep_until(min(bookmark_s, end_s) if self._bookmarks else end_s)
        except errors.StatusError as error:
            await response.write(_encode_line("ERROR", msgspec.json.encode(error.status())))
        finally:
            for stop in stops:
                stop()

    async def _sleep_until(self, deadline_s: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout_at(deadline_s):
                await self._wake.wait()

    def _read_pending(self) -> list[bytes]:
        changes = self._history.list_after(self._after)
        if changes:
            self._after = changes[-1].revision
        return [event for event in map(self._translate, changes) if event is not None]

    def _translate(self, change: Change) -> bytes | None:
        """Convert a change to an event. An object that enters or leaves the selection is ADDED or DELETED."""
        matches = self._selection.matches
        now = change.type != "DELETED" and matches(change.current)
        before = change.previous is not None and matches(change.previous)
        if now:
            return self._encode_event("MODIFIED" if before else "ADDED", change.current)
        if before and change.previous is not None:
            left = change.current if change.type == "DELETED" else change.previous.with_revision(change.revision)
            return self._encode_event("DELETED", left)
        return None

    def _encode_event(self, kind: str, stored: StoredObject) -> bytes:
        if not tables.is_requested(self._request.headers):
            return _encode_line(kind, stored.encode(self._resource))
        table = tables.build_table(self._resource, [stored], self._request.query, self._cluster.clock.now())
        table["metadata"] = {"resourceVersion": str(stored.revision)}
        return _encode_line(kind, msgspec.json.encode(table))

    def _encode_bookmark(self, annotations: dict[str, str] | None = None) -> bytes:
        """Encode a bookmark event at the current revision."""
        metadata: Object = {"resourceVersion": str(self._cluster.backend.store.revision)}
        if annotations:
            metadata["annotations"] = annotations
        body = {"kind": self._resource.kind, "apiVersion": self._resource.api_version, "metadata": metadata}
        return _encode_line("BOOKMARK", msgspec.json.encode(body))

    async def _write(self, response: web.StreamResponse, events: list[bytes]) -> bool:
        """Send events, applying the active faults. Return False if the watch must end."""
        for fault in self._faults.match_watch(self._route):
            match fault:
                case Silence():
                    # Block until the client disconnects or the server stops.
                    await asyncio.Event().wait()
                case Disconnect():
                    if self._request.transport is not None:
                        self._request.transport.abort()
                    return False
                case Expire():
                    raise errors.expired("too old resource version: injected by the lab")
                case Duplicate():
                    events = [copy for event in events for copy in (event, event)]
                case Reorder():
                    events = self._reorder(events)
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
    """Encode a watch event of the given type around an encoded object."""
    return b'{"type":"' + kind.encode() + b'","object":' + body + b"}\n"
