"""Offline commands do not pay for importing kubernetes-asyncio."""

import subprocess
import sys

SCRIPT = """
import importlib, pkgutil, sys
from controller import cli
for module in pkgutil.walk_packages(cli.__path__, "controller.cli."):
    importlib.import_module(module.name)
assert "controller.kube.config" in sys.modules
assert "kubernetes_asyncio" not in sys.modules
"""


def test_importing_commands_does_not_import_library() -> None:
    subprocess.run([sys.executable, "-c", SCRIPT], check=True, timeout=300)  # noqa: S603
