"""The flags of `doctor`."""

import argparse
from typing import Final

from controller.cli.flags import add_output_flag
from controller.cli.remote.flags import add_connection_flags

USAGE: Final = "[-n NAMESPACE | -A] [-o FORMAT] [FLAGS]"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `doctor`."""
    scope = parser.add_mutually_exclusive_group()
    scope.add_argument(
        "-n", "--namespace", default="", metavar="NAME", help="namespace to check (default: from the kubeconfig)"
    )
    scope.add_argument("-A", "--all-namespaces", action="store_true", help="check all namespaces")
    add_output_flag(parser)
    add_connection_flags(parser)
