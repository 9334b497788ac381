"""The checkpoint format: zlib-compressed MessagePack chunks that each fit in a ConfigMap.

Timestamps are delta-encoded milliseconds. They are rounded up, so an entry never expires early. Encoding and
decoding yield to the event loop regularly, so that long histories do not delay syncs.
"""

import asyncio
import hashlib
import zlib
from collections.abc import Iterable, Mapping
from itertools import accumulate
from typing import Annotated, Final

import msgspec
from msgspec import Meta

from controller.algorithm.history import Direction, ExtensionState, History, Recommendation, ScaleEvent
from controller.algorithm.replica_calculator.arithmetic import REPLICAS_MAX
from controller.checkpoint.records import HistoryRecord

FORMAT: Final = 1
HPAS_PER_CHUNK: Final = 320
"""Fits the worst case at a 15 s sync period without loss: 241 recommendations and 121 scale events per HPA."""

CHUNKS_MAX: Final = 32
BYTES_MAX: Final = 900_000
"""Compressed size limit, with headroom below the 1 MiB limit of a ConfigMap."""

ENTRIES_MAX: Final = 1_024
"""Limit per HPA on each of its lists: recommendations, scale-ups and scale-downs."""

RECORDS_PER_STEP: Final = 4
"""Number of records to convert before yielding to the event loop."""

UNCOMPRESSED_BYTES_MAX: Final = 8 * 1024 * 1024
"""Uncompressed size limit, which protects against decompression bombs."""

_DIGEST_BYTES: Final = 12
_RECORDS_MAX: Final = BYTES_MAX // _DIGEST_BYTES
"""Digests are incompressible, so a valid chunk cannot hold more records."""

_MILLISECOND: Final = 1_000_000
_ENTRIES_MIN: Final = 2

_Int64 = Annotated[int, Meta(ge=-(2**62), le=2**62)]
_Ago = Annotated[int, Meta(ge=-(2**40), le=2**40)]
_Replicas = Annotated[int, Meta(ge=0, le=REPLICAS_MAX)]
_Numbers = Annotated[list[_Ago], Meta(max_length=2 * ENTRIES_MAX)]


class CorruptChunkError(ValueError):
    """A chunk is corrupt or uses an unsupported format version."""


class Chunk(msgspec.Struct, frozen=True):
    """The content of one checkpoint ConfigMap.

    Attributes:
        saved_ns: Wall-clock time of the save.
        run: Random ID of the process that saved it.
        lease_epoch: The writer's Lease epoch, or None without leader election.
        complete: True if the writer shut down cleanly and made no decisions after this save.
        chunk_count: Number of chunks in the checkpoint.
        records: Histories, keyed by `hash_uid` of each HPA's UID.
    """

    saved_ns: int
    run: str
    lease_epoch: int | None
    complete: bool
    chunk_count: int
    records: Mapping[bytes, HistoryRecord]


class _PackedRecord(msgspec.Struct, array_like=True):
    digest: Annotated[bytes, Meta(min_length=_DIGEST_BYTES, max_length=_DIGEST_BYTES)]
    synced_ago: _Ago
    replicas: _Replicas
    partial: bool
    # Flattened (milliseconds before the previous entry, count) pairs. Outdated scale events have negative counts.
    recommendations: _Numbers
    scale_ups: _Numbers
    scale_downs: _Numbers
    # The age of each delay timer of the safeguards, in milliseconds. Checkpoints of 0.2.0 end before this field.
    delayed_ago: dict[Direction, _Ago] = {}


class _Version(msgspec.Struct, array_like=True):
    format: int


class _Packed(msgspec.Struct, array_like=True):
    format: int
    saved_ms: _Int64
    run: Annotated[str, Meta(max_length=100)]
    lease_epoch: _Int64 | None
    complete: bool
    chunk_count: Annotated[int, Meta(ge=1, le=CHUNKS_MAX)]
    records: Annotated[list[_PackedRecord], Meta(max_length=_RECORDS_MAX)]


_VERSION: Final = msgspec.msgpack.Decoder(_Version)
_PACKED: Final = msgspec.msgpack.Decoder(_Packed)


def hash_uid(uid: str) -> bytes:
    """Return the 12-byte record key for an HPA's UID."""
    return hashlib.blake2b(uid.encode("utf-8", "surrogatepass"), digest_size=_DIGEST_BYTES).digest()


def get_chunk_number(key: bytes, chunk_count: int) -> int:
    """Return the number of the chunk that stores a record key."""
    return int.from_bytes(key[:4], "big") % chunk_count


def count_chunks_needed(hpas: int) -> int:
    """Return the number of chunks needed for `hpas` HPAs: a power of two, at most `CHUNKS_MAX`."""
    chunk_count = 1
    while chunk_count < CHUNKS_MAX and hpas > chunk_count * HPAS_PER_CHUNK:
        chunk_count *= 2
    return chunk_count


async def encode_chunk(chunk: Chunk, bytes_max: int = BYTES_MAX) -> bytes:
    """Serialize a chunk into at most `bytes_max` bytes.

    If it does not fit, adjacent entries are merged under their latest timestamp, so that they expire late rather than
    early. As a last resort, the least recently synced HPAs are dropped.
    """
    records = dict(chunk.records)
    saved_ms = chunk.saved_ns // _MILLISECOND
    entries_max = min(ENTRIES_MAX, max(map(_measure_longest_list, records.values()), default=0))
    while True:
        packed = _Packed(FORMAT, saved_ms, chunk.run, chunk.lease_epoch, chunk.complete, chunk.chunk_count, [])
        for number, (key, record) in enumerate(records.items(), 1):
            packed.records.append(_pack_record(key, record, saved_ms, entries_max))
            if number % RECORDS_PER_STEP == 0:
                await asyncio.sleep(0)
        payload = msgspec.msgpack.encode(packed)
        compressed = zlib.compress(payload, zlib.Z_BEST_SPEED)
        if (len(compressed) <= bytes_max and len(payload) <= UNCOMPRESSED_BYTES_MAX) or not records:
            return compressed
        if entries_max > _ENTRIES_MIN:
            entries_max //= 2
        else:
            latest = sorted(records.items(), key=lambda item: -item[1].synced_ns)
            records = dict(latest[: len(latest) // 2])


async def decode_chunk(packed: bytes) -> Chunk:
    """Parse and validate a serialized chunk.

    Raises:
        CorruptChunkError: The data is corrupt or has an unsupported format version.
    """
    try:
        unpacker = zlib.decompressobj()
        text = unpacker.decompress(packed, UNCOMPRESSED_BYTES_MAX)
        if not unpacker.eof:
            raise CorruptChunkError("the data is truncated or too large")
        if (found := _VERSION.decode(text).format) != FORMAT:
            raise CorruptChunkError(f"unsupported format version {found}: expected {FORMAT}")
        raw = _PACKED.decode(text)
    except zlib.error as error:
        raise CorruptChunkError(f"invalid compressed data: {error}") from error
    except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
        raise CorruptChunkError(f"invalid content: {error}") from error
    saved_ns = raw.saved_ms * _MILLISECOND
    records: dict[bytes, HistoryRecord] = {}
    for number, record in enumerate(raw.records, 1):
        records[record.digest] = _unpack_record(record, saved_ns)
        if number % RECORDS_PER_STEP == 0:
            await asyncio.sleep(0)
    return Chunk(saved_ns, raw.run, raw.lease_epoch, raw.complete, raw.chunk_count, records)


def _measure_longest_list(record: HistoryRecord) -> int:
    history = record.history
    return max(len(history.recommendations or ()), len(history.scale_ups), len(history.scale_downs))


def _pack_record(key: bytes, record: HistoryRecord, saved_ms: int, entries_max: int) -> _PackedRecord:
    synced_ms = _to_milliseconds(record.synced_ns)
    history = record.history
    recommendations = _merge_recommendations(history.recommendations or (), entries_max)
    ups, downs = (_merge_events(events, entries_max) for events in (history.scale_ups, history.scale_downs))
    return _PackedRecord(
        key,
        saved_ms - synced_ms,
        _clamp_replicas(record.replicas),
        record.partial,
        _delta_encode(synced_ms, ((entry.at_ns, _clamp_replicas(entry.replicas)) for entry in recommendations)),
        _delta_encode(synced_ms, ((event.at_ns, _to_signed_change(event)) for event in ups)),
        _delta_encode(synced_ms, ((event.at_ns, _to_signed_change(event)) for event in downs)),
        {name: synced_ms - _to_milliseconds(at_ns) for name, at_ns in history.extensions.delayed_since_ns.items()},
    )


def _delta_encode(from_ms: int, entries: Iterable[tuple[int, int]]) -> list[int]:
    numbers: list[int] = []
    for at_ns, count in entries:
        at_ms = _to_milliseconds(at_ns)
        numbers += (from_ms - at_ms, count)
        from_ms = at_ms
    return numbers


def _to_milliseconds(at_ns: int) -> int:
    """Convert nanoseconds to milliseconds, rounding up."""
    return -(-at_ns // _MILLISECOND)


def _to_signed_change(event: ScaleEvent) -> int:
    return -_clamp_replicas(event.change) if event.outdated else _clamp_replicas(event.change)


def _unpack_record(record: _PackedRecord, saved_ns: int) -> HistoryRecord:
    """Convert a stored record to absolute timestamps. Raises CorruptChunkError for invalid entries."""
    synced_ns = saved_ns - record.synced_ago * _MILLISECOND

    def delta_decode(numbers: list[int]) -> list[tuple[int, int]]:
        if len(numbers) % 2 or any(abs(count) > REPLICAS_MAX for count in numbers[1::2]):
            raise CorruptChunkError("a history entry is incomplete or out of range")
        instants_ns = accumulate((-ago * _MILLISECOND for ago in numbers[::2]), initial=synced_ns)
        return list(zip(list(instants_ns)[1:], numbers[1::2], strict=True))

    recommendations = delta_decode(record.recommendations)
    if any(count < 0 for _, count in recommendations):
        raise CorruptChunkError("a recommendation is negative")
    ups, downs = (
        tuple(ScaleEvent(abs(count), at_ns, count < 0) for at_ns, count in delta_decode(numbers))
        for numbers in (record.scale_ups, record.scale_downs)
    )
    timers = {name: synced_ns - ago * _MILLISECOND for name, ago in record.delayed_ago.items()}
    extensions = ExtensionState(delayed_since_ns=timers)
    return HistoryRecord(
        synced_ns,
        record.replicas,
        History(tuple(Recommendation(count, at_ns) for at_ns, count in recommendations), ups, downs, extensions),
        record.partial,
    )


def _merge_recommendations(entries: tuple[Recommendation, ...], limit: int) -> tuple[Recommendation, ...]:
    """Shorten the list to about `limit` entries, keeping each group's minimum and maximum at its latest timestamp."""
    if len(entries) <= limit:
        return entries
    ordered = sorted(entries, key=lambda entry: entry.at_ns)
    size = -(-2 * len(ordered) // limit)
    merged: list[Recommendation] = []
    for start in range(0, len(ordered), size):
        group = ordered[start : start + size]
        counts = {min(entry.replicas for entry in group), max(entry.replicas for entry in group)}
        merged.extend(Recommendation(count, group[-1].at_ns) for count in sorted(counts))
    return tuple(merged)


def _merge_events(events: tuple[ScaleEvent, ...], limit: int) -> tuple[ScaleEvent, ...]:
    """Shorten the list to `limit` events by summing each group of adjacent events at its latest timestamp."""
    if len(events) <= limit:
        return events
    ordered = sorted(events, key=lambda event: event.at_ns)
    size = -(-len(ordered) // limit)
    groups = [ordered[start : start + size] for start in range(0, len(ordered), size)]
    return tuple(
        ScaleEvent(sum(event.change for event in group), group[-1].at_ns, all(event.outdated for event in group))
        for group in groups
    )


def _clamp_replicas(replicas: int) -> int:
    """Clamp a replica count to the non-negative int32 range."""
    return min(max(replicas, 0), REPLICAS_MAX)
