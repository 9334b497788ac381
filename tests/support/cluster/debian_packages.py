"""Download Debian packages and unpack their binaries into the cache, without root.

The version is whichever the machine's apt sources provide.
"""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from tests.support.cluster.programs import DebianPackage, ProgramError

if TYPE_CHECKING:
    from collections.abc import Sequence

_FETCH_TIMEOUT_S = 600.0
_SHOWN_LINES = 5


def fetch(package: DebianPackage, directory: Path) -> str:
    """Download the package's binaries into a directory and return the package version."""
    _require("apt-get", package, directory)
    _require("dpkg-deb", package, directory)
    with tempfile.TemporaryDirectory(prefix=f".{package.name}.", dir=directory) as scratch:
        version, programs = _unpack(package, package.name, Path(scratch))
        for program in package.programs:
            found = programs / program
            if not found.is_file() and program != package.name:
                # Debian 13 ships promtool as a separate package.
                found = _unpack(package, program, Path(scratch))[1] / program
            if not found.is_file():
                raise ProgramError(f"{package.name} {version} has no /usr/bin/{program}")
            found.replace(directory / program)
    package.note_path(directory).write_text(f"{version}\n")
    return version


def _unpack(package: DebianPackage, name: str, scratch: Path) -> tuple[str, Path]:
    """Download and unpack one .deb. Return its version and its `usr/bin` directory."""
    place = scratch / name
    place.mkdir()
    _download(package, name, place)
    archives = sorted(place.glob("*.deb"))
    if len(archives) != 1:
        raise ProgramError(f"{name}: `apt-get download` left {len(archives)} packages instead of one")
    version = _run(package, ["dpkg-deb", "--field", str(archives[0]), "Version"], place).strip()
    _run(package, ["dpkg-deb", "--extract", str(archives[0]), "unpacked"], place)
    return version, place / "unpacked" / "usr" / "bin"


def _download(package: DebianPackage, name: str, scratch: Path) -> None:
    """Download a .deb, retrying with a private package index if the system's index is missing or stale."""
    download = ["apt-get", "download", "--quiet", name]
    try:
        _run(package, download, scratch)
    except ProgramError:
        for part in ("state/lists/partial", "cache/archives/partial"):
            (scratch / part).mkdir(parents=True)
        own = {
            "Dir::State": scratch / "state",
            "Dir::State::status": "/var/lib/dpkg/status",
            "Dir::Cache": scratch / "cache",
            "APT::Sandbox::User": "root",
        }
        options = [f"--option={option}={value}" for option, value in own.items()]
        _run(package, ["apt-get", *options, "--quiet", "update"], scratch)
        _run(package, ["apt-get", "download", *options, "--quiet", name], scratch)


def _require(command: str, package: DebianPackage, directory: Path) -> None:
    if shutil.which(command) is None:
        raise ProgramError(
            f"{package.name}: cannot download the Debian package because `{command}` is not in PATH; "
            f"copy {' and '.join(package.programs)} to {directory}"
        )


def _run(package: DebianPackage, command: Sequence[str], directory: Path) -> str:
    try:
        response = subprocess.run(  # noqa: S603  # trusted arguments
            command,
            cwd=directory,
            capture_output=True,
            text=True,
            timeout=_FETCH_TIMEOUT_S,
            check=False,
            stdin=subprocess.DEVNULL,
        )
    except subprocess.TimeoutExpired as error:
        raise ProgramError(f"{package.name}: {error}") from None
    if response.returncode != 0:
        reported = "\n  ".join(response.stderr.splitlines()[-_SHOWN_LINES:])
        raise ProgramError(
            f"{package.name}: `{' '.join(command)}` ended with status {response.returncode}:\n  {reported}"
        )
    return response.stdout
