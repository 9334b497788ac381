"""How commands end and what they print."""

import errno
import io
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, NoReturn, TextIO

import rich.console

from controller.api.codec.errors import escape_controls
from controller.util.files import describe_error

DONE: Final = 0
NO: Final = 1
BAD_INPUT: Final = 2
UNREACHED: Final = 3
INTERRUPTED: Final = 130
UNREAD: Final = 141
"""As of a program that SIGPIPE ends: what it would have said at last nobody knows."""

_FULL: Final = frozenset((errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO))


def escape_what_cannot_be_shown() -> None:
    """Have what a terminal's encoding lacks, and names of files that are not UTF-8, escaped instead of refused."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="backslashreplace")


def open_what_is_closed() -> None:
    """Have standard streams lead nowhere where whoever started us has closed them (`>&-`)."""
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:
            setattr(sys, name, Path(os.devnull).open(mode, encoding="utf-8"))  # noqa: SIM115 - for as long as we run


def program() -> str:
    """`kubectl hpa` when called as kubectl's plug-in."""
    return "kubectl hpa" if Path(sys.argv[0]).name == "kubectl-hpa" else "hpa-controller"


def complain(message: str, code: int) -> int:
    """Write one line about what is wrong to standard error; gives the exit code back."""
    # It may quote what somebody wrote, which a terminal must not obey.
    sys.stderr.write(f"{program()}: {escape_controls(' '.join(message.splitlines()))}\n")
    return code


def nobody_reads() -> None:
    """Whoever read our standard output has had enough (`| head`): what is left of it goes nowhere, unnoticed.

    Without this the interpreter would, at its end.
    """
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def not_taken(error: OSError) -> bool:
    """Whether it means that what was written to standard output could not be stored: its disk is full, say."""
    return error.filename is None and error.errno in _FULL


def say(*lines: str) -> None:
    """Write lines to standard output."""
    for line in lines:
        sys.stdout.write(f"{line}\n")


class Console(rich.console.Console):
    """Standard output, on a terminal in colour; lines are never broken, however long."""

    def __init__(self, columns: int) -> None:
        """`columns`: of the terminal."""
        super().__init__(file=sys.stdout, width=max(columns, 1000), highlight=False, soft_wrap=True)

    def on_broken_pipe(self) -> NoReturn:
        """Whoever read has had enough; rich would end the process with 1, which says no."""
        raise BrokenPipeError


class Outlet:
    """A stream whose reader may leave (`| head`), or whose disk may be full.

    Whoever writes is not disturbed by that; nothing is written any more.

    Attributes:
        error: why not; None for as long as the stream takes what is written.
    """

    def __init__(self, stream: TextIO, left: Callable[[], None]) -> None:
        """`left` is called once, when the stream takes no more."""
        self._stream = stream
        self._left = left
        self.error: OSError | None = None

    def write(self, text: str) -> None:
        """Write it at once."""
        if self.error is not None:
            return
        try:
            self._stream.write(text)
            self._stream.flush()
        except OSError as error:
            self.error = error
            self._left()


def stored(path: Path, page: str) -> int:
    """Have a page in a file, and give the exit code; where it does not fit a line says so, and no part is left."""
    is_new = not os.path.lexists(path)
    try:
        path.write_text(page, encoding="utf-8", errors="backslashreplace")
    except OSError as error:
        if is_new:
            with suppress(OSError):
                path.unlink(missing_ok=True)
        return complain(f"--report: {path}: {describe_error(error)}", BAD_INPUT)
    return DONE
