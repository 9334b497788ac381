"""Install Helm 3 and Helm 4 from conda-forge into the tool cache."""

import os
import re
import subprocess
from pathlib import Path

from tests.support.cluster.conda import install_programs
from tests.support.cluster.programs import ProgramError, cache_directory

VERSIONS = {3: (3, 19, 0), 4: (4, 2, 0)}
"""The version to install for each major release. A newer binary in the cache is also accepted."""


def find_helm(major: int) -> Path:
    """Return the path of the cached Helm binary.

    Raises:
        ProgramError: The binary is missing or has the wrong version.
    """
    path = cache_directory() / f"helm{major}"
    if not _is_usable(path, major):
        raise ProgramError(f"{path} is missing or has the wrong version: run `make e2e-tools`")
    return path


def install_helm(major: int) -> Path:
    """Install one Helm release with micromamba unless it is cached, and return its path.

    Raises:
        ProgramError: micromamba is missing or failed.
    """
    path = cache_directory() / f"helm{major}"
    version = ".".join(map(str, VERSIONS[major]))
    if not _is_usable(path, major):
        alternative = f"copy a Helm {major} binary ({version} or newer) to {path}"
        install_programs(f"kubernetes-helm={version}", {"helm": path}, alternative)
    return path


def _is_usable(path: Path, major: int) -> bool:
    if not os.access(path, os.X_OK):
        return False
    result = subprocess.run([path, "version", "--short"], capture_output=True, text=True, check=False, timeout=60)  # noqa: S603
    version = tuple(map(int, re.findall(r"\d+", result.stdout)[:3]))
    return VERSIONS[major] <= version < (major + 1,)
