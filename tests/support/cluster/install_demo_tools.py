"""Install the programs for the tests of the demo from conda-forge. Run by `make e2e-tools`."""

import sys
from pathlib import Path

from tests.support.cluster.conda import install_programs
from tests.support.cluster.programs import ProgramError, cache_directory

PACKAGES = {"actionlint": "actionlint=1.7.12", "kubeadm": "kubernetes-node=1.34.3", "prometheus": "prometheus=2.34.0"}
"""The package that provides each program. Some query tests also run on this Prometheus 2."""


def find_demo_tool(name: str) -> Path:
    """Return the path of a program in `PACKAGES`, or raise ProgramError if it is not installed."""
    if not (path := _get_path(name)).is_file():
        raise ProgramError(f"{path} is missing: run `make e2e-tools`")
    return path


def _get_path(name: str) -> Path:
    """Return a path that includes the version, so that a new pin is installed again."""
    return cache_directory() / f"{name}-{PACKAGES[name].partition('=')[2]}"


if __name__ == "__main__":
    try:
        for program, package in PACKAGES.items():
            if not (target := _get_path(program)).is_file():
                install_programs(package, {program: target}, f"copy {program} to {target}")
            sys.stdout.write(f"{program}: {target}\n")
    except ProgramError as error:
        sys.exit(str(error))
