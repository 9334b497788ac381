"""Find recording files and read their lines."""

import gzip
import zlib
from collections.abc import Generator, Iterable
from pathlib import Path
from typing import TypeVar

import msgspec

from controller.util.text import printable

T = TypeVar("T")


class RecordingError(Exception):
    """A recording is unreadable or malformed. The message starts with the file name and, if known, the line."""


def find(paths: Iterable[Path]) -> list[Path]:
    """Expand each directory into the sorted `*.jsonl` and `*.jsonl.gz` files below it that have a recording header.

    Raises:
        RecordingError: A directory has no recordings.
    """
    found: list[Path] = []
    for path in paths:
        if not path.is_dir():
            found.append(path)
            continue
        candidates = sorted((*path.rglob("*.jsonl"), *path.rglob("*.jsonl.gz")))
        recordings = list(filter(_looks_like_recording, candidates))
        if not recordings:
            raise RecordingError(f"{path}: no recordings (*.jsonl, *.jsonl.gz) in this directory")
        found += recordings
    return found


def read_lines(path: Path) -> Generator[tuple[int, bytes], None, None]:
    """Yield each non-blank line with its number, decompressing `.gz` files. Raises `RecordingError`."""
    try:
        with gzip.open(path) if path.suffix == ".gz" else path.open("rb") as file:
            for number, line in enumerate(file, 1):
                if line.strip():
                    yield number, line
    except (OSError, EOFError, zlib.error) as error:
        raise RecordingError(f"{path}: {error}") from error


def decode_line(path: Path, number: int, line: bytes, kind: type[T]) -> T:
    """Decode one line of JSON. Raises `RecordingError` if it is malformed."""
    try:
        return msgspec.json.decode(line, type=kind)
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        raise RecordingError(f"{path}:{number}: {printable(str(error))}") from error


def _looks_like_recording(path: Path) -> bool:
    try:
        _, first = next(read_lines(path), (0, b""))
    except RecordingError:
        return True  # The reader reports the error.
    return b"hpa-recording/" in first
