"""The command line: argument parsing, terminal output and exit codes.

`run` corresponds to cmd/kube-controller-manager. The other commands also work as the kubectl plug-in `kubectl hpa`.
"""

from controller.cli.main import main

__all__ = ["main"]
