"""Queries of one HPA's history, shared by `/explain` and the dashboard."""

from bisect import bisect_left
from collections.abc import Sequence
from functools import cached_property
from typing import Final

import msgspec

from controller.api.events import PostedEvent
from controller.tools.explain.history import CONTEXT_MS, describe_coverage, fold, merge_events, select_decision
from controller.tools.explain.response import HistoryEntry, HistoryReport
from controller.tools.introspection.observers.sync_log import CompressedSync, SyncLog
from controller.tools.localtime import Moment
from controller.tools.summary import is_left_to_others
from controller.util.timestamps import format_rfc3339_ms

SYNCS_MAX: Final = 5760
"""The number of syncs that one query reads. This is a day at the default sync period."""

NO_CLUSTER: Final = "Events were not read, because there is no connection to a cluster"

_CLOCK_SKEW_MAX_MS: Final = 24 * 3_600_000
"""An Event that is dated further in the future than this is forged."""


class HistoryQuery(msgspec.Struct, frozen=True):
    """The URL parameters that select past decisions: `since` a time, or `at` a time with a precision of `span`.

    All values are in milliseconds, and times are Unix times.
    """

    since: int | None = None
    at: int | None = None
    span: int = 1

    @property
    def is_empty(self) -> bool:
        """Whether the request is for the latest syncs instead."""
        return self.since is None and self.at is None


class HpaHistory:
    """Everything that is known about an HPA's decisions. Create it on the event loop, and query it in one thread.

    Attributes:
        syncs: The recent syncs, oldest first.
    """

    def __init__(
        self, log: SyncLog, key: str, events: Sequence[PostedEvent], events_error: str, syncs_max: int = SYNCS_MAX
    ) -> None:
        """Take a snapshot of the HPA `namespace/name`. `events_error` says why Events are missing, or is ""."""
        self.syncs = log.get_recent(key, syncs_max)
        self._unread_summaries = log.get_summaries(key)
        self._unread_inputs = log.get_notable(key)
        self._events = events
        self._events_error = events_error

    @cached_property
    def _logged(self) -> list[HistoryEntry]:
        return sorted(self._unread_summaries, key=lambda entry: entry.time)

    @cached_property
    def _archived(self) -> dict[int, CompressedSync]:
        return {_get_time_ms(sync): sync for sync in self._unread_inputs}

    @cached_property
    def notable(self) -> list[HistoryEntry]:
        """The rescales, failures and recoveries from the log and from Events, oldest first."""
        return merge_events(self._logged, self._events)

    def list_notable(self, start_ms: int, end_ms: int) -> list[HistoryEntry]:
        """Return the notable entries of a period, including repeated Events that began earlier."""
        return [entry for entry in self.notable if entry.at_ms < end_ms and entry.last_ms >= start_ms]

    def describe_coverage(self) -> tuple[str, ...]:
        """Return sentences that say how far back this HPA's syncs, rescales and failures are known."""
        has_own_syncs = bool(self.syncs) and not is_left_to_others(self.syncs[-1].decode().blocked)
        return describe_coverage(
            _get_time_ms(self.syncs[0]) if has_own_syncs else None, self._logged, self._events_error
        )

    def find_sync(self, at_ms: int) -> list[CompressedSync]:
        """Return the sync at exactly this time, preceded by any earlier syncs. Return nothing if it is not logged."""
        index = bisect_left(self.syncs, at_ms, key=_get_time_ms)
        if index < len(self.syncs) and _get_time_ms(self.syncs[index]) == at_ms:
            return self.syncs[: index + 1]
        return [self._archived[at_ms]] if at_ms in self._archived else []

    def query(self, query: HistoryQuery, now_ns: int) -> HistoryReport:
        """List the decisions since a time, or select one decision and list those around it."""
        latest_ms = now_ns // 1_000_000 + _CLOCK_SKEW_MAX_MS
        start_ms = query.since or 0
        end_ms = latest_ms
        if query.at is not None:
            start_ms = query.at - CONTEXT_MS
            end_ms = query.at + query.span + CONTEXT_MS
        start, end = (bisect_left(self.syncs, at_ms, key=_get_time_ms) for at_ms in (start_ms, end_ms))
        decoded = (sync.decode() for sync in self.syncs[start:end])
        routine = [sync.build_entry() for sync in decoded if not is_left_to_others(sync.blocked)]
        notable = self.list_notable(start_ms, end_ms)
        selected = None
        if query.at is not None:
            at_ms = select_decision(Moment(query.at, query.span), notable, [entry.at_ms for entry in routine])
            selected = next((entry for entry in (*notable, *routine) if entry.at_ms == at_ms), None)
            # The entries next to the period show the replica count that the HPA had, and when it changed again.
            notable += self.list_notable(0, start_ms)[-1:] + self.list_notable(end_ms, latest_ms)[:1]
        entries = sorted({*notable, *routine}, key=lambda entry: (entry.time, entry.kind != "external", entry.summary))
        is_complete = bool(self.syncs) and _get_time_ms(self.syncs[0]) <= (start_ms if query.at is None else query.at)
        is_complete &= len(routine) == end - start and all(entry.kind != "gap" for entry in entries)
        return HistoryReport(
            tuple(fold(entries)), selected, self.describe_coverage(), format_rfc3339_ms(now_ns), is_complete
        )


def _get_time_ms(sync: CompressedSync) -> int:
    return sync.decode().inputs.now.wall_ns // 1_000_000
