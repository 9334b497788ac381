"""Stream a PodMetricsList into groups of equal labels, so that selectors are evaluated once per group."""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from itertools import chain, groupby
from operator import itemgetter
from typing import Final

import msgspec

from controller.api.codec.errors import DecodeError
from controller.api.codec.samples import decode_pod_usages, extract_raw_labels, filter_by_namespace
from controller.api.codec.schemas import decode_labels
from controller.api.codec.slices import CLOSED, ItemSlices
from controller.api.label_index import LabelGroups
from controller.api.observed import PodUsage
from controller.api.selectors import Selector
from controller.kube.flowcontrol import RequestClass
from controller.kube.rest.client import RestClient

DECODED_PER_ITERATION: Final = 500
"""Items to decode before yielding to the event loop, about 5 ms of work."""

STALE_MAX: Final = 2
"""Rebuild the label index when it has this many times more label sets than the last list."""


CHUNK_BYTES_MAX: Final = 32 * 1024
"""The size of one JSON chunk, about 100 pods."""


class UsageGroup(msgspec.Struct, eq=False, gc=False):
    """PodMetrics with the same labels, decoded on first use.

    Many pods in a list are never queried, so items stay in JSON chunks instead of becoming Python objects. All items
    must be added before the first read.
    """

    full: tuple[bytearray, ...] = ()
    last: bytearray = msgspec.field(default_factory=lambda: bytearray(b"["))
    decoded: tuple[PodUsage, ...] | None = None

    def add(self, item: msgspec.Raw) -> None:
        """Append a copy of an encoded item."""
        last = self.last
        if len(last) > CHUNK_BYTES_MAX:
            self.full += (last,)
            self.last = last = bytearray(b"[")
        last += item
        last += b","

    def chunks(self) -> Iterator[bytearray]:
        """Yield the items as JSON arrays."""
        for chunk in (*self.full, self.last):
            chunk[-1] = CLOSED
            yield chunk

    def set_decoded(self, decoded: tuple[PodUsage, ...]) -> None:
        """Replace the JSON chunks with the decoded items."""
        self.full = ()
        self.last = bytearray()
        self.decoded = decoded


async def decode_groups(groups: Iterable[UsageGroup]) -> list[PodUsage]:
    """Decode the groups in order, yielding to the event loop regularly.

    Raises:
        DecodeError: An item is malformed. The error does not depend on the order of the groups, so the HPA's
            condition stays the same between syncs.
    """
    usages: list[PodUsage] = []
    problems: list[DecodeError] = []
    budget = DECODED_PER_ITERATION
    for group in groups:
        decoded = group.decoded
        if decoded is None:
            found: list[PodUsage] = []
            try:
                for chunk in group.chunks():
                    if budget <= 0:
                        await asyncio.sleep(0)
                        budget = DECODED_PER_ITERATION
                    batch = decode_pod_usages(chunk)
                    budget -= len(batch)
                    found += batch
            except DecodeError as error:
                problems.append(error)
                budget = 0  # Locating the malformed item took a second pass, so yield now.
                continue
            # A concurrent caller may have stored the same result already.
            decoded = tuple(found)
            group.set_decoded(decoded)
        usages += decoded
    if problems:
        raise min(problems, key=str)
    return usages


class _LabelSet(msgspec.Struct, eq=False, gc=False):
    labels: Mapping[str, str]
    encoded: list[bytes] = msgspec.field(default_factory=list)


class LabelSets:
    """An append-only index of label sets by their JSON encoding."""

    def __init__(self) -> None:
        self._groups: LabelGroups[_LabelSet] = LabelGroups(_LabelSet)
        self._by_encoding: dict[bytes, _LabelSet] = {}

    def __len__(self) -> int:
        """Return the number of distinct encodings."""
        return len(self._by_encoding)

    def add(self, encoded: bytes) -> Mapping[str, str]:
        """Index and return the labels. Raise DecodeError if they are malformed."""
        known = self._by_encoding.get(encoded)
        if known is None:
            known = self._groups.get_or_create(decode_labels(encoded))
            known.encoded.append(encoded)
            self._by_encoding[encoded] = known
        return known.labels

    def matching(self, selector: Selector) -> Iterator[bytes]:
        """Return the encodings of the label sets that match `selector`."""
        return chain.from_iterable(known.encoded for known in self._groups.matching(selector))


class UsageIndex:
    """The pod metrics of one namespace, from one list response.

    Attributes:
        has_labels: Whether any item has labels. Some servers omit them.
    """

    def __init__(self, label_sets: LabelSets | None = None) -> None:
        self._label_sets = LabelSets() if label_sets is None else label_sets
        self._groups: dict[bytes, UsageGroup] = {}
        self.has_labels = False

    def add(self, items: Iterable[tuple[bytes, msgspec.Raw]]) -> None:
        """Add (encoded labels, encoded item) pairs. Items are copied, so that the response buffer can be freed.

        Raises:
            DecodeError: An item's labels are malformed.
        """
        groups = self._groups
        for labels, item in items:
            group = groups.get(labels)
            if group is None:
                self.has_labels = bool(self._label_sets.add(labels)) or self.has_labels
                group = groups[labels] = UsageGroup()
            group.add(item)

    def create_successor(self) -> "UsageIndex":
        """Return an empty index for the next list. It reuses the label sets unless most are obsolete."""
        return UsageIndex(self._label_sets if len(self._label_sets) <= STALE_MAX * len(self._groups) else None)

    def __bool__(self) -> bool:
        return bool(self._groups)

    def select(self, selector: Selector) -> Iterator[UsageGroup]:
        """Return the groups that match `selector`."""
        return (self._groups[labels] for labels in self._label_sets.matching(selector) if labels in self._groups)

    def all(self) -> Iterable[UsageGroup]:
        """Return the usage of all pods, in groups of pods with the same labels."""
        return self._groups.values()


async def list_namespace_usage(
    client: RestClient, path: str, usages: UsageIndex, query: Mapping[str, str] | None = None
) -> None:
    """List the pod metrics of one namespace into `usages`.

    Raises:
        ApiError: The request failed.
        DecodeError: The response is malformed. `usages` may be partly filled.
    """

    def consume(items: Sequence[msgspec.Raw]) -> None:
        usages.add(zip(extract_raw_labels(items), items, strict=True))

    await _list(client, path, consume, query)


async def list_cluster_usage(client: RestClient, path: str, wanted: Container[str]) -> Mapping[str, UsageIndex]:
    """List pod metrics cluster-wide, and return the non-empty `wanted` namespaces.

    Raises:
        ApiError: The request failed.
        DecodeError: The response is malformed or an item has no namespace.
    """
    usages: defaultdict[str, UsageIndex] = defaultdict(UsageIndex)

    def consume(items: Iterable[msgspec.Raw]) -> None:
        for namespace, entries in groupby(filter_by_namespace(wanted, items), itemgetter(0)):
            usages[namespace].add((labels, item) for _, labels, item in entries)

    await _list(client, path, consume)
    return usages


async def _list(
    client: RestClient,
    path: str,
    consume: Callable[[list[msgspec.Raw]], None],
    query: Mapping[str, str] | None = None,
) -> None:
    """Pass batches of items to `consume` as the response arrives."""
    slices = ItemSlices()
    await client.get_in_parts(path, RequestClass.RESOURCE_METRICS, lambda part: consume(slices.feed(part)), query=query)
    consume(slices.end())
