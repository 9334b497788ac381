"""Read the controller's records, and add them to a snapshot."""

import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Final
from urllib.parse import quote

import msgspec
from msgspec.structs import replace

from controller.api.codec.errors import UNDECODABLE
from controller.api.objects import HorizontalPodAutoscaler
from controller.recorder.archive import unpack
from controller.recorder.outcome import Outcome
from controller.recorder.records import SYNCS_PATH, LoggedSync, SyncsQuery, SyncsResponse
from controller.recorder.rows import Row, build_row
from controller.recorder.state import NS_PER_MS, is_left_to_others, summarize
from kubectl_hpa.client.client import ControllerClient
from kubectl_hpa.client.request import add_query, check_version, get_json
from kubectl_hpa.collect.session import Reached, Session, StatusFallback
from kubectl_hpa.diagnosis.estimate import describe_foreign
from kubectl_hpa.diagnosis.reports import get_time_ns
from kubectl_hpa.diagnosis.snapshot import DecidedSync, RecordedSyncs, Snapshot
from kubectl_hpa.explain.model import LAST_MAX
from kubectl_hpa.explain.past import HpaHistory, Records
from kubectl_hpa.text.errors import IncompatibleError
from kubectl_hpa.text.names import HpaName

_REPLAYED_PODS_MAX: Final = 20_000
"""Limits the earlier syncs that a diagnosis replays, by their total number of pods."""

_OLDER_MAX: Final = 10


async def read_records(controller: ControllerClient, hpa: HpaName, query: SyncsQuery) -> Records:
    """Return the records of an HPA.

    Raises:
        IncompatibleError: This version cannot decode or reproduce them.
        UnreachableError, ResponseError: The request failed.
    """
    path = SYNCS_PATH.format(namespace=quote(hpa.namespace, safe=""), name=quote(hpa.name, safe=""))
    _, response = await get_json(controller, add_query(path, query), SyncsResponse)
    return decode_records(response)


def decode_records(response: SyncsResponse) -> Records:
    """Decode a response, and check that its last sync replays to the recorded count. Raises `IncompatibleError`."""
    check_version(response.version)
    try:
        recent = list(map(LoggedSync.decode, _unpack_all(response.recent)))
        notable = list(map(LoggedSync.decode, _unpack_all(response.notable)))
        outcomes = [msgspec.msgpack.decode(data, type=Outcome) for data in _unpack_all(response.outcomes)]
    except (zlib.error, *UNDECODABLE) as error:
        raise IncompatibleError(f"cannot decode its record: {error}") from error

    if recent and (replayed := recent[0].inputs.decide().desired) != recent[0].desired:
        raise IncompatibleError(f"it recorded {recent[0].desired} replicas where this plug-in computes {replayed}")

    notable.sort(key=lambda sync: sync.at_ms)
    outcomes.sort(key=lambda outcome: outcome.at_ns)
    return Records(recent[::-1], notable, outcomes, response.oldest_ms)


def _unpack_all(blocks: Iterable[bytes]) -> Iterator[bytes]:
    return chain.from_iterable(map(unpack, blocks))


def select_own_syncs(records: Records, hpa: HorizontalPodAutoscaler, row: Row) -> Records:
    """Return the records without the syncs of a deleted HPA that had this HPA's name."""
    start_ms = get_time_ns(msgspec.json.decode(hpa.metadata), "creationTimestamp") // NS_PER_MS
    # The controller's clock may be behind the API server's. Its row follows the HPA's uid, and needs no clock.
    is_synced = row.synced_s is not None
    if is_synced and records.recent:
        start_ms = min(start_ms, records.recent[-1].at_ms)

    recent = [sync for sync in records.recent if sync.at_ms >= start_ms]
    notable = [sync for sync in records.notable if sync.at_ms >= start_ms]
    return replace(records, recent=recent, notable=notable)


def replay(records: Records) -> RecordedSyncs:
    """Decide the syncs before the last one again, as far as the cost limit allows. `recent` must not be empty."""
    logged = records.recent[-LAST_MAX:]
    older = [sync for sync in records.notable if sync.at_ms < logged[0].at_ms]
    return RecordedSyncs(logged, _replay_latest(logged[:-1]), _replay_latest(older[-_OLDER_MAX:]))


def _replay_latest(syncs: Sequence[LoggedSync]) -> list[DecidedSync]:
    replayed = []
    pods = 0
    for sync in reversed(syncs):
        replayed.append(DecidedSync(sync.inputs))
        pods += len(sync.inputs.observation.pods)
        if pods > _REPLAYED_PODS_MAX:
            break
    return replayed[::-1]


def add_recorded(snapshot: Snapshot, recorded: Mapping[str, RecordedSyncs]) -> Snapshot:
    """Add the syncs of hpa-controller, by key. Their HPAs and rows become those of the last sync.

    The list of HPAs, the rows and the records were read at different times, and a report must describe one moment.
    """
    hpas = {hpa.key: hpa for hpa in snapshot.hpas}
    rows = dict(snapshot.rows or {})
    syncs = {}
    gaps = dict(snapshot.gaps)
    for key, item in recorded.items():
        sync = item.logged[-1].to_record()
        hpa = hpas[key]
        if hpa.spec != sync.autoscaler.spec:
            hpa = replace(hpa, spec=sync.autoscaler.spec, spec_text=b"")
            gaps[key] = {"target": "the HPA was edited after this sync"}
        if hpa.status.conditions:  # Otherwise, the rules must see that no status was ever stored.
            hpa = replace(hpa, status=sync.result.status)

        hpas[key] = hpa
        is_twin = key in rows and rows[key].twin
        rows[key] = build_row(hpa, summarize(sync), sync.now.wall_ns, period_s=0, twin=is_twin)
        syncs[key] = DecidedSync(sync.inputs)
    return replace(snapshot, hpas=list(hpas.values()), rows=rows, syncs=syncs, recorded=recorded, gaps=gaps)


def build_past_snapshot(syncs: Sequence[LoggedSync]) -> Snapshot:
    """Describe the last of an HPA's syncs from the records alone. Today's cluster is no evidence for the past."""
    sync = syncs[-1].to_record()
    hpa = sync.autoscaler
    snapshot = Snapshot([hpa], hpa.name, now_ns=sync.now.wall_ns)
    if is_left_to_others(sync.blocked):
        return snapshot.with_estimates({hpa.key: describe_foreign(sync.inputs)})
    snapshot = replace(snapshot, hpas=[replace(hpa, status=sync.result.status)])
    return add_recorded(snapshot, {hpa.key: replay(Records(syncs))})


async def read_history(
    session: Session, source: Reached | StatusFallback, hpa: HpaName, query: SyncsQuery
) -> tuple[HpaHistory, str]:
    """Return an HPA's history, and the reason that it comes from the Events alone, or "".

    Raises:
        UnreachableError, ResponseError: A request to the controller failed.
    """
    events = await session.read_events(hpa)
    if isinstance(source, StatusFallback):
        return HpaHistory(Records(), *events), source.reason
    try:
        return HpaHistory(await read_records(source.client, hpa, query), *events), ""
    except IncompatibleError as error:
        return HpaHistory(Records(), *events), str(error)
