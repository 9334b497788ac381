"""Fault injection for API requests and watches."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable
    from random import Random

    from lab.apiserver.routes import Route


class Drop(msgspec.Struct, frozen=True):
    """Reset the connection without responding."""


class Delay(msgspec.Struct, frozen=True):
    """Delay the request, in seconds of lab time. Other faults still apply."""

    seconds: float


class Reject(msgspec.Struct, frozen=True):
    """Respond with HTTP status `code` and do not execute the request. A positive `retry_after_s` sets Retry-After."""

    code: int
    retry_after_s: int = 0
    message: str = "injected by the lab"


class Garbage(msgspec.Struct, frozen=True):
    """Respond 200 with invalid JSON and do not execute the request."""


class Silence(msgspec.Struct, frozen=True):
    """Keep a watch open but stop sending events, like a half-open connection."""


class Duplicate(msgspec.Struct, frozen=True):
    """Send each watch event twice."""


class Reorder(msgspec.Struct, frozen=True):
    """Swap adjacent watch events."""


class Expire(msgspec.Struct, frozen=True):
    """End a watch with a 410 ERROR event."""


class Disconnect(msgspec.Struct, frozen=True):
    """Reset the connection of a watch."""


RequestFault = Drop | Delay | Reject | Garbage
StreamFault = Silence | Duplicate | Reorder | Expire | Disconnect
Fault = RequestFault | StreamFault


class FaultTarget(msgspec.Struct, frozen=True):
    """The requests that a fault applies to. An empty field matches everything.

    Attributes:
        verb: An API verb, such as `list` or `update`.
        resource: A qualified plural, such as `pods` or `deployments.apps`.
        subresource: `status` or `scale`.
    """

    verb: str = ""
    resource: str = ""
    subresource: str = ""
    path_prefix: str = ""

    def matches(self, route: Route) -> bool:
        """Return whether the request matches."""
        pairs = ((self.verb, route.verb), (self.resource, route.resource_key), (self.subresource, route.subresource))
        return route.path.startswith(self.path_prefix) and all(expected in ("", actual) for expected, actual in pairs)


class Injection(msgspec.Struct, frozen=True, eq=False):
    """An active fault, which affects a fraction of the target's requests from 0 to 1."""

    fault: Fault
    target: FaultTarget
    probability: float


class FaultInjector:
    """The active faults of one server. Watch faults also affect watches that are already open."""

    def __init__(self, rng: Random) -> None:
        self._rng = rng
        self._injections: list[Injection] = []
        self._waiting: set[asyncio.Event] = set()

    def inject(self, fault: Fault, target: FaultTarget | None = None, *, probability: float = 1.0) -> Injection:
        """Activate a fault for the requests of `target`, or for all requests. See `Injection` for `probability`."""
        injection = Injection(fault, target or FaultTarget(), probability)
        self._injections.append(injection)
        for event in self._waiting:
            event.set()
        return injection

    def remove(self, injection: Injection) -> None:
        """Deactivate an active fault. Silenced watches stay silent, like dead connections."""
        self._injections.remove(injection)

    def match_request(self, route: Route) -> list[RequestFault]:
        """Return the faults to apply to a request."""
        return [
            item.fault
            for item in self._injections
            if isinstance(item.fault, RequestFault) and self._applies(item, route)
        ]

    def match_watch(self, route: Route) -> list[StreamFault]:
        """Return the faults to apply to an open watch."""
        return [
            item.fault
            for item in self._injections
            if isinstance(item.fault, StreamFault) and self._applies(item, route)
        ]

    def wake_on_change(self, event: asyncio.Event) -> Callable[[], None]:
        """Set `event` whenever a fault is activated. Return a function that unsubscribes."""
        self._waiting.add(event)
        return lambda: self._waiting.discard(event)

    def _applies(self, injection: Injection, route: Route) -> bool:
        if not injection.target.matches(route):
            return False
        return injection.probability >= 1 or self._rng.random() < injection.probability
