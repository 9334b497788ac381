"""Install prebuilt programs from conda-forge."""

import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path

from tests.support.cluster.programs import ProgramError

_INSTALL_MICROMAMBA = "bash <(curl -L https://micro.mamba.pm/install.sh)"


def install_programs(package: str, paths: Mapping[str, Path], alternative: str) -> None:
    """Install a package with micromamba, and keep only some of its programs, which must be statically linked.

    Args:
        package: The name and version, such as `kubernetes-helm=3.19.0`.
        paths: The destination of each program, by name. All are in one directory.
        alternative: What the user can do instead, for error messages.

    Raises:
        ProgramError: micromamba is missing or failed.
    """
    micromamba = shutil.which("micromamba")
    if micromamba is None:
        raise ProgramError(
            f"cannot install {package}: micromamba is not in PATH. Run `{_INSTALL_MICROMAMBA}`, or {alternative}"
        )
    destination = next(iter(paths.values())).parent
    destination.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=destination) as directory:
        prefix = Path(directory) / "environment"
        command = [micromamba, "create", "--yes", "--quiet", "--always-copy", "--no-deps", "--prefix", str(prefix)]
        command += ["--override-channels", "--channel", "conda-forge", package]
        result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=600)  # noqa: S603
        if result.returncode:
            raise ProgramError(f"cannot install {package}: {result.stderr.strip()}\nRetry, or {alternative}")
        for name, path in paths.items():
            (prefix / "bin" / name).replace(path)
