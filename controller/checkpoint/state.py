"""The in-memory checkpoint, partitioned into chunks."""

import msgspec
from msgspec.structs import replace

from controller.algorithm.history import History
from controller.checkpoint.chunks import Chunk, count_chunks_needed, get_chunk_number, hash_uid
from controller.checkpoint.records import HistoryRecord, is_fresh, to_record
from controller.util.timestamps import Now


class LastSync(msgspec.Struct, frozen=True):
    """The result of an HPA's last sync. `synced_ns` is monotonic; `recommendation` is None if the sync made none."""

    history: History
    replicas: int
    synced_ns: int
    recommendation: int | None

    def record(self, now: Now, window_ns: int) -> HistoryRecord:
        """Convert the result to a checkpoint record."""
        return to_record(self.history, self.replicas, self.synced_ns, now, window_ns)


class ChunkState:
    """The histories that belong in one chunk, and the state of its ConfigMap.

    Attributes:
        latest: HPAs that were synced in this term, by UID digest.
        inherited: Records from earlier terms for HPAs that were not yet synced.
        version: The ConfigMap's resourceVersion. None if unknown, empty if there is no ConfigMap.
        exists: Whether the ConfigMap was found or created.
        unread: True until the ConfigMap has been loaded. It must not be overwritten before that.
        dirty: Whether anything other than timestamps changed since the last save.
        saved_s: Event loop time of the last save.
    """

    def __init__(self) -> None:
        self.latest: dict[bytes, LastSync] = {}
        self.inherited: dict[bytes, HistoryRecord] = {}
        self.version: str | None = None
        self.exists = False
        self.unread = True
        self.dirty = True
        self.saved_s = float("-inf")

    def put(self, key: bytes, latest: LastSync) -> bool:
        """Store a sync result, and return whether it replaced an inherited record."""
        before = self.latest.get(key)
        self.latest[key] = latest
        # A repeated recommendation changes only a timestamp, which can wait for the periodic refresh.
        if before is None or (before.recommendation, before.replicas) != (latest.recommendation, latest.replicas):
            self.dirty = True
        return self.inherited.pop(key, None) is not None

    def forget(self, uid: str) -> None:
        """Remove the history of a deleted HPA."""
        key = hash_uid(uid)
        known = self.latest.pop(key, None), self.inherited.pop(key, None)
        self.dirty |= known != (None, None)


class ChunkStates:
    """The state of all chunks. Their number is a power of two and never shrinks."""

    def __init__(self) -> None:
        self._states = [ChunkState()]

    def __len__(self) -> int:
        return len(self._states)

    def __getitem__(self, number: int) -> ChunkState:
        return self._states[number]

    def get_chunk(self, key: bytes) -> ChunkState:
        """Return the chunk state for a UID digest."""
        return self._states[get_chunk_number(key, len(self._states))]

    def extend(self, count: int) -> None:
        """Grow to at least `count` chunks and redistribute the histories."""
        if count <= len(self._states):
            return
        before = self._states
        self._states = [*self._states, *(ChunkState() for _ in range(len(self._states), count))]
        for state in before:
            latest = state.latest
            state.latest = {}
            inherited = state.inherited
            state.inherited = {}
            state.dirty = True
            for key, last_sync in latest.items():
                self.get_chunk(key).latest[key] = last_sync
            for key, record in inherited.items():
                self.get_chunk(key).inherited[key] = record

    def grow(self, hpas: int) -> None:
        """Grow to the number of chunks that `hpas` HPAs need."""
        self.extend(count_chunks_needed(hpas))

    def merge(
        self, chunk: Chunk, known: set[bytes] | None, *, lease_epoch: int | None, now: Now, window_ns: int
    ) -> None:
        """Add a loaded chunk's fresh records for HPAs that are not yet synced. The newest record of an HPA wins.

        Records are marked partial unless the directly preceding leader saved them in a clean shutdown. `known` holds
        the UID digests of all existing HPAs, or None to accept every record.
        """
        complete = chunk.complete and chunk.lease_epoch == (None if lease_epoch is None else lease_epoch - 1)
        for key, record in chunk.records.items():
            state = self.get_chunk(key)
            inherited = state.inherited
            is_newer = key not in inherited or inherited[key].synced_ns < record.synced_ns
            is_awaiting_sync = (known is None or key in known) and key not in state.latest
            if is_awaiting_sync and is_newer and is_fresh(record, now, window_ns):
                inherited[key] = replace(record, partial=record.partial or not complete)
                state.dirty = True

    def begin_term(self, now: Now, window_ns: int) -> None:
        """Turn this process's sync results into inherited records for its next term.

        The records are partial, because the results of syncs still in flight will be ignored.
        """
        for state in self._states:
            for key, last_sync in state.latest.items():
                state.inherited[key] = replace(last_sync.record(now, window_ns), partial=True)
            state.latest.clear()
            state.dirty = True

    @property
    def inherited_count(self) -> int:
        """The number of inherited records that no sync has replaced yet."""
        return sum(len(state.inherited) for state in self._states)
