"""Build the Dockerfile without a container engine, in root file systems created by mmdebstrap.

Requires root, or user namespaces with subordinate IDs (the uidmap package, /etc/subuid and /etc/subgid).
"""

from __future__ import annotations

import dataclasses
import json
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

from tests.support.cluster.programs import find_program

if TYPE_CHECKING:
    from collections.abc import Sequence

ROOT = Path(__file__).parents[3]
_SUITES = {"debian:trixie-slim": "trixie"}
_BUILD_TIMEOUT_S = 900.0
_CA_BUNDLE = Path("/etc/ssl/certs/ca-certificates.crt")
_FORWARDED_VARIABLES = re.compile(r"PIP_(INDEX_URL|EXTRA_INDEX_URL|TRUSTED_HOST|DEFAULT_TIMEOUT)|\w+_(proxy|PROXY)")
_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class ImageError(Exception):
    """The Dockerfile uses an unsupported feature, or a build step failed."""


@dataclasses.dataclass
class Stage:
    """A build stage with its `(instruction, arguments)` pairs."""

    name: str
    base: str
    steps: list[tuple[str, str]]

    def last(self, instruction: str) -> str:
        """Return the arguments of an instruction's last occurrence. Raises ImageError if it has none."""
        found = [arguments for kind, arguments in self.steps if kind == instruction]
        if not found:
            raise ImageError(f"stage {self.name or 'without name'} has no {instruction}")
        return found[-1]

    @property
    def environment(self) -> dict[str, str]:
        """The variables set by ENV instructions."""
        words = [word for kind, text in self.steps if kind == "ENV" for word in shlex.split(text)]
        return dict(word.split("=", 1) for word in words)

    @property
    def command(self) -> list[str]:
        """The default command: ENTRYPOINT followed by CMD."""
        return [*json.loads(self.last("ENTRYPOINT")), *json.loads(self.last("CMD"))]


def parse_stages(text: str) -> list[Stage]:
    """Parse a Dockerfile into stages. Raises ImageError for unsupported instructions."""
    arguments: dict[str, str] = {}
    found: list[Stage] = []
    joined = re.sub(r"\\\n", " ", re.sub(r"^\s*#.*\n", "", text, flags=re.MULTILINE))
    for line in filter(None, map(str.strip, joined.splitlines())):
        kind, _, rest = line.partition(" ")
        if kind == "ARG" and not found:
            name, _, value = rest.partition("=")
            arguments[name] = value
        elif kind == "FROM":
            base, _, name = rest.partition(" AS ")
            found.append(
                Stage(name.strip(), re.sub(r"\$\{(\w+)\}", lambda match: arguments[match[1]], base.strip()), [])
            )
        elif kind in ("RUN", "COPY", "WORKDIR", "ENV", "LABEL", "USER", "EXPOSE", "ENTRYPOINT", "CMD"):
            found[-1].steps.append((kind, rest.strip()))
        else:
            raise ImageError(f"unsupported Dockerfile instruction {kind}: {line}")
    return found


def build(dockerfile: str, directory: Path) -> Stage:
    """Build all stages, write the result to `directory/image.tar`, and return the final stage."""
    all_stages = parse_stages(dockerfile)
    for stage in all_stages:
        needed = {path for other in all_stages for path in _copied_from(other, stage.name)}
        script = directory / f"stage-{stage.name or 'last'}.sh"
        script.write_text(_script(stage, directory, sorted(needed)))
        script.chmod(0o700)
        last = stage is all_stages[-1]
        _bootstrap(stage, script, directory / "image.tar" if last else None)
    return all_stages[-1]


def chroot_command(*command: str, root: Path, prepare: str = "") -> list[str]:
    """Return a command line that runs `command` in a read-only chroot. Its first word is the user.

    `prepare` is a shell script that runs first, as root, with the chroot's path in `$1`.
    """
    mounts = (
        'mount --bind "$1" "$1"',
        prepare,
        'mount -o remount,bind,ro "$1"',
        'mount --rbind /proc "$1/proc"',
        'mount --rbind /dev "$1/dev"',
    )
    enter = 'user="$2"; root="$1"; shift 2; exec chroot --userspec="$user" "$root" "$@"'
    return [*_unshare(), "sh", "-euc", "\n".join(filter(None, (*mounts, enter))), "sh", str(root), *command]


def unpack(directory: Path) -> Path:
    """Extract `directory/image.tar` and return the root directory."""
    root = directory / "root"
    root.mkdir()
    command = [*_unshare(), "tar", "--extract", "--numeric-owner", "--exclude=./dev/*"]
    _run([*command, "--directory", str(root), "--file", str(directory / "image.tar")], "unpacking the image")
    return root


def _unshare() -> list[str]:
    ids = [] if os.geteuid() == 0 else ["--user", "--map-root-user", "--map-auto"]
    program = shutil.which("unshare")
    if program is None:
        raise ImageError("`unshare` is not in PATH: install util-linux")
    return [program, "--mount", *ids]


def _copied_from(stage: Stage, name: str) -> list[str]:
    prefix = f"--from={name} "
    return [text.removeprefix(prefix).split()[0] for kind, text in stage.steps if kind == "COPY" and prefix in text]


def _script(stage: Stage, directory: Path, needed: Sequence[str]) -> str:
    """Return an mmdebstrap hook that runs the stage in the root `$1` and archives the paths that later stages copy."""
    # Use the host's package index, proxy and CA settings without leaving them in the image.
    forwarded = [f"{name}={value}" for name, value in os.environ.items() if _FORWARDED_VARIABLES.fullmatch(name)]
    lines = ["#!/bin/sh", "set -eu", 'root="$1"']
    if _CA_BUNDLE.exists():
        forwarded.append("PIP_CERT=/run/trust.crt")
        lines.append(f'cp {_CA_BUNDLE} "$root/run/trust.crt"')
    workdir = "/"
    for kind, text in stage.steps:
        if kind == "WORKDIR":
            workdir = text
            lines.append(f'mkdir -p "$root{workdir}"')
        elif kind == "RUN":
            step = f"cd {workdir} && {text}"
            environment = shlex.join([f"PATH={_PATH}", *forwarded])
            lines.append(f'chroot "$root" /usr/bin/env -i {environment} sh -euc {shlex.quote(step)}')
        elif kind == "COPY":
            lines.append(_copy(text, workdir, directory))
    lines += [
        f'tar --directory "$root" --create --file {directory}/{_archive(path)} {path.lstrip("/")}' for path in needed
    ]
    lines.append('rm -f "$root/run/trust.crt"')
    return "\n".join((*lines, ""))


def _copy(text: str, workdir: str, directory: Path) -> str:
    *sources, target = text.split()
    if sources[0].startswith("--from="):
        return f'tar --directory "$root" --extract --file {directory}/{_archive(sources[1])}'
    destination = target if target.startswith("/") else f"{workdir}/{target.removeprefix('./')}"
    paths = [ROOT / source for source in sources]
    if len(paths) == 1 and paths[0].is_dir():
        return f'mkdir -p "$root{destination}" && cp -r {paths[0]}/. "$root{destination}"'
    return f'mkdir -p "$root{destination}" && cp {shlex.join(map(str, paths))} "$root{destination}"'


def _archive(path: str) -> str:
    return f"{path.strip('/').replace('/', '-')}.tar"


def _bootstrap(stage: Stage, script: Path, output: Path | None) -> None:
    suite = _SUITES.get(stage.base)
    if suite is None:
        raise ImageError(f"unsupported base image {stage.base}: expected {', '.join(_SUITES)}")
    command = [str(find_program("mmdebstrap")), "--quiet", "--mode=unshare", "--variant=minbase"]
    command += ["--format=null" if output is None else "--format=tar", f"--customize-hook={script}"]
    _run([*command, suite, "-" if output is None else str(output)], f"stage {stage.name or 'last'} of the Dockerfile")


def _run(command: Sequence[str], description: str) -> None:
    result = subprocess.run(  # noqa: S603
        command, capture_output=True, text=True, check=False, timeout=_BUILD_TIMEOUT_S, stdin=subprocess.DEVNULL
    )
    if result.returncode != 0:
        end = "\n  ".join((result.stdout + result.stderr).splitlines()[-25:])
        raise ImageError(
            f"{description} failed with status {result.returncode} (requires root or subordinate IDs):\n  {end}"
        )
