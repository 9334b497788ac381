"""The counterpart of client-go's `SharedInformer`."""

from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from controller.informer.reflector import Reflector
from controller.informer.store import EventHandler, Store

T = TypeVar("T")
S = TypeVar("S")


@dataclass(frozen=True, eq=False)
class Informer(Generic[S]):
    """A store and the reflector that keeps it up to date."""

    reflector: Reflector[Any]
    store: S

    @property
    def name(self) -> str:
        """The name used in logs and metrics, such as `pods in shop`."""
        return self.reflector.resource

    @property
    def has_synced(self) -> bool:
        """Whether the initial list has completed."""
        return self.reflector.freshness.has_synced

    @property
    def has_settled(self) -> bool:
        """Whether the initial list has completed or was forbidden."""
        return self.reflector.freshness.has_settled

    @property
    def is_fresh(self) -> bool:
        """Whether the store has synced and its watch is up to date."""
        return self.reflector.freshness.is_fresh

    def add_event_handler(self: "Informer[Store[T]]", handler: EventHandler[T]) -> None:
        """Call `handler` for every later change to the store."""
        self.store.add_event_handler(handler)

    async def run(self) -> None:
        """List and watch until cancelled."""
        await self.reflector.run()
