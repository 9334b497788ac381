"""The recording flags of `hpa-controller run`."""

import argparse
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from controller.api.quantity import QuantityError, parse

BYTES_MAX_DEFAULT: Final = "1Gi"
_SMALLEST_LIMIT_BYTES: Final = 1024 * 1024


class RecordSettings(msgspec.Struct, frozen=True):
    """The directory for recordings and the limit on their total size."""

    directory: Path
    bytes_max: int


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add `--record` and `--record-max-bytes`."""
    group = parser.add_argument_group("recording")
    group.add_argument(
        "--record",
        type=_parse_directory,
        metavar="DIR",
        help="record every sync's inputs and decision in this directory, for `hpa-controller replay` (default: off)",
    )
    group.add_argument(
        "--record-max-bytes",
        type=_parse_size,
        default=_parse_size(BYTES_MAX_DEFAULT),
        metavar="QUANTITY",
        help=f"maximum total size of the recordings; the oldest files are deleted first (default {BYTES_MAX_DEFAULT})",
    )


def from_flags(flags: Mapping[str, Any]) -> RecordSettings | None:
    """Build the settings from parsed flags, or return None if recording is off."""
    directory: Path | None = flags["record"]
    return None if directory is None else RecordSettings(directory, flags["record_max_bytes"])


def _parse_directory(text: str) -> Path:
    if not text:
        raise argparse.ArgumentTypeError("expected a directory, got an empty string")
    return Path(text)


def _parse_size(text: str) -> int:
    try:
        amount = parse(text).milli() // 1000
    except QuantityError as error:
        raise argparse.ArgumentTypeError(f"invalid size {text!r}: expected a quantity such as 500Mi or 2Gi") from error
    if amount < _SMALLEST_LIMIT_BYTES:
        raise argparse.ArgumentTypeError(f"invalid size {text!r}: expected at least 1Mi")
    return amount
