"""`hpa-controller record`: save one HPA's syncs from a running controller to a file."""

import argparse
import asyncio
import gzip
import os
import shlex
import signal
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from http import HTTPStatus
from pathlib import Path
from typing import IO, Final, Self, cast
from urllib.parse import quote

import msgspec

from controller.api.codec.errors import UNDECODABLE
from controller.api.spec import Settings
from controller.cli.connection_flags import add_connection_flags, add_hpa_arguments, build_location, resolve_hpa
from controller.cli.flags import add_output_flag, output_file_or_stdout
from controller.cli.output import EXIT_BROKEN_PIPE, discard_stdout, format_object, print_error, print_lines
from controller.tools import timeline
from controller.tools.errors import EXIT_OK, EXIT_USAGE, CommandError, ResponseError, UnreachableError
from controller.tools.formatting import plural
from controller.tools.recording.format_v2 import Header, Tick
from controller.tools.recording.replay_v2 import replay_tick
from controller.util.clock import SystemClock
from controller.util.errors import ErrorResponse
from controller.util.files import describe_error
from controller.util.flags import seconds
from controller.util.text import escape_controls, printable
from controller.util.timestamps import format_rfc3339

USAGE = "[NAMESPACE/]NAME [-n NAMESPACE] [--for DURATION] [--output-file FILE] [FLAGS]"
IDLE_TIMEOUT_S: Final = 30.0
"""The read timeout. The controller sends a blank line as a heartbeat every ten seconds."""

LINE_BYTES_MAX: Final = 64 * 1024 * 1024
_ENDED: Final = "the recording ended early"
_CONNECTION_LOST: Final = f"{_ENDED}: the controller stopped or is unreachable"
_NO_DATA: Final = "no data received; check that the address is the controller's --introspection-bind-address"
_ERROR_PREFIX: Final = b'{"error":'


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `record`."""
    add_hpa_arguments(parser)
    parser.add_argument(
        "--for",
        type=seconds,
        dest="duration_s",
        metavar="DURATION",
        help="stop after this duration, such as 10m (default: until Ctrl-C)",
    )
    parser.add_argument(
        "--output-file",
        type=output_file_or_stdout,
        metavar="FILE",
        help="output file, compressed if it ends in .gz; - for standard output (default NAMESPACE-NAME-TIME.jsonl.gz)",
    )
    add_output_flag(parser)
    add_connection_flags(parser)


class _StreamError(UnreachableError):
    """The stream ended early for a known reason."""


def run(args: argparse.Namespace) -> int:
    """Record until the duration elapses, a signal arrives or the stream ends."""
    writer = _RecordingWriter(args.output_file or "", args.output)
    try:
        failure = _record_to_file(args, writer)
    except (OSError, _WriteError) as error:
        if isinstance(error.__cause__, BrokenPipeError):
            discard_stdout()  # For example, `record --output-file - | head`.
            return EXIT_BROKEN_PIPE
        # On a full disk, close() raises an OSError that replaces the original error.
        reason = str(error) if isinstance(error, _WriteError) else describe_error(error)
        progress = "" if writer.header is None else f"; {_format_count(writer.syncs)}"
        return print_error(f"{writer.name}: {reason}{progress}", EXIT_USAGE)
    if writer.header is None:
        raise failure or UnreachableError(_NO_DATA)
    if failure is not None:
        print_error(f"{failure}; partial: {_format_count(writer.syncs)}", failure.code)
    if writer.name != "-":
        summary = f"Saved {writer.syncs} {plural('sync', writer.syncs)} of {writer.header.hpa} to {writer.name}"
        summary += f"; view with `hpa-controller replay {shlex.quote(writer.name)}`"
        if args.output == "text":
            print_lines(summary)
        else:
            print_error(summary, EXIT_OK)
    return EXIT_OK if failure is None else failure.code


def _record_to_file(args: argparse.Namespace, writer: "_RecordingWriter") -> CommandError | None:
    """Record and close the file. Return any stream error; file errors are raised."""
    with writer:
        try:
            asyncio.run(_record(args, writer.write))
        except (_StreamError, ResponseError) as error:
            return error
        except UnreachableError as error:
            return error if writer.header is None else UnreachableError(_CONNECTION_LOST)
    return None


class _RecordingWriter:
    """Writes the stream to a file and prints each sync. Use it as a context manager.

    The file is opened only after a valid header arrives, so a failed start never overwrites an existing file. An
    empty `name` is replaced by a default at that point.
    """

    def __init__(self, name: str, output: str) -> None:
        self._output = output
        self.name = name
        self._show = name != "-"
        self._file: IO[bytes] | None = None
        self._is_new = False
        self.header: Header | None = None
        self.syncs = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._file is not None and self.name != "-":
            self._file.close()

    def write(self, line: bytes) -> None:
        """Write and flush one line.

        Raises:
            ResponseError: The header is invalid.
            _StreamError: The controller sent an error.
            _WriteError: The file cannot be written.
        """
        previous = self.header
        header = previous or _decode_header(line)
        if line.startswith(_ERROR_PREFIX):
            raise _StreamError(f"{_ENDED}: {_decode_error(line)}")
        try:
            if self._file is None:
                self.name = self.name or _default_name(header.hpa)
                self._is_new = self._show and not os.path.lexists(self.name)
                self._file = _open_output(self.name)
            self._file.write(line)
            self._file.flush()
        except OSError as error:
            if self.header is None and self._is_new:
                with suppress(OSError):
                    Path(self.name).unlink(missing_ok=True)  # A file without a header is useless.
            # The HTTP client would mistake an OSError for a connection failure.
            raise _WriteError(describe_error(error)) from error
        self.header = header
        if previous is not None:
            self.syncs += 1
            if self._show:
                self._print_sync(line, header.settings)

    def _print_sync(self, line: bytes, settings: Settings) -> None:
        try:
            tick = msgspec.json.decode(line, type=Tick)
            outcome, decision = replay_tick(tick, settings)
            text = timeline.format_line(tick.t, None if outcome is None else outcome.scaled_to, decision)
        except (*UNDECODABLE, LookupError, ArithmeticError) as error:
            text = f"recorded, but this version cannot display it: {printable(str(error))}"
        try:
            print_lines(
                escape_controls(text) if self._output == "text" else format_object(line, self._output, stream=True)
            )
            sys.stdout.flush()
        except BrokenPipeError:
            discard_stdout()  # Keep recording without the progress output.
            self._show = False


async def _record(args: argparse.Namespace, write: Callable[[bytes], None]) -> None:
    """Pass each line to `write` until the duration elapses or a signal arrives.

    Raises:
        UnreachableError: The connection failed or was lost.
        ConfigurationError: There is no usable kubeconfig.
        ResponseError: The controller rejected the request.
    """
    from controller.tools.client.client import connect_controller

    loop = asyncio.get_running_loop()
    current = asyncio.current_task()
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
            asyncio.timeout(args.duration_s) as limit,
            connect_controller(build_location(args)) as controller,
            controller.stream(_build_path(args, controller.namespace), IDLE_TIMEOUT_S) as (status, chunks),
        ):
            if status != HTTPStatus.OK:
                raise _build_response_error(controller.name, status, b"".join([chunk async for chunk in chunks]))
            await _split_lines(chunks, write)
        raise _StreamError(_CONNECTION_LOST)
    except TimeoutError:
        if not limit.expired():
            raise
    except asyncio.CancelledError:
        if not stopped:
            raise


def _build_path(args: argparse.Namespace, default_namespace: str) -> str:
    return f"/record/{quote('/'.join(resolve_hpa(args, default_namespace)))}"


async def _split_lines(chunks: AsyncIterator[bytes], write: Callable[[bytes], None]) -> None:
    """Split chunks into lines, skipping heartbeats and any truncated last line."""
    previous = bytearray()
    line_count = 0
    async for chunk in chunks:
        previous += chunk
        if b"\n" not in chunk:
            if len(previous) > LINE_BYTES_MAX:
                raise _StreamError(f"a line is longer than {LINE_BYTES_MAX} bytes")
            continue
        *lines, rest = previous.split(b"\n")
        for line in filter(bytes.strip, map(bytes, lines)):
            write(line + b"\n")
            line_count += 1
        previous = rest
    if previous.strip() and not line_count:
        write(bytes(previous) + b"\n")  # Probably a different server; the header check will report it.


def _build_response_error(name: str, status: int, body: bytes) -> ResponseError:
    """Build the error for a non-200 response."""
    fix = "check that this is the controller's --introspection-bind-address"
    return ResponseError(_decode_error(body) or f"{name}: HTTP status {status}; {fix}")


def _decode_error(body: bytes) -> str:
    """Return the message of an `ErrorResponse`, or "" if the body is something else."""
    try:
        return printable(msgspec.json.decode(body, type=ErrorResponse).error)
    except UNDECODABLE:
        return ""


class _WriteError(Exception):
    """The output file cannot be written."""


def _decode_header(line: bytes) -> Header:
    try:
        return msgspec.json.decode(line, type=Header)
    except UNDECODABLE as error:
        raise ResponseError(f"the response is not a recording: {printable(str(error))}") from error


def _open_output(name: str) -> IO[bytes]:
    if name == "-":
        return sys.stdout.buffer
    return cast("IO[bytes]", gzip.open(name, "wb") if name.endswith(".gz") else Path(name).open("wb"))


def _default_name(key: str) -> str:
    at = format_rfc3339(SystemClock().now().wall_ns).replace("-", "").replace(":", "")
    return f"{key.replace('/', '-')}-{at}.jsonl.gz"


def _format_count(count: int) -> str:
    return f"{count} {plural('sync', count)} recorded"
