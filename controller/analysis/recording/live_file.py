"""Read `hpa-recording/2` files, tolerating truncation and malformed lines."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Final

import msgspec

from controller.analysis.recording.format_v2 import Header, Tick
from controller.analysis.recording.lines import (
    FORMAT_V2,
    RecordingError,
    TruncatedError,
    check_format,
    decode_line,
    read_first_line,
    read_lines,
)
from controller.api.codec.errors import printable

DAMAGED_LINES_SHOWN: Final = 3
_HEADER: Final = msgspec.json.Decoder(Header)
_TICK: Final = msgspec.json.Decoder(Tick)


class LiveRecording:
    """A streaming reader for one file.

    Attributes:
        notes: Warnings about truncated or malformed lines, collected while `ticks` runs.
        skipped_lines: The number of malformed lines so far.
    """

    def __init__(self, path: Path) -> None:
        """Read the header. Raises `RecordingError` if the file is unreadable or has another format."""
        self.path = path
        self.notes: list[str] = []
        self.skipped_lines = 0
        self._lines = read_lines(path)
        self.header = _decode_header(path, self._lines)

    def ticks(self) -> Iterator[tuple[int, Tick]]:
        """Yield each valid tick with its line number.

        Raises:
            RecordingError: An HPA's ticks are out of order, or the compressed data is corrupt.
        """
        previous: dict[str, int] = {}
        used = 0
        try:
            for number, line in self._lines:
                try:
                    decoded: Tick = decode_line(self.path, number, line, _TICK)
                except TruncatedError:
                    raise
                except RecordingError as error:
                    self._skip_line(number, str(error))
                    continue
                before, monotonic_ns = previous.get(decoded.hpa), decoded.now.monotonic_ns
                if before is not None and monotonic_ns <= before:
                    raise RecordingError(
                        f"{self.path}:{number}: the sync of {printable(decoded.hpa)} at {monotonic_ns} ns "
                        f"follows a sync at {before} ns; ticks must be in order"
                    )
                previous[decoded.hpa] = monotonic_ns
                used += 1
                yield number, decoded
        except TruncatedError as error:
            self.notes.append(f"{error}; partial: replaying {used} complete {'sync' if used == 1 else 'syncs'}")

    def _skip_line(self, number: int, problem: str) -> None:
        self.skipped_lines += 1
        if self.skipped_lines <= DAMAGED_LINES_SHOWN:
            self.notes.append(f"{problem}; partial: skipping this line")
        elif self.skipped_lines == DAMAGED_LINES_SHOWN + 1:
            self.notes.append(f"{self.path}:{number}: partial: skipping this and all further malformed lines")


def read_header(path: Path) -> Header:
    """Read only the header. Raises `RecordingError` if the file is unreadable or has another format."""
    with closing(read_lines(path)) as lines:
        return _decode_header(path, lines)


def _decode_header(path: Path, lines: Iterator[tuple[int, bytes]]) -> Header:
    first = read_first_line(path, lines)
    check_format(path, *first, (FORMAT_V2,))
    decoded: Header = decode_line(path, *first, _HEADER)
    return decoded
