"""What a sync was, who may write after it, and in which order."""

from typing import Literal, Protocol

import msgspec

from controller.algorithm.history import History
from controller.algorithm.result import Decision, SyncResult, Write
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.observed import Observation
from controller.api.spec import Settings
from controller.api.status import Status
from controller.util.timestamps import Now


class BlockReason(msgspec.Struct, frozen=True, tag="Withheld", gc=False):
    """Why nothing may be written for an HPA: a label, and a sentence for people with what to do."""

    reason: Literal["shadow", "foreign-writer", "frozen"]
    message: str


class Rescale(msgspec.Struct, frozen=True, gc=False):
    """Another controller changed the target's replicas by `change`, seen at a monotonic time."""

    change: int
    at_ns: int


class SyncRecord(msgspec.Struct, frozen=True):
    """One sync that decided: what went in, what was decided, and what came of it.

    `history` is the one it started from; `write` is None when the scale was left alone. `withheld` says why nothing was
    written although something was to be, None where writing was allowed. It was decided at `now` and concluded at
    `concluded`: between the two the scale was written. `taken_up`: the history is what an earlier term had left.
    """

    autoscaler: HorizontalPodAutoscaler
    observation: Observation
    history: History
    now: Now
    decision: Decision
    write: Write | None
    result: SyncResult
    concluded: Now
    blocked: BlockReason | None = None
    restored: bool = False
    settings: Settings = Settings()


class SyncObserver(Protocol):
    """Wants to know of every sync; must not block, and what it raises is logged."""

    def __call__(self, sync: SyncRecord, /) -> None:
        """Called when a sync has been concluded, before its status is written."""
        ...


class ForeignWrite(msgspec.Struct, frozen=True):
    """A write of an HPA's status by another controller: what it replaced, and when it was seen (monotonic)."""

    manager: str
    before: Status
    after: Status
    seen_ns: int

    @property
    def change(self) -> int:
        """By how many replicas the writer has rescaled the target; 0 if it has not."""
        rescaled = self.after.last_scale_ns != self.before.last_scale_ns
        return self.after.replicas_desired - self.after.replicas_current if rescaled else 0
