"""Aggregation, deduplication and spam filtering of events, like client-go's `EventCorrelator`."""

from typing import Final

import msgspec
from cachetools import LRUCache

from controller.api.events import Event
from controller.util.timestamps import NANOSECONDS, Now

AGGREGATE_EVENTS_MAX: Final = 10
"""Events that differ only in their message are combined once there are this many distinct messages."""

AGGREGATE_INTERVAL_S: Final = 600
SPAM_BURST: Final = 25
SPAM_REFILL_S: Final = 300
CACHE_SIZE: Final = 4096
COMBINED_PREFIX: Final = "(combined from similar events): "

# An Event's name is the HPA's name, a dot and a hexadecimal timestamp, in at most 253 characters.
_NAME_PREFIX_MAX: Final = 253 - len(f".{2**63:x}")

_Key = tuple[str, ...]


class ObjectReference(msgspec.Struct, frozen=True, gc=False):
    """The HPA that an event is about. `version` is its resourceVersion."""

    namespace: str
    name: str
    uid: str
    version: str


class CorrelatedEvent(msgspec.Struct, frozen=True, gc=False):
    """An Event object to create, or to patch if `count` is above 1. Times are Unix nanoseconds."""

    hpa: ObjectReference
    event: Event
    name: str
    count: int
    first_ns: int
    last_ns: int


class _RecentEvents(msgspec.Struct):
    """The aggregation and spam filter state of one HPA. Each value ends with the monotonic time of its last use."""

    messages: dict[tuple[str, str], tuple[list[str], int]] = {}
    """The distinct messages, by event type and reason."""
    buckets: dict[str, tuple[float, int]] = {}
    """The remaining tokens, by event type."""

    def aggregate(self, event: Event, now_ns: int) -> bool:
        """Record a message and return whether its event should be combined with similar events."""
        key = event.type, event.reason
        messages, last_ns = self.messages.get(key) or ([], now_ns)
        if now_ns - last_ns > AGGREGATE_INTERVAL_S * NANOSECONDS:
            messages = []
        if event.message not in messages:
            messages.append(event.message)
        self.messages[key] = messages[1 - AGGREGATE_EVENTS_MAX :], now_ns
        return len(messages) >= AGGREGATE_EVENTS_MAX

    def take_token(self, event: Event, now_ns: int) -> bool:
        """Return whether the spam filter allows the event."""
        tokens, last_ns = self.buckets.get(event.type) or (SPAM_BURST, now_ns)
        tokens = min(tokens + (now_ns - last_ns) / (SPAM_REFILL_S * NANOSECONDS), SPAM_BURST)
        self.buckets[event.type] = tokens - 1 if tokens >= 1 else tokens, now_ns
        return tokens >= 1


class EventCorrelator:
    """Decides whether an event creates an Event object, updates one, or is dropped."""

    def __init__(self) -> None:
        self._recent: LRUCache[_Key, _RecentEvents] = LRUCache(CACHE_SIZE)
        self._events: LRUCache[_Key, CorrelatedEvent] = LRUCache(CACHE_SIZE)

    def correlate(self, hpa: ObjectReference, event: Event, timestamp_ns: int, now: Now) -> CorrelatedEvent | None:
        """Return the object to write for an event emitted at `timestamp_ns`, or None if the spam filter drops it."""
        recent = self._recent.setdefault((hpa.uid, hpa.namespace, hpa.name), _RecentEvents())
        if recent.aggregate(event, now.monotonic_ns):
            event = Event(event.type, event.reason, COMBINED_PREFIX + event.message)
        key = _build_event_key(hpa, event)
        if previous := self._events.get(key):
            result = CorrelatedEvent(hpa, event, previous.name, previous.count + 1, previous.first_ns, timestamp_ns)
        else:
            name = f"{hpa.name[:_NAME_PREFIX_MAX].rstrip('-.')}.{timestamp_ns:x}"
            result = CorrelatedEvent(hpa, event, name, 1, timestamp_ns, timestamp_ns)
        self._events[key] = result
        return result if recent.take_token(event, now.monotonic_ns) else None

    def forget(self, failed: CorrelatedEvent) -> None:
        """Forget an event that could not be written, so that its next occurrence creates a new object."""
        self._events.pop(_build_event_key(failed.hpa, failed.event), None)

    def forget_hpa(self, uid: str, namespace: str, name: str) -> None:
        """Release the aggregation and spam filter state of a deleted HPA."""
        self._recent.pop((uid, namespace, name), None)


def _build_event_key(hpa: ObjectReference, event: Event) -> _Key:
    message = COMBINED_PREFIX if event.message.startswith(COMBINED_PREFIX) else event.message
    return hpa.uid, hpa.namespace, hpa.name, event.type, event.reason, message
