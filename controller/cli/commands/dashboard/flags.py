"""The flags of `dashboard`."""

import argparse
from typing import Final

from controller.cli.remote.flags import add_connection_flags, int_between
from controller.util.flags import file_path, namespace

USAGE: Final = "[RECORDING...] [-n NAMESPACE] [--port PORT] [FLAGS]"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `dashboard`."""
    parser.add_argument(
        "paths",
        nargs="*",
        type=file_path,
        metavar="RECORDING",
        help="files or directories to show instead of a cluster",
    )
    scope = parser.add_mutually_exclusive_group()
    scope.add_argument(
        "-n",
        "--namespace",
        type=namespace,
        metavar="NAME",
        help="namespace to open; without an installed controller, no other namespace is read",
    )
    scope.add_argument("-A", "--all-namespaces", action="store_true", help="show all namespaces (the default)")
    parser.add_argument(
        "--port", type=int_between(0, 65535), default=0, help="port on 127.0.0.1 (default: any free port)"
    )
    parser.add_argument("--no-browser", action="store_true", help="print the URL without opening a browser")
    add_connection_flags(parser)
