"""The flags of `shadow`."""

import argparse
from typing import Final

from controller.cli.flags import add_no_headers_flag, add_output_flag
from controller.cli.remote.flags import (
    add_connection_flags,
    add_hpa_arguments,
    int_between,
)

USAGE: Final = "[[NAMESPACE/]NAME] [-n NAMESPACE] [--last N] [-o FORMAT] [FLAGS]"
LAST_DEFAULT: Final = 5
LAST_MAX: Final = 1_000_000


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `shadow`."""
    add_hpa_arguments(parser, nargs="?", help="show only this HPA (default: all, or all in --namespace)")
    parser.add_argument(
        "--last",
        type=int_between(0, LAST_MAX),
        default=None,
        metavar="N",
        help=f"number of recent differences to show (default {LAST_DEFAULT}, or all with -o json)",
    )
    parser.add_argument("-A", "--all-namespaces", action="store_true", help="include all namespaces (the default)")
    add_output_flag(parser)
    add_no_headers_flag(parser)
    add_connection_flags(parser)
