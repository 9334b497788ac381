"""The flags of `explain`."""

import argparse
from typing import Final

from controller.analysis.explain.response import LAST_DEFAULT, LAST_MAX
from controller.cli.flags import add_output_flag
from controller.cli.remote.flags import (
    add_connection_flags,
    add_hpa_arguments,
    int_between,
)

USAGE: Final = "[NAMESPACE/]NAME [-n NAMESPACE] [--last N] [--watch] [-o FORMAT] [FLAGS]"


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of `explain`."""
    add_hpa_arguments(parser)
    parser.add_argument(
        "--last",
        type=int_between(1, LAST_MAX),
        default=LAST_DEFAULT,
        metavar="N",
        help=f"number of syncs to show; earlier syncs are summarized (default 1, at most {LAST_MAX})",
    )
    parser.add_argument("-w", "--watch", action="store_true", help="keep showing new syncs, following leader changes")
    add_output_flag(parser)
    add_connection_flags(parser)
