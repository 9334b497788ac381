"""Run the pinned kubectl."""

from __future__ import annotations

import asyncio
import os
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from tests.support.cluster.server_process import run_process, tethered

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence
    from pathlib import Path


class KubectlError(Exception):
    """kubectl exited with a non-zero status."""

    def __init__(self, arguments: Sequence[str], status: int, stderr: str) -> None:
        self.status = status
        self.stderr = stderr
        super().__init__(f"kubectl {' '.join(arguments)}: exit status {status}: {stderr.strip()}")


class Kubectl:
    """A kubectl runner that is isolated from the user's configuration and caches."""

    def __init__(self, program: Path, home: Path) -> None:
        self._program = program
        self._environment = {
            "PATH": os.environ.get("PATH", ""),
            "HOME": str(home),
            "KUBECACHEDIR": str(home / "cache"),
            "KUBERC": "off",
        }

    async def run(
        self, kubeconfig: Path, arguments: Sequence[str], stdin: str | None = None, timeout_s: float = 30.0
    ) -> str:
        """Return kubectl's stdout. Raise KubectlError if it fails."""
        ended = await run_process(
            self._program,
            "--kubeconfig",
            kubeconfig,
            *arguments,
            environment=self._environment,
            stdin=stdin,
            timeout_s=timeout_s,
        )
        if ended.status != 0:
            raise KubectlError(arguments, ended.status, ended.errors)
        return ended.output

    @asynccontextmanager
    async def follow(self, kubeconfig: Path, arguments: Sequence[str]) -> AsyncIterator[list[str]]:
        """Run kubectl in the background and yield a growing list of its stdout lines.

        Raise KubectlError on exit if kubectl has already ended.
        """
        process = await asyncio.create_subprocess_exec(
            *tethered(self._program, "--kubeconfig", kubeconfig, *arguments),
            env=self._environment,
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
        )
        assert process.stdout is not None
        lines: list[str] = []
        reading = asyncio.create_task(_collect(process.stdout, lines))
        try:
            yield lines
            if process.returncode is not None:
                assert process.stderr is not None
                raise KubectlError(arguments, process.returncode, (await process.stderr.read()).decode())
        finally:
            if process.returncode is None:
                process.kill()
            await process.wait()
            await reading


async def _collect(stream: asyncio.StreamReader, lines: list[str]) -> None:
    async for line in stream:
        lines.append(line.decode(errors="replace").rstrip("\n"))  # noqa: PERF401  # readers need each line immediately
