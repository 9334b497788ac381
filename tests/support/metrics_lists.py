"""Decode a PodMetricsList the way the resource metrics client does."""

from controller.api.codec.errors import DecodeError
from controller.api.codec.samples import decode_pod_usages, extract_raw_labels
from controller.api.codec.schemas import decode_labels
from controller.api.codec.slices import ItemSlices
from controller.api.observed import PodUsage


def each_pod_metrics(body: bytes) -> list[PodUsage | DecodeError]:
    """Return each item or its error. Raises `DecodeError` if the list itself is malformed."""
    slices = ItemSlices()
    items = [*slices.feed(body), *slices.end()]
    found: list[PodUsage | DecodeError] = []
    for written, item in zip(extract_raw_labels(items), items, strict=True):
        decode_labels(written)
        try:
            found += decode_pod_usages(b"[%b]" % bytes(item))
        except DecodeError as error:
            found.append(error)
    return found


def all_pod_metrics(body: bytes) -> list[PodUsage]:
    """Return all items. Raises `DecodeError` if any item is malformed."""
    usages = []
    for item in each_pod_metrics(body):
        if isinstance(item, DecodeError):
            raise item
        usages.append(item)
    return usages
