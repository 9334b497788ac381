"""Collects syncs and lab events for the views."""

import re
from collections import Counter
from collections.abc import Callable
from typing import Final

import msgspec

from controller.algorithm.record import SyncRecord
from controller.algorithm.result import MetricFailure
from controller.analysis.recording.timeline import format_reasons
from controller.lab.lab import Happening

_KEPT: Final = 200
_SELECTOR: Final = re.compile(r"\((?:nil|&LabelSelector\{.*\})\)")
"""Matches the selector suffix of upstream's metric descriptions, which is too long to display."""


class Seen(msgspec.Struct, frozen=True):
    """The displayed fields of a sync. `deciding_metric` is the metric with the highest recommendation."""

    key: str
    replicas: int | None
    desired: int | None
    scaled_to: int | None
    binding: str
    why: str
    conditions: dict[str, tuple[str, str, str]]
    metrics: tuple[str, ...]
    error: str | None


class Board:
    """The recent activity of a lab. Views read it or subscribe to it.

    Attributes:
        last: The latest sync of each HPA, by `namespace/name`.
        syncs: The sync count of each HPA.
        introspection_address: Returns the controller's introspection `host:port`, or an empty string before it
            listens.
        sources: A description of the metrics read from Prometheus, or empty.
        events: Recent distinct events with their counts, oldest first.
    """

    def __init__(self, period_s: float) -> None:
        self.period_s = period_s
        self.explains_at: Callable[[], str] = str
        self.sources = ""
        self.last: dict[str, Seen] = {}
        self.syncs: Counter[str] = Counter()
        self.happenings: dict[tuple[str, str, str], tuple[Happening, int]] = {}
        self._listeners: list[Callable[[Seen | Happening], None]] = []

    def listen(self, listener: Callable[[Seen | Happening], None]) -> None:
        """Call `listener` for every later sync and event."""
        self._listeners.append(listener)

    def synced(self, sync: SyncRecord) -> None:
        """Record a sync of the controller."""
        seen = _seen(sync)
        self.last[seen.key] = seen
        self.syncs[seen.key] += 1
        for listener in self._listeners:
            listener(seen)

    def happened(self, happening: Happening) -> None:
        """Record an event of the lab."""
        key = happening.subject, happening.reason, happening.message
        _, count = self.happenings.pop(key, (happening, 0))
        self.happenings[key] = happening, count + 1
        if len(self.happenings) > _KEPT:
            del self.happenings[next(iter(self.happenings))]
        for listener in self._listeners:
            listener(happening)


def _seen(sync: SyncRecord) -> Seen:
    decision, evaluation = sync.decision, sync.decision.evaluation
    metrics: list[str] = []
    for result in evaluation.results if evaluation is not None else ():
        if isinstance(result, MetricFailure):
            metrics.append(f"failed: {result.error}")
        else:
            metrics.append(f"{_SELECTOR.sub('', result.name)}: recommends {result.replicas}")
    return Seen(
        key=sync.autoscaler.key,
        replicas=decision.replicas,
        desired=decision.desired,
        scaled_to=sync.result.scaled_to,
        binding=_SELECTOR.sub("", evaluation.name) if evaluation is not None else "",
        why=_SELECTOR.sub("", format_reasons(decision)),
        conditions={item.type: (item.status, item.reason, item.message) for item in sync.result.status.conditions},
        metrics=tuple(metrics),
        error=sync.result.error,
    )
