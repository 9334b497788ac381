"""Split a large JSON list into items as it streams in, to avoid blocking the event loop.

Item boundaries are guessed from the first item's first key and verified by decoding: an array cut inside an item is
invalid JSON. If no boundary is found, the list is decoded in one piece at the end.
"""

import re
from collections.abc import Iterator
from typing import Final

import msgspec

from controller.api.codec.errors import raises_decode_error
from controller.api.codec.schemas import Camel

SLICE_BYTES: Final = 64 * 1024
"""The amount of input to buffer before splitting: about 100 PodMetrics."""

_ITEMS_START: Final = re.compile(rb'"items"\s*:\s*\[')
_FIRST_KEY: Final = re.compile(rb'\s*\{\s*("(?:[^"\\]|\\.)*")')
_GUESSES_MAX: Final = 8
CLOSED: Final = ord("]")


class _Items(Camel):
    items: list[msgspec.Raw] | None = None


ARRAY: Final = msgspec.json.Decoder(list[msgspec.Raw])
"""A decoder that splits an array into raw items, which reference the input buffer."""

_LIST: Final = msgspec.json.Decoder(_Items)


class ItemSlices:
    """An incremental list splitter. Call `feed` for each chunk and then `end`."""

    def __init__(self) -> None:
        self._parts: list[bytes | memoryview] = []
        self._bytes = 0
        self._threshold = SLICE_BYTES
        self._boundary: re.Pattern[bytes] | None = None

    @raises_decode_error
    def feed(self, part: bytes | memoryview) -> list[msgspec.Raw]:
        """Buffer a chunk and return the complete raw items, once enough data has accumulated."""
        self._parts.append(part)
        self._bytes += len(part)
        if self._bytes < self._threshold:
            return []
        if self._boundary is None:
            self._skip_to_items()
        # Join only once, because copying costs as much as splitting.
        text = bytearray().join(self._parts)
        for end, start in self._guess_boundaries(text):
            replaced = text[end]
            text[end] = CLOSED
            try:
                items = ARRAY.decode(memoryview(text)[: end + 1])
            except msgspec.DecodeError:
                text[end] = replaced
                continue
            self._reset_buffer(b"".join((b"[", text[start:])), SLICE_BYTES)
            return items
        # Double the threshold so that an unsplittable list does not take quadratic time.
        self._reset_buffer(bytes(text), 2 * len(text))
        return []

    @raises_decode_error
    def end(self) -> list[msgspec.Raw]:
        """Return the remaining items. Raises `DecodeError` if the input was not a valid list."""
        rest = b"".join(self._parts)
        return _LIST.decode(b'{"items":%b' % rest if self._boundary is not None else rest).items or []

    def _reset_buffer(self, rest: bytes, threshold: int) -> None:
        self._parts = [rest]
        self._bytes = len(rest)
        self._threshold = max(threshold, SLICE_BYTES)

    def _skip_to_items(self) -> None:
        """Drop everything before the `items` array, once its first key has arrived."""
        text = b"".join(self._parts)
        for found in _ITEMS_START.finditer(text):
            try:
                _LIST.decode(b"%b]}" % text[: found.end()])
            except msgspec.DecodeError:
                continue  # Not the top-level "items" key.
            first = _FIRST_KEY.match(text, found.end())
            if first is not None:
                self._boundary = re.compile(rb"\}(\s*,\s*)(?=\{\s*" + re.escape(first[1]) + rb")")
                self._parts = [text[found.end() - 1 :]]
                return

    def _guess_boundaries(self, text: bytearray) -> Iterator[tuple[int, int]]:
        """Yield candidate boundaries as (end of item, start of next item), last first."""
        if self._boundary is None:
            return
        window = SLICE_BYTES // 8
        found = list(self._boundary.finditer(text, max(0, len(text) - window))) or list(self._boundary.finditer(text))
        for boundary in reversed(found[-_GUESSES_MAX:]):
            yield boundary.start(1), boundary.end()
