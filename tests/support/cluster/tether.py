"""Execute a program that is killed when its parent exits: `python tether.py PARENT_PID PROGRAM [ARG...]`.

Linux sends the signal when the parent *thread* exits, so start servers from the main thread.
"""

from __future__ import annotations

import ctypes
import os
import signal
import sys

_PR_SET_PDEATHSIG = 1  # <linux/prctl.h>


def main() -> None:
    """Set the parent-death signal and exec the program."""
    parent, program, *arguments = sys.argv[1:]
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(_PR_SET_PDEATHSIG, int(signal.SIGKILL), 0, 0, 0) != 0:
        sys.exit(f"tether: prctl failed: {os.strerror(ctypes.get_errno())}")
    # The parent may have exited before prctl took effect.
    if os.getppid() != int(parent):
        sys.exit("tether: the parent is gone")
    # A test run that a shell started in the background ignores SIGINT, and the program would inherit that.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    os.execvp(program, [program, *arguments])  # noqa: S606  # replaces this process, no shell wanted


if __name__ == "__main__":
    main()
