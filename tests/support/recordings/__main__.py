"""Replay recordings of the upstream controller, and print this algorithm's outcome of each sync as a JSON line."""

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path

import msgspec

from tests.support.recordings.format import Recording
from tests.support.recordings.lines import RecordingError, find
from tests.support.recordings.replay import replay


def main(arguments: Sequence[str] | None = None) -> int:
    """Replay every recording, continuing past any that cannot be read. Return 2 if there is one."""
    parser = argparse.ArgumentParser(prog="python -m tests.support.recordings", description=__doc__)
    parser.add_argument("paths", nargs="+", type=Path, metavar="PATH", help="recording files or directories")
    try:
        paths = find(parser.parse_args(arguments).paths)
    except RecordingError as error:
        parser.error(str(error))

    code = 0
    for path in paths:
        try:
            _print_outcomes(Recording(path))
        except RecordingError as error:
            sys.stderr.write(f"{error}\n")
            code = 2
    return code


def _print_outcomes(recording: Recording) -> None:
    for frame in replay(recording):
        line = {"recording": recording.header.name, "t": frame.tick.t, "outcome": frame.outcome}
        sys.stdout.write(msgspec.json.encode(line).decode() + "\n")


if __name__ == "__main__":
    sys.exit(main())
