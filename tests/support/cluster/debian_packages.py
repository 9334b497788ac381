"""Download Debian packages and unpack their binaries into the cache, without root.

A package comes from the machine's apt sources, or from another suite on the same mirror. The machine's apt
configuration is never changed. On a system other than Debian, set DEBIAN_MIRROR to the URL of a Debian mirror.
"""

from __future__ import annotations

import os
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
_KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"


def fetch(package: DebianPackage, directory: Path) -> str:
    """Download the package's binaries into a directory and return the package version."""
    _require("apt-get", package, directory)
    _require("dpkg-deb", package, directory)
    with tempfile.TemporaryDirectory(prefix=f".{package.name}.", dir=directory) as name:
        scratch = Path(name)
        options = [] if package.suite is None else _index_suite(package, scratch)
        version, programs = _unpack(package, package.name, scratch, options)
        for program in package.programs:
            found = programs / program
            if not found.is_file() and program != package.name:
                # Since Debian 13, promtool is a separate package.
                found = _unpack(package, program, scratch, options)[1] / program
            if not found.is_file():
                raise ProgramError(f"{package.name} {version} has no /usr/bin/{program}")
            if reason := package.check_program(found):
                raise ProgramError(f"{program} of {package.name} {version} is {reason}")
            found.replace(directory / program)
    package.note_path(directory).write_text(f"{version}\n")
    return version


def _index_suite(package: DebianPackage, scratch: Path) -> list[str]:
    """Build a private index of the package's suite, and return the apt options that select it."""
    sources = scratch / "sources.list"
    options = [
        *_create_private_state(scratch),
        f"--option=Dir::Etc::SourceList={sources}",
        "--option=Dir::Etc::SourceParts=/dev/null",
    ]
    failures = []
    for mirror in _list_mirrors(package, scratch):
        # Only Debian's own archive passes the signature check.
        sources.write_text(f"deb [signed-by={_KEYRING} target=Packages] {mirror} {package.suite} main\n")
        try:
            _run(package, ["apt-get", *options, "--error-on=any", "--quiet", "update"], scratch)
        except ProgramError as error:
            failures.append(str(error))
        else:
            return options
    failures.append(f"{package.name}: no apt source has Debian {package.suite}; set DEBIAN_MIRROR to a mirror's URL")
    raise ProgramError("\n".join(failures))


def _list_mirrors(package: DebianPackage, scratch: Path) -> list[str]:
    """Return $DEBIAN_MIRROR, or the URLs of the machine's apt sources with the likeliest first."""
    if mirror := os.environ.get("DEBIAN_MIRROR"):
        return [mirror]
    command = ["apt-get", "indextargets", "--no-release-info", "--format", "$(REPO_URI)"]
    mirrors = set(_run(package, command, scratch).split())
    return sorted(mirrors, key=lambda url: (not url.endswith("/debian/"), url))


def _create_private_state(scratch: Path) -> list[str]:
    """Create empty state and cache directories for apt, and return the options that select them."""
    for part in ("state/lists/partial", "cache/archives/partial"):
        (scratch / part).mkdir(parents=True)
    settings = {
        "Dir::State": scratch / "state",
        "Dir::State::status": "/var/lib/dpkg/status",
        "Dir::Cache": scratch / "cache",
        "APT::Sandbox::User": "root",
    }
    return [f"--option={option}={value}" for option, value in settings.items()]


def _unpack(package: DebianPackage, name: str, scratch: Path, options: Sequence[str]) -> tuple[str, Path]:
    """Download and unpack one .deb. Return its version and its `usr/bin` directory."""
    place = scratch / name
    place.mkdir()
    _download(package, name, place, options)
    archives = sorted(place.glob("*.deb"))
    if len(archives) != 1:
        raise ProgramError(f"{name}: `apt-get download` left {len(archives)} packages instead of one")
    version = _run(package, ["dpkg-deb", "--field", str(archives[0]), "Version"], place).strip()
    _run(package, ["dpkg-deb", "--extract", str(archives[0]), "unpacked"], place)
    return version, place / "unpacked" / "usr" / "bin"


def _download(package: DebianPackage, name: str, scratch: Path, options: Sequence[str]) -> None:
    """Download a .deb, retrying with a private package index if the system's index is missing or stale."""
    try:
        _run(package, ["apt-get", "download", *options, "--quiet", name], scratch)
    except ProgramError:
        if options:
            raise
        options = _create_private_state(scratch)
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
