"""Download the prebuilt programs that `make e2e` needs. Run by `make e2e-tools`."""

import sys

from tests.support.cluster.build import fetch_missing
from tests.support.cluster.conda import install_programs
from tests.support.cluster.install_helm import VERSIONS, install_helm
from tests.support.cluster.install_kubernetes import OLDEST, SELECTED, install_kubernetes
from tests.support.cluster.programs import CONDA_PROGRAMS, DEBIAN_PACKAGES, ProgramError, cache_directory


def install_tools() -> None:
    """Install what is not cached yet. Raise ProgramError if a download fails."""
    for major in VERSIONS:
        install_helm(major)
    for release in (OLDEST, SELECTED):
        install_kubernetes(release)
    for program in CONDA_PROGRAMS.values():
        if not program.path.is_file():
            alternative = f"copy {program.name} {program.version} to {program.path}"
            install_programs(f"{program.package}={program.version}", {program.name: program.path}, alternative)
    for package in DEBIAN_PACKAGES.values():
        fetch_missing(package)


if __name__ == "__main__":
    try:
        install_tools()
    except ProgramError as error:
        sys.exit(str(error))
    sys.stdout.write(f"The programs for Kubernetes {SELECTED} are in {cache_directory()}\n")
