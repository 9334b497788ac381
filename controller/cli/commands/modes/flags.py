"""The flags of `modes`."""

import argparse
from typing import Final

from controller.cli.flags import add_no_headers_flag, add_output_flag
from controller.cli.remote.flags import add_connection_flags
from controller.util.flags import namespace

USAGE: Final = "[NAMESPACE... | --all] [FLAGS]"
_ALL_HELP: Final = {
    "modes": "show all configured modes (the default)",
    "freeze": "freeze every namespace",
    "unfreeze": "undo `freeze --all`; namespaces that were frozen by name stay frozen",
}


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags shared by the five commands."""
    command = parser.get_default("command")
    parser.add_argument(
        "namespaces",
        nargs="*",
        type=namespace,
        metavar="NAMESPACE",
        help=f"namespaces to {'show' if command == 'modes' else command}",
    )
    parser.add_argument(
        "-n", "--namespace", type=namespace, action="append", default=[], metavar="NAME", help="same as NAMESPACE"
    )
    parser.add_argument(
        "--all",
        action="store_true",
        help=_ALL_HELP.get(command, "apply to all namespaces, erasing their own modes and ending any freeze"),
    )
    parser.set_defaults(dry_run=False)
    if command != "modes":
        parser.add_argument("--dry-run", action="store_true", help="print the resulting modes without changing them")
    parser.add_argument(
        "--modes-configmap", default="", metavar="NAME", help="name of the ConfigMap (default: the controller's)"
    )
    add_output_flag(parser)
    add_no_headers_flag(parser)
    add_connection_flags(parser, allow_address=False)
