"""Periodic saving of HPA histories, and their restoration in a new leader term.

Saves run in the background, one chunk at a time, and never delay a sync. Each write carries a resourceVersion that
was read before the leadership check, so a former leader cannot overwrite its successor's checkpoint.
"""

import asyncio
import secrets
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from typing import Final

import structlog
from prometheus_client.core import Metric

from controller.algorithm.history import History
from controller.algorithm.record import SyncRecord
from controller.api.objects import HorizontalPodAutoscaler
from controller.api.observed import Scale
from controller.api.spec import Autoscaler, Settings
from controller.checkpoint.chunks import Chunk, encode_chunk, hash_uid
from controller.checkpoint.records import WINDOW_MAX_NS, infer_history, is_fresh, restore_history
from controller.checkpoint.state import ChunkState, ChunkStates, LastSync
from controller.checkpoint.store import CheckpointLoader, CheckpointStore
from controller.informer.store import Store
from controller.kube.errors import ApiError, Conflict, NotFound, NotLeading
from controller.kube.leaderelection.leadership import Leadership
from controller.kube.retry import Random
from controller.telemetry.families import counter, gauge
from controller.util.clock import Clock
from controller.util.timestamps import NANOSECONDS

FLUSH_TIMEOUT_S: Final = 5.0
TICK_S: Final = 1.0
"""Time between checks for a new leader term and for chunks to save."""

REFRESH_INTERVAL_S: Final = 60.0
"""Save interval for unchanged chunks. Old timestamps would look like missed syncs to the next leader."""

HPAS_PER_ITERATION: Final = 20
WARNING_INTERVAL_S: Final = 60.0
SAVE_ATTEMPTS: Final = 3
_JITTER: Final = 0.2

_log = structlog.get_logger(__name__)


class Checkpointer:
    """Sync observer and HPA event handler that saves and restores scaling histories.

    Attributes:
        saves: Number of chunk writes by result: `saved`, `conflict` or `error`.
        restored_count: Number of HPAs that continued with a history from an earlier term.
    """

    def __init__(
        self,
        store: CheckpointStore,
        autoscalers: Store[HorizontalPodAutoscaler],
        leadership: Leadership,
        clock: Clock,
        random: Random,
        settings: Settings,
        period_s: float,
        interval_s: float,
        *,
        all_listed: Callable[[], bool] = lambda: True,
    ) -> None:
        """Create a checkpointer that saves each chunk at most once per `interval_s`.

        `all_listed` returns whether `autoscalers` is complete. Only then are records of unknown HPAs dropped.
        """
        self._store = store
        self._loader = CheckpointLoader(store, clock, random)
        self._autoscalers = autoscalers
        self._leadership = leadership
        self._clock = clock
        self._random = random
        self._settings = settings
        self._period_ns = round(period_s * NANOSECONDS)
        self._window_ns = max(WINDOW_MAX_NS, settings.downscale_stabilization_ns)
        self._interval_s = interval_s
        self._all_listed = all_listed
        self._run = secrets.token_hex(8)
        self._states = ChunkStates()
        self._save_locks: dict[int, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._term = self._saved_term = 0
        self._term_start_ns = 0
        self._lease_epoch: int | None = None
        self._load_lock = asyncio.Lock()
        self._sizes: dict[int, int] = {}
        self._last_warning_s = float("-inf")
        self._final_save_complete: bool | None = None
        self.saves: Counter[str] = Counter(saved=0, conflict=0, error=0)
        self.restored_count = 0

    def collect(self) -> Iterable[Metric]:
        """Yield the checkpoint metrics."""
        saves = [((result,), count) for result, count in self.saves.items()]
        yield counter("hpa_controller_history_saves", "Writes of checkpoint ConfigMaps.", saves, ("result",))
        yield gauge("hpa_controller_history_bytes", "Total size of the checkpoints.", sum(self._sizes.values()))
        yield counter(
            "hpa_controller_histories_taken_up",
            "Histories restored from an earlier leader term.",
            self.restored_count,
        )

    async def restore(self, hpa: HorizontalPodAutoscaler, scale: Scale, initial: History) -> History:
        """Return the history for an HPA's first sync of this term, loading the checkpoint if necessary.

        `initial` holds the scale events seen from other controllers. Load errors are logged, not raised.
        """
        await self._ensure_loaded()
        key = hash_uid(hpa.uid)
        record = self._states.get_chunk(key).inherited.get(key)
        autoscaler = Autoscaler(hpa.namespace, hpa.name, hpa.spec, self._settings)
        status = hpa.status
        now = self._clock.now()
        if record is None:
            return infer_history(autoscaler, status, scale.replicas, initial, now)
        return restore_history(
            record,
            autoscaler=autoscaler,
            status=status,
            replicas=scale.replicas,
            initial=initial,
            now=now,
            period_ns=self._period_ns,
        )

    def __call__(self, sync: SyncRecord) -> None:
        """Remember the history after a sync, for the next save."""
        history = sync.result.history
        scale = sync.observation.scale
        if history.recommendations is None or not isinstance(scale, Scale):
            return
        if sync.now.monotonic_ns < self._term_start_ns:
            return  # The sync started in an earlier term. Another leader may have scaled since.
        if not sync.autoscaler.same_uid(self._autoscalers.get(sync.autoscaler.key)):
            return  # The HPA was deleted or recreated during the sync, so its entry would leak.
        scaled_to = sync.result.scaled_to
        replicas = scale.replicas if scaled_to is None else scaled_to
        stabilization = sync.decision.stabilization
        recommendation = None if stabilization is None else stabilization.desired
        key = hash_uid(sync.autoscaler.uid)
        latest = LastSync(history, replicas, sync.concluded.monotonic_ns, recommendation)
        state = self._states.get_chunk(key)
        self.restored_count += state.put(key, latest)
        state.dirty |= scaled_to is not None

    def on_change(self, old: HorizontalPodAutoscaler | None, new: HorizontalPodAutoscaler | None) -> None:
        """Drop the history of a deleted or recreated HPA."""
        if old is not None and not old.same_uid(new):
            self._states.get_chunk(hash_uid(old.uid)).forget(old.uid)

    async def _ensure_loaded(self) -> None:
        """Load the checkpoint once per leader term. Concurrent callers wait for the first."""
        async with self._load_lock:
            term = self._leadership.term
            if term == self._term:
                return
            lease_epoch = self._leadership.lease_epoch
            if self._term and lease_epoch is not None and lease_epoch == self._lease_epoch:
                # No other instance led in between, so memory is newer than the checkpoint.
                self._states.begin_term(self._clock.now(), self._window_ns)
            else:
                self._states = await self._load(lease_epoch)
            self._term = term
            self._lease_epoch = lease_epoch
            self._term_start_ns = self._clock.now().monotonic_ns

    async def _load(self, lease_epoch: int | None) -> ChunkStates:
        """Read all available chunks and return their usable records."""
        states, chunks = await self._loader.read(lambda: len(self._autoscalers))
        known = self._get_existing_keys()
        now = self._clock.now()
        for chunk in chunks:
            states.merge(chunk, known, lease_epoch=lease_epoch, now=now, window_ns=self._window_ns)
        _log.info("loaded checkpoint", hpas=states.inherited_count, chunks=len(chunks))
        return states

    def _get_existing_keys(self) -> set[bytes] | None:
        """Return the UID digests of all HPAs, or None if the cache is incomplete."""
        return {hash_uid(hpa.uid) for hpa in self._autoscalers} if self._all_listed() else None

    async def _retry_load(self, number: int) -> None:
        """Retry a chunk that was unreadable at the start of the term. Only HPAs not yet synced use its records."""
        try:
            chunk = await self._loader.load(self._states[number], number)
        except ApiError as error:
            self._report_error(number, error)
            return
        if chunk is not None:
            now = self._clock.now()
            window_ns = self._window_ns
            self._states.extend(chunk.chunk_count)
            self._states.merge(
                chunk, self._get_existing_keys(), lease_epoch=self._lease_epoch, now=now, window_ns=window_ns
            )
            _log.info("loaded checkpoint chunk after retry", chunk=number, hpas=self._states.inherited_count)

    async def run(self) -> None:
        """Save all chunks when a term starts, then save changed chunks in rotation until cancelled."""
        loop = asyncio.get_running_loop()
        number = 0
        next_s = loop.time()
        while True:
            await asyncio.sleep(TICK_S * (1.0 + _JITTER * (self._random() - 0.5)))
            try:
                self._leadership.check()
                if self._saved_term != self._leadership.term:
                    await self._ensure_loaded()
                    # Clear the previous leader's `complete` flag before it becomes outdated.
                    await self._save_all()
                    self._saved_term = self._term
                self._states.grow(len(self._autoscalers))
                while next_s <= loop.time():
                    next_s = max(next_s, loop.time() - self._interval_s) + self._interval_s / len(self._states)
                    # Count down, because chunk 0 announces the number of chunks and must be saved last.
                    number = (min(number, len(self._states)) or len(self._states)) - 1
                    if self._states[number].unread:
                        # Overwrite it in the next rotation, after its records were saved in their new chunks.
                        await self._retry_load(number)
                    elif self._needs_save(self._states[number]):
                        await self._save(number)
            except NotLeading:
                pass
            except Exception:  # noqa: BLE001 - a checkpoint failure must not stop autoscaling
                _log.exception("failed to save checkpoint")
                self.saves["error"] += 1

    async def flush(self, *, complete: bool) -> None:
        """Save all chunks at shutdown, giving up after `FLUSH_TIMEOUT_S`.

        `complete` must be True only if every started sync has finished.
        """
        self._final_save_complete = complete
        if not self._term or self._term != self._leadership.term:
            return
        try:
            async with asyncio.timeout(FLUSH_TIMEOUT_S):
                await self._save_all()
        except (NotLeading, TimeoutError):
            pass
        except Exception:  # noqa: BLE001 - shutdown must continue and release the Lease
            _log.exception("failed to save checkpoint")
            self.saves["error"] += 1

    async def _save_all(self) -> None:
        self._states.grow(len(self._autoscalers))
        unread = [number for number in range(len(self._states)) if self._states[number].unread]
        await asyncio.gather(*map(self._retry_load, unread))
        await asyncio.gather(*(self._save(number) for number in range(1, len(self._states))))
        await self._save(0)

    def _needs_save(self, state: ChunkState) -> bool:
        now_s = asyncio.get_running_loop().time()
        return self._final_save_complete is None and (state.dirty or now_s - state.saved_s >= REFRESH_INTERVAL_S)

    async def _save(self, number: int) -> None:
        """Save one chunk. After an API error, the chunk stays dirty and is retried in the next rotation."""
        state = self._states[number]
        if state.unread:
            return  # Overwriting an unread chunk would lose its records.
        if number == 0 and not all(self._states[each].exists for each in range(1, len(self._states))):
            return  # Chunk 0 must not announce chunks that do not exist yet.
        async with self._save_locks[number]:
            state.dirty = False
            try:
                state.version = await self._write(number, state)
            except ApiError as error:
                state.dirty = True
                state.version = None
                self._report_error(number, error)
            except NotLeading:
                state.dirty = True
                raise
            else:
                state.exists = True
                self.saves["saved"] += 1
                state.saved_s = asyncio.get_running_loop().time()

    async def _write(self, number: int, state: ChunkState) -> str:
        """Write a chunk, retrying conflicts, and return its new resourceVersion. Raises ApiError or NotLeading."""
        term = self._term
        body = await self._encode(state)
        self._sizes[number] = len(body)
        for _ in range(SAVE_ATTEMPTS):
            if state.version is None:
                state.version = (await self._store.load(number)).version
            # Checking after the read proves that the version does not come from a successor's write.
            self._leadership.check()
            if term != self._leadership.term:
                raise NotLeading("the leader term changed during the save")
            try:
                return await self._store.save(number, body, state.version)
            except (Conflict, NotFound):
                self.saves["conflict"] += 1
                state.version = None
        raise Conflict("another controller keeps updating the checkpoint ConfigMap", 409)

    async def _encode(self, state: ChunkState) -> bytes:
        """Serialize the current content of a chunk, yielding to the event loop between batches."""
        now = self._clock.now()
        records = {key: record for key, record in state.inherited.items() if is_fresh(record, now, self._window_ns)}
        for index, (key, latest) in enumerate(list(state.latest.items())):
            records[key] = latest.record(now, self._window_ns)
            if index % HPAS_PER_ITERATION == HPAS_PER_ITERATION - 1:
                await asyncio.sleep(0)
        complete = bool(self._final_save_complete)
        chunk = Chunk(now.wall_ns, self._run, self._lease_epoch, complete, len(self._states), records)
        return await encode_chunk(chunk)

    def _report_error(self, number: int, error: ApiError) -> None:
        self.saves["error"] += 1
        now_s = asyncio.get_running_loop().time()
        if now_s - self._last_warning_s >= WARNING_INTERVAL_S:
            self._last_warning_s = now_s
            _log.warning("failed to save checkpoint", chunk=number, error=str(error))
