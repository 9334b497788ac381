"""Run servers and commands as subprocesses that cannot outlive the test run."""

from __future__ import annotations

import asyncio
import dataclasses
import os
import signal
import socket
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

_TETHER = Path(__file__).with_name("tether.py")
_POLL_S = 0.02
_KILL_TIMEOUT_S = 10.0


class ServerError(Exception):
    """A server failed to start, exited unexpectedly or did not stop."""


class ServerProcess:
    """A restartable server process. Every run appends to the same log file."""

    def __init__(
        self,
        name: str,
        command: Sequence[str | Path],
        log: Path,
        environment: Mapping[str, str] | None = None,
    ) -> None:
        self.name = name
        self.command = [str(part) for part in command]
        self.log = log
        self._environment = {**os.environ, **(environment or {})}
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        """The process ID of the latest run."""
        return self._require_process().pid

    @property
    def running(self) -> bool:
        """Whether the process is running."""
        return self._process is not None and self._process.poll() is None

    def start(self) -> None:
        """Start the process without waiting for readiness."""
        if self.running:
            raise ServerError(f"{self.name} is already running as process {self.pid}")
        with self.log.open("ab") as stream:
            self._process = subprocess.Popen(  # noqa: S603  # trusted test binaries
                tethered(*self.command),
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=stream,
                stderr=stream,
                # Keep Ctrl-C away from the servers, so that pytest can stop them in order.
                process_group=0,
            )

    def check(self) -> None:
        """Raise ServerError with the log tail if the process has exited."""
        process = self._require_process()
        status = process.poll()
        if status is not None:
            raise ServerError(f"{self.name} ended with status {status}; {self.last_lines()}")

    def last_lines(self, count: int = 30) -> str:
        """Format the log tail for an error message."""
        lines = self.log.read_text(errors="replace").splitlines()[-count:]
        return "\n  ".join([f"the last lines of {self.log} are:", *lines])

    async def stop(self, grace_s: float = 2.0) -> None:
        """Send SIGTERM, then SIGKILL after `grace_s`.

        A graceful shutdown waits for open watches: up to 60 s in kube-apiserver and 7 s in etcd.
        """
        if self._process is None:
            return
        try:
            self.signal(signal.SIGTERM)
            # A stopped process cannot handle SIGTERM.
            self.signal(signal.SIGCONT)
            await self._poll_until_exit(grace_s)
        finally:
            self.kill()

    async def wait_for_exit(self, timeout_s: float) -> int:
        """Return the exit status, which is negative for a signal. Raise ServerError on timeout."""
        await self._poll_until_exit(timeout_s)
        status = self._require_process().poll()
        if status is None:
            raise ServerError(f"{self.name} has not ended within {timeout_s:.0f} s; {self.last_lines()}")
        return status

    def kill(self) -> None:
        """Send SIGKILL and reap the process, if it is running."""
        if self._process is not None:
            self.signal(signal.SIGKILL)
            self._process.wait(_KILL_TIMEOUT_S)

    def signal(self, number: signal.Signals) -> None:
        """Send a signal to the process."""
        self._require_process().send_signal(number)

    async def _poll_until_exit(self, grace_s: float) -> None:
        deadline = asyncio.get_running_loop().time() + grace_s
        # Poll, because an asyncio subprocess would be tied to the event loop that started it.
        while self.running and asyncio.get_running_loop().time() < deadline:  # noqa: ASYNC110
            await asyncio.sleep(_POLL_S)

    def _require_process(self) -> subprocess.Popen[bytes]:
        if self._process is None:
            raise ServerError(f"{self.name} was never started")
        return self._process


def tethered(*command: str | Path) -> list[str]:
    """Wrap a command so that it is killed when this process exits."""
    # -I and -S isolate the wrapper and make it start in milliseconds.
    return [sys.executable, "-I", "-S", str(_TETHER), str(os.getpid()), *map(str, command)]


@dataclasses.dataclass(frozen=True)
class ProcessResult:
    """The exit status, stdout and stderr of a command."""

    status: int
    output: str
    errors: str

    def checked_output(self) -> str:
        """Assert that the command succeeded and return its stdout."""
        assert self.status == 0, f"status {self.status}: {self.output}{self.errors}"
        return self.output


async def run_process(
    *command: str | Path,
    environment: Mapping[str, str] | None = None,
    stdin: str | None = None,
    timeout_s: float = 60.0,
) -> ProcessResult:
    """Run a command to completion. Kill it on cancellation or timeout.

    `environment`, if given, replaces the inherited environment.
    """
    process = await asyncio.create_subprocess_exec(
        *tethered(*command),
        env=environment,
        stdin=asyncio.subprocess.DEVNULL if stdin is None else asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
    )
    try:
        async with asyncio.timeout(timeout_s):
            output, errors = await process.communicate(None if stdin is None else stdin.encode())
    except TimeoutError:
        raise TimeoutError(f"{' '.join(map(str, command))}: timed out after {timeout_s:.0f} s") from None
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
    return ProcessResult(process.returncode or 0, output.decode(errors="replace"), errors.decode(errors="replace"))


def reserve_port() -> socket.socket:
    """Bind a free loopback port without listening on it.

    Until the socket is closed, only servers that set SO_REUSEPORT can use the port, including across restarts.
    """
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
    holder.bind(("127.0.0.1", 0))
    return holder
