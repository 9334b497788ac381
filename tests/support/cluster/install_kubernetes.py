"""Install the servers of a Kubernetes release into the tool cache, from conda-forge or else from Go modules.

`make e2e-tools` installs the oldest release, and the release that the variable KUBERNETES selects.
"""

import os
from pathlib import Path

from tests.support.cluster.build import build_missing
from tests.support.cluster.conda import install_programs
from tests.support.cluster.programs import ProgramError, Tool, cache_directory, pinned_tools, read_pins

PREBUILT = {"1.29": "1.29.4", "1.30": "1.30.3", "1.31": "1.31.4", "1.32": "1.32.3", "1.33": "1.33.4", "1.34": "1.34.3"}
"""The patch release on conda-forge for each minor release, oldest first."""

OLDEST = next(iter(PREBUILT))
SELECTED = os.environ.get("KUBERNETES") or list(PREBUILT)[-1]
"""The release that a control plane runs by default."""

_SERVERS = ("kube-apiserver", "kube-controller-manager")
_PACKAGES = "k8s.io/kubernetes/cmd/"
_MODULES = Path(__file__).parent / "releases"


def list_releases() -> list[str]:
    """Return the minor releases that can be installed, oldest first."""
    return sorted([*PREBUILT, *_read_built_releases()])


def is_at_least(release: str, minimum: str) -> bool:
    """Compare two minor releases, such as `1.34`."""
    return int(release.partition(".")[2]) >= int(minimum.partition(".")[2])


def find_server(name: str, release: str) -> Path:
    """Return the path of a cached server of a minor release such as `1.29`. Raise ProgramError if it is missing."""
    path = _get_directory(release) / name
    if not os.access(path, os.X_OK):
        raise ProgramError(f"{path} is missing: run `make e2e-tools KUBERNETES={release}`")
    return path


def install_kubernetes(release: str) -> Path:
    """Install the servers of a minor release unless they are cached, and return their directory.

    Raises:
        ProgramError: The release is unknown, or micromamba or Go is missing or failed.
    """
    directory = _get_directory(release)
    paths = {name: directory / name for name in _SERVERS}
    if release not in PREBUILT:
        for tool in _read_built_releases()[release]:
            build_missing(tool, directory)
    elif not all(os.access(path, os.X_OK) for path in paths.values()):
        alternative = f"copy {' and '.join(_SERVERS)} {PREBUILT[release]} to {directory}"
        install_programs(f"kubernetes-server={PREBUILT[release]}", paths, alternative)
    return directory


def _read_built_releases() -> dict[str, list[Tool]]:
    """Return the servers by minor release: the modules under `releases/`, and the newest release under `tools/`."""
    groups = [[pinned_tools()[name] for name in _SERVERS]]
    groups += [[read_pins(path, _PACKAGES + name) for name in _SERVERS] for path in _MODULES.glob("*/go.mod")]
    return {".".join(tools[0].version.removeprefix("v").split(".")[:2]): tools for tools in groups}


def _get_directory(release: str) -> Path:
    if release in PREBUILT:
        return cache_directory() / f"kubernetes-{PREBUILT[release]}"
    if (tools := _read_built_releases().get(release)) is None:
        raise ProgramError(f"unknown Kubernetes release {release}: choose one of {', '.join(list_releases())}")
    if tools[0] in pinned_tools().values():
        return cache_directory()
    return cache_directory() / f"kubernetes-{tools[0].version.removeprefix('v')}"
