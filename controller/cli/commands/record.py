"""`hpa-controller record`: save one HPA's syncs from a running controller to a file."""

import argparse
import asyncio
import gzip
import os
import signal
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from http import HTTPStatus
from pathlib import Path
from typing import IO, Final, Self, cast
from urllib.parse import quote

import msgspec

from controller.analysis.doctor.findings import plural
from controller.analysis.explain.response import ErrorResponse
from controller.analysis.recording import timeline
from controller.analysis.recording.format_v2 import Header, Tick
from controller.analysis.recording.live import replay_tick
from controller.api.codec.errors import UNDECODABLE, escape_controls, printable
from controller.api.spec import Settings
from controller.cli.output import BAD_INPUT, DONE, NO, UNREACHED, UNREAD, complain, nobody_reads, say
from controller.cli.remote.client import reached
from controller.cli.remote.flags import add_hpa, add_whereabouts, hpa_of, misnamed, whereabouts_of
from controller.cli.remote.location import NotReached
from controller.kube.errors import ConfigurationError
from controller.util.clock import SystemClock
from controller.util.files import describe_error
from controller.util.flags import seconds
from controller.util.timestamps import format_rfc3339

USAGE = "[NAMESPACE/]NAME [-n NAMESPACE] [--for DURATION] [-o FILE] [FLAGS]"
SILENCE_S: Final = 30.0
"""The read timeout. The controller sends a blank line as a heartbeat every ten seconds."""

LINE_BYTES_MAX: Final = 64 * 1024 * 1024
_ENDED: Final = "the recording ended early"
_UNTOLD: Final = f"{_ENDED}: the controller stopped or is unreachable"
_NOTHING: Final = "no data received; check that the address is the controller's --introspection-bind-address"
_REFUSAL: Final = b'{"error":'


class Unrecordable(Exception):
    """The stream failed to start or ended early. `code` is the exit code."""

    def __init__(self, message: str, code: int = UNREACHED) -> None:
        super().__init__(message)
        self.code = code


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `record`."""
    add_hpa(parser)
    parser.add_argument(
        "--for",
        type=seconds,
        default=None,
        dest="duration_s",
        metavar="DURATION",
        help="stop after this duration, such as 10m (default: until Ctrl-C)",
    )
    parser.add_argument(
        "-o",
        "--output",
        default="",
        metavar="FILE",
        help="output file, compressed if it ends in .gz; - for standard output (default NAMESPACE-NAME-TIME.jsonl.gz)",
    )
    add_whereabouts(parser)


def run(parsed: argparse.Namespace) -> int:
    """Record until the duration elapses, a signal arrives or the stream ends."""
    if problem := misnamed(parsed):
        return complain(f"record: {problem}", BAD_INPUT)
    taken = _Taken(parsed.output)
    try:
        ended = _ended(parsed, taken)
    except (OSError, _UnwritableError) as error:
        if isinstance(error.__cause__, BrokenPipeError):
            nobody_reads()  # For example, `record -o - | head`.
            return UNREAD
        # On a full disk, close() raises an OSError that replaces the original error.
        reason = str(error) if isinstance(error, _UnwritableError) else describe_error(error)
        kept = "" if taken.header is None else f"; {_are_recorded(taken.syncs)}"
        return complain(f"{taken.name}: {reason}{kept}", BAD_INPUT)
    if taken.header is None:
        return complain(str(ended or _NOTHING), UNREACHED if ended is None else ended.code)
    if ended is not None:
        complain(f"{ended}; partial: {_are_recorded(taken.syncs)}", ended.code)
    if taken.name != "-":
        what = f"Saved {taken.syncs} {plural('sync', taken.syncs)} of {taken.header.hpa} to {taken.name}"
        say(f"{what}; view with `hpa-controller replay {taken.name}`")
    return DONE if ended is None else ended.code


def _ended(parsed: argparse.Namespace, taken: "_Taken") -> Unrecordable | None:
    """Record and close the file. Return any stream error; file errors are raised."""
    with taken:
        try:
            asyncio.run(_record(parsed, taken.take))
        except Unrecordable as error:
            return error
        except NotReached as error:
            return Unrecordable(str(error) if taken.header is None else _UNTOLD)
        except ConfigurationError as error:
            return Unrecordable(f"{error}; or use --introspection-address HOST:PORT", BAD_INPUT)
    return None


class _Taken:
    """Writes the stream to a file and prints each sync. Use it as a context manager.

    The file is opened only after a valid header arrives, so a failed start never overwrites an existing file. An
    empty `name` is replaced by a default at that point.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self._show = name != "-"
        self._file: IO[bytes] | None = None
        self._is_new = False
        self.header: Header | None = None
        self.syncs = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._file is not None and self._file is not sys.stdout.buffer:
            self._file.close()

    def take(self, line: bytes) -> None:
        """Write and flush one line.

        Raises:
            StreamError: The header is invalid, or the controller sent an error.
            _WriteError: The file cannot be written.
        """
        begun = self.header
        header = begun or _header_of(line)
        if line.startswith(_REFUSAL):
            raise Unrecordable(f"{_ENDED}: {_said(line)}")
        try:
            if self._file is None:
                self.name = self.name or _default_name(header.hpa)
                self._is_new = self._show and not os.path.lexists(self.name)
                self._file = _opened(self.name)
            self._file.write(line)
            self._file.flush()
        except OSError as error:
            if self.header is None and self._is_new:
                with suppress(OSError):
                    Path(self.name).unlink(missing_ok=True)  # A file without a header is useless.
            # The HTTP client would mistake an OSError for a connection failure.
            raise _UnwritableError(describe_error(error)) from error
        self.header = header
        if begun is not None:
            self.syncs += 1
            if self._show:
                self._shown(line, header.settings)

    def _shown(self, line: bytes, settings: Settings) -> None:
        try:
            tick = msgspec.json.decode(line, type=Tick)
            outcome, decision = replay_tick(tick, settings)
            text = timeline.format_line(tick.t, None if outcome is None else outcome.scaled_to, decision)
        except (*UNDECODABLE, LookupError, ArithmeticError) as error:
            text = f"recorded, but this version cannot display it: {printable(str(error))}"
        try:
            say(escape_controls(text))
            sys.stdout.flush()
        except BrokenPipeError:
            nobody_reads()  # Keep recording without the progress output.
            self._show = False


async def _record(parsed: argparse.Namespace, take: Callable[[bytes], None]) -> None:
    """Pass each line to `write` until the duration elapses or a signal arrives.

    Raises:
        UnreachableError: The connection failed or was lost.
        ConfigurationError: There is no usable kubeconfig.
        StreamError: The controller rejected the request or closed the stream.
    """
    loop, current = asyncio.get_running_loop(), asyncio.current_task()
    assert current is not None  # noqa: S101  # Always called within a task.
    stopped = False

    def stop() -> None:
        nonlocal stopped
        stopped = True
        current.cancel()

    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, stop)
    try:
        async with (
            asyncio.timeout(parsed.duration_s) as limit,
            reached(whereabouts_of(parsed)) as controller,
            controller.stream(f"/record/{quote('/'.join(hpa_of(parsed, controller.namespace)))}", SILENCE_S) as (
                status,
                pieces,
            ),
        ):
            if status != HTTPStatus.OK:
                raise _refusal(controller.where, status, b"".join([piece async for piece in pieces]))
            await _taken(pieces, take)
        raise Unrecordable(_UNTOLD)
    except TimeoutError:
        if not limit.expired():
            raise
    except asyncio.CancelledError:
        if not stopped:
            raise


async def _taken(pieces: AsyncIterator[bytes], take: Callable[[bytes], None]) -> None:
    """Split chunks into lines, skipping heartbeats and any truncated last line."""
    begun, lines_taken = bytearray(), 0
    async for piece in pieces:
        begun += piece
        if b"\n" not in piece:
            if len(begun) > LINE_BYTES_MAX:
                raise Unrecordable(f"a line is longer than {LINE_BYTES_MAX} bytes")
            continue
        *lines, rest = begun.split(b"\n")
        for line in filter(bytes.strip, map(bytes, lines)):
            take(line + b"\n")
            lines_taken += 1
        begun = rest
    if begun.strip() and not lines_taken:
        take(bytes(begun) + b"\n")  # Probably a different server; the header check will report it.


def _refusal(where: str, status: int, body: bytes) -> Unrecordable:
    """Build the error for a non-200 response."""
    said = _said(body)
    if not said:
        fix = "check that this is the controller's --introspection-bind-address"
        return Unrecordable(f"{where}: HTTP status {status}; {fix}", NO)
    return Unrecordable(said, NO)


def _said(body: bytes) -> str:
    """Return the message of an `ErrorResponse`, or "" if the body is something else."""
    try:
        return printable(msgspec.json.decode(body, type=ErrorResponse).error)
    except UNDECODABLE:
        return ""


class _UnwritableError(Exception):
    """The output file cannot be written."""


def _header_of(line: bytes) -> Header:
    try:
        return msgspec.json.decode(line, type=Header)
    except UNDECODABLE as error:
        raise Unrecordable(f"the response is not a recording: {printable(str(error))}", NO) from error


def _opened(name: str) -> IO[bytes]:
    if name == "-":
        return sys.stdout.buffer
    return cast("IO[bytes]", gzip.open(name, "wb") if name.endswith(".gz") else Path(name).open("wb"))


def _default_name(key: str) -> str:
    at = format_rfc3339(SystemClock().now().wall_ns).replace("-", "").replace(":", "")
    return f"{key.replace('/', '-')}-{at}.jsonl.gz"


def _are_recorded(count: int) -> str:
    return f"{count} {plural('sync', count)} recorded"
