"""Splitting of a watch stream into lines."""

from typing import Final

LINE_BYTES_MAX: Final = 64 * 1024 * 1024
"""A memory bound far above any real object: etcd stores at most 1.5 MiB by default."""


class LineTooLong(ValueError):
    """A line exceeds LINE_BYTES_MAX."""


class LineSplitter:
    """An incremental line splitter. `rest` holds the incomplete last line."""

    def __init__(self) -> None:
        self.rest = bytearray()

    def feed(self, chunk: bytes) -> list[bytes]:
        """Return the non-blank lines that `chunk` completes, without newlines. Raises LineTooLong."""
        *lines, tail = chunk.split(b"\n")
        if lines and self.rest:
            lines[0] = bytes(self.rest) + lines[0]
            self.rest.clear()
        self.rest += tail
        if len(self.rest) > LINE_BYTES_MAX:
            raise LineTooLong(f"a watch event is longer than {LINE_BYTES_MAX} bytes")
        return [line for line in lines if line.strip()]
