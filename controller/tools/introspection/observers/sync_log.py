"""A size-limited log of syncs, for `/explain` and the dashboard.

Only the inputs are stored. The algorithm is pure, so running it again reproduces the decision and its reasons.

Notable syncs outlive the others: rescales, and the syncs at which a failure begins or ends. One archive keeps their
inputs. Another keeps their one-sentence summaries, which are much smaller and last much longer.
It also notes when another client has changed the replicas.
"""

import sys
from collections import deque
from collections.abc import Iterator
from itertools import accumulate, chain, islice
from operator import itemgetter
from typing import Final

import msgspec
from msgspec.structs import replace

from controller.algorithm.decision import conclude
from controller.algorithm.record import BlockReason, SyncInputs, SyncRecord
from controller.algorithm.result import Decision, SyncResult, Write, WriteFailed
from controller.api.limits import LOGGED_PODS_BYTES_MAX
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.observed import Pod
from controller.tools.explain.report import build_entry, classify
from controller.tools.explain.response import Headline, HistoryEntry, Reason
from controller.tools.introspection.observers.archive import Archive, pack, unpack
from controller.tools.summary import is_left_to_others
from controller.util.text import intern
from controller.util.timestamps import Now, format_rfc3339_ms

CAPACITY_BYTES: Final = 20 * 1024 * 1024
_SUMMARIES_SHARE: Final = 0.4
_INPUTS_SHARE: Final = 0.2
"""The most that each archive may use of the capacity. Recent syncs use the rest."""

_BLOCK_BYTES: Final = 64 * 1024
"""Uncompressed size at which a block is sealed. Syncs compress much better together than individually."""

_OLDER_MAX: Final = 10
_MEASURED_PODS: Final = 100
"""The number of pods that are measured at a time. Because pods are limited in size, this many always fit."""


class LoggedSync(msgspec.Struct, frozen=True, array_like=True):
    """The fields of a `SyncRecord` that are needed to reproduce it."""

    inputs: SyncInputs
    write: Write | None
    blocked: BlockReason | None
    concluded: Now

    @classmethod
    def from_record(cls, sync: SyncRecord) -> "LoggedSync":
        """Drop the results of a sync."""
        return cls(sync.inputs, sync.write, sync.blocked, sync.concluded)

    def replay(self) -> tuple[Decision, SyncResult]:
        """Run the algorithm on the logged inputs."""
        inputs = self.inputs
        decision = self.inputs.decide()
        return decision, conclude(inputs.autoscaler, inputs.observation.status, decision, self.write, self.concluded)

    def build_entry(self) -> HistoryEntry:
        """Run the algorithm on the logged inputs, and summarize the decision."""
        return build_entry(self.inputs, self.inputs.decide(), self.write)


class CompressedSync(msgspec.Struct, frozen=True):
    """An immutable reference to a logged sync. It stays valid after eviction and can be decoded in any thread."""

    block: bytes
    index: int

    def decode(self) -> LoggedSync:
        """Decompress the block and decode this sync."""
        data = unpack(self.block)[self.index]
        if data.startswith(b"["):
            return msgspec.json.decode(data, type=LoggedSync)
        return msgspec.msgpack.decode(data, type=LoggedSync)


class _Block(msgspec.Struct, frozen=True):
    """Consecutive syncs, compressed together, with the HPA key of each."""

    keys: tuple[str, ...]
    data: bytes

    @property
    def size_bytes(self) -> int:
        return sys.getsizeof(self.keys) + sys.getsizeof(self.data)


class SyncLog:
    """Sync observer and HPA event handler that keeps the recent and the notable syncs within `capacity_bytes`."""

    def __init__(self, *, capacity_bytes: int = CAPACITY_BYTES) -> None:
        self._capacity_bytes = capacity_bytes
        self._blocks: deque[_Block] = deque()
        self._pending: list[tuple[str, bytes]] = []
        self._pending_bytes = 0
        self._recent_bytes = 0
        self._summaries = Archive(int(capacity_bytes * _SUMMARIES_SHARE))
        self._inputs = Archive(int(capacity_bytes * _INPUTS_SHARE))
        self._failing: set[str] = set()
        """The keys of the HPAs whose last sync failed."""
        self._replicas: dict[str, tuple[int, int]] = {}
        """The replica count that each HPA's last sync left, and the Unix time of that sync."""

    @property
    def size_bytes(self) -> int:
        """The approximate memory use."""
        return self._recent_bytes + self._summaries.size_bytes + self._inputs.size_bytes

    def __call__(self, sync: SyncRecord) -> None:
        """Append a sync. If its pods are too large, keep at most its summary."""
        key = intern(sync.autoscaler.key)
        data = None if _are_too_large(sync.observation.pods) else _encode(LoggedSync.from_record(sync))
        if is_left_to_others(sync.blocked):  # The Events are the history of such an HPA.
            self._failing.discard(key)
            self._replicas.pop(key, None)
        else:
            self._archive(key, sync, data)
        if data is not None:
            self._pending.append((key, data))
            self._pending_bytes += len(data)
            self._recent_bytes += len(data)
        if self._pending_bytes >= _BLOCK_BYTES:
            self._blocks.append(self._compress_pending())
            self._recent_bytes += self._blocks[-1].size_bytes - self._pending_bytes
            self._pending = []
            self._pending_bytes = 0
        while self.size_bytes > self._capacity_bytes and self._blocks:
            self._recent_bytes -= self._blocks.popleft().size_bytes

    def on_change(self, old: HorizontalPodAutoscaler | None, new: HorizontalPodAutoscaler | None) -> None:
        """Let the notable syncs of a deleted HPA expire first. Like its Events, they can still be found by name."""
        if old is not None and not old.same_uid(new):
            self._summaries.mark_deleted(old.key)
            self._inputs.mark_deleted(old.key)
            self._failing.discard(old.key)
            self._replicas.pop(old.key, None)

    def get_summaries(self, key: str) -> Iterator[HistoryEntry]:
        """Return the summaries of an HPA's notable syncs, unsorted. The iterator can be consumed in any thread."""
        encoded = chain.from_iterable(map(unpack, self._summaries.get_blocks(key)))
        return map(_decode_entry, encoded)

    def get_notable(self, key: str) -> Iterator[CompressedSync]:
        """Return the notable syncs whose inputs are still logged. The iterator can be consumed in any thread."""
        blocks = self._inputs.get_blocks(key)
        return (CompressedSync(block, index) for block in blocks for index in range(len(unpack(block))))

    def get_older(self, key: str, first: CompressedSync) -> list[CompressedSync]:
        """Return the last few rescales before the sync `first`, oldest first."""
        first_ns = first.decode().inputs.now.wall_ns
        blocks = self._inputs.get_blocks(key, rescales_only=True)
        latest = [CompressedSync(block, index) for block in blocks[-_OLDER_MAX:] for index in range(len(unpack(block)))]
        dated = sorted(((sync.decode().inputs.now.wall_ns, sync) for sync in latest[-_OLDER_MAX:]), key=itemgetter(0))
        return [sync for at_ns, sync in dated if at_ns < first_ns]

    def get_recent(self, key: str, count: int) -> list[CompressedSync]:
        """Return up to `count` of the latest syncs of the HPA `namespace/name`, oldest first."""
        newest_first = (
            CompressedSync(block.data, index)
            for block in chain([self._compress_pending()], reversed(self._blocks))
            if key in block.keys
            for index in reversed(range(len(block.keys)))
            if block.keys[index] == key
        )
        return list(islice(newest_first, count))[::-1]

    def get_latest(self, keys: set[str]) -> list[CompressedSync]:
        """Return the latest sync of each of these HPAs that has one."""
        found = []
        missing = set(keys)
        for block in chain([self._compress_pending()], reversed(self._blocks)):
            for key in missing.intersection(block.keys):
                found.append(CompressedSync(block.data, len(block.keys) - 1 - block.keys[::-1].index(key)))
                missing.remove(key)
            if not missing:
                break
        return found

    def _archive(self, key: str, sync: SyncRecord, data: bytes | None) -> None:
        if change := self._track_replicas(key, sync):
            self._summaries.append((key, False), msgspec.msgpack.encode(change))
        if self._track_outcome(key, sync):
            entry = build_entry(sync.inputs, sync.decision, sync.write)
            series = key, entry.scaled_to is not None
            self._summaries.append(series, msgspec.msgpack.encode(replace(entry, summary="")))
            if data is not None:
                self._inputs.append(series, data)

    def _track_replicas(self, key: str, sync: SyncRecord) -> HistoryEntry | None:
        """Remember the replica count, and return an entry if another client changed it or another replica led."""
        if (current := sync.decision.replicas) is None:
            return None
        now_ns = sync.now.wall_ns
        previous, previous_ns = self._replicas.pop(key, (current, 0))
        if not isinstance(sync.write, WriteFailed):  # A write that timed out may have been applied all the same.
            self._replicas[key] = current if sync.result.scaled_to is None else sync.result.scaled_to, now_ns
        if previous_ns and sync.history.recommendations is None:  # The first sync of a leader term.
            note = "another replica was the leader, or none"
            since = format_rfc3339_ms(previous_ns + 1_000_000)
            return HistoryEntry(
                since, "gap", f"Not synced here: {note}.", last_time=format_rfc3339_ms(now_ns), note=note
            )
        if previous == current:
            return None
        note = "a person or another controller set the replicas"
        headline = Headline(f"Scaled externally from {previous} to {current}", Reason(note))
        return HistoryEntry(
            format_rfc3339_ms(now_ns), "external", "", replicas=previous, desired=current, note=note, headline=headline
        )

    def _track_outcome(self, key: str, sync: SyncRecord) -> bool:
        """Remember the outcome of a sync, and return whether the sync is notable."""
        kind = classify(sync.decision, sync.write)
        was_failing = key in self._failing
        is_failing = kind == "failure"
        if is_failing:
            self._failing.add(key)
        else:
            self._failing.discard(key)
        return kind in ("up", "down") or is_failing != was_failing

    def _compress_pending(self) -> _Block:
        return _Block(tuple(key for key, _ in self._pending), pack([data for _, data in self._pending]))


def _decode_entry(data: bytes) -> HistoryEntry:
    """Decode an entry. Its summary is written only now, when the reader's time zone is known."""
    entry = msgspec.msgpack.decode(data, type=HistoryEntry)
    return replace(entry, summary=str(entry.headline)) if entry.headline else entry


def _are_too_large(pods: tuple[Pod, ...]) -> bool:
    """Return whether the pods exceed the limit. They share their labels in memory, but not when they are encoded."""
    if len(pods) <= _MEASURED_PODS:
        return False
    batches = (pods[start : start + _MEASURED_PODS] for start in range(0, len(pods), _MEASURED_PODS))
    sizes_bytes = (len(msgspec.json.encode(batch)) for batch in batches)
    return any(total_bytes > LOGGED_PODS_BYTES_MAX for total_bytes in accumulate(sizes_bytes))


def _encode(entry: LoggedSync) -> bytes:
    try:
        return msgspec.msgpack.encode(entry)
    except OverflowError:  # MessagePack integers have 64 bits, too few for 18 GiB in nano-units.
        return msgspec.json.encode(entry)
