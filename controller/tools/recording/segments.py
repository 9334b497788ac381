"""Write rotating gzip files within a size limit for their directory."""

import contextlib
import errno
import os
import re
import zlib
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import IO, Final

FILE_BYTES_MAX: Final = 64 * 1024 * 1024
FILES_MIN: Final = 8
"""The size limit is split across at least this many files, so that deleting the oldest file loses little data."""

_NAME: Final = re.compile(r"hpa-[0-9A-Za-z]+-[0-9a-f]+-[0-9]{6,}\.jsonl\.gz")
_GZIP: Final = 31
_FAST: Final = 1
_TRAILER_BYTES: Final = 32


class SegmentWriter:
    """A writer that rotates files and deletes the oldest recordings in the directory. Not thread-safe.

    Each batch is flushed, so it is readable immediately and after a crash. A failed batch is rolled back. If the
    current file is deleted, the next batch starts a new file.

    Attributes:
        path: The open file, or None.
        bytes_written: The total compressed bytes written.
    """

    def __init__(self, directory: Path, stem: str, *, header: Callable[[int], bytes], bytes_max: int) -> None:
        """Prepare the writer without opening a file.

        Args:
            directory: The output directory.
            stem: The file name prefix, `hpa-TIME-RUN`.
            header: A function from the part number to the file's first line.
            bytes_max: The limit for all recordings in the directory, including earlier runs.
        """
        self._directory = directory
        self._stem = stem
        self._header = header
        self._bytes_max = bytes_max
        self._file_bytes_max = min(FILE_BYTES_MAX, bytes_max // FILES_MIN)
        self._part = 0
        self._file: IO[bytes] | None = None
        self._compressor = zlib.compressobj(_FAST, zlib.DEFLATED, _GZIP)
        self._size = 0
        self._has_lines = False
        self.path: Path | None = None
        self.bytes_written = 0

    def open(self) -> None:
        """Create the directory and start a file, unless a file is open. Raises `OSError` on failure."""
        if self._file is None:
            self._directory.mkdir(mode=0o700, exist_ok=True)
            self._start_file()

    def append(self, lines: Sequence[bytes]) -> None:
        """Append newline-terminated lines. If this raises `OSError`, none of the lines were written."""
        if self._file is not None and not os.fstat(self._file.fileno()).st_nlink:
            self.close()
        self.open()
        batch = b"".join(lines)
        after = self._compressor.copy()
        data = after.compress(batch) + after.flush(zlib.Z_SYNC_FLUSH)
        if self._has_lines and self._size + len(data) + _TRAILER_BYTES > self._file_bytes_max:
            self.close()
            self.open()
            after = self._compressor.copy()
            data = after.compress(batch) + after.flush(zlib.Z_SYNC_FLUSH)
        size = self._size + len(data) + _TRAILER_BYTES
        if size > self._file_bytes_max:
            self._make_room(size)
        self._write(data)
        self._compressor = after
        self._has_lines = True

    def close(self) -> None:
        """Finish and fsync the current file. The next `append` starts a new file. Raises `OSError` on failure."""
        if self._file is None:
            return
        file = self._file
        self._file = None
        self.path = None
        with contextlib.closing(file):
            file.write(self._compressor.flush(zlib.Z_FINISH))
            os.fsync(file.fileno())

    def _start_file(self) -> None:
        part = self._part + 1
        path = self._directory / f"{self._stem}-{part:06}.jsonl.gz"
        self._make_room(self._file_bytes_max)
        path.touch(mode=0o600, exist_ok=False)
        file = path.open("wb", buffering=0)
        self._file = file
        self._size = 0
        self._has_lines = False
        compressor = zlib.compressobj(_FAST, zlib.DEFLATED, _GZIP)
        try:
            self._write(compressor.compress(self._header(part)) + compressor.flush(zlib.Z_SYNC_FLUSH))
        except OSError:
            self._file = None
            file.close()
            path.unlink(missing_ok=True)
            raise
        self._compressor = compressor
        self._part = part
        self.path = path

    def _make_room(self, file_bytes: int) -> None:
        """Delete the oldest recordings until the current file can grow to `file_bytes`."""
        room = self._bytes_max - file_bytes
        if room < 0:
            raise OSError(errno.EFBIG, f"the batch exceeds --record-max-bytes ({self._bytes_max} bytes)")
        files = sorted(file for file in _list_recordings(self._directory) if file[2] != self.path)
        total = sum(size for _, size, _ in files)
        for _, size, path in files:
            if total <= room:
                return
            path.unlink(missing_ok=True)
            total -= size

    def _write(self, data: bytes) -> None:
        assert self._file is not None  # noqa: S101  # Callers open the file first.
        rest = memoryview(data)
        try:
            while rest:
                rest = rest[self._file.write(rest) :]
        except OSError:
            # Roll back a partial write, which would corrupt the rest of the gzip stream.
            try:
                self._file.truncate(self._size)
                self._file.seek(self._size)
            except OSError:
                self._file.close()
                self._file = self.path = None
            raise
        self._size += len(data)
        self.bytes_written += len(data)


def _list_recordings(directory: Path) -> Iterator[tuple[int, int, Path]]:
    """Yield the modification time, size and path of each recording."""
    with os.scandir(directory) as entries:
        for entry in entries:
            if _NAME.fullmatch(entry.name):
                with contextlib.suppress(FileNotFoundError):
                    status = entry.stat(follow_symlinks=False)
                    yield status.st_mtime_ns, status.st_size, Path(entry.path)
